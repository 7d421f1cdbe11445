/*-------------------------------------------------------------------------
 *
 * queries/shared/watched.c
 *	  Which tables are watched, and how the values of their columns are named.
 *
 * Writers and readers must agree without asking each other, so writers can name every
 * column whose type is cheap to hash.  Values are hashed by the type's hash family
 * under the column's collation: 7::int2 meets 7::int8, and 1.5 meets 1.50.
 *
 * They also name indexed expressions (queries/shared/indexed.c).  Where the exact name of such a value or
 * of a long text would be dear, a writer gives a wildcard instead.  Readers carry both.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/hash.h"
#include "catalog/namespace.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "port/pg_crc32c.h"
#include "queries/shared/indexed.h"
#include "queries/shared/watched.h"
#include "rule/inval.h"
#include "rule/rule.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
#include "utils/typcache.h"

#define LONG_VALUE 256			/* bytes, past which a text has a wildcard */
#define HUGE_VALUE 4096			/* past which writers hash it only if indexed */
#define MAX_CACHED 8192			/* relations */

typedef struct WatchedExpression
{
	MlcIndexed *indexed;
	MlcWatchedColumn column;	/* "bit" has all its inputs */
} WatchedExpression;

static MemoryContext context = NULL;
static HTAB *cache = NULL;
static MlcWatched *latest = NULL;	/* its entry that was returned last */

Oid
mlc_watched_function(void)
{
	static Oid	function = InvalidOid;
	static uint64 found_at = 0;
	uint64		changes = mlc_inval_changes;

	if (!OidIsValid(mlc_rule_relid()))
		return InvalidOid;
	if (!OidIsValid(function) || found_at != changes)
		function = GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum("watch_rows"),
								   PointerGetDatum(buildoidvector(NULL, 0)),
								   ObjectIdGetDatum(get_namespace_oid("mlcache", true)));
	found_at = changes;
	return function;
}

bool
mlc_watched_any(void)
{
	Oid			function = mlc_watched_function();
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		found = false;

	if (!OidIsValid(function))
		return false;
	scan = mlc_catalog_begin_dependents(ProcedureRelationId, function, 0);
	while (!found && HeapTupleIsValid(tuple = systable_getnext(scan)))
		found = ((Form_pg_depend) GETSTRUCT(tuple))->classid == TriggerRelationId;
	mlc_catalog_end(scan);
	return found;
}

/*
 * DETACH CONCURRENTLY marks a partition while its writers go on.  Its root therefore
 * changes only when that is finished, under an exclusive lock.  Sets *detaching if
 * there is such a mark on the way.
 */
static Oid
find_root(Oid relid, bool *detaching)
{
	Oid			parent = InvalidOid;
	SysScanDesc scan;
	HeapTuple	tuple;

	if (!get_rel_relispartition(relid))
		return relid;
	scan = mlc_catalog_begin(InheritsRelationId, InheritsRelidSeqnoIndexId, NULL, Anum_pg_inherits_inhrelid, relid);
	if (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		parent = ((Form_pg_inherits) GETSTRUCT(tuple))->inhparent;
		*detaching |= ((Form_pg_inherits) GETSTRUCT(tuple))->inhdetachpending;
	}
	mlc_catalog_end(scan);
	return OidIsValid(parent) ? find_root(parent, detaching) : relid;
}

Oid
mlc_watched_root(Oid relid)
{
	bool		detaching = false;

	return find_root(relid, &detaching);
}

const Trigger *
mlc_watched_trigger(Relation relation)
{
	const int16 type = TRIGGER_TYPE_ROW | TRIGGER_TYPE_INSERT | TRIGGER_TYPE_UPDATE | TRIGGER_TYPE_DELETE;
	Oid			function = relation->trigdesc ? mlc_watched_function() : InvalidOid;

	for (int i = 0; relation->trigdesc && i < relation->trigdesc->numtriggers; i++)
	{
		const Trigger *trigger = &relation->trigdesc->triggers[i];

		if (trigger->tgfoid == function && trigger->tgtype == type && trigger->tgnattr == 0 &&
			(trigger->tgqual == NULL || trigger->tgqual[0] == MLC_OWN_CONDITION))
			return trigger;
	}
	return NULL;
}

