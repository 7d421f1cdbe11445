/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/recheck_quals.c
 *	  Keeps the quals of a load's scans, for rechecks.
 *
 * A row that fails a scan's quals cannot alter the result.  The condition that
 * we keep for a scan has its own quals (queries/recording/plan/constify.c), the values that
 * joins and subplans have looked for (queries/recording/follow/join.c), and the order of what
 * was not read to its end (queries/recording/follow/sort_bounds.c).  Any arm of an AND or an OR
 * may be given up, and then every row passes that arm.  A condition must never
 * fail a row that matters.
 *
 * The quals of the client's statement are kept only once it has proved slow.
 * A statement in a function is gone by then, so the first few keep their quals
 * in any case.  All state is local and needs no lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "queries/recording/clock/span.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/follow/recheck_quals.h"
#include "queries/recording/follow/sort_bounds.h"
#include "queries/recording/plan/constify.h"
#include "utils/memutils.h"
#include "utils/rel.h"

#define SLOW_NS 200000			/* about ten times what a recheck takes to
								 * begin */
#define QUICK_RUNS 8			/* statements in functions kept even if fast */
#define SLOW_RUNS 256			/* statements in functions kept at most */
#define FEW_KEYS 16				/* a lookup of so many keys needs no quals */
#define MAX_HEAP (256 * 1024)	/* bytes past which no set is added */
#define RECENT_CONDITIONS 8		/* conditions with which a new one may share
								 * its text */
#define NS_PER_BYTE 50			/* of a text that a recheck must parse, times
								 * five */

/* The filter of a scan, with the condition that is not yet in the heap. */
typedef struct ScanCondition
{
	MlcFilter	filter;
	Expr	   *condition;
} ScanCondition;

/* The conditions of one run of a statement. */
typedef struct MlcStatementConditions
{
	List	   *scans;			/* ScanConditions */
	bool		is_open;		/* valid for a cursor's later fetches too */
} MlcStatementConditions;

/* Working state of keep_statement(). */
typedef struct ConditionsWalk
{
	MlcRecheckQuals *load;
	MlcConstifier *constifier;
	MlcReadScan *scan;			/* the scan at hand */
	List	   *values;			/* that scan's MlcScanValues */
	List	   *sets;			/* the MlcTagSets that are in the heap */
	List	   *offsets;		/* heap offset of each of those sets */
} ConditionsWalk;

MlcRecheckQuals *
mlc_recheck_quals_create(MemoryContext context)
{
	MlcRecheckQuals *conditions;

	if (MLC_FAULT_SKIP("recheck"))
		return NULL;
	conditions = MemoryContextAllocZero(context, sizeof(MlcRecheckQuals));
	conditions->context = context;
	return conditions;
}

static bool
is_slow(int64 nanoseconds)
{
	if (MLC_FAULT_SKIP("recheck-slow"))
		return true;
	return nanoseconds >= SLOW_NS;
}

/* Returns the heap offset of a set, which the partitions of a table share. */
static int
find_or_put_set(ConditionsWalk *walk, const MlcTagSet *set)
{
	int			offset;

	Assert(list_length(walk->sets) == list_length(walk->offsets));
	for (int i = 0; i < list_length(walk->sets); i++)
	{
		if (list_nth(walk->sets, i) == set)
			return list_nth_int(walk->offsets, i);
	}
	walk->sets = lappend(walk->sets, unconstify(MlcTagSet *, set));
	offset = mlc_filter_put_set(&walk->load->heap, set->tags, set->count);
	walk->offsets = lappend_int(walk->offsets, offset);
	return offset;
}

