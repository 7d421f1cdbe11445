/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/partials.c
 *	  Loads partial aggregates, and applies deltas to them.
 *
 * They are plain values in the format of queries/resultcache/store/tuples.c, one row for each group
 * that has rows.  Transition states would gain nothing: min() has no inverse
 * function, and that of numeric can fail.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/incremental/partials.h"
#include "utils/datum.h"
#include "utils/fmgrprotos.h"
#include "utils/numeric.h"
#include "utils/sortsupport.h"
#include "utils/typcache.h"

typedef struct SumType
{
	Oid			type;
	PGFunction	add;
	PGFunction	subtract;
} SumType;

static const SumType sum_types[] = {
	{INT8OID, int8pl, int8mi},
	{NUMERICOID, numeric_add, numeric_sub},
	{INTERVALOID, interval_pl, interval_mi},
	{MONEYOID, cash_pl, cash_mi}
};

/* The value of a column that counts, where NULL stands for 0. */
static int64
count_in(const TupleTableSlot *group, int column)
{
	if (group->tts_isnull[column])
		return 0;
	return DatumGetInt64(group->tts_values[column]);
}

/* Appends a group to a StringInfo, unless it has no rows. */
static void
append_group(TupleTableSlot *group, void *out)
{
	bool		is_empty = count_in(group, 0) == 0;

	if (MLC_FAULT_SKIP("delta-empty-group"))
		is_empty = false;
	if (!is_empty)
		mlc_attempt_append_row(group, out);
}

MlcTuples *
mlc_partials_load(const MlcPart *part, PlannedStmt *plan)
{
	StringInfoData out;

	mlc_tuples_begin(&out, part->desc);
	mlc_attempt_run(plan, append_group, &out);
	return (MlcTuples *) out.data;
}

/* ---- one group ---- */

/* A sum that has taken in NaN or an infinity has forgotten its other values. */
static bool
can_subtract(Oid type, Datum value)
{
	if (MLC_FAULT_SKIP("delta-nan"))
		return true;

	/* Subtracting an infinite interval from itself raises an error. */
	if (type != NUMERICOID)
		return true;
	return !numeric_is_nan(DatumGetNumeric(value)) && !numeric_is_inf(DatumGetNumeric(value));
}

/* Adds a value to a sum "weight" times, or subtracts it. */
static void
add_to_sum(TupleTableSlot *group, int column, Datum value, int64 weight)
{
	Form_pg_attribute type = TupleDescAttr(group->tts_tupleDescriptor, column);
	Datum	   *sum = &group->tts_values[column];
	const SumType *kind = sum_types;
	PGFunction	step;

	while (kind->type != type->atttypid)
		kind++;
	Assert(kind < sum_types + lengthof(sum_types));
	if (weight < 0 && (group->tts_isnull[column] || !can_subtract(kind->type, value)))
		mlc_attempt_fail(MLC_WHY_DELTA_EXTREME);
	if (group->tts_isnull[column])
	{
		*sum = value;
		group->tts_isnull[column] = false;
		weight--;
	}
	step = kind->add;
	if (weight < 0)
	{
		step = kind->subtract;
		weight = -weight;
	}

	/* Multiplying an interval would round it. */
	for (int64 i = 0; i < weight; i++)
	{
		Datum		before = *sum;

		*sum = DirectFunctionCall2(step, before, value);
		if (i > 0 && !type->attbyval)
			pfree(DatumGetPointer(before));
		mlc_attempt_check_memory();
	}
}

static void
apply_to_sum(TupleTableSlot *group, int column, const MlcPartial *partial, List *rows)
{
	foreach_ptr(MlcWeightedRow, row, rows)
	{
		if (!row->nulls[column])
			add_to_sum(group, column, row->values[column], row->weight);
	}
	if (partial->count == InvalidAttrNumber)
		return;
	if (MLC_FAULT_SKIP("delta-null-sum"))
		return;

	/* The count stands before its sum, and so is up to date. */
	Assert(partial->count - 1 < column);
	if (count_in(group, partial->count - 1) == 0)
		group->tts_isnull[column] = true;
}

/*
 * Takes the best of the old extreme and the entering values.  That is still
 * among the group's values unless it has left more often than it has entered.
 */