/* Only a trigger that fires whatever the session's settings will do. */
static bool
has_trigger(Relation relation)
{
	const Trigger *trigger = mlc_watched_trigger(relation);

	return trigger && trigger->tgenabled == TRIGGER_FIRES_ALWAYS;
}

static bool
is_deterministic(Oid collation)
{
	return !OidIsValid(collation) || get_collation_isdeterministic(collation);
}

/* The type's entry if its hash function is cheap and runs no code of users, or NULL. */
static TypeCacheEntry *
hashable(Oid type)
{
	TypeCacheEntry *entry = lookup_type_cache(getBaseType(type), TYPECACHE_HASH_OPFAMILY | TYPECACHE_HASH_PROC_FINFO);
	Oid			language;

	if (!OidIsValid(entry->hash_proc) || entry->type_id == JSONBOID ||
		(IsPolymorphicType(entry->hash_opintype) && entry->typtype != TYPTYPE_ENUM) ||
		entry->hash_opintype == RECORDOID)
		return NULL;
	language = GetSysCacheOid1(PROCOID, Anum_pg_proc_prolang, ObjectIdGetDatum(entry->hash_proc));
	return language == INTERNALlanguageId || language == ClanguageId ? entry : NULL;
}

static void
set_type(MlcHasher *hasher, TypeCacheEntry *type)
{
	hasher->function = &type->hash_proc_finfo;
	hasher->bytewise = (type->hash_opintype == TEXTOID || type->hash_opintype == BYTEAOID) &&
		is_deterministic(hasher->collation);
}

static void
describe(MlcWatched *table, Relation relation)
{
	TupleDesc	desc = RelationGetDescr(relation);

	table->detaching = table->is_complete = false;
	table->root = find_root(table->relid, &table->detaching);
	table->relation = mlc_readtag_relation(MyDatabaseId, table->root);
	table->permanent = RelationIsPermanent(relation);

	/*
	 * DDL on the tables above neither locks nor alters a partition that is
	 * marked.
	 */
	table->watched = table->permanent && has_trigger(relation) && !table->detaching;
	if (table->columns)
		pfree(table->columns);
	table->columns = NULL;		/* in case the allocation fails */
	table->columns = MemoryContextAllocZero(context, sizeof(MlcWatchedColumn) * desc->natts);
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute attribute = TupleDescAttr(desc, i);
		MlcWatchedColumn *column = &table->columns[i];

		if (attribute->attisdropped)
			continue;
		column->hasher.attnum = attribute->attnum;
		if (table->root != table->relid)
			column->hasher.attnum = get_attnum(table->root, NameStr(attribute->attname));
		column->hasher.collation = attribute->attcollation;
		column->hasher.relation = table->relation;
		column->bit = column->hasher.attnum > 0 ? mlc_readtag_column(column->hasher.attnum) : MLC_COLUMNS_ALL;
		column->hasher.key = column->bit;
	}
}

/* This is dear in a new session, and needed for few columns. */
static void
find_hasher(MlcWatchedColumn *column, Oid typid)
{
	TypeCacheEntry *type = column->bit == 0 ? NULL : hashable(typid);

	if (type != NULL)
	{
		column->family = type->hash_opf;
		set_type(&column->hasher, type);
	}
	column->has_hasher = true;
}

const MlcWatched *
mlc_watched(Relation relation)
{
	Oid			relid = RelationGetRelid(relation);
	MlcWatched *table;
	uint64		changes;
	bool		found;

	if (latest != NULL && latest->relid == relid && latest->changes == mlc_inval_changes)
		return latest;
	latest = NULL;

	if (unlikely(context == NULL))
		context = AllocSetContextCreate(CacheMemoryContext, "mlcache watched tables", ALLOCSET_DEFAULT_SIZES);
	if (unlikely(cache == NULL || hash_get_num_entries(cache) > MAX_CACHED))
	{
		cache = NULL;
		MemoryContextReset(context);
		cache = mlc_hash_create(context, "mlcache watched tables", 64, sizeof(Oid), sizeof(MlcWatched));
	}
	table = hash_search(cache, &relid, HASH_ENTER, &found);
	if (!found)
		*table = (MlcWatched)
	{
		.relid = relid
	};

	/* The lock on the relation keeps the counter current. */
	changes = mlc_inval_changes;
	if (table->columns == NULL || table->changes != changes)
	{
		describe(table, relation);
		table->changes = changes;
	}
	return latest = table;
}

