/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/changes.c
 *	  The rows by which a table differs between two snapshots, from the ring.
 *
 * Ticks cannot tell which commits a snapshot sees, since a commit is visible before
 * it has a tick.  They only bound the search, and each commit's xid decides.
 * test/model/deltas.py checks the order of these steps.
 *
 * Locks: none on partitions, whose columns are looked up in the catalogs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/partition.h"
#include "miscadmin.h"
#include "queries/recording/recheck/log.h"
#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/incremental/changes.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

/* A table or partition that has logged rows. */
typedef struct LoggedTable
{
	Oid			relid;
	bool		is_read;		/* the source includes its rows */
	AttrNumber *attnos;			/* for each column of the source; 0: not
								 * tested */
} LoggedTable;

typedef struct ChangeSearch
{
	const MlcPart *part;
	const MlcSource *source;
	const MlcStoredSnapshot *from;
	const MlcStoredSnapshot *to;
	List	   *tables;			/* LoggedTables */
	List	   *under_way;		/* the xids that were met so, as Oids */
	Datum	   *values;			/* room for one row */
	bool	   *nulls;
	MlcRowSet  *changes;
	int64		commits;		/* taken so far */
	MlcRowSet  *entered;		/* rows, each weighing its commit's number */
} ChangeSearch;

/* ---- snapshots ---- */

MlcStoredSnapshot *
mlc_changes_snapshot(MlcTick tick)
{
	Snapshot	active = GetActiveSnapshot();
	FullTransactionId next = ReadNextFullTransactionId();
	TransactionId own = GetTopTransactionIdIfAny();
	const TransactionId *running = active->xip;
	uint32		nrunning = active->xcnt;
	MlcStoredSnapshot *stored;

	/*
	 * A standby cannot tell transactions from subtransactions, and lists all
	 * as the latter.
	 */
	if (active->takenDuringRecovery && !MLC_FAULT_SKIP("standby-subxip"))
	{
		running = active->subxip;
		nrunning = active->subxcnt;
	}
	stored = palloc0(MLC_STORED_SNAPSHOT_SIZE(nrunning + 1));
	stored->tick = tick;
	stored->xmax = mlc_ring_widen_xid(active->xmax, next);
	for (uint32 i = 0; i < nrunning; i++)
		stored->running[stored->nrunning++] = mlc_ring_widen_xid(running[i], next);
	if (MLC_FAULT_SKIP("delta-own-xid"))
		return stored;

	/* A snapshot does not list its own transaction, which may yet write. */
	if (TransactionIdIsValid(own))
		stored->running[stored->nrunning++] = mlc_ring_widen_xid(own, next);
	return stored;
}

/* Had the transaction ended when the snapshot was taken? */
static bool
has_ended(const MlcStoredSnapshot *snapshot, FullTransactionId xid)
{
	if (U64FromFullTransactionId(xid) >= snapshot->xmax)
		return false;
	for (uint64 i = 0; i < snapshot->nrunning; i++)
	{
		if (snapshot->running[i] == U64FromFullTransactionId(xid))
			return false;
	}
	return true;
}

/* Returns 1 for a commit to apply, -1 for one to take back, and else 0. */
static int
weigh_commit(ChangeSearch *search, const MlcRingRows *commit)
{
	TransactionId xid = XidFromFullTransactionId(commit->xid);
	bool		is_wanted = has_ended(search->to, commit->xid);
	bool		is_included = has_ended(search->from, commit->xid);

	if (MLC_FAULT_SKIP("delta-reader-snapshot"))
		is_wanted = true;
	if (MLC_FAULT_SKIP("delta-stored-snapshot"))
		is_included = false;
	if (is_wanted == is_included)
		return 0;

	/* A commit that was under way may have entered the chain since. */
	if (list_member_oid(search->under_way, xid))
		return 0;
	if (commit->is_under_way)
	{
		bool		has_failed = !TransactionIdDidCommit(xid);

		if (MLC_FAULT_SKIP("delta-failed-commit"))
			has_failed = false;
		if (has_failed)
			return 0;
		if (!MLC_FAULT_SKIP("delta-once"))
			search->under_way = lappend_oid(search->under_way, xid);
		MLC_FAULT("delta-under-way");
	}
	return (int) is_wanted - (int) is_included;
}

/* ---- rows ---- */

/* Does the source, which may be a partition itself, include this table's rows? */
static bool
includes_table(const MlcSource *source, Oid relid)
{
	List	   *ancestors;

	if (relid == source->rte->relid)
		return true;
	if (MLC_FAULT_SKIP("delta-other-partition"))
		return true;

	/* Our catalogs may not be those that the writer has seen. */
	ancestors = get_partition_ancestors(relid);
	if (!list_member_oid(ancestors, source->root))
		mlc_attempt_fail(MLC_WHY_DELTA_GAP);
	return source->rte->inh && list_member_oid(ancestors, source->rte->relid);
}

