/*-------------------------------------------------------------------------
 *
 * follow/tagging.c
 *	  Makes and collects the names of the values that a scan reads.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/sysattr.h"
#include "base/fault.h"
#include "base/grow.h"
#include "base/list.h"
#include "catalog/pg_statistic.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "depend/budget.h"
#include "depend/recording.h"
#include "depend/trace.h"
#include "follow/tagging.h"
#include "miscadmin.h"
#include "plan/scan_columns.h"
#include "rule/indexed.h"
#include "rule/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/selfuncs.h"
#include "utils/syscache.h"

#define KEY_DISTINCT 1e6		/* of a table without statistics */
#define ENUM_DISTINCT 5
#define EQUALITIES 256			/* that a session remembers */
#define FEW_NAMES 16			/* that are searched without a hash table */

typedef struct SeenName
{
	uint64		name;
	char		status;
} SeenName;

#define SH_PREFIX nameset
#define SH_ELEMENT_TYPE SeenName
#define SH_KEY_TYPE uint64
#define SH_KEY name
#define SH_HASH_KEY(tb, key) ((uint32) (key))
#define SH_EQUAL(tb, a, b) ((a) == (b))
#define SH_SCOPE static inline
#define SH_DEFINE
#define SH_DECLARE
#include "lib/simplehash.h"

/* What the catalogs say about "column opno value". */
typedef struct Equality
{
	uint64		changes;		/* mlc_inval_changes before they were read */
	Oid			key[5];
	bool		names;			/* its values name all rows that match */
	MlcHasher	hasher;
} Equality;

void
mlc_tagging_relations(const PlannedStmt *stmt, MlcMemo *memo)
{
	/* The recordings around this one were open then too. */
	if (memo && memo->named_in == mlc_recording->serial)
		return;
	foreach_ptr(RangeTblEntry, entry, stmt->rtable)
	{
		Relation	relation;

		/* From PostgreSQL 16 on, a view is a subquery with a relid. */
		if (!OidIsValid(entry->relid))
			continue;
		if (mlc_budget_is_spent())
			return;
		relation = relation_open(entry->relid, NoLock);
		mlc_recording_add(mlc_watched(relation)->relation, MLC_COLUMNS_ROWS);
		relation_close(relation, NoLock);
	}
	if (memo)
		memo->named_in = mlc_recording->serial;
}

void
mlc_tagging_whole_tables(const PlannedStmt *stmt)
{
	/*
	 * Earlier runs may have pruned all scans of a table, and so shown no
	 * columns.
	 */
	uint64		columns = stmt->appendRelations != NIL ? MLC_COLUMNS_ALL : MLC_COLUMNS_ROWS;

	foreach_ptr(RangeTblEntry, entry, stmt->rtable)
	{
		Relation	relation;

		if (entry->rtekind != RTE_RELATION || entry->relkind == RELKIND_VIEW)
			continue;
		relation = relation_open(entry->relid, NoLock);
		mlc_recording_add_all_rows(mlc_watched(relation)->relation, columns);
		relation_close(relation, NoLock);
	}
}

static uint64
mask_of(const MlcWatched *watched, int attno)
{
	switch (attno)
	{
		case InvalidAttrNumber:
			return MLC_COLUMNS_ALL & ~MLC_COLUMNS_SYSTEM;
		case TableOidAttributeNumber:
			return MLC_COLUMNS_ROWS;
		case SelfItemPointerAttributeNumber:
		case MinTransactionIdAttributeNumber:
			return MLC_COLUMNS_SYSTEM;
		case MaxTransactionIdAttributeNumber:
		case MinCommandIdAttributeNumber:
		case MaxCommandIdAttributeNumber:
			mlc_recording_refuse(MLC_WHY_SYSTEM_COLUMN);
			return MLC_COLUMNS_SYSTEM;
		default:
			return watched->columns[attno - 1].bit;
	}
}

void
mlc_tagging_init_table(MlcScanned *table, ScanState * node, Bitmapset *read)
{
	const MlcWatched *watched = mlc_watched(node->ss_currentRelation);

	table->node = node;
	table->root = watched->root;
	table->relation = watched->relation;
	table->read = read;
	table->columns = mlc_tagging_mask(table, read);
	mlc_recording_add(table->relation, table->columns);
	for (MlcRecording *recording = mlc_recording; recording; recording = recording->outer)
		if (recording->stamped)
			mlc_recording_add_to(recording, mlc_readtag_unseen(table->relation), table->columns);
}

