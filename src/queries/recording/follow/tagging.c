/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/tagging.c
 *	  Makes and collects the tags of the values that a scan reads.
 *
 * A reader's tag for a value must be the tag that a writer computes for a row
 * with that value, so all hashing is left to queries/shared/watched.c.  Tags are
 * collected in sets, of which queries/recording/follow/tag_choice.c later picks one.  Estimates
 * only guide that choice.
 *
 * The executor has locked the tables.  We must not lock a table or an index
 * that the plan does not, since that could wait for DDL.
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
#include "miscadmin.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/trace.h"
#include "queries/recording/follow/tagging.h"
#include "queries/recording/plan/scan_columns.h"
#include "queries/shared/indexed.h"
#include "rule/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/selfuncs.h"
#include "utils/syscache.h"

#define KEY_DISTINCT 1e6		/* of a table without statistics */
#define ENUM_DISTINCT 5
#define EQUALITIES 256			/* that a session remembers */
#define MAX_PARTITION_TAGS 1000 /* a larger plan depends on any partition */
#define FEW_TAGS 16				/* that are searched without a hash table */

/* An element of MlcTagSet.seen.  A tag is a hash already. */
typedef struct SeenTag
{
	uint64		tag;
	char		status;
} SeenTag;

#define SH_PREFIX tagindex
#define SH_ELEMENT_TYPE SeenTag
#define SH_KEY_TYPE uint64
#define SH_KEY tag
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
	Oid			key[5];			/* table, column, operator, collation, type */
	bool		gives_tags;		/* a value's tag stands for all matching rows */
	MlcHasher	hasher;
} Equality;

void
mlc_tagging_relations(const PlannedStmt *stmt, MlcMemo *memo)
{
	/* If this recording has the tags already, so have those around it. */
	if (memo && memo->tagged_in == mlc_recording->serial)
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
		memo->tagged_in = mlc_recording->serial;
}

void
mlc_tagging_whole_tables(const PlannedStmt *stmt)
{
	uint64		columns = MLC_COLUMNS_ROWS;

	/*
	 * Earlier runs may have pruned all scans of a table, and so shown no
	 * columns.
	 */
	if (stmt->appendRelations != NIL)
		columns = MLC_COLUMNS_ALL;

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

/* The mask for a user column, a system column, or with 0 the whole row. */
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
			/* These can change without a write that invalidates anything. */
			mlc_recording_refuse(MLC_WHY_SYSTEM_COLUMN);
			return MLC_COLUMNS_SYSTEM;
		default:
			Assert(attno > 0);
			return watched->columns[attno - 1].bit;
	}
}

void
mlc_tagging_init_table(MlcScanned *table, ScanState *node, Bitmapset *read)
{
	const MlcWatched *watched = mlc_watched(node->ss_currentRelation);

	table->node = node;
	table->root = watched->root;
	table->relation = watched->relation;
	table->read = read;
	table->columns = mlc_tagging_mask(table, read);
	mlc_recording_add(table->relation, table->columns);
	for (MlcRecording *recording = mlc_recording; recording; recording = recording->outer)
		if (mlc_recording_is_stamped(recording))
			mlc_tagging_unseen_rows(recording, table, table->columns);
}

