/*-------------------------------------------------------------------------
 *
 * follow/recheck_quals.c
 *	  Keeps the conditions of a load's scans, for rechecks.
 *
 * A row that fails them cannot alter the result.  They are the scan's own quals (plan/constify.c), the
 * values that joins and subplans have looked for (follow/join.c), and the order of what was not read
 * to its end (follow/sort_bounds.c).  Any part of an AND or an OR may be given up, and then every row
 * passes that part.
 *
 * The client's statement comes here only once it has proved slow.  One in a function is gone by then,
 * so the first runs keep theirs in any case.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "clock/span.h"
#include "depend/budget.h"
#include "executor/executor.h"
#include "follow/recheck_quals.h"
#include "follow/sort_bounds.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "plan/constify.h"
#include "utils/memutils.h"
#include "utils/rel.h"

#define SLOW_NS 200000			/* about ten times what a recheck takes to
								 * begin */
#define QUICK_RUNS 8			/* of statements in functions */
#define SLOW_RUNS 256
#define FEW_KEYS 16
#define MAX_HEAP (256 * 1024)
#define RECENT 8				/* conditions with which a new one may share
								 * its text */
#define NS_PER_BYTE 50			/* of a text that a recheck must parse, times
								 * five */

typedef struct ScanCondition
{
	MlcFilter	filter;
	Expr	   *condition;
} ScanCondition;

typedef struct MlcStatementConditions
{
	List	   *scans;			/* ScanConditions */
	bool		is_open;		/* they hold for its later fetches too */
} MlcStatementConditions;

typedef struct ConditionsWalk
{
	MlcRecheckQuals *load;
	MlcConstifier *fixed;
	MlcReadScan *scan;
	List	   *values;			/* its MlcScanValues */
	List	   *sets;			/* the MlcTagSet that are in the heap */
	List	   *offsets;		/* and where */
} ConditionsWalk;

MlcRecheckQuals *
mlc_recheck_quals_create(MemoryContext context)
{
	MlcRecheckQuals *conditions;

	if (RecoveryInProgress() || MLC_FAULT_SKIP("recheck"))
		return NULL;
	conditions = MemoryContextAllocZero(context, sizeof(MlcRecheckQuals));
	conditions->context = context;
	return conditions;
}

static bool
is_slow(int64 nanoseconds)
{
	return nanoseconds >= SLOW_NS || MLC_FAULT_SKIP("recheck-slow");
}

/* The partitions of a table share their sets. */
static Expr *
member_of(ConditionsWalk *walk, const MlcScanValues *values)
{
	TupleDesc	desc = RelationGetDescr(walk->scan->table.node->ss_currentRelation);
	List	   *columns = NIL;
	int			place = 0;

	if ((values->names->lost && !MLC_FAULT_SKIP("recheck-lost-values")) || walk->load->heap.len > MAX_HEAP)
		return mlc_filter_unknown();
	while (place < list_length(walk->sets) && list_nth(walk->sets, place) != values->names)
		place++;
	if (place == list_length(walk->sets))
	{
		walk->sets = lappend(walk->sets, unconstify(MlcTagSet *, values->names));
		walk->offsets = lappend_int(walk->offsets, mlc_filter_put_set(&walk->load->heap, values->names->names, values->names->count));
	}
	for (int i = 0; i < list_length(values->columns); i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, list_nth_int(values->columns, i) - 1);

		columns = lappend(columns, makeVar(1, column->attnum, column->atttypid, column->atttypmod, column->attcollation, 0));
	}
	return mlc_filter_member(columns, list_nth_int(walk->offsets, place));
}

