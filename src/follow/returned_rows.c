/*-------------------------------------------------------------------------
 *
 * follow/returned_rows.c
 *	  Names the rows that a scan has returned, each by its key.
 *
 * While no row is inserted, deleted or changed in a deciding column, a scan returns the same
 * rows.  So its other columns matter only in those.  The key need not be unique, but it counts
 * as read: the first write that changes it still names the old value.
 *
 * The same holds for the rows that pass a LIMIT, if all that the nodes in between look at
 * counts as deciding.  So the newest twenty have twenty names, also if they come from a sort.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "follow/returned_rows.h"
#include "plan/execstate.h"
#include "plan/scan_columns.h"
#include "utils/rel.h"

#define MAX_ROWS 500			/* each costs a hit of the result cache one
								 * stamp */
#define MAX_SEEN (8 * MAX_ROWS) /* with those that come again */
#define FEW_ROWS 16

/* Takes the column with the most values.  False if writers name none of them. */
static bool
choose_among(MlcReadRows *rows, const Bitmapset *columns)
{
	double		most = 0;

	for (int i = bms_next_member(columns, MLC_COLUMNS_MEMBER(0)); i >= 0; i = bms_next_member(columns, i))
	{
		MlcTagger	namer;
		double		distinct;

		if (mlc_tagging_init_column(&namer, &rows->scan->table, (AttrNumber) (i + FirstLowInvalidHeapAttributeNumber)) &&
			(distinct = mlc_tagging_distinct(&namer)) > most)
		{
			most = distinct;
			rows->key = namer;
		}
	}
	return most > 0;
}

/* Chooses the key among the columns of an output, or with NIL in the table's row. */
static bool
choose_key(MlcReadRows *rows, List *carried)
{
	const MlcScanned *table = &rows->scan->table;
	Bitmapset  *primary;
	Bitmapset  *columns;
	ListCell   *lc;

	if (bms_is_subset(table->read, rows->deciding))
		return false;
	primary = mlc_tagging_primary_key(table);
	columns = carried == NIL ? bms_union(primary, table->read) : NULL;
	foreach(lc, carried)
		columns = bms_add_member(columns, MLC_COLUMNS_MEMBER(lfirst_int(lc)));
	if (!(bms_membership(primary) == BMS_SINGLETON && bms_is_subset(primary, columns) && choose_among(rows, primary)) &&
		!choose_among(rows, columns))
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

/* Without an order, any update may move a row across the limit. */
static LimitState *
find_limit(PlanState *scan, List *above)
{
	bool		ordered = mlc_execstate_index(scan) != NULL;

	foreach_ptr(PlanState, node, above)
	{
		if (IsA(node, LimitState))
			return ordered ? (LimitState *) node : NULL;
		ordered |= IsA(node, SortState) || IsA(node, IncrementalSortState);
	}
	return NULL;
}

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
	return carried != NIL && choose_key(rows, carried);
}

static bool
exit_at_scan(MlcReadRows *rows)
{
	ScanState  *scan = rows->scan->table.node;
	List	   *carried = NIL;

	rows->exit = &scan->ps;
	rows->deciding = mlc_columns_deciding(scan);
	if (rows->scan->covered && !MLC_FAULT_SKIP("record-join-column"))
		rows->deciding = bms_add_member(rows->deciding, MLC_COLUMNS_MEMBER(rows->scan->covered_column));
	if (IsA(scan, IndexOnlyScanState) && (carried = mlc_columns_returned(scan, &rows->deciding)) == NIL)
		return false;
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
		if (IsA(node, SortState) || IsA(node, IncrementalSortState) || IsA(node, HashState) || IsA(node, WindowAggState))
			return true;
	}
	return false;
}

MlcReadRows *
mlc_rows_create(MlcReadScan *scan, List *above, bool unseen)
{
	MlcReadRows rows = {.scan = scan};
	bool		found = false;

	if (mlc_scan_is_by_key(scan))
		return NULL;
	rows.limit = find_limit(&scan->table.node->ps, above);
	if (rows.limit != NULL && (unseen ? !rows.limit->ps.plan->parallel_safe : drops_rows(&rows, above)))
	{
		found = exit_at_limit(&rows, above);
		if (!found)
			rows.limit = NULL;
	}
	if (!found && (unseen || !exit_at_scan(&rows)))
		return NULL;
	return memcpy(palloc(sizeof(rows)), &rows, sizeof(rows));
}

bool
mlc_rows_tag_row(MlcReadRows *rows, TupleTableSlot *slot)
{
	ScanState  *scan = rows->scan->table.node;
	bool		isnull;
	Datum		key = rows->position > 0 ? slot_getattr(slot, rows->position, &isnull) :
	slot_getattr(scan->ss_ScanTupleSlot, rows->key.attno, &isnull);

	if (MLC_FAULT_SKIP("record-rows"))
		return false;

	/*
	 * A NULL in the primary key comes from an outer join, and is no row of
	 * ours.
	 */
	if (!isnull)
		mlc_tagging_add_from_row(&rows->names, &rows->key, key);
	else if (!rows->primary && !MLC_FAULT_SKIP("record-null-key"))
		rows->names.lost = "A row has no key.";
	if (rows->names.count > MAX_ROWS || ++rows->seen > MAX_SEEN)
		rows->names.lost = MLC_TOO_MANY_VALUES;
	return !rows->names.lost;
}

bool
mlc_rows_pay(const MlcReadRows *rows, const MlcTagSet *names)
{
	int			count = rows->names.count;
	bool		cut = rows->limit != NULL && mlc_execstate_has_cut(&rows->limit->ps);
	double		share = 1;

	if (rows->names.lost || (names != NULL && names->count == 0))
		return false;
	if (count == 0)
		return true;

	/*
	 * Statistics know neither how many rows one value has, nor how many a
	 * wildcard stands for.
	 */
	if ((cut || (names != NULL && names->wildcard && count <= FEW_ROWS)) && mlc_tagging_is_unique(&rows->key))
		return true;
	if (!cut && (names == &rows->scan->names || rows->scan->conditions == NIL) && !mlc_scan_filters(rows->scan))
		return false;
	if (names != NULL)
		share = Min(names->count / mlc_tagging_distinct(names->namer), 1);
	return count / mlc_tagging_distinct(&rows->key) <= share / 2;
}