uint64
mlc_watched_relation(Oid relid)
{
	const MlcWatched *known = latest;

	if (cache != NULL && (known == NULL || known->relid != relid))
		known = hash_search(cache, &relid, HASH_FIND, NULL);
	if (known != NULL && known->changes == mlc_inval_changes)
		return known->permanent ? known->relation : 0;

	/* Indexes and TOAST tables have no row type. */
	if (!OidIsValid(get_rel_type_id(relid)) || get_rel_persistence(relid) != RELPERSISTENCE_PERMANENT)
		return 0;
	return mlc_readtag_relation(MyDatabaseId, mlc_watched_root(relid));
}

/* Equal expressions get the same hash in all sessions. */
static bool
hash_expression(Node *node, void *arg)
{
	uint32	   *hash = arg;
	const Const *constant = (const Const *) node;

	if (node == NULL)
		return false;
	if (IsA(node, Var))
		*hash = hash_combine(*hash, (uint32) ((Var *) node)->varattno);
	else if (IsA(node, FuncExpr))
		*hash = hash_combine(*hash, ((FuncExpr *) node)->funcid);
	else if (IsA(node, Const) && !constant->constisnull && (constant->consttype == TEXTOID || constant->consttype == INT4OID))
		*hash = hash_combine(*hash, datum_image_hash(constant->constvalue, constant->constbyval, constant->constlen));
	return expression_tree_walker(node, hash_expression, arg);
}

/* Expressions share the upper bits with columns that few tables have. */
static uint64
key_of(Expr *expr)
{
	uint32		hash = 0;

	(void) hash_expression((Node *) expr, &hash);
	return UINT64CONST(1) << (32 + murmurhash32(hash) % 32);
}

static void
add_expression(MlcWatched *table, MlcIndexed *indexed)
{
	WatchedExpression *expression = palloc0(sizeof(WatchedExpression));
	MlcWatchedColumn *column = &expression->column;
	ListCell   *lc;

	expression->indexed = indexed;
	foreach(lc, indexed->inputs)
		column->bit |= table->columns[lfirst_int(lc) - 1].bit;

	/* Expressions that begin with the same column share their names. */
	column->hasher.attnum = (AttrNumber) (MaxTupleAttributeNumber + table->columns[linitial_int(indexed->inputs) - 1].hasher.attnum);
	column->hasher.key = key_of(indexed->expr);
	column->hasher.relation = table->relation;

	/*
	 * Inputs with different collations leave it without one, and a text
	 * cannot be hashed so.
	 */
	column->hasher.collation = exprCollation((Node *) indexed->expr);
	if (!OidIsValid(column->hasher.collation))
		column->hasher.collation = C_COLLATION_OID;
	find_hasher(column, exprType((Node *) indexed->expr));
	if (column->hasher.function == NULL)
		return;
	table->expressions = lappend(table->expressions, expression);
	table->indexed |= column->hasher.key;
}

const MlcWatched *
mlc_watched_all(Relation relation)
{
	MlcWatched *table = unconstify(MlcWatched *, mlc_watched(relation));
	Bitmapset  *keys = NULL;
	MemoryContext old;

	if (table->is_complete)
		return table;
	if (table->memory == NULL)
		table->memory = AllocSetContextCreate(context, "mlcache indexed expressions", ALLOCSET_SMALL_SIZES);
	MemoryContextReset(table->memory);
	table->expressions = NIL;
	table->indexed = 0;
	old = MemoryContextSwitchTo(table->memory);
	foreach_ptr(MlcIndexed, indexed, mlc_indexed_find(relation, &keys))
		add_expression(table, indexed);
	MemoryContextSwitchTo(old);
	for (int attnum = bms_next_member(keys, 0); attnum > 0; attnum = bms_next_member(keys, attnum))
	{
		table->columns[attnum - 1].indexed = true;
		table->indexed |= table->columns[attnum - 1].bit;
	}
	table->under_policy = relation->rd_rel->relrowsecurity || has_superclass(table->relid);
	table->is_complete = true;
	return table;
}