/* A condition that holds for every row for which the qual does. */
static Expr *
weaken(ConditionsWalk *walk, Expr *qual)
{
	Expr	   *reduced;

	check_stack_depth();
	if (mlc_budget_is_spent())
		return mlc_filter_unknown();
	if (is_andclause(qual) || is_orclause(qual))
	{
		List	   *arms = NIL;

		foreach_ptr(Expr, arm, ((BoolExpr *) qual)->args)
		{
			arms = lappend(arms, weaken(walk, arm));
			if (MLC_FAULT_SKIP("recheck-arms") && equal(llast(arms), mlc_filter_unknown()))
				arms = list_delete_last(arms);
		}
		return makeBoolExpr(((BoolExpr *) qual)->boolop, arms, -1);
	}
	foreach_ptr(MlcScanValues, values, walk->values)
	{
		if (values->qual == qual)
			return member_of(walk, values);
	}
	reduced = mlc_constify_reduce(walk->fixed, walk->scan->table.node, mlc_span_widen(walk->scan->table.node, qual));
	return reduced ? reduced : mlc_filter_unknown();
}

/* Adds conditions that always hold, and raise the errors that computing the scan's output would. */
static List *
add_targets(ConditionsWalk *walk, List *parts)
{
	foreach_ptr(TargetEntry, target, walk->scan->table.node->ps.plan->targetlist)
	{
		NullTest	test = {.xpr.type = T_NullTest,.arg = target->expr,.nulltesttype = IS_NULL};

		if (contain_leaked_vars((Node *) target->expr))
			parts = lappend(parts, make_orclause(list_make2(weaken(walk, (Expr *) &test), makeBoolConst(true, false))));
	}
	return parts;
}

static void
keep_scan(ConditionsWalk *walk, MlcStatementConditions *kept)
{
	const MlcScanned *table = &walk->scan->table;
	List	   *parts = list_make1(weaken(walk, make_andclause(mlc_scan_quals(&table->node->ps))));
	Bitmapset  *tested = NULL;
	ScanCondition *scan = MemoryContextAllocZero(walk->load->context, sizeof(ScanCondition));
	MemoryContext old;

	if (walk->scan->bounds != NIL)
		parts = add_targets(walk, parts);
	foreach_ptr(MlcScanValues, values, walk->values)
	{
		if (values->qual == NULL)
			parts = lappend(parts, member_of(walk, values));
	}

	/* A join may hide the row before its sort key is computed. */
	if (walk->scan->bounds != NIL)
		parts = lappend(lappend(parts, mlc_filter_unknown()), weaken(walk, make_andclause(walk->scan->bounds)));
	pull_varattnos((Node *) parts, 1, &tested);
	scan->filter.relation = table->relation;
	scan->filter.relid = RelationGetRelid(table->node->ss_currentRelation);
	scan->filter.columns.tested = mlc_tagging_mask(table, tested);
	scan->filter.columns.read = table->columns | scan->filter.columns.tested;

	old = MemoryContextSwitchTo(walk->load->context);
	scan->condition = make_ands_explicit(copyObject(parts));
	kept->scans = lappend(kept->scans, scan);
	MemoryContextSwitchTo(old);
}

