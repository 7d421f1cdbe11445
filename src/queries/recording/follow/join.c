/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/join.c
 *	  Tags the rows of one side of a join by the values of the other.
 *
 * A row that matches nothing on the other side cannot alter the output of a join
 * that drops such rows.  So the values of the other side, the source, give
 * tags for all rows that matter, and the scan is "covered".  Only one side may be
 * the source, since two new rows may match only each other.
 *
 * The scan may lie deep in its side, if the nodes in between keep the rows of one
 * value apart from all others.  An outer join does: all that it adds for a missing
 * row has NULL in the column.
 *
 * A join may end before its source does, as when the covered side is empty.  Then we read
 * the rest of the source after the statement, if that is cheap and nobody can notice it.
 * Otherwise the scan uses its own tags.  A join that is stopped early needs no more of
 * the source than it has read, except a nested loop whose source is inner.
 *
 * All state is in the executor's memory and needs no lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "executor/executor.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/follow/join.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/safe_eval.h"
#include "queries/recording/plan/scan_columns.h"
#include "utils/lsyscache.h"

#define RECENT_VALUES 64		/* values that a tap remembers */
#define FEW_ROWS 100			/* of a source that may replace an equality */
#define DRAIN_COST 1000			/* of a source that is read only for tags */
#define DRAIN_ROWS 2000			/* the most rows that are read for that */
#define SLOW_COST 50			/* of a node that collects values only for a
								 * recheck */

/* Collects the values of a source column as tags of a table's column. */
typedef struct Tap
{
	AttrNumber	position;		/* in the source's output */
	MlcTagger	tagger;
	MlcTagSet	tags;
	uint64		filled;			/* a bit for each valid element of recent[] */
	Datum		recent[RECENT_VALUES];	/* saves hashing a value again */
} Tap;

/* A scan that a column of the source could cover. */
typedef struct Target
{
	MlcReadScan *scan;
	AttrNumber	position;		/* in the source's output */
	MlcTagger	tagger;
	bool		covers;			/* or else only a recheck uses the values */
} Target;

/* What one side of a join would cover as its source. */
typedef struct Search
{
	MlcScanLookup lookup;
	PlanState  *input;			/* the child on that side */
	OpExpr	   *clause;			/* the join clause being followed */
	Var		   *value;			/* the clause's argument from the source */
	Oid			type;			/* as which "value" is compared */
	List	   *targets;		/* Targets, one for each scan */
	bool		rechecks;		/* rechecks alone justify collecting values */
	int			covers;			/* above 0 if some scan could be covered */
	int			whole;			/* covered scans that have no condition */
} Search;

static void follow_column(Search *search, PlanState *node, AttrNumber position);

/* ---- finding the scans ---- */

/* Would the source's values be better tags than those that the scan has? */
static bool
should_cover(const Search *search, const Target *target)
{
	double		rows = search->input->plan->plan_rows;

	if (target->scan->covered)
		return false;
	if (target->scan->conditions == NIL)
		return true;
	if (rows > FEW_ROWS)
		return false;
	return rows / mlc_tagging_distinct(&target->tagger) < mlc_scan_share(target->scan);
}

/* Makes a scan a target, if the clause's values are of use for this column. */
static void
consider_scan(Search *search, MlcReadScan *scan, AttrNumber attno)
{
	Target		target = {.scan = scan,.position = search->value->varattno};
	Target	   *copy;

	if (scan->covered && !search->rechecks)
		return;
	if (attno == InvalidAttrNumber)
		return;
	if (!mlc_tagging_init(&target.tagger, &scan->table, attno, search->clause->opno,
						  search->clause->inputcollid, search->type))
		return;
	target.covers = should_cover(search, &target);
	if (target.covers)
		search->covers++;
	else if (!search->rechecks)
		return;

	/* Of several clauses, keep the one on the most selective column. */
	foreach_ptr(Target, other, search->targets)
	{
		if (other->scan != scan)
			continue;
		if (mlc_tagging_distinct(&target.tagger) > mlc_tagging_distinct(&other->tagger))
			*other = target;
		return;
	}
	copy = palloc(sizeof(Target));
	*copy = target;
	search->targets = lappend(search->targets, copy);
	if (target.covers && scan->conditions == NIL)
		search->whole++;
}

