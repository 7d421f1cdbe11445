/*-------------------------------------------------------------------------
 *
 * follow/join.c
 *	  Names the rows of one side of a join by the values of the other.
 *
 * A row that matches nothing on the other side cannot alter the output of a join
 * that drops such rows.  So the values of the other side, the source, name all
 * rows that matter, and the scan is "covered".  Only one side is the source: two
 * new rows may match only each other.
 *
 * The scan may lie deep in its side, if the nodes in between keep the rows of one
 * value apart from all others.  An outer join does: all that it adds for a missing
 * row has NULL in the column.
 *
 * A join may end before its source does, as when the covered side is empty.  Then we read
 * the rest of the source after the statement, if that is cheap and nobody can notice it.
 * Otherwise the scan names its rows itself.  A join that is stopped early needs no more of
 * the source than it has read, except a nested loop whose source is inner.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "depend/budget.h"
#include "depend/recording.h"
#include "executor/executor.h"
#include "follow/join.h"
#include "nodes/nodeFuncs.h"
#include "plan/execstate.h"
#include "plan/safe_eval.h"
#include "plan/scan_columns.h"
#include "utils/lsyscache.h"

#define RECENT 64				/* values that a tap remembers */
#define FEW_ROWS 100			/* of a source that may replace an equality */
#define DRAIN_COST 1000			/* of a source that is read only for its names */
#define DRAIN_ROWS 2000
#define SLOW_COST 50			/* of a node that collects values only for a
								 * recheck */

/* A column of the source, and the column of a table that it names. */
typedef struct Tap
{
	AttrNumber	position;
	MlcTagger	namer;
	MlcTagSet	names;
	uint64		filled;			/* a bit for each element of recent[] */
	Datum		recent[RECENT];
} Tap;

/* A scan that a column of the source could cover. */
typedef struct Target
{
	MlcReadScan *scan;
	AttrNumber	position;
	MlcTagger	namer;
	bool		covers;			/* or else only a recheck uses the values */
} Target;

/* What one side of a join would cover as its source. */
typedef struct Search
{
	MlcScanLookup lookup;
	PlanState  *input;
	OpExpr	   *clause;			/* being followed */
	Var		   *value;			/* its argument from the source */
	Oid			type;			/* as which that is compared */
	List	   *targets;
	bool		rechecks;		/* they are worth collecting for that alone */
	int			covers;			/* of the targets */
	int			whole;			/* of them that would name their table */
} Search;

static void follow(Search *search, PlanState *node, AttrNumber position);

/* ---- finding the scans ---- */

static void
consider(Search *search, MlcReadScan *scan, AttrNumber attno)
{
	Target		target = {.scan = scan,.position = search->value->varattno};
	double		rows = search->input->plan->plan_rows;

	if ((scan->covered && !search->rechecks) || attno == InvalidAttrNumber ||
		!mlc_tagging_init(&target.namer, &scan->table, attno, search->clause->opno,
						  search->clause->inputcollid, search->type))
		return;
	target.covers = !scan->covered &&
		(scan->conditions == NIL || (rows <= FEW_ROWS && rows / mlc_tagging_distinct(&target.namer) < mlc_scan_share(scan)));
	if (!target.covers && !search->rechecks)
		return;
	search->covers += target.covers;

	/* Of several clauses, that on the most selective column. */
	foreach_ptr(Target, other, search->targets)
	{
		if (other->scan != scan)
			continue;
		if (mlc_tagging_distinct(&target.namer) > mlc_tagging_distinct(&other->namer))
			*other = target;
		return;
	}
	search->targets = lappend(search->targets, memcpy(palloc(sizeof(Target)), &target, sizeof(Target)));
	search->whole += target.covers && scan->conditions == NIL;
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
keeps_apart(Search *search, Plan *plan, const Var *var)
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
			return agg->groupingSets == NIL &&
				groups_by(search, var, agg->numCols, agg->grpColIdx, agg->grpOperators, agg->grpCollations);
		case T_Group:
			return groups_by(search, var, group->numCols, group->grpColIdx, group->grpOperators, group->grpCollations);
		case T_Unique:
			return groups_by(search, var, unique->numCols, unique->uniqColIdx, unique->uniqOperators,
							 unique->uniqCollations);
		default:
			return MLC_FAULT_SKIP("record-join-barrier") && (IsA(plan, Limit) || IsA(plan, WindowAgg));
	}
}