/* Builds the leaf "the row has one of these values", or else an unknown leaf. */
static Expr *
make_member_test(ConditionsWalk *walk, const MlcScanValues *values)
{
	TupleDesc	desc = RelationGetDescr(walk->scan->table.node->ss_currentRelation);
	bool		is_complete = values->tags->lost == NULL;
	List	   *columns = NIL;
	int			offset;

	if (MLC_FAULT_SKIP("recheck-lost-values"))
		is_complete = true;
	if (!is_complete || walk->load->heap.len > MAX_HEAP)
		return mlc_filter_unknown();
	offset = find_or_put_set(walk, values->tags);
	for (int i = 0; i < list_length(values->columns); i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, list_nth_int(values->columns, i) - 1);

		columns = lappend(columns, makeVar(1, column->attnum, column->atttypid,
										   column->atttypmod, column->attcollation, 0));
	}
	return mlc_filter_member(columns, offset);
}

/* A condition that holds for every row for which the qual does. */
static Expr *
weaken(ConditionsWalk *walk, Expr *qual)
{
	ScanState  *node = walk->scan->table.node;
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
			if (MLC_FAULT_SKIP("recheck-arms"))
				arms = list_delete(arms, mlc_filter_unknown());
		}
		return makeBoolExpr(((BoolExpr *) qual)->boolop, arms, -1);
	}
	foreach_ptr(MlcScanValues, values, walk->values)
	{
		if (values->qual == qual)
			return make_member_test(walk, values);
	}
	reduced = mlc_constify_reduce(walk->constifier, node, mlc_span_widen(node, qual));
	if (reduced == NULL)
		return mlc_filter_unknown();
	return reduced;
}

/*
 * Adds conditions that always hold, but raise the errors that computing the
 * scan's output would.  A row beyond a sort bound can still make the query
 * fail.
 */
static List *
add_targets(ConditionsWalk *walk, List *parts)
{
	foreach_ptr(TargetEntry, target, walk->scan->table.node->ps.plan->targetlist)
	{
		NullTest	test = {.xpr.type = T_NullTest,.arg = target->expr,.nulltesttype = IS_NULL};

		if (contain_leaked_vars((Node *) target->expr))
		{
			Expr	   *computes = weaken(walk, (Expr *) &test);
			List	   *arms = list_make2(computes, makeBoolConst(true, false));

			parts = lappend(parts, make_orclause(arms));
		}
	}
	return parts;
}

/*
 * Builds the condition of walk->scan, and adds it to "kept" in the load's
 * memory.
 */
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
			parts = lappend(parts, make_member_test(walk, values));
	}

	/* A join may hide the row before its sort key is computed. */
	if (walk->scan->bounds != NIL)
	{
		parts = lappend(parts, mlc_filter_unknown());
		parts = lappend(parts, weaken(walk, make_andclause(walk->scan->bounds)));
	}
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

/*
 * Builds the conditions of a statement anew.  Those of an open cursor must
 * hold for rows not yet read, so they include scans that have not run, and use
 * neither sort bounds nor collected values.
 */