bool
mlc_watched_has_expressions(Relation relation)
{
	return mlc_watched_all(relation)->expressions != NIL;
}

/*
 * Under a collation that is not deterministic, the functions of one family need not
 * agree with each other or with its operators.  That of the type name hashes bytes.
 */
static bool
hash_alike(const MlcHasher *writer, Oid reader)
{
	return is_deterministic(writer->collation) ||
		(writer->function->fn_oid == reader && (reader == F_HASHTEXT || reader == F_HASHBPCHAR));
}

static bool
names_matches(const MlcWatchedColumn *column, Oid operator, Oid collation, Oid value_type, MlcHasher *hasher)
{
	TypeCacheEntry *type = hashable(value_type);

	/* NULL has no name, so it must match nothing. */
	if (type == NULL || column->hasher.function == NULL || !op_strict(operator))
		return false;
	if ((type->hash_opf != column->family || !op_in_opfamily(operator, column->family)) &&
		!MLC_FAULT_SKIP("record-hash-family"))
		return false;

	/* Values that are equal byte for byte are equal under any collation. */
	if ((collation != column->hasher.collation && !is_deterministic(collation)) ||
		!hash_alike(&column->hasher, type->hash_proc))
		return false;
	*hasher = column->hasher;
	set_type(hasher, type);
	return true;
}

bool
mlc_watched_hasher(Relation relation, AttrNumber attnum, MlcHasher *hasher)
{
	MlcWatchedColumn column = mlc_watched(relation)->columns[attnum - 1];

	find_hasher(&column, TupleDescAttr(RelationGetDescr(relation), attnum - 1)->atttypid);
	*hasher = column.hasher;
	return hasher->function != NULL;
}

bool
mlc_watched_equality(Relation relation, AttrNumber attnum, Oid operator, Oid collation,
					 Oid value_type, MlcHasher *hasher)
{
	MlcWatchedColumn column;

	if (attnum <= 0)
		return false;
	column = mlc_watched(relation)->columns[attnum - 1];
	find_hasher(&column, TupleDescAttr(RelationGetDescr(relation), attnum - 1)->atttypid);
	return names_matches(&column, operator, collation, value_type, hasher);
}

const MlcIndexed *
mlc_watched_expression(Relation relation, Expr *expr, List *quals, Oid operator, Oid collation,
					   Oid value_type, MlcHasher *hasher)
{
	foreach_ptr(WatchedExpression, expression, mlc_watched_all(relation)->expressions)
	{
		const MlcIndexed *indexed = expression->indexed;

		if (indexed->valid && equal(indexed->expr, expr) &&
			(list_difference(indexed->predicate, quals) == NIL || MLC_FAULT_SKIP("record-index-predicate")) &&
			names_matches(&expression->column, operator, collation, value_type, hasher))
			return indexed;
	}
	return NULL;
}

static inline bool
is_long(const MlcHasher *hasher, Datum value)
{
	const char *bytes = DatumGetPointer(value);

	return hasher->bytewise && (!VARATT_IS_SHORT(bytes) || VARATT_IS_EXTERNAL(bytes)) && toast_raw_datum_size(value) > LONG_VALUE;
}

static inline uint64
short_name(const MlcHasher *hasher, Datum value)
{
	return mlc_readtag_value(hasher->relation, hasher->attnum,
							 DatumGetUInt32(FunctionCall1Coll(hasher->function, hasher->collation, value)));
}

/* Processors compute a CRC several times as fast as the hash of texts. */
static uint64
long_name(const MlcHasher *hasher, Datum value)
{
	text	   *bytes = DatumGetTextPP(value);
	pg_crc32c	crc;

	INIT_CRC32C(crc);
	COMP_CRC32C(crc, VARDATA_ANY(bytes), VARSIZE_ANY_EXHDR(bytes));
	if (PointerGetDatum(bytes) != value)
		pfree(bytes);
	return mlc_readtag_value(hasher->relation, hasher->attnum, crc);
}

uint64
mlc_watched_name(const MlcHasher *hasher, Datum value)
{
	return is_long(hasher, value) ? long_name(hasher, value) : short_name(hasher, value);
}