/* The child that Vars with this varno refer to. */
static PlanState *
child_on_side(PlanState *node, int side)
{
	if (side == INNER_VAR)
		return innerPlanState(node);
	return outerPlanState(node);
}

/* Are the rows of a group all equal in this column, as the join compares it? */
static bool
groups_by(Search *search, const Var *var, int count, const AttrNumber *positions,
		  const Oid *operators, const Oid *collations)
{
	for (int i = 0; i < count; i++)
	{
		if (positions[i] == var->varattno)
			return collations[i] == search->clause->inputcollid &&
				equality_ops_are_compatible(operators[i], search->clause->opno);
	}
	return false;
}

/* Do the node's rows with one value in this column of its child depend on no others? */
static bool
keeps_values_apart(Search *search, Plan *plan, const Var *var)
{
	Agg		   *agg = (Agg *) plan;
	Group	   *group = (Group *) plan;
	Unique	   *unique = (Unique *) plan;

	switch (nodeTag(plan))
	{
		case T_Gather:
		case T_GatherMerge:
		case T_Hash:
		case T_HashJoin:
		case T_IncrementalSort:
		case T_Material:
		case T_Memoize:
		case T_MergeJoin:
		case T_NestLoop:
		case T_ProjectSet:
		case T_Result:
		case T_Sort:
			return true;
		case T_Agg:
			if (agg->groupingSets != NIL)
				return false;
			return groups_by(search, var, agg->numCols, agg->grpColIdx,
							 agg->grpOperators, agg->grpCollations);
		case T_Group:
			return groups_by(search, var, group->numCols, group->grpColIdx,
							 group->grpOperators, group->grpCollations);
		case T_Unique:
			return groups_by(search, var, unique->numCols, unique->uniqColIdx,
							 unique->uniqOperators, unique->uniqCollations);
		default:
			if (MLC_FAULT_SKIP("record-join-barrier"))
				return IsA(plan, Limit) || IsA(plan, WindowAgg);
			return false;
	}
}

/* Follows a column of a node's output down to the scans that it comes from. */
static void
follow_column(Search *search, PlanState *node, AttrNumber position)
{
	Expr	   *expr = list_nth_node(TargetEntry, node->plan->targetlist, position - 1)->expr;
	Var		   *var = mlc_columns_variable(expr);
	MlcReadScan *scan = search->lookup(node);

	if (mlc_budget_is_spent())
		return;
	if (scan != NULL)
		consider_scan(search, scan, mlc_columns_resolve((ScanState *) node, expr));
	else if (IsA(node, AppendState) || IsA(node, MergeAppendState))
	{
		foreach_ptr(PlanState, member, mlc_execstate_members(node))
			follow_column(search, member, position);
	}
	else if (var == NULL || var->varattno <= 0)
		return;
	else if (IsA(node, SubqueryScanState))
		follow_column(search, linitial(mlc_execstate_members(node)), var->varattno);
	else if (keeps_values_apart(search, node->plan, var))
	{
		PlanState  *child = child_on_side(node, var->varno);

		/* A Result in place of an empty relation has no child. */
		if (child != NULL)
			follow_column(search, child, var->varattno);
	}
}

/* Walker: is there a scan that neither a condition nor a join restricts? */
static bool
reads_whole_table(PlanState *node, void *context)
{
	MlcReadScan *scan = ((Search *) context)->lookup(node);

	if (scan != NULL)
		return scan->conditions == NIL && !scan->covered;
	return mlc_budget_is_spent() || planstate_tree_walker(node, reads_whole_table, context);
}

/*
 * Walker: is there a qual or a limit?  Without one, the source has all values
 * of its table, which would rule out few rows in a recheck.
 */