/* Follows a column of a node's output down to the scans that it comes from. */
static void
follow(Search *search, PlanState *node, AttrNumber position)
{
	Expr	   *expr = list_nth_node(TargetEntry, node->plan->targetlist, position - 1)->expr;
	Var		   *var = mlc_columns_variable(expr);
	MlcReadScan *scan = search->lookup(node);

	if (mlc_budget_is_spent())
		return;
	if (scan != NULL)
		consider(search, scan, mlc_columns_resolve((ScanState *) node, expr));
	else if (IsA(node, AppendState) || IsA(node, MergeAppendState))
	{
		foreach_ptr(PlanState, member, mlc_execstate_members(node))
			follow(search, member, position);
	}
	else if (var == NULL || var->varattno <= 0)
		return;
	else if (IsA(node, SubqueryScanState))
		follow(search, linitial(mlc_execstate_members(node)), var->varattno);
	else if (keeps_apart(search, node->plan, var))
	{
		PlanState  *child = var->varno == INNER_VAR ? innerPlanState(node) : outerPlanState(node);

		/* A Result in place of an empty relation has no child. */
		if (child != NULL)
			follow(search, child, var->varattno);
	}
}

static bool
reads_whole_table(PlanState *node, void *context)
{
	MlcReadScan *scan = ((Search *) context)->lookup(node);

	if (scan != NULL)
		return scan->conditions == NIL && !scan->covered;
	return mlc_budget_is_spent() || planstate_tree_walker(node, reads_whole_table, context);
}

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

static bool
pays_for_recheck(const PlanState *node, const PlanState *source)
{
	return mlc_recording->conditions != NULL && source->plan->plan_rows <= MLC_SCAN_VALUES &&
		(node->plan->total_cost >= SLOW_COST || MLC_FAULT_SKIP("recheck-slow"));
}

bool
mlc_join_keeps_unmatched(JoinType type, int side)
{
	bool		left = type == JOIN_LEFT || type == JOIN_ANTI;

	if (MLC_FAULT_SKIP("record-kept-side"))
		return false;
	return side == OUTER_VAR ? left || type == JOIN_FULL : IS_OUTER_JOIN(type) && !left;
}

/*
 * The join filter of a merge join is left out, since one that is stopped early
 * may have read only some inner rows of its last key.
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
	Search		search = {.lookup = lookup,.input = side == OUTER_VAR ? outerPlanState(node) : innerPlanState(node)};

	if (mlc_join_keeps_unmatched(node->jointype, other))
		return search;
	/* Such an inner side has other rows for each outer one. */
	if (side == INNER_VAR && IsA(plan, NestLoop) && ((NestLoop *) plan)->nestParams != NIL)
		return search;
	if (anchored && reads_whole_table(search.input, &search))
		return search;

	search.rechecks = pays_for_recheck(&node->ps, search.input) && may_drop_rows(search.input, &search);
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
			if (search.value && search.value->varno == side && column && column->varno == other)
				follow(&search, side == OUTER_VAR ? innerPlanState(node) : outerPlanState(node), column->varattno);
		}
	}
	return search;
}

static bool
gives_tags(const Search *search)
{
	return search->covers > 0 && search->input->plan->plan_rows <= MLC_RECORDING_VALUES;
}

static bool
is_better(const Search *a, const Search *b)
{
	if (a->targets == NIL || b->targets == NIL)
		return a->targets != NIL;

	if (a->rechecks != b->rechecks && !gives_tags(a->rechecks ? b : a))
		return a->rechecks;
	if (a->rechecks && !gives_tags(a) && !gives_tags(b))
		return a->input->plan->plan_rows < b->input->plan->plan_rows;
	if ((a->covers > 0) != (b->covers > 0))
		return a->covers > 0;
	if ((a->whole > 0) != (b->whole > 0))
		return a->whole > 0;
	return a->input->plan->plan_rows < b->input->plan->plan_rows;
}

/* The partitions of a table share one tap. */
static Tap *
add_tap(MlcReadJoin *join, const Target *target)
{
	Tap		   *fresh;

	foreach_ptr(Tap, tap, join->taps)
	{
		if (tap->position == target->position && mlc_tagging_same(&tap->namer, &target->namer))
			return tap;
	}
	fresh = palloc(sizeof(Tap));
	fresh->position = target->position;
	fresh->namer = target->namer;
	fresh->namer.byval = get_typbyval(target->namer.type);
	memset(&fresh->names, 0, sizeof(MlcTagSet));
	fresh->filled = 0;
	join->taps = lappend(join->taps, fresh);
	return fresh;
}

static const MlcTagSet *
add_target(MlcReadJoin *join, const Target *target, bool rechecks, const Expr *qual)
{
	Tap		   *tap = add_tap(join, target);
	MlcScanValues values = {&tap->names, list_make1_int(target->namer.attno), qual};

	tap->names.most = rechecks ? MLC_SCAN_VALUES : 0;
	target->scan->joined = lappend(target->scan->joined, memcpy(palloc(sizeof(values)), &values, sizeof(values)));
	return &tap->names;
}