void
mlc_tagging_unseen_rows(MlcRecording *recording, const MlcScanned *table, uint64 columns)
{
	Oid			partition = RelationGetRelid(table->node->ss_currentRelation);

	Assert(mlc_recording_is_stamped(recording));
	mlc_recording_add_to(recording, mlc_readtag_unseen(table->relation), columns);
	if (partition == table->root)
		return;
	if (table->node->ps.state->es_range_table_size > MAX_PARTITION_TAGS)
		partition = InvalidOid;
	mlc_recording_add_to(recording, mlc_readtag_unseen_in(table->relation, partition), columns);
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

/*
 * Looks up an equality through a direct-mapped cache.  The result is valid
 * until the next call.
 */
static const Equality *
find_equality(Relation relation, AttrNumber attno, Oid opno, Oid collation, Oid type)
{
	static Equality known[EQUALITIES];
	const Oid	key[5] = {RelationGetRelid(relation), (Oid) attno, opno, collation, type};
	Equality   *equality = &known[murmurhash32(key[0] * 31 + key[1] + (opno << 16)) % EQUALITIES];
	uint64		changes = mlc_inval_changes;
	bool		may_cache = !mlc_memo_is_off();

	if (may_cache && equality->changes == changes && memcmp(equality->key, key, sizeof(key)) == 0)
		return equality;

	/* The slot must stay invalid if the lookup raises an error. */
	equality->changes = 0;
	memcpy(equality->key, key, sizeof(key));
	equality->gives_tags = mlc_watched_equality(relation, attno, opno, collation, type,
												&equality->hasher);
	if (may_cache)
		equality->changes = changes;
	return equality;
}

static void
init_tagger(MlcTagger *tagger, const MlcScanned *table, AttrNumber attno, Oid type)
{
	memset(tagger, 0, sizeof(*tagger));
	tagger->table = table;
	tagger->attno = attno;
	tagger->type = type;
}

bool
mlc_tagging_init(MlcTagger *tagger, const MlcScanned *table, AttrNumber attno,
				 Oid opno, Oid collation, Oid type)
{
	Relation	relation = table->node->ss_currentRelation;
	const Equality *equality = find_equality(relation, attno, opno, collation, type);

	if (!equality->gives_tags)
		return false;
	init_tagger(tagger, table, attno, type);
	tagger->hasher = equality->hasher;
	if (MLC_FAULT_SKIP("record-partition-root"))
		tagger->hasher.relation = mlc_readtag_relation(MyDatabaseId, RelationGetRelid(relation));
	return true;
}

bool
mlc_tagging_init_expression(MlcTagger *tagger, const MlcScanned *table, Expr *expr, List *quals,
							Oid opno, Oid collation, Oid type)
{
	const MlcIndexed *indexed;

	init_tagger(tagger, table, InvalidAttrNumber, type);
	expr = (Expr *) mlc_columns_as_stored(table->node, (Node *) expr);
	while (IsA(expr, RelabelType))
		expr = ((RelabelType *) expr)->arg;
	quals = (List *) mlc_columns_as_stored(table->node, (Node *) quals);
	indexed = mlc_watched_expression(table->node->ss_currentRelation, expr, quals,
									 opno, collation, type, &tagger->hasher);
	if (indexed == NULL)
		return false;
	tagger->expression = expr;
	tagger->index = indexed->index;
	tagger->attno = indexed->position;
	return true;
}

bool
mlc_tagging_init_column(MlcTagger *tagger, const MlcScanned *table, AttrNumber attno)
{
	Relation	relation = table->node->ss_currentRelation;
	Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(relation), attno - 1);

	init_tagger(tagger, table, attno, attribute->atttypid);
	tagger->byval = attribute->attbyval;
	return mlc_watched_hasher(relation, attno, &tagger->hasher);
}

bool
mlc_tagging_same(const MlcTagger *tagger, const MlcTagger *other)
{
	return tagger->hasher.relation == other->hasher.relation &&
		tagger->hasher.attnum == other->hasher.attnum &&
		tagger->type == other->type;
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

/*
 * Is the tagger's column the whole primary key, or its expression the only key
 * of a unique index?
 */
static bool
is_key(const MlcTagger *tagger)
{
	HeapTuple	row;
	Form_pg_index index;
	bool		result;

	if (tagger->expression == NULL)
	{
		Bitmapset  *key = mlc_tagging_primary_key(tagger->table);

		result = bms_membership(key) == BMS_SINGLETON &&
			bms_is_member(MLC_COLUMNS_MEMBER(tagger->attno), key);
		bms_free(key);
		return result;
	}

	row = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(tagger->index));
	if (!HeapTupleIsValid(row))
		return false;
	index = (Form_pg_index) GETSTRUCT(row);
	result = index->indisunique && index->indnkeyatts == 1;
	ReleaseSysCache(row);
	return result;
}