static bool
may_drop_rows(PlanState *node, void *context)
{
	MlcReadScan *scan = ((Search *) context)->lookup(node);

	if (scan != NULL)
		return mlc_scan_quals(node) != NIL;
	if (IsA(node, LimitState) || node->plan->qual != NIL)
		return true;
	return mlc_budget_is_spent() || planstate_tree_walker(node, may_drop_rows, context);
}

/* Is the node costly enough to collect the source's values just for rechecks? */
static bool
pays_for_recheck(const PlanState *node, const PlanState *source)
{
	if (mlc_recording->quals == NULL || source->plan->plan_rows > MLC_SCAN_VALUES)
		return false;
	if (MLC_FAULT_SKIP("recheck-slow"))
		return true;
	return node->plan->total_cost >= SLOW_COST;
}

bool
mlc_join_keeps_unmatched(JoinType type, int side)
{
	bool		left = type == JOIN_LEFT || type == JOIN_ANTI;

	Assert(side == OUTER_VAR || side == INNER_VAR);
	if (MLC_FAULT_SKIP("record-kept-side"))
		return false;
	if (side == OUTER_VAR)
		return left || type == JOIN_FULL;
	return IS_OUTER_JOIN(type) && !left;
}

/*
 * The clauses by which a join may cover scans.  The join filter of a merge
 * join is left out, since one that is stopped early may have read only some
 * inner rows of its last key.
 */
static List *
clauses_of(Plan *plan)
{
	if (IsA(plan, HashJoin))
		return ((HashJoin *) plan)->hashclauses;
	if (IsA(plan, MergeJoin))
		return ((MergeJoin *) plan)->mergeclauses;
	return ((Join *) plan)->joinqual;
}

/* Finds what the side OUTER_VAR or INNER_VAR would cover. */
static Search
search_from(JoinState * node, int side, MlcScanLookup lookup, bool anchored)
{
	Plan	   *plan = node->ps.plan;
	int			other = side == OUTER_VAR ? INNER_VAR : OUTER_VAR;
	Search		search = {.lookup = lookup,.input = child_on_side(&node->ps, side)};

	if (mlc_join_keeps_unmatched(node->jointype, other))
		return search;
	/* Such an inner side has other rows for each outer one. */
	if (side == INNER_VAR && IsA(plan, NestLoop) && ((NestLoop *) plan)->nestParams != NIL)
		return search;
	if (anchored && reads_whole_table(search.input, &search))
		return search;

	if (pays_for_recheck(&node->ps, search.input))
		search.rechecks = may_drop_rows(search.input, &search);
	foreach_ptr(OpExpr, clause, clauses_of(plan))
	{
		if (!IsA(clause, OpExpr) || list_length(clause->args) != 2)
			continue;
		for (int i = 0; i < 2; i++)
		{
			Var		   *column = mlc_columns_variable(list_nth(clause->args, 1 - i));

			search.clause = clause;
			search.value = mlc_columns_variable(list_nth(clause->args, i));
			search.type = exprType(list_nth(clause->args, i));
			if (search.value == NULL || column == NULL)
				continue;
			if (search.value->varno == side && column->varno == other)
				follow_column(&search, child_on_side(&node->ps, other), column->varattno);
		}
	}
	return search;
}

/* Would this side cover a scan with few enough values for a recording? */
static bool
gives_tags(const Search *search)
{
	return search->covers > 0 && search->input->plan->plan_rows <= MLC_RECORDING_VALUES;
}

/* Is side "a" a better source than side "b"? */
static bool
is_better(const Search *a, const Search *b)
{
	if (a->targets == NIL || b->targets == NIL)
		return a->targets != NIL;

	/* A side that helps rechecks wins, unless the other gives tags. */
	if (a->rechecks && !b->rechecks && !gives_tags(b))
		return true;
	if (b->rechecks && !a->rechecks && !gives_tags(a))
		return false;
	if (a->rechecks && !gives_tags(a) && !gives_tags(b))
		return a->input->plan->plan_rows < b->input->plan->plan_rows;

	/* Prefer covering a scan, above all one that has no tags of its own. */
	if ((a->covers > 0) != (b->covers > 0))
		return a->covers > 0;
	if ((a->whole > 0) != (b->whole > 0))
		return a->whole > 0;
	return a->input->plan->plan_rows < b->input->plan->plan_rows;
}