static void
apply_to_extreme(TupleTableSlot *group, int column, const MlcPartial *partial, List *rows)
{
	Form_pg_attribute type = TupleDescAttr(group->tts_tupleDescriptor, column);
	Datum	   *extreme = &group->tts_values[column];
	FmgrInfo	beats;
	int64		balance = 0;

#define BEATS(a, b) DatumGetBool(FunctionCall2Coll(&beats, type->attcollation, a, b))

	fmgr_info(partial->beats, &beats);
	foreach_ptr(MlcWeightedRow, row, rows)
	{
		if (row->nulls[column])
			continue;
		if (group->tts_isnull[column] || BEATS(row->values[column], *extreme))
			*extreme = row->values[column];
		group->tts_isnull[column] = false;
	}
	foreach_ptr(MlcWeightedRow, row, rows)
	{
		Datum		value = row->values[column];

		if (row->nulls[column] || BEATS(*extreme, value))
			continue;

		/* 1.00 does not make up for 1.0. */
		if (row->weight < 0 || datum_image_eq(value, *extreme, type->attbyval, type->attlen))
			balance += row->weight;
	}
	if (MLC_FAULT_SKIP("delta-extreme"))
		return;
	if (balance < 0)
		mlc_attempt_fail(MLC_WHY_DELTA_EXTREME);
}

static bool
is_aggregate(const MlcPartial *partial)
{
	return partial->kind == MLC_PARTIAL_SUM || partial->kind == MLC_PARTIAL_EXTREME;
}

/* Makes the slot an empty group with the keys of this row. */
static void
begin_group(const MlcPart *part, TupleTableSlot *group, const MlcWeightedRow *row)
{
	ExecClearTuple(group);
	for (int i = 0; i < part->desc->natts; i++)
	{
		group->tts_values[i] = row->values[i];
		group->tts_isnull[i] = row->nulls[i] || is_aggregate(list_nth(part->partials, i));
	}
	ExecStoreVirtualTuple(group);
}

/* Different values can have one text, as rounded floats do.  They must not share a group. */
static void
check_values(const MlcPart *part, const TupleTableSlot *group, const MlcWeightedRow *row)
{
	if (MLC_FAULT_SKIP("delta-key-bytes"))
		return;
	for (int i = 0; i < part->desc->natts; i++)
	{
		const MlcPartial *partial = list_nth(part->partials, i);
		Form_pg_attribute type = TupleDescAttr(part->desc, i);

		if (partial->kind != MLC_PARTIAL_VALUE || row->nulls[i] || group->tts_isnull[i])
			continue;
		if (!datum_image_eq(row->values[i], group->tts_values[i], type->attbyval, type->attlen))
			mlc_attempt_fail(MLC_WHY_DELTA_AGGREGATE);
	}
}

/* Applies the rows of a delta that have the keys of the group in a virtual slot. */
static void
apply_to_group(const MlcPart *part, TupleTableSlot *group, List *rows)
{
	int64		staying = count_in(group, 0);
	List	   *entering = NIL;

	foreach_ptr(MlcWeightedRow, row, rows)
	{
		check_values(part, group, row);
		if (row->weight < 0)
			staying += row->weight;
		else
			entering = lappend(entering, row);
	}

	/* Only a function that is not as stable as it seems can bring this about. */
	if (staying < 0)
		mlc_attempt_fail(MLC_WHY_DELTA_UNDETERMINED);

	/* A group that loses all its old rows needs none of its old extremes. */
	if (staying == 0)
	{
		begin_group(part, group, linitial(rows));
		rows = entering;
	}
	for (int i = 0; i < part->desc->natts; i++)
	{
		const MlcPartial *partial = list_nth(part->partials, i);

		CHECK_FOR_INTERRUPTS();
		if (partial->kind == MLC_PARTIAL_SUM)
			apply_to_sum(group, i, partial, rows);
		else if (partial->kind == MLC_PARTIAL_EXTREME)
			apply_to_extreme(group, i, partial, rows);
	}
}

/* ---- all groups ---- */