uint64
mlc_tagging_mask(const MlcScanned *table, const Bitmapset *columns)
{
	const MlcWatched *watched = mlc_watched(table->node->ss_currentRelation);
	uint64		mask = MLC_COLUMNS_ROWS;

	for (int i = bms_next_member(columns, -1); i >= 0; i = bms_next_member(columns, i))
		mask |= mask_of(watched, i + FirstLowInvalidHeapAttributeNumber);
	return mask;
}

static const Equality *
find_equality(Relation relation, AttrNumber attno, Oid opno, Oid collation, Oid type)
{
	static Equality known[EQUALITIES];
	const Oid	key[5] = {RelationGetRelid(relation), (Oid) attno, opno, collation, type};
	Equality   *equality = &known[murmurhash32(key[0] * 31 + key[1] + (opno << 16)) % EQUALITIES];
	uint64		changes = mlc_inval_changes;
	bool		trusted = !mlc_memo_is_off();

	if (trusted && equality->changes == changes && memcmp(equality->key, key, sizeof(key)) == 0)
		return equality;
	equality->changes = 0;
	memcpy(equality->key, key, sizeof(key));
	equality->names = mlc_watched_equality(relation, attno, opno, collation, type, &equality->hasher);
	if (trusted)
		equality->changes = changes;
	return equality;
}

static void
init_namer(MlcTagger *namer, const MlcScanned *table, AttrNumber attno, Oid type)
{
	memset(namer, 0, sizeof(*namer));
	namer->table = table;
	namer->attno = attno;
	namer->type = type;
}

bool
mlc_tagging_init(MlcTagger *namer, const MlcScanned *table, AttrNumber attno, Oid opno, Oid collation, Oid type)
{
	Relation	relation = table->node->ss_currentRelation;
	const Equality *equality = find_equality(relation, attno, opno, collation, type);

	if (!equality->names)
		return false;
	init_namer(namer, table, attno, type);
	namer->hasher = equality->hasher;
	if (MLC_FAULT_SKIP("record-partition-root"))
		namer->hasher.relation = mlc_readtag_relation(MyDatabaseId, RelationGetRelid(relation));
	return true;
}

bool
mlc_tagging_init_expression(MlcTagger *namer, const MlcScanned *table, Expr *expr, List *quals, Oid opno, Oid collation, Oid type)
{
	const MlcIndexed *indexed;

	init_namer(namer, table, InvalidAttrNumber, type);
	expr = (Expr *) mlc_columns_as_stored(table->node, (Node *) expr);
	while (IsA(expr, RelabelType))
		expr = ((RelabelType *) expr)->arg;
	quals = (List *) mlc_columns_as_stored(table->node, (Node *) quals);
	indexed = mlc_watched_expression(table->node->ss_currentRelation, expr, quals, opno, collation, type, &namer->hasher);
	if (indexed == NULL)
		return false;
	namer->expression = expr;
	namer->index = indexed->index;
	namer->attno = indexed->position;
	return true;
}

bool
mlc_tagging_init_column(MlcTagger *namer, const MlcScanned *table, AttrNumber attno)
{
	Relation	relation = table->node->ss_currentRelation;
	Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(relation), attno - 1);

	init_namer(namer, table, attno, attribute->atttypid);
	namer->byval = attribute->attbyval;
	return mlc_watched_hasher(relation, attno, &namer->hasher);
}

bool
mlc_tagging_same(const MlcTagger *namer, const MlcTagger *other)
{
	return namer->hasher.relation == other->hasher.relation && namer->hasher.attnum == other->hasher.attnum &&
		namer->type == other->type;
}

/* RelationGetIndexAttrBitmap() would lock all indexes, also those that a cached plan does not. */
Bitmapset *
mlc_tagging_primary_key(const MlcScanned *table)
{
	Relation	relation = table->node->ss_currentRelation;
	Bitmapset  *columns = NULL;
	HeapTuple	row;
	Form_pg_index index;

	if (!relation->rd_indexvalid)
		list_free(RelationGetIndexList(relation));
	row = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(relation->rd_pkindex));
	if (row == NULL)
		return NULL;
	index = (Form_pg_index) GETSTRUCT(row);
	for (int i = 0; i < index->indnkeyatts; i++)
		columns = bms_add_member(columns, MLC_COLUMNS_MEMBER(index->indkey.values[i]));
	ReleaseSysCache(row);
	return columns;
}