/* Finds or makes the target's tap.  The partitions of a table share one. */
static Tap *
add_tap(MlcReadJoin *join, const Target *target)
{
	Tap		   *fresh;

	foreach_ptr(Tap, tap, join->taps)
	{
		if (tap->position == target->position && mlc_tagging_same(&tap->tagger, &target->tagger))
			return tap;
	}
	fresh = palloc(sizeof(Tap));
	fresh->position = target->position;
	fresh->tagger = target->tagger;
	fresh->tagger.byval = get_typbyval(target->tagger.type);
	memset(&fresh->tags, 0, sizeof(MlcTagSet));
	fresh->filled = 0;
	join->taps = lappend(join->taps, fresh);
	return fresh;
}

/* Connects a target's scan to a tap, and returns the tap's tag set. */
static const MlcTagSet *
add_target(MlcReadJoin *join, const Target *target, bool rechecks, const Expr *qual)
{
	Tap		   *tap = add_tap(join, target);
	MlcScanValues *values = palloc(sizeof(MlcScanValues));

	Assert(target->covers || rechecks);
	values->tags = &tap->tags;
	values->columns = list_make1_int(target->tagger.attno);
	values->qual = qual;
	tap->tags.max_count = rechecks ? MLC_SCAN_VALUES : 0;
	target->scan->joined = lappend(target->scan->joined, values);
	return &tap->tags;
}

/* Does the expression stand for the first output column of the subplan? */
static bool
is_first_output(const Expr *expr, const SubPlan * subplan)
{
	const Param *param;

	while (IsA(expr, RelabelType))
		expr = ((const RelabelType *) expr)->arg;
	if (!IsA(expr, Param))
		return false;
	param = (const Param *) expr;
	return param->paramkind == PARAM_EXEC && param->paramid == linitial_int(subplan->paramIds);
}

MlcReadJoin *
mlc_join_subplan(MlcReadJoin *join, MlcReadScan *scan, const SubPlan * qual, PlanState *source)
{
	OpExpr	   *clause = (OpExpr *) qual->testexpr;
	AttrNumber	attno;
	Target		target = {.scan = scan,.position = 1};

	if (qual->subLinkType != ANY_SUBLINK || qual->parParam != NIL)
		return join;
	if (!pays_for_recheck(&scan->table.node->ps, source))
		return join;

	/* Of "(a, b) IN (subplan)", only the first column is used. */
	if (is_andclause(qual->testexpr))
		clause = linitial(((BoolExpr *) qual->testexpr)->args);
	if (!is_opclause(clause) || list_length(clause->args) != 2)
		return join;
	attno = mlc_columns_resolve(scan->table.node, linitial(clause->args));
	if (!is_first_output(lsecond(clause->args), qual))
		return join;
	if (!mlc_tagging_init(&target.tagger, &scan->table, attno, clause->opno,
						  clause->inputcollid, exprType(lsecond(clause->args))))
		return join;

	if (join == NULL)
		join = palloc0(sizeof(MlcReadJoin));
	join->input = join->source = source;
	(void) add_target(join, &target, true, (const Expr *) qual);
	return join;
}