static void
keep_statement(MlcRecheckQuals *conditions, const MlcRecheckQualsRun *run)
{
	MemoryContext scratch = AllocSetContextCreate(conditions->context, "mlcache conditions", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	ConditionsWalk walk = {.load = conditions,.fixed = mlc_constify_create(run->root)};
	bool		is_open = run->kept->is_open;

	if (!is_open && (run->root->state->es_top_eflags & (EXEC_FLAG_REWIND | EXEC_FLAG_BACKWARD)) == 0)
	{
		mlc_sort_bounds_find(run->root, run->lookup, run->has_workers);
		foreach_ptr(PlanState, initplan, walk.fixed->initplans)
			mlc_sort_bounds_find(initplan, run->lookup, run->has_workers);
	}
	run->kept->scans = NIL;
	foreach_ptr(MlcReadScan, scan, run->scans)
	{
		walk.scan = scan;
		walk.values = is_open ? NIL : mlc_scan_values(scan);
		if ((scan->ran || is_open) && !mlc_budget_is_spent())
			keep_scan(&walk, run->kept);
		scan->bounds = NIL;
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

/* Then tags tell as much as conditions would. */
static bool
is_by_key(List *scans)
{
	foreach_ptr(MlcReadScan, scan, scans)
	{
		if (scan->names.lost || scan->names.count > FEW_KEYS || !mlc_scan_is_by_key(scan))
			return false;
	}
	return true;
}

/* A statement in a function whose first rows have gone by their tags stays with those. */
static bool
is_wanted(const MlcRecheckQuals *conditions, const MlcRecheckQualsRun *run)
{
	int			runs = conditions->runs;

	if (!run->is_clients && (run->returns > 1 || runs >= SLOW_RUNS))
		return false;
	return (!run->is_clients && runs < QUICK_RUNS) || is_slow(mlc_clock_ns() - run->started_ns);
}

bool
mlc_recheck_quals_keep(MlcRecheckQuals *conditions, MlcRecheckQualsRun *run)
{
	run->returns++;
	if (run->kept == NULL)
	{
		MemoryContext old;

		if (!is_wanted(conditions, run))
			return run->is_clients || MLC_FAULT_SKIP("recheck-untested");
		conditions->is_slow |= run->is_clients;
		conditions->runs += run->scans != NIL;
		if (run->returns == 1 && is_by_key(run->scans))
			return false;
		old = MemoryContextSwitchTo(conditions->context);
		if (conditions->statements == NIL)
			initStringInfo(&conditions->heap);
		run->kept = palloc0(sizeof(MlcStatementConditions));
		conditions->statements = lappend(conditions->statements, run->kept);
		MemoryContextSwitchTo(old);
	}
	else if (!run->finished && (run->kept->is_open || MLC_FAULT_SKIP("recheck-fetches")))
		return true;
	else
		run->kept->is_open = !run->finished;	/* so that a cursor does this
												 * three times at most */
	keep_statement(conditions, run);
	return true;
}

static int
compare_tables(const ListCell *a, const ListCell *b)
{
	uint64		x = ((const ScanCondition *) lfirst(a))->filter.relation;
	uint64		y = ((const ScanCondition *) lfirst(b))->filter.relation;

	return (x > y) - (x < y);
}

/* Sets the offset of a scan's text.  False if an earlier scan stands for this one. */
static bool
put_text(MlcRecheckQuals *conditions, List *scans, int place, int64 running_ns)
{
	ScanCondition *scan = list_nth(scans, place);
	int			offset;

	for (int i = place - 1; i >= Max(place - RECENT, 0); i--)
	{
		const ScanCondition *other = list_nth(scans, i);

		if (!equal(other->condition, scan->condition))
			continue;
		scan->filter.condition = other->filter.condition;
		return other->filter.relid != scan->filter.relid || other->filter.columns.read != scan->filter.columns.read;
	}
	scan->filter.condition = offset = mlc_filter_put_condition(&conditions->heap, scan->condition);
	if ((int64) (conditions->heap.len - offset) * NS_PER_BYTE > running_ns + SLOW_NS && !MLC_FAULT_SKIP("recheck-slow"))
	{
		conditions->heap.len = offset;
		(void) mlc_filter_put_condition(&conditions->heap, mlc_filter_unknown());
	}
	return true;
}

MlcFilter *
mlc_recheck_quals_finish(MlcRecheckQuals *conditions, int64 running_ns, int *count)
{
	List	   *scans = NIL;
	MlcFilter  *filters;

	*count = 0;
	if (conditions == NULL || !conditions->is_slow || !is_slow(running_ns))
		return NULL;
	foreach_ptr(MlcStatementConditions, statement, conditions->statements)
		scans = list_concat(scans, statement->scans);
	list_sort(scans, compare_tables);
	filters = palloc(list_length(scans) * sizeof(MlcFilter));
	for (int i = 0; i < list_length(scans) && !mlc_budget_is_spent(); i++)
		if (put_text(conditions, scans, i, running_ns))
			filters[(*count)++] = ((ScanCondition *) list_nth(scans, i))->filter;
	return filters;
}
