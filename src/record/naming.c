/*-------------------------------------------------------------------------
 *
 * record/naming.c
 *	  Adds the tags of a scanned table to the open recordings.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/sysattr.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_statistic.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "record/naming.h"
#include "record/recording.h"
#include "record/trace.h"
#include "rule/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/selfuncs.h"
#include "utils/syscache.h"

#define KEY_DISTINCT 1e6		/* of a table without statistics */
#define ENUM_DISTINCT 5
#define EQUALITIES 256			/* that a session remembers */

/* What the catalogs say about "column opno value". */
typedef struct Equality
{
	uint64		changes;		/* mlc_inval_changes before they were read */
	Oid			key[5];
	bool		names;			/* its values name all rows that match */
	MlcHasher	hasher;
} Equality;

void
mlc_naming_relations(const PlannedStmt *stmt, MlcMemo *memo)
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
		relation = relation_open(entry->relid, NoLock);
		mlc_recording_add(mlc_watched(relation)->relation, MLC_COLUMNS_ROWS);
		relation_close(relation, NoLock);
	}
	if (memo)
		memo->named_in = mlc_recording->serial;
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
			mlc_recording_refuse("It reads xmax, cmin or cmax, which change without a commit.");
			return MLC_COLUMNS_SYSTEM;
		default:
			return watched->columns[attno - 1].bit;
	}
}

void
mlc_naming_init_table(MlcScanned *table, ScanState * node, Bitmapset *read)
{
	const MlcWatched *watched = mlc_watched(node->ss_currentRelation);

	table->node = node;
	table->root = watched->root;
	table->relation = watched->relation;
	table->read = read;
	table->columns = MLC_COLUMNS_ROWS;
	for (int i = bms_next_member(read, -1); i >= 0; i = bms_next_member(read, i))
		table->columns |= mask_of(watched, i + FirstLowInvalidHeapAttributeNumber);
	mlc_recording_add(table->relation, table->columns);
}

void
mlc_naming_table(const MlcScanned *table, const char *why)
{
	mlc_recording_add(mlc_readtag_rows(table->relation), table->columns);
	if (unlikely(mlc_trace != NULL))
		mlc_trace_table(table->node, table->read, why);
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

	/* NULL has no name, so it must match nothing. */
	equality->names = mlc_watched_equality(relation, attno, opno, collation, type, &equality->hasher) && op_strict(opno);
	if (trusted)
		equality->changes = changes;
	return equality;
}

bool
mlc_naming_init(MlcNamer *namer, const MlcScanned *table, AttrNumber attno, Oid opno, Oid collation, Oid type)
{
	Relation	relation = table->node->ss_currentRelation;
	const Equality *equality = find_equality(relation, attno, opno, collation, type);

	if (!equality->names)
		return false;
	namer->hasher = equality->hasher;
	if (MLC_FAULT_SKIP("record-partition-root"))
		namer->hasher.relation = mlc_readtag_relation(MyDatabaseId, RelationGetRelid(relation));
	namer->table = table;
	namer->attno = attno;
	namer->columns = table->columns;
	namer->type = type;
	namer->given = false;
	return true;
}

bool
mlc_naming_merge(MlcNamer *namer, const MlcNamer *other)
{
	if (namer->hasher.relation != other->hasher.relation || namer->hasher.attnum != other->hasher.attnum ||
		namer->type != other->type)
		return false;
	namer->columns |= other->columns;
	return true;
}

double
mlc_naming_distinct(const MlcNamer *namer)
{
	Relation	relation = namer->table->node->ss_currentRelation;
	Bitmapset  *key = RelationGetIndexAttrBitmap(relation, INDEX_ATTR_BITMAP_PRIMARY_KEY);
	Oid			type = TupleDescAttr(RelationGetDescr(relation), namer->attno - 1)->atttypid;
	double		distinct = 0;
	HeapTuple	statistics;
	int			member;

	if (bms_get_singleton_member(key, &member) && member + FirstLowInvalidHeapAttributeNumber == namer->attno)
		return relation->rd_rel->reltuples > 0 ? relation->rd_rel->reltuples + 1 : KEY_DISTINCT;
	statistics = SearchSysCache3(STATRELATTINH, ObjectIdGetDatum(RelationGetRelid(relation)),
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
mlc_naming_value(const MlcNamer *namer, Datum value)
{
	const MlcScanned *table = namer->table;
	uint64		name = mlc_watched_name(&namer->hasher, value);

	if (!mlc_recording_add_value(table->relation, name, namer->columns))
	{
		if (unlikely(mlc_trace != NULL))
			mlc_trace_table(table->node, table->read, "It reads too many values of the table.");
		return false;
	}
	if (unlikely(mlc_trace != NULL))
		mlc_trace_value(table->node, table->read, namer->attno, name, value, namer->type, namer->given);
	return true;
}