static const LoggedTable *
logged_table(ChangeSearch *search, Oid relid)
{
	const MlcSource *source = search->source;
	LoggedTable *fresh;

	foreach_ptr(LoggedTable, table, search->tables)
	{
		if (table->relid == relid)
			return table;
	}
	fresh = palloc(sizeof(LoggedTable));
	fresh->relid = relid;
	fresh->is_read = includes_table(source, relid);
	fresh->attnos = palloc0(source->desc->natts * sizeof(AttrNumber));
	for (int i = 0; i < source->desc->natts; i++)
	{
		if (!bms_is_member(i + 1, source->tested))
			continue;
		fresh->attnos[i] = get_attnum(relid, NameStr(TupleDescAttr(source->desc, i)->attname));
		if (MLC_FAULT_SKIP("delta-column-map"))
			fresh->attnos[i] = (AttrNumber) (i + 1);
		if (fresh->attnos[i] == InvalidAttrNumber)
			mlc_attempt_fail(MLC_WHY_DELTA_GAP);
	}
	search->tables = lcons(fresh, search->tables);
	return fresh;
}

/* Puts a row's tested values into the search, and NULL for the others. */
static void
read_values(ChangeSearch *search, const LoggedTable *table, const MlcLoggedRow *row)
{
	TupleDesc	desc = search->source->desc;

	for (int i = 0; i < desc->natts; i++)
	{
		search->nulls[i] = true;
		if (table->attnos[i] == InvalidAttrNumber)
			continue;
		if (mlc_log_value(row, table->attnos[i], TupleDescAttr(desc, i),
						  &search->values[i], &search->nulls[i]))
			continue;
		if (!MLC_FAULT_SKIP("delta-missing-value"))
			mlc_attempt_fail(MLC_WHY_DELTA_GAP);
	}
}

/*
 * A commit may replace a version that it has written itself.  No snapshot shows that
 * version, so where rows are hidden the reader's conditions must not see it either.
 */
static void
refuse_passing_version(ChangeSearch *search, const MlcLoggedRow *row)
{
	MlcWeightedRow *version;

	if (!search->source->hides_rows || (row->changed & search->source->masks.tested) == 0)
		return;
	if (search->entered == NULL)
		search->entered = mlc_rowset_create(search->source->desc, NULL);
	version = mlc_rowset_enter(search->entered, search->values, search->nulls);
	if (row->sign > 0)
		version->weight = search->commits;
	else if (version->weight == search->commits)
		mlc_attempt_fail(MLC_WHY_DELTA_LIST_CHANGED);
}

static void
take_row(ChangeSearch *search, const MlcLoggedRow *row, int weight)
{
	const LoggedTable *table = logged_table(search, row->relid);
	MlcWeightedRow *change;

	if (!table->is_read)
		return;
	if (!search->source->is_linear)
		mlc_attempt_fail(MLC_WHY_DELTA_OTHER_ROWS);
	read_values(search, table, row);
	change = mlc_rowset_enter(search->changes, search->values, search->nulls);

	/*
	 * A list may show columns that it does not test, so its rows never
	 * cancel.
	 */
	if (search->part->partials == NIL)
	{
		refuse_passing_version(search, row);
		change->weight = 1;
	}
	else
		change->weight += (int64) weight * row->sign;
}

/* Are the record's rows exactly those that the commit has changed in these columns? */
static bool
is_exact(const MlcRingRows *commit, uint64 columns)
{
	if (MLC_FAULT_SKIP("delta-inexact"))
		return true;
	return !commit->has_rolled_back && (commit->omitted & columns) == 0;
}

/* Callback of mlc_ring_search(), which never stops the search. */
static bool
take_commit(const MlcRingRows *commit, void *arg)
{
	ChangeSearch *search = arg;
	uint64		columns = search->source->masks.read;
	int			weight = weigh_commit(search, commit);

	if (weight == 0)
		return false;
	if (!is_exact(commit, columns))
		mlc_attempt_fail(MLC_WHY_DELTA_GAP);
	search->commits++;
	mlc_log_foreach(row, commit)
	{
		CHECK_FOR_INTERRUPTS();
		if ((row->changed & columns) != 0)
			take_row(search, row, weight);
	}
	return false;
}

MlcRowSet *
mlc_changes_between(const MlcPart *part, const MlcSource *source,
					const MlcStoredSnapshot *from, const MlcStoredSnapshot *to)
{
	ChangeSearch search = {.part = part,.source = source,.from = from,.to = to};
	MlcTick		seen_by_both = Min(from->tick, to->tick);

	if (MLC_FAULT_SKIP("delta-older-tick"))
		seen_by_both = from->tick;
	search.changes = mlc_rowset_create(source->desc, NULL);
	if (mlc_stamps_read(mlc_readtag_logged(source->relation), source->masks.read) <= seen_by_both)
		return search.changes;
	search.values = palloc0(source->desc->natts * sizeof(Datum));
	search.nulls = palloc(source->desc->natts * sizeof(bool));
	if (mlc_ring_search(source->relation, seen_by_both, take_commit, &search) != 0)
		mlc_attempt_fail(MLC_WHY_DELTA_GAP);
	return search.changes;
}