static void
keep_statement(MlcRecheckQuals *conditions, const MlcRecheckQualsRun *run)
{
	MemoryContext scratch = AllocSetContextCreate(conditions->context, "mlcache conditions",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	ConditionsWalk walk = {.load = conditions,.constifier = mlc_constify_create(run->root)};
	bool		is_open = run->kept->is_open;
	int			eflags = run->root->state->es_top_eflags;
	bool		runs_once = (eflags & (EXEC_FLAG_REWIND | EXEC_FLAG_BACKWARD)) == 0;

	if (!is_open && runs_once)
	{
		mlc_sort_bounds_find(run->root, run->lookup, run->has_workers);
		foreach_ptr(PlanState, initplan, walk.constifier->initplans)
			mlc_sort_bounds_find(initplan, run->lookup, run->has_workers);
	}
	run->kept->scans = NIL;
	foreach_ptr(MlcReadScan, scan, run->scans)
	{
		walk.scan = scan;
		if (!is_open)
			walk.values = mlc_scan_values(scan);
		if ((scan->ran || is_open) && !mlc_budget_is_spent())
			keep_scan(&walk, run->kept);
		scan->bounds = NIL;
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

/* Do all scans look up a few keys?  Then tags tell as much as quals would. */
static bool
reads_few_rows_by_key(List *scans)
{
	foreach_ptr(MlcReadScan, scan, scans)
	{
		if (scan->tags.lost || scan->tags.count > FEW_KEYS || !mlc_scan_is_by_key(scan))
			return false;
	}
	return true;
}

/* Is it worth keeping quals for a statement that has none so far? */
static bool
is_wanted(const MlcRecheckQuals *conditions, const MlcRecheckQualsRun *run)
{
	Assert(run->kept == NULL);
	if (!run->is_top_level)
	{
		/* The tags of earlier fetches were added as not open to a recheck. */
		if (run->returns > 1)
			return false;
		if (conditions->runs >= SLOW_RUNS)
			return false;
		if (conditions->runs < QUICK_RUNS)
			return true;
	}
	return is_slow(mlc_clock_ns() - run->started_ns);
}

bool
mlc_recheck_quals_keep(MlcRecheckQuals *conditions, MlcRecheckQualsRun *run)
{
	run->returns++;
	if (run->kept == NULL)
	{
		MemoryContext old;

		if (!is_wanted(conditions, run))
		{
			if (MLC_FAULT_SKIP("recheck-untested"))
				return true;

			/*
			 * The client's statement either gets its quals at a later fetch,
			 * or stays fast, and then the entry has no filters at all.
			 */
			return run->is_top_level;
		}
		if (run->is_top_level)
			conditions->is_slow = true;
		if (run->scans != NIL)
			conditions->runs++;
		if (run->returns == 1 && reads_few_rows_by_key(run->scans))
			return false;
		old = MemoryContextSwitchTo(conditions->context);
		if (conditions->statements == NIL)
			initStringInfo(&conditions->heap);
		run->kept = palloc0(sizeof(MlcStatementConditions));
		conditions->statements = lappend(conditions->statements, run->kept);
		MemoryContextSwitchTo(old);
	}
	else if (run->finished)
		run->kept->is_open = false;
	else
	{
		if (MLC_FAULT_SKIP("recheck-fetches"))
			return true;

		/* A cursor builds quals at its first, second and last fetch only. */
		if (run->kept->is_open)
			return true;
		run->kept->is_open = true;
	}
	keep_statement(conditions, run);
	return true;
}

static int
compare_tables(const ListCell *a, const ListCell *b)
{
	uint64		x = ((const ScanCondition *) lfirst(a))->filter.relation;
	uint64		y = ((const ScanCondition *) lfirst(b))->filter.relation;

	if (x < y)
		return -1;
	if (x > y)
		return 1;
	return 0;
}

/* Would parsing a condition of this size cost too much of what a hit saves? */
static bool
is_too_long(int64 bytes, int64 running_ns)
{
	if (MLC_FAULT_SKIP("recheck-slow"))
		return false;
	return bytes * NS_PER_BYTE > running_ns + SLOW_NS;
}

/*
 * Puts the condition of the scan at "place" into the heap, or shares the text
 * of an equal one.  Returns false if the whole filter is a duplicate.
 */
static bool
put_text(MlcRecheckQuals *conditions, List *scans, int place, int64 running_ns)
{
	ScanCondition *scan = list_nth(scans, place);
	int			offset;

	for (int i = place - 1; i >= Max(place - RECENT_CONDITIONS, 0); i--)
	{
		const ScanCondition *other = list_nth(scans, i);

		if (!equal(other->condition, scan->condition))
			continue;
		scan->filter.condition = other->filter.condition;
		return other->filter.relid != scan->filter.relid ||
			other->filter.columns.read != scan->filter.columns.read;
	}
	offset = mlc_filter_put_condition(&conditions->heap, scan->condition);
	scan->filter.condition = offset;
	if (is_too_long(conditions->heap.len - offset, running_ns))
	{
		/* Overwrite the text with a condition that every row passes. */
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
