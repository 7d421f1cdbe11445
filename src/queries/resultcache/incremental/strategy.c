/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/strategy.c
 *	  Chooses how to split a statement, by the planner's costs.
 *
 * Estimates only rule out what is clearly bad, such as aggregating a whole table
 * for a query that stops at a LIMIT.  queries/resultcache/incremental/account.c judges the rest by
 * what it measures.  Advice asks here too, so that it offers what maintenance would try.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/sysattr.h"
#include "access/table.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/partition.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "l1/l1.h"
#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/incremental/order.h"
#include "queries/resultcache/incremental/strategy.h"
#include "queries/resultcache/incremental/tree.h"
#include "utils/lsyscache.h"

/* As shares of the plain plan's cost, which may have workers where these have none. */
#define MAX_JOIN_COST 4.0
#define MAX_FINAL_COST 0.7

/* By how much the planner may overestimate the size of partial aggregates. */
#define SIZE_TOLERANCE 4

static Cost
cost_of(Query *query)
{
	return mlc_attempt_plan(query, 0)->planTree->total_cost;
}

/* The planner knows the number of groups only for columns, and not for expressions. */
static bool
is_far_too_large(const MlcPart *part, const Plan *load)
{
	foreach_ptr(MlcPartial, partial, part->partials)
	{
		if (!IsA(partial->of_group, Var) && !IsA(partial->of_group, Aggref))
			return false;
	}
	return load->plan_rows * load->plan_width > SIZE_TOLERANCE * (double) mlc_l1_largest_stamped();
}

/* The cost of grouping is left out, since it rests on the number of groups. */
static bool
is_too_costly(const MlcSplit *split, Cost plain)
{
	Cost		joins = 0;

	if (MLC_FAULT_SKIP("delta-costs"))
		return false;
	if (!split->is_closed && cost_of(split->final) > MAX_FINAL_COST * plain)
		return true;
	foreach_ptr(MlcPart, part, split->aggregates)
		joins += cost_of(part->rows);
	return joins > MAX_JOIN_COST * plain;
}

/* Might a part call the function that has read a table?  Only the final query may. */
static bool
hides_tables(const MlcSplit *split, const MlcTuples *previous)
{
	if (!previous->has_inner_reads)
		return false;
	if (split->final == NULL)
		return true;
	foreach_ptr(MlcPart, part, split->aggregates)
	{
		if (mlc_tree_calls_user_code(part->rows))
			return true;
	}
	return false;
}

/* Does the statement prune a table's partitions, though the part has no condition on their key? */
static bool
is_pruned_from_above(const MlcSource *source, const PlannedStmt *plain)
{
	Bitmapset  *columns = NULL;
	Relation	table;
	bool		may_prune;

	if (!source->is_linear || source->rte->relkind != RELKIND_PARTITIONED_TABLE)
		return false;
	for (int i = bms_next_member(source->filtered, 0); i >= 0; i = bms_next_member(source->filtered, i))
		columns = bms_add_member(columns, i - FirstLowInvalidHeapAttributeNumber);
	table = table_open(source->rte->relid, NoLock);
	may_prune = has_partition_attrs(table, columns, NULL);
	table_close(table, NoLock);
	return !may_prune &&
		list_difference_oid(find_inheritance_children(source->rte->relid, NoLock),
							plain->relationOids) != NIL;
}

/* Planning would lock all partitions, so the usual case is found without a plan. */
static bool
loses_pruning(const MlcSplit *split, const PlannedStmt *plain)
{
	foreach_ptr(MlcPart, part, split->aggregates)
	{
		foreach_ptr(MlcSource, source, part->sources)
		{
			if (is_pruned_from_above(source, plain))
				return true;
		}
	}
	return false;
}

/* A condition above the grouping prunes partitions for the statement, and not for a load. */
static bool
reads_more_partitions(const PlannedStmt *load, const PlannedStmt *plain)
{
	ListCell   *lc;

	foreach(lc, list_difference_oid(load->relationOids, plain->relationOids))
	{
		if (get_rel_relispartition(lfirst_oid(lc)))
			return true;
	}
	return false;
}

/* Sets chosen->split if the strategy will do.  Returns what stands against it. */
static MlcReasonCode
try_strategy(MlcChosenSplit *chosen, Query *query, const MlcTuples *previous, MlcStrategy strategy)
{
	MlcSplit   *split = mlc_split(query, strategy);
	List	   *loads = NIL;

	if (split->parts == NIL)
		return split->obstacle;
	if (mlc_order_matters(split) && !MLC_FAULT_SKIP("delta-order"))
		return MLC_WHY_DELTA_ORDER;
	if (hides_tables(split, previous))
		return MLC_WHY_DELTA_FUNCTION;
	if (chosen->plain == NULL)
		chosen->plain = mlc_attempt_plan(query, CURSOR_OPT_PARALLEL_OK);
	if (loses_pruning(split, chosen->plain))
		return MLC_WHY_DELTA_PARTITIONS;
	if (is_too_costly(split, chosen->plain->planTree->total_cost))
		return MLC_WHY_DELTA_COST;
	foreach_ptr(MlcPart, part, split->aggregates)
	{
		PlannedStmt *load = mlc_attempt_plan(part->load, CURSOR_OPT_PARALLEL_OK);

		if (reads_more_partitions(load, chosen->plain))
			return MLC_WHY_DELTA_PARTITIONS;
		if (is_far_too_large(part, load->planTree))
			return MLC_WHY_DELTA_SIZE;
		loads = lappend(loads, load);
	}
	chosen->split = split;
	chosen->loads = loads;
	return MLC_WHY_NONE;
}

MlcChosenSplit
mlc_strategy_choose(Query *query, const MlcTuples *previous, bool may_aggregate, bool may_list)
{
	const bool	is_allowed[] = {
		[MLC_STRATEGY_INNERMOST] = may_aggregate,
		[MLC_STRATEGY_OUTERMOST] = may_aggregate,
		[MLC_STRATEGY_LIST] = may_list
	};
	MlcChosenSplit chosen = {0};

	for (int strategy = 0; strategy < (int) lengthof(is_allowed); strategy++)
	{
		MlcReasonCode obstacle;

		if (chosen.split != NULL || !is_allowed[strategy])
			continue;
		obstacle = try_strategy(&chosen, query, previous, (MlcStrategy) strategy);
		if (chosen.obstacle == MLC_WHY_NONE)
			chosen.obstacle = obstacle;
	}
	return chosen;
}
