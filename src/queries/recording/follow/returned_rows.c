/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/returned_rows.c
 *	  Tags the rows that a scan has returned, each by its key.
 *
 * A "deciding" column is one that decides which rows a scan returns.  While no
 * row is inserted, deleted or changed in such a column, the scan returns the
 * same rows, so its other columns matter only in those.  The key need not be
 * unique, but must count as read: the first write that changes the key still
 * invalidates the tag of the old value.
 *
 * This also holds for the rows that pass a LIMIT, if all that the nodes in
 * between look at counts as deciding.  So the newest twenty rows have twenty
 * tags, even if they come from a sort.
 *
 * All state is in the executor's memory and needs no lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "queries/recording/follow/returned_rows.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/scan_columns.h"
#include "utils/rel.h"

#define MAX_ROWS 500			/* each costs a hit of the result cache one
								 * stamp */
#define MAX_SEEN (8 * MAX_ROWS) /* with those that come again */
#define FEW_ROWS 16				/* so many keys are better than a wildcard */

/*
 * Makes the column with the most distinct values the key.  Returns false if
 * writers tag none of the columns.
 */
static bool
choose_among(MlcReadRows *rows, const Bitmapset *columns)
{
	double		most_distinct = 0;
	int			first = bms_next_member(columns, MLC_COLUMNS_MEMBER(0));

	for (int i = first; i >= 0; i = bms_next_member(columns, i))
	{
		AttrNumber	attno = (AttrNumber) (i + FirstLowInvalidHeapAttributeNumber);
		MlcTagger	tagger;
		double		distinct;

		Assert(attno > 0);
		if (!mlc_tagging_init_column(&tagger, &rows->scan->table, attno))
			continue;
		distinct = mlc_tagging_distinct(&tagger);
		if (distinct > most_distinct)
		{
			most_distinct = distinct;
			rows->key = tagger;
		}
	}
	return most_distinct > 0;
}

/*
 * Chooses the key.  "carried" has the table's attno for each output column of
 * the exit, or is NIL if the table's row is at hand.  Returns false if no key
 * is of use.
 */
static bool
choose_key(MlcReadRows *rows, List *carried)
{
	const MlcScanned *table = &rows->scan->table;
	Bitmapset  *primary;
	Bitmapset  *columns = NULL;
	bool		chosen = false;
	ListCell   *lc;

	/* Nothing is gained if every column that is read is deciding. */
	if (bms_is_subset(table->read, rows->deciding))
		return false;
	primary = mlc_tagging_primary_key(table);
	if (carried == NIL)
		columns = bms_union(primary, table->read);
	foreach(lc, carried)
		columns = bms_add_member(columns, MLC_COLUMNS_MEMBER(lfirst_int(lc)));
	if (bms_membership(primary) == BMS_SINGLETON && bms_is_subset(primary, columns))
		chosen = choose_among(rows, primary);
	if (!chosen && !choose_among(rows, columns))
		return false;
	foreach(lc, carried)
	{
		if (lfirst_int(lc) == rows->key.attno)
			rows->position = (AttrNumber) (foreach_current_index(lc) + 1);
	}
	rows->primary = bms_is_member(MLC_COLUMNS_MEMBER(rows->key.attno), primary);
	rows->read = bms_copy(table->read);
	if (!MLC_FAULT_SKIP("record-row-key"))
		rows->read = bms_add_member(rows->read, MLC_COLUMNS_MEMBER(rows->key.attno));
	return true;
}

static bool
is_sort(const PlanState *node)
{
	return IsA(node, SortState) || IsA(node, IncrementalSortState);
}

/*
 * The nearest Limit above a scan if its input is ordered, or else NULL.
 * Without an order, any update may move a row across the limit.
 */
static LimitState *
find_limit(PlanState *scan, List *above)
{
	bool		ordered = mlc_execstate_index(scan) != NULL;

	foreach_ptr(PlanState, node, above)
	{
		if (is_sort(node))
			ordered = true;
		if (!IsA(node, LimitState))
			continue;
		if (!ordered)
			return NULL;
		return (LimitState *) node;
	}
	return NULL;
}

/* Tries to tag the rows that leave the limit.  False if no key gets that far. */
static bool
exit_at_limit(MlcReadRows *rows, List *above)
{
	ScanState  *scan = rows->scan->table.node;
	List	   *carried;

	rows->exit = &scan->ps;
	rows->deciding = mlc_columns_deciding(scan);
	carried = mlc_columns_returned(scan, &rows->deciding);
	foreach_ptr(PlanState, node, above)
	{
		carried = mlc_columns_carry(node, rows->exit, carried, &rows->deciding);
		rows->exit = node;
		if (IsA(node, LimitState))
			break;
	}
	Assert(rows->exit == &rows->limit->ps);
	return carried != NIL && choose_key(rows, carried);
}