MlcReadJoin *
mlc_join_subplan(MlcReadJoin *join, MlcReadScan *scan, const SubPlan * qual, PlanState *source)
{
	OpExpr	   *clause;
	Param	   *value;
	AttrNumber	attno;
	Target		target = {.scan = scan,.position = 1};

	if (qual->subLinkType != ANY_SUBLINK || qual->parParam != NIL || !pays_for_recheck(&scan->table.node->ps, source))
		return join;
	clause = is_andclause(qual->testexpr) ? linitial(((BoolExpr *) qual->testexpr)->args) : (OpExpr *) qual->testexpr;
	if (!is_opclause(clause) || list_length(clause->args) != 2)
		return join;
	for (value = lsecond(clause->args); IsA(value, RelabelType);)
		value = (Param *) ((RelabelType *) value)->arg;
	attno = mlc_columns_resolve(scan->table.node, linitial(clause->args));
	if (!IsA(value, Param) || value->paramkind != PARAM_EXEC || value->paramid != linitial_int(qual->paramIds) ||
		!mlc_tagging_init(&target.namer, &scan->table, attno, clause->opno, clause->inputcollid, exprType(lsecond(clause->args))))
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
	Search	   *best = is_better(&inner, &outer) ? &inner : &outer;
	MlcReadJoin *join;

	if (best->targets == NIL || (anchored && best->rechecks && !gives_tags(best)))
		return NULL;
	join = palloc0(sizeof(MlcReadJoin));
	join->input = join->source = best->input;
	while (IsA(join->source, HashState) || IsA(join->source, MaterialState))
		join->source = outerPlanState(join->source);
	join->streams = best == &outer || !IsA(node, NestLoopState);
	join->exhausts = best == &outer &&
		(IsA(node, NestLoopState) || node->jointype == JOIN_LEFT || node->jointype == JOIN_ANTI);
	foreach_ptr(Target, target, best->targets)
	{
		const MlcTagSet *names = add_target(join, target, best->rechecks, NULL);

		if (!target->covers)
			continue;
		target->scan->covered = names;
		target->scan->covered_column = target->namer.attno;
		join->scans = lappend(join->scans, target->scan);
	}
	return join;
}

/* ---- naming ---- */

/* False if there are too many values. */
static bool
name_value(Tap *tap, Datum value)
{
	if (tap->namer.byval)
	{
		uint64		place = value % RECENT;

		if ((tap->filled >> place & 1) && tap->recent[place] == value)
			return true;
		tap->filled |= UINT64CONST(1) << place;
		tap->recent[place] = value;
	}
	mlc_tagging_add_from_row(&tap->names, &tap->namer, value);
	return !tap->names.lost;
}

void
mlc_join_tag_row(MlcReadJoin *join, TupleTableSlot *slot)
{
	ListCell   *cell;

	foreach(cell, join->taps)
	{
		Tap		   *tap = lfirst(cell);
		bool		isnull;
		Datum		value = slot_getattr(slot, tap->position, &isnull);

		if (!isnull && !name_value(tap, value))
			join->taps = foreach_delete_current(join->taps, cell);
	}
}

static bool
lacks_values(const MlcReadJoin *join)
{
	/* Without taps, the covered scans need the source no more. */
	return join->due && !join->complete && join->taps != NIL && !MLC_FAULT_SKIP("record-unread-side");
}

/* Would reading on add a whole table to the read set? */
static bool
would_name_table(PlanState *node, void *context)
{
	MlcReadScan *scan = (*(MlcScanLookup *) context) (node);

	if (scan != NULL)
		return !scan->ran && scan->conditions == NIL && !scan->covered;
	return mlc_budget_is_spent() || planstate_tree_walker(node, would_name_table, context);
}

void
mlc_join_drain(MlcReadJoin *join, MlcScanLookup lookup)
{
	PlanState  *source = join->source;
	bool		gains = false;

	if (!lacks_values(join) || !bms_is_empty(source->plan->extParam) || source->plan->total_cost > DRAIN_COST)
		return;
	foreach_ptr(MlcReadScan, scan, join->scans)
		gains |= scan->names.lost != NULL;
	if (!gains || would_name_table(source, (void *) &lookup) || !mlc_safe_eval_node(source))
		return;
	for (int i = 0; i < DRAIN_ROWS && lacks_values(join) && !mlc_budget_is_spent(); i++)
		(void) ExecProcNode(source);
}

void
mlc_join_settle(MlcReadJoin *join)
{
	if (lacks_values(join))
	{
		foreach_ptr(Tap, tap, join->taps)
			tap->names.lost = "A join ended before it had read the side that names these rows.";
		join->taps = NIL;
	}
	join->due = false;
}