MlcReadJoin *
mlc_join_create(JoinState * node, MlcScanLookup lookup, bool anchored)
{
	Search		outer = search_from(node, OUTER_VAR, lookup, anchored);
	Search		inner = search_from(node, INNER_VAR, lookup, anchored);
	Search	   *best = &outer;
	bool		is_nested_loop = IsA(node, NestLoopState);
	bool		keeps_outer = node->jointype == JOIN_LEFT || node->jointype == JOIN_ANTI;
	MlcReadJoin *join;

	if (is_better(&inner, &outer))
		best = &inner;
	if (best->targets == NIL)
		return NULL;

	/* A side that only helps rechecks waits until both sides may compete. */
	if (anchored && best->rechecks && !gives_tags(best))
		return NULL;
	join = palloc0(sizeof(MlcReadJoin));
	join->input = join->source = best->input;
	while (IsA(join->source, HashState) || IsA(join->source, MaterialState))
		join->source = outerPlanState(join->source);
	join->streams = best == &outer || !is_nested_loop;
	join->exhausts = best == &outer && (is_nested_loop || keeps_outer);
	foreach_ptr(Target, target, best->targets)
	{
		const MlcTagSet *tags = add_target(join, target, best->rechecks, NULL);

		if (!target->covers)
			continue;
		target->scan->covered = tags;
		target->scan->covered_column = target->tagger.attno;
		join->scans = lappend(join->scans, target->scan);
	}
	return join;
}

/* ---- collecting tags ---- */

/* Adds a value's tag to a tap.  Returns false if the tap has too many. */
static bool
tag_value(Tap *tap, Datum value)
{
	if (tap->tagger.byval)
	{
		uint64		place = value % RECENT_VALUES;

		if ((tap->filled & (UINT64CONST(1) << place)) != 0 && tap->recent[place] == value)
			return true;
		tap->filled |= UINT64CONST(1) << place;
		tap->recent[place] = value;
	}
	mlc_tagging_add_from_row(&tap->tags, &tap->tagger, value);
	return !tap->tags.lost;
}

void
mlc_join_tag_row(MlcReadJoin *join, TupleTableSlot *slot)
{
	ListCell   *cell;

	Assert(!TupIsNull(slot));
	foreach(cell, join->taps)
	{
		Tap		   *tap = lfirst(cell);
		bool		isnull;
		Datum		value = slot_getattr(slot, tap->position, &isnull);

		if (!isnull && !tag_value(tap, value))
			join->taps = foreach_delete_current(join->taps, cell);
	}
}

/* Does the join's output depend on source rows that the taps have not seen? */
static bool
lacks_values(const MlcReadJoin *join)
{
	if (MLC_FAULT_SKIP("record-unread-side"))
		return false;

	/* Without taps, the covered scans need the source no more. */
	if (join->taps == NIL)
		return false;
	return join->needs_source && !join->complete;
}

/* Would reading on add a whole table to the read set? */
static bool
would_add_whole_table(PlanState *node, void *context)
{
	MlcReadScan *scan = (*(MlcScanLookup *) context) (node);

	if (scan != NULL)
		return !scan->ran && scan->conditions == NIL && !scan->covered;
	return mlc_budget_is_spent() || planstate_tree_walker(node, would_add_whole_table, context);
}

void
mlc_join_drain(MlcReadJoin *join, MlcScanLookup lookup)
{
	PlanState  *source = join->source;
	bool		scan_lacks_tags = false;

	if (!lacks_values(join))
		return;
	if (!bms_is_empty(source->plan->extParam) || source->plan->total_cost > DRAIN_COST)
		return;
	foreach_ptr(MlcReadScan, scan, join->scans)
	{
		if (scan->tags.lost)
			scan_lacks_tags = true;
	}
	if (!scan_lacks_tags || would_add_whole_table(source, (void *) &lookup))
		return;
	if (!mlc_safe_eval_node(source))
		return;

	/* The source is still intercepted, so its rows reach the taps. */
	for (int i = 0; i < DRAIN_ROWS; i++)
	{
		if (!lacks_values(join) || mlc_budget_is_spent())
			break;
		(void) ExecProcNode(source);
	}
}

void
mlc_join_check_source(MlcReadJoin *join)
{
	if (lacks_values(join))
	{
		foreach_ptr(Tap, tap, join->taps)
			tap->tags.lost = "A join ended before it had read the side that names these rows.";
		join->taps = NIL;
	}
	join->needs_source = false;
}