/* Tries to tag the rows that leave the scan.  False if no key is of use. */
static bool
exit_at_scan(MlcReadRows *rows)
{
	ScanState  *scan = rows->scan->table.node;
	List	   *carried = NIL;

	rows->exit = &scan->ps;
	rows->deciding = mlc_columns_deciding(scan);
	if (rows->scan->covered)
	{
		int			join_column = MLC_COLUMNS_MEMBER(rows->scan->covered_column);

		if (!MLC_FAULT_SKIP("record-join-column"))
			rows->deciding = bms_add_member(rows->deciding, join_column);
	}

	/* An index-only scan does not have the table's row. */
	if (IsA(scan, IndexOnlyScanState))
	{
		carried = mlc_columns_returned(scan, &rows->deciding);
		if (carried == NIL)
			return false;
	}
	return choose_key(rows, carried);
}

/* May the scan return many more rows than the limit? */
static bool
drops_rows(const MlcReadRows *rows, List *above)
{
	if (rows->scan->covered || rows->limit->limitOffset != NULL)
		return true;
	foreach_ptr(PlanState, node, above)
	{
		if (IsA(node, LimitState))
			break;
		if (is_sort(node) || IsA(node, HashState) || IsA(node, WindowAggState))
			return true;
	}
	return false;
}

/* Is the limit a better exit than the scan? */
static bool
prefers_limit(const MlcReadRows *rows, List *above, bool unseen)
{
	if (rows->limit == NULL)
		return false;

	/* We see the rows of workers only at a limit that runs in the leader. */
	if (unseen)
		return !rows->limit->ps.plan->parallel_safe;
	return drops_rows(rows, above);
}

MlcReadRows *
mlc_rows_create(MlcReadScan *scan, List *above, bool unseen)
{
	MlcReadRows rows = {.scan = scan};
	bool		found = false;

	if (mlc_scan_is_by_key(scan))
		return NULL;
	rows.limit = find_limit(&scan->table.node->ps, above);
	if (prefers_limit(&rows, above, unseen))
	{
		found = exit_at_limit(&rows, above);
		if (!found)
			rows.limit = NULL;
	}
	if (!found && !unseen)
		found = exit_at_scan(&rows);
	if (!found)
		return NULL;
	return memcpy(palloc(sizeof(rows)), &rows, sizeof(rows));
}

bool
mlc_rows_tag_row(MlcReadRows *rows, TupleTableSlot *slot)
{
	ScanState  *scan = rows->scan->table.node;
	bool		isnull;
	Datum		key;

	Assert(!TupIsNull(slot));
	if (rows->position > 0)
		key = slot_getattr(slot, rows->position, &isnull);
	else
		key = slot_getattr(scan->ss_ScanTupleSlot, rows->key.attno, &isnull);

	if (MLC_FAULT_SKIP("record-rows"))
		return false;

	/*
	 * A NULL in the primary key comes from an outer join, and is no row of
	 * ours.
	 */
	if (!isnull)
		mlc_tagging_add_from_row(&rows->tags, &rows->key, key);
	else if (!rows->primary)
	{
		if (!MLC_FAULT_SKIP("record-null-key"))
			rows->tags.lost = "A row has no key.";
	}
	rows->seen++;
	if (rows->tags.count > MAX_ROWS || rows->seen > MAX_SEEN)
		rows->tags.lost = MLC_TOO_MANY_VALUES;
	return !rows->tags.lost;
}

bool
mlc_rows_pay(const MlcReadRows *rows, const MlcTagSet *tags)
{
	int			count = rows->tags.count;
	bool		cut = rows->limit != NULL && mlc_execstate_has_cut(&rows->limit->ps);
	bool		beats_wildcard = tags != NULL && tags->wildcard && count <= FEW_ROWS;
	bool		by_best_condition = tags == &rows->scan->tags || rows->scan->conditions == NIL;
	double		share = 1;

	if (rows->tags.lost)
		return false;
	if (tags != NULL && tags->count == 0)
		return false;
	if (count == 0)
		return true;

	/*
	 * Statistics know neither how many rows one value has, nor how many a
	 * wildcard stands for.
	 */
	if ((cut || beats_wildcard) && mlc_tagging_is_unique(&rows->key))
		return true;

	/* The scan has returned every row that the other tags stand for. */
	if (!cut && by_best_condition && !mlc_scan_filters(rows->scan))
		return false;
	if (tags != NULL)
		share = Min(tags->count / mlc_tagging_distinct(tags->tagger), 1);
	return count / mlc_tagging_distinct(&rows->key) <= share / 2;
}