double
mlc_tagging_distinct(const MlcTagger *tagger)
{
	Relation	relation = tagger->table->node->ss_currentRelation;
	Oid			type = tagger->type;
	double		distinct = 0;
	Oid			analyzed = RelationGetRelid(relation);
	HeapTuple	statistics;

	if (is_key(tagger))
	{
		/* One more than the rows, so that a key beats any other column. */
		if (relation->rd_rel->reltuples > 0)
			return (double) relation->rd_rel->reltuples + 1;
		return KEY_DISTINCT;
	}

	/* The statistics of an expression belong to its index. */
	if (tagger->expression != NULL)
		analyzed = tagger->index;
	statistics = SearchSysCache3(STATRELATTINH, ObjectIdGetDatum(analyzed),
								 Int16GetDatum(tagger->attno), BoolGetDatum(false));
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
	if (type_is_enum(type))
		return ENUM_DISTINCT;
	return DEFAULT_NUM_DISTINCT;
}

bool
mlc_tagging_is_unique(const MlcTagger *tagger)
{
	double		rows = tagger->table->node->ss_currentRelation->rd_rel->reltuples;

	if (rows > 0)
		return mlc_tagging_distinct(tagger) >= rows;
	return mlc_tagging_distinct(tagger) >= KEY_DISTINCT;
}

/*
 * Adds a tag to a set, and returns whether the tag is new.  The first FEW_TAGS
 * tags never enter the hash table.
 */
static bool
add_tag(MlcTagSet *set, uint64 tag, MemoryContext memory)
{
	bool		found = false;

	for (int i = 0; i < Min(set->count, FEW_TAGS); i++)
		if (set->tags[i] == tag)
			return false;
	if (set->count >= FEW_TAGS)
	{
		if (set->seen == NULL)
			set->seen = tagindex_create(mlc_budget_context(memory), 2 * FEW_TAGS, NULL);

		/* Rows are not timed, but a set that grows is. */
		if (set->seen->members >= set->seen->grow_threshold)
			MLC_BUDGETED((void) tagindex_insert(set->seen, tag, &found));
		else
			(void) tagindex_insert(set->seen, tag, &found);
	}
	if (found)
		return false;
	set->tags = mlc_grow(memory, set->tags, set->count, &set->size, sizeof(uint64));
	Assert(set->count < set->size);
	set->tags[set->count++] = tag;
	if (set->count > Max(set->max_count, MLC_RECORDING_VALUES))
		set->lost = MLC_TOO_MANY_VALUES;
	return true;
}

void
mlc_tagging_add(MlcTagSet *set, const MlcTagger *tagger, Datum value)
{
	ScanState  *node = tagger->table->node;
	MemoryContext memory = node->ps.state->es_query_cxt;
	uint64		wildcard;
	bool		is_new;

	if (set->lost)
		return;
	set->tagger = tagger;
	set->keys |= tagger->hasher.key;
	is_new = add_tag(set, mlc_watched_name(&tagger->hasher, value), memory);
	if (is_new && unlikely(mlc_trace != NULL))
	{
		MemoryContext caller = MemoryContextSwitchTo(memory);

		while (list_length(set->lines) < set->count)
			set->lines = lappend(set->lines, NULL);
		llast(set->lines) = mlc_trace_value(node, tagger->hasher.attnum, tagger->expression,
											value, tagger->type, tagger->given);
		MemoryContextSwitchTo(caller);
	}

	wildcard = mlc_watched_wildcard(&tagger->hasher, value);
	if (wildcard == 0)
		return;
	if (MLC_FAULT_SKIP("record-wildcard"))
		return;
	if (add_tag(set, wildcard, memory))
		set->wildcard = true;
}

void
mlc_tagging_add_from_row(MlcTagSet *set, const MlcTagger *tagger, Datum value)
{
	MemoryContext caller;

	if (tagger->byval)
	{
		mlc_tagging_add(set, tagger, value);
		return;
	}

	/* Hashing may detoast.  The scan's own memory may hold its current row. */
	if (set->scratch == NULL)
		set->scratch = AllocSetContextCreate(tagger->table->node->ps.state->es_query_cxt,
											 "mlcache hashing", ALLOCSET_SMALL_SIZES);
	caller = MemoryContextSwitchTo(set->scratch);
	mlc_tagging_add(set, tagger, value);
	MemoryContextSwitchTo(caller);
	MemoryContextReset(set->scratch);
}