/* Is it the primary key, or the only key of its unique index? */
static bool
is_key(const MlcTagger *namer)
{
	Bitmapset  *key;
	HeapTuple	index;
	bool		is = false;

	if (namer->expression == NULL)
	{
		key = mlc_tagging_primary_key(namer->table);
		is = bms_membership(key) == BMS_SINGLETON && bms_is_member(MLC_COLUMNS_MEMBER(namer->attno), key);
		bms_free(key);
	}
	else if (HeapTupleIsValid(index = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(namer->index))))
	{
		is = ((Form_pg_index) GETSTRUCT(index))->indisunique && ((Form_pg_index) GETSTRUCT(index))->indnkeyatts == 1;
		ReleaseSysCache(index);
	}
	return is;
}

double
mlc_tagging_distinct(const MlcTagger *namer)
{
	Relation	relation = namer->table->node->ss_currentRelation;
	Oid			type = namer->type;
	double		distinct = 0;
	HeapTuple	statistics;

	if (is_key(namer))
		return relation->rd_rel->reltuples > 0 ? (double) relation->rd_rel->reltuples + 1 : KEY_DISTINCT;
	statistics = SearchSysCache3(STATRELATTINH, ObjectIdGetDatum(namer->expression ? namer->index : RelationGetRelid(relation)),
								 Int16GetDatum(namer->attno), BoolGetDatum(false));
	if (HeapTupleIsValid(statistics))
	{
		distinct = ((Form_pg_statistic) GETSTRUCT(statistics))->stadistinct;
		ReleaseSysCache(statistics);
	}

	/* A negative number is a share of the rows. */
	if (distinct < 0)
		distinct *= -relation->rd_rel->reltuples;
	if (distinct >= 1)
		return distinct;
	if (type == BOOLOID)
		return 2;
	return type_is_enum(type) ? ENUM_DISTINCT : DEFAULT_NUM_DISTINCT;
}

bool
mlc_tagging_is_unique(const MlcTagger *namer)
{
	double		rows = namer->table->node->ss_currentRelation->rd_rel->reltuples;

	return mlc_tagging_distinct(namer) >= (rows > 0 ? rows : KEY_DISTINCT);
}

/* Returns whether the name is new. */
static bool
add_name(MlcTagSet *names, uint64 name, MemoryContext memory)
{
	bool		found = false;

	for (int i = 0; i < Min(names->count, FEW_NAMES); i++)
		if (names->names[i] == name)
			return false;
	if (names->count >= FEW_NAMES)
	{
		if (names->seen == NULL)
			names->seen = nameset_create(mlc_budget_context(memory), 2 * FEW_NAMES, NULL);

		/* Rows are not timed, but a set that grows is. */
		if (names->seen->members >= names->seen->grow_threshold)
			MLC_BUDGETED((void) nameset_insert(names->seen, name, &found));
		else
			(void) nameset_insert(names->seen, name, &found);
	}
	if (found)
		return false;
	names->names = mlc_grow(memory, names->names, names->count, &names->size, sizeof(uint64));
	names->names[names->count++] = name;
	if (names->count > Max(names->most, MLC_RECORDING_VALUES))
		names->lost = MLC_TOO_MANY_VALUES;
	return true;
}

void
mlc_tagging_add(MlcTagSet *names, const MlcTagger *namer, Datum value)
{
	ScanState  *node = namer->table->node;
	MemoryContext memory = node->ps.state->es_query_cxt;
	uint64		wildcard;

	if (names->lost)
		return;
	names->namer = namer;
	names->keys |= namer->hasher.key;
	if (add_name(names, mlc_watched_name(&namer->hasher, value), memory) && unlikely(mlc_trace != NULL))
	{
		MemoryContext caller = MemoryContextSwitchTo(memory);

		while (list_length(names->lines) < names->count)
			names->lines = lappend(names->lines, NULL);
		llast(names->lines) = mlc_trace_value(node, namer->hasher.attnum, namer->expression, value, namer->type, namer->given);
		MemoryContextSwitchTo(caller);
	}
	if ((wildcard = mlc_watched_wildcard(&namer->hasher, value)) != 0 && !MLC_FAULT_SKIP("record-wildcard"))
		names->wildcard |= add_name(names, wildcard, memory);
}

void
mlc_tagging_add_from_row(MlcTagSet *names, const MlcTagger *namer, Datum value)
{
	MemoryContext caller;

	if (namer->byval)
	{
		mlc_tagging_add(names, namer, value);
		return;
	}

	/* Hashing may detoast.  The scan's own memory may hold its current row. */
	if (names->scratch == NULL)
		names->scratch = AllocSetContextCreate(namer->table->node->ps.state->es_query_cxt, "mlcache hashing", ALLOCSET_SMALL_SIZES);
	caller = MemoryContextSwitchTo(names->scratch);
	mlc_tagging_add(names, namer, value);
	MemoryContextSwitchTo(caller);
	MemoryContextReset(names->scratch);
}