uint64
mlc_watched_wildcard(const MlcHasher *hasher, Datum value)
{
	if (hasher->attnum >= MaxTupleAttributeNumber)
		return mlc_watched_any_expression(hasher->relation);
	return is_long(hasher, value) ? mlc_readtag_value(hasher->relation, hasher->attnum, (uint32) toast_raw_datum_size(value)) : 0;
}

static inline bool
is_toasted(Datum value)
{
	return VARATT_IS_EXTERNAL(DatumGetPointer(value)) || VARATT_IS_COMPRESSED(DatumGetPointer(value));
}

static inline bool
holds_toasted(TupleTableSlot *row, int i)
{
	slot_getsomeattrs(row, i + 1);
	return TupleDescAttr(row->tts_tupleDescriptor, i)->attlen == -1 && !row->tts_isnull[i] && is_toasted(row->tts_values[i]);
}

/* Stores the name of the value in a column, and returns whether there is one. */
static inline bool
name_column(const MlcWatchedColumn *column, MlcWrittenRow *write, TupleTableSlot *row, int i, uint64 *name)
{
	const MlcHasher *hasher = &column->hasher;
	bool		exact = (write->exact & hasher->key) != 0;
	bool		toasted = holds_toasted(row, i);
	Datum		value = row->tts_values[i];

	if (row->tts_isnull[i])
		return false;
	if (is_long(hasher, value))
		*name = (exact && column->indexed) || (!toasted && toast_raw_datum_size(value) <= HUGE_VALUE) ?
			long_name(hasher, value) : mlc_watched_wildcard(hasher, value);
	else if (exact || !toasted || hasher->bytewise)
		*name = short_name(hasher, value);
	else
	{
		write->keys &= ~hasher->key;
		return false;
	}
	return true;
}

static bool
has_toasted_input(const MlcIndexed *indexed, TupleTableSlot *row)
{
	ListCell   *lc;

	foreach(lc, indexed->inputs)
	{
		if (holds_toasted(row, lfirst_int(lc) - 1))
			return true;
	}
	return false;
}

/* Stores up to two names, and returns their number. */
static int
name_expression(const WatchedExpression *expression, const MlcWrittenRow *write, uint64 *names)
{
	const MlcHasher *hasher = &expression->column.hasher;
	bool		changed = (write->columns & expression->column.bit) != 0;
	bool		exact = changed && (write->exact & hasher->key) != 0;
	Datum		value;
	int			n = 0;

	/* An index that is being built may be valid by the time of the commit. */
	if (!expression->indexed->valid || (!exact && has_toasted_input(expression->indexed, write->row)))
	{
		names[0] = mlc_watched_any_expression(hasher->relation);
		return 1;
	}
	if (mlc_indexed_compute(expression->indexed, write->row, &value) && !MLC_FAULT_SKIP("tags-expression"))
		names[n++] = mlc_watched_name(hasher, value);
	if (write->updated && changed && mlc_indexed_compute(expression->indexed, write->updated, &value))
		names[n++] = mlc_watched_name(hasher, value);
	return n;
}

uint64 *
mlc_watched_names(const MlcWatched *watched, MlcWrittenRow *write, int *count)
{
	TupleDesc	desc = write->row->tts_tupleDescriptor;
	uint64	   *names = palloc(sizeof(uint64) * 2 * (desc->natts + list_length(watched->expressions)));
	MlcWatchedColumn *columns = watched->columns;
	uint64		keys = write->keys;
	int			natts = desc->natts;
	int			n = 0;

	Assert(watched->is_complete);
	for (int i = 0; i < natts; i++)
	{
		MlcWatchedColumn *column = &columns[i];
		bool		changed;

		if ((keys & column->hasher.key) == 0)
			continue;
		changed = write->updated && (write->columns & column->bit) != 0;
		if (!column->has_hasher)
			find_hasher(column, TupleDescAttr(desc, i)->atttypid);
		if (column->hasher.function == NULL)
			continue;
		if (!(changed && MLC_FAULT_SKIP("tags-old-row")))
			n += name_column(column, write, write->row, i, names + n);
		if (changed)
			n += name_column(column, write, write->updated, i, names + n);
	}
	foreach_ptr(WatchedExpression, expression, watched->expressions)
	{
		if ((write->keys & expression->column.hasher.key) != 0)
			n += name_expression(expression, write, names + n);
	}
	*count = n;
	return names;
}