/* Returns one row for each group that a delta changes, with the delta's rows as members. */
static MlcRowSet *
changed_groups(const MlcPart *part, const MlcRowSet *delta)
{
	Bitmapset  *not_keys = NULL;
	MlcRowSet  *groups;

	for (int i = 0; i < part->desc->natts; i++)
	{
		if (((MlcPartial *) list_nth(part->partials, i))->kind != MLC_PARTIAL_KEY)
			not_keys = bms_add_member(not_keys, i);
	}
	groups = mlc_rowset_create(part->desc, not_keys);
	foreach_ptr(MlcWeightedRow, row, delta->rows)
	{
		MlcWeightedRow *group;

		if (row->weight == 0)
			continue;
		group = mlc_rowset_enter(groups, row->values, row->nulls);
		group->members = lappend(group->members, row);
	}
	return groups;
}

MlcTuples *
mlc_partials_apply(const MlcPart *part, MlcTuples *stored, const MlcRowSet *delta)
{
	MlcRowSet  *changed = changed_groups(part, delta);
	TupleTableSlot *group;
	StringInfoData out;
	int			offset = 0;

	if (changed->rows == NIL)
		return stored;
	group = MakeSingleTupleTableSlot(part->desc, &TTSOpsVirtual);
	mlc_tuples_begin(&out, part->desc);
	while (mlc_tuples_next(stored, &offset, group) != NULL)
	{
		MlcWeightedRow *change = mlc_rowset_find(changed, group->tts_values, group->tts_isnull);

		CHECK_FOR_INTERRUPTS();
		if (change != NULL && change->members != NIL)
		{
			apply_to_group(part, group, change->members);
			change->members = NIL;
		}
		append_group(group, &out);
	}

	/* The changes that are left make new groups. */
	foreach_ptr(MlcWeightedRow, change, changed->rows)
	{
		if (change->members == NIL)
			continue;
		begin_group(part, group, change);
		apply_to_group(part, group, change->members);
		append_group(group, &out);
	}
	return (MlcTuples *) out.data;
}

/* ---- for the final query ---- */

static int
compare_values(const void *a, const void *b, void *order)
{
	CHECK_FOR_INTERRUPTS();
	return ApplySortComparator(*(const Datum *) a, false, *(const Datum *) b, false, order);
}

/*
 * Fails if a key is spelled in two ways.  A run shows the spelling that it meets first,
 * and a condition above the grouping may then keep or drop the whole group.
 */
static void
require_one_spelling(const MlcTuples *stored, int64 ngroups, TupleTableSlot *group, int column)
{
	Form_pg_attribute type = TupleDescAttr(group->tts_tupleDescriptor, column);
	SortSupportData order = {.ssup_cxt = CurrentMemoryContext,.ssup_collation = type->attcollation};
	Datum	   *values = palloc(ngroups * sizeof(Datum));
	int			count = 0;
	int			offset = 0;

	PrepareSortSupportFromOrderingOp(lookup_type_cache(type->atttypid, TYPECACHE_LT_OPR)->lt_opr,
									 &order);
	while (mlc_tuples_next(stored, &offset, group) != NULL)
	{
		if (!group->tts_isnull[column])
			values[count++] = group->tts_values[column];
	}
	qsort_arg(values, count, sizeof(Datum), compare_values, &order);
	for (int i = 1; i < count; i++)
	{
		if (compare_values(&values[i - 1], &values[i], &order) == 0 &&
			!datum_image_eq(values[i - 1], values[i], type->attbyval, type->attlen))
			mlc_attempt_fail(MLC_WHY_DELTA_SPELLING);
	}
}

void
mlc_partials_provide(const MlcPart *part, const MlcTuples *stored)
{
	TupleTableSlot *group = MakeSingleTupleTableSlot(part->desc, &TTSOpsVirtual);
	Tuplestorestate *store = mlc_attempt_tuplestore();
	int			offset = 0;

	while (mlc_tuples_next(stored, &offset, group) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		tuplestore_puttupleslot(store, group);
	}
	for (int i = 0; i < part->desc->natts; i++)
	{
		if (((MlcPartial *) list_nth(part->partials, i))->is_tested)
			require_one_spelling(stored, tuplestore_tuple_count(store), group, i);
	}
	mlc_attempt_provide(part->name, part->desc, store);
}
