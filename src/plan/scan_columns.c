/*-------------------------------------------------------------------------
 *
 * plan/scan_columns.c
 *	  The columns of a table on which a scan's result can depend.
 *
 * They are taken from the plan, since the range table lists neither the columns
 * of row security policies nor only the used ones of a view.  A scan that saves
 * its projection returns all columns, so its consumer tells which of them count.
 * An index adds its keys, which order the rows, and its predicate, which the
 * planner drops from the conditions.
 *
 * A partition key needs no place here: a row that moves is deleted and inserted.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "plan/execstate.h"
#include "plan/scan_columns.h"
#include "utils/rel.h"

/* The positions of a child's output that a node refers to. */
typedef struct Outputs
{
	int			side;
	Bitmapset  *positions;
} Outputs;

typedef struct Columns
{
	ScanState  *scan;
	Bitmapset  *read;
} Columns;

Var *
mlc_columns_variable(Expr *expr)
{
	while (IsA(expr, RelabelType))
		expr = ((RelabelType *) expr)->arg;
	return IsA(expr, Var) ? (Var *) expr : NULL;
}

AttrNumber
mlc_columns_index_key(Expr *operand)
{
	const Var  *var = mlc_columns_variable(operand);

	if (var == NULL || var->varno != INDEX_VAR)
		return InvalidAttrNumber;
	return var->varattno;
}

AttrNumber
mlc_columns_resolve(ScanState * scan, Expr *expr)
{
	Var		   *var = mlc_columns_variable(expr);

	if (var != NULL && var->varno == INDEX_VAR)
		var = mlc_columns_variable(mlc_execstate_index_expression(scan->ps.plan, var));
	if (var == NULL || var->varattno < 0)
		return InvalidAttrNumber;
	return var->varattno;
}

static Node *
as_stored(Node *node, void *scan)
{
	Var		   *var = (Var *) node;

	if (node == NULL)
		return NULL;
	if (!IsA(node, Var))
		return expression_tree_mutator(node, as_stored, scan);
	if (var->varno == INDEX_VAR)
		return as_stored((Node *) mlc_execstate_index_expression(((ScanState *) scan)->ps.plan, var), scan);
	return (Node *) makeVar(1, var->varattno, var->vartype, var->vartypmod, var->varcollid, 0);
}

Node *
mlc_columns_as_stored(ScanState * scan, Node *node)
{
	return as_stored(node, scan);
}

static bool
find_outputs(Node *node, void *context)
{
	Outputs    *outputs = context;

	if (node == NULL)
		return false;
	if (!IsA(node, Var))
		return expression_tree_walker(node, find_outputs, context);
	if (((Var *) node)->varno == outputs->side)
		outputs->positions = bms_add_member(outputs->positions, ((Var *) node)->varattno);
	return false;
}

static void
add_positions(Outputs *outputs, const AttrNumber *positions, int count)
{
	for (int i = 0; i < count; i++)
		outputs->positions = bms_add_member(outputs->positions, positions[i]);
}

/* Finds what a node uses of its child's output, apart from its target list.  False: not known. */
static bool
find_used(Plan *plan, Outputs *outputs)
{
	switch (nodeTag(plan))
	{
		case T_NestLoop:
			foreach_ptr(NestLoopParam, param, ((NestLoop *) plan)->nestParams)
				find_outputs((Node *) param->paramval, outputs);
			find_outputs((Node *) ((Join *) plan)->joinqual, outputs);
			break;
		case T_HashJoin:
			find_outputs((Node *) ((HashJoin *) plan)->hashclauses, outputs);
			find_outputs((Node *) ((Join *) plan)->joinqual, outputs);
			break;
		case T_MergeJoin:
			find_outputs((Node *) ((MergeJoin *) plan)->mergeclauses, outputs);
			find_outputs((Node *) ((Join *) plan)->joinqual, outputs);
			break;
		case T_Agg:
			if (((Agg *) plan)->groupingSets != NIL)
				return false;
			add_positions(outputs, ((Agg *) plan)->grpColIdx, ((Agg *) plan)->numCols);
			break;
		case T_Group:
			add_positions(outputs, ((Group *) plan)->grpColIdx, ((Group *) plan)->numCols);
			break;
		case T_IncrementalSort:
		case T_Sort:
			add_positions(outputs, ((Sort *) plan)->sortColIdx, ((Sort *) plan)->numCols);
			break;
		case T_MergeAppend:
			add_positions(outputs, ((MergeAppend *) plan)->sortColIdx, ((MergeAppend *) plan)->numCols);
			break;
		case T_GatherMerge:
			add_positions(outputs, ((GatherMerge *) plan)->sortColIdx, ((GatherMerge *) plan)->numCols);
			break;
		case T_WindowAgg:
			add_positions(outputs, ((WindowAgg *) plan)->partColIdx, ((WindowAgg *) plan)->partNumCols);
			add_positions(outputs, ((WindowAgg *) plan)->ordColIdx, ((WindowAgg *) plan)->ordNumCols);
			break;
		case T_Limit:
			add_positions(outputs, ((Limit *) plan)->uniqColIdx, ((Limit *) plan)->uniqNumCols);
			break;
		case T_Append:
		case T_Gather:
		case T_Hash:
		case T_Material:
		case T_Memoize:
		case T_ProjectSet:
		case T_Result:
		case T_SubqueryScan:
			break;
		default:
			return false;
	}
	find_outputs((Node *) plan->qual, outputs);
	return true;
}

static bool
find_columns(Node *node, void *context)
{
	Columns    *columns = context;
	Var		   *var = (Var *) node;

	if (node == NULL)
		return false;
	if (!IsA(node, Var))
		return expression_tree_walker(node, find_columns, context);
	if (var->varno == INDEX_VAR)
		return find_columns((Node *) mlc_execstate_index_expression(columns->scan->ps.plan, var), context);
	columns->read = bms_add_member(columns->read, MLC_COLUMNS_MEMBER(var->varattno));
	return false;
}

static bool
find_index_columns(PlanState *node, void *context)
{
	Columns    *columns = context;
	Relation	index = mlc_execstate_index(node);
	bool		expressions = false;

	if (IsA(node, BitmapAndState) || IsA(node, BitmapOrState))
		return planstate_tree_walker(node, find_index_columns, context);
	if (index == NULL)
		return false;
	find_columns((Node *) RelationGetIndexPredicate(index), columns);
	if (IsA(node, BitmapIndexScanState))
		return false;
	for (int i = 0; i < IndexRelationGetNumberOfKeyAttributes(index); i++)
	{
		AttrNumber	attno = index->rd_index->indkey.values[i];

		if (attno == InvalidAttrNumber)
			expressions = true;
		else
			columns->read = bms_add_member(columns->read, MLC_COLUMNS_MEMBER(attno));
	}
	if (expressions)
		find_columns((Node *) RelationGetIndexExpressions(index), columns);
	return false;
}

Bitmapset *
mlc_columns_deciding(ScanState * scan)
{
	Plan	   *plan = scan->ps.plan;
	Columns		columns = {scan, NULL};

	if (!MLC_FAULT_SKIP("record-filter-columns"))
		find_columns((Node *) plan->qual, &columns);

	switch (nodeTag(plan))
	{
		case T_SeqScan:
			break;
		case T_IndexScan:
		case T_IndexOnlyScan:
			find_index_columns(&scan->ps, &columns);
			break;
		case T_BitmapHeapScan:
			find_columns((Node *) mlc_execstate_bitmap_quals(plan), &columns);
			find_index_columns(outerPlanState(scan), &columns);
			break;
		default:
			/* TID and sample scans pick rows by where they lie. */
			columns.read = bms_add_member(columns.read, MLC_COLUMNS_MEMBER(SelfItemPointerAttributeNumber));
			break;
	}
	return columns.read;
}

Bitmapset *
mlc_columns_read(ScanState * scan, Plan *consumer, int side)
{
	Columns		columns = {scan, mlc_columns_deciding(scan)};
	Outputs		outputs = {side, NULL};
	bool		all = consumer == NULL || !find_used(consumer, &outputs);

	if (!all)
		find_outputs((Node *) consumer->targetlist, &outputs);
	foreach_ptr(TargetEntry, entry, scan->ps.plan->targetlist)
	{
		if (all || !IsA(entry->expr, Var) || bms_is_member(entry->resno, outputs.positions))
			find_columns((Node *) entry->expr, &columns);
	}
	return columns.read;
}

List *
mlc_columns_returned(ScanState * scan, Bitmapset **deciding)
{
	Columns		computed = {scan, *deciding};
	List	   *carried = NIL;

	foreach_ptr(TargetEntry, entry, scan->ps.plan->targetlist)
	{
		carried = lappend_int(carried, IsA(entry->expr, Var) ? mlc_columns_resolve(scan, entry->expr) : InvalidAttrNumber);
		if (llast_int(carried) == InvalidAttrNumber)
			find_columns((Node *) entry->expr, &computed);
	}
	*deciding = computed.read;
	return carried;
}

List *
mlc_columns_carry(PlanState *node, PlanState *child, List *carried, Bitmapset **deciding)
{
	Plan	   *plan = node->plan;
	Outputs		outputs = {child == innerPlanState(node) ? INNER_VAR : OUTER_VAR, NULL};
	List	   *above = NIL;

	if (IsA(plan, SubqueryScan))
		outputs.side = (int) ((Scan *) plan)->scanrelid;
	if (carried == NIL || IsA(plan, Agg) || IsA(plan, Group) || !find_used(plan, &outputs))
		return NIL;
	foreach_ptr(TargetEntry, entry, plan->targetlist)
	{
		Var		   *var = (Var *) entry->expr;
		bool		copies = IsA(var, Var) && var->varno == outputs.side && var->varattno > 0;

		above = lappend_int(above, copies ? list_nth_int(carried, var->varattno - 1) : InvalidAttrNumber);
		if (!copies)
			find_outputs((Node *) entry->expr, &outputs);
	}
	if (MLC_FAULT_SKIP("record-sort-columns"))
		return above;

	/* Position 0 is the whole row of a subquery. */
	for (int i = 0; i < list_length(carried); i++)
		if (list_nth_int(carried, i) != InvalidAttrNumber && (bms_is_member(i + 1, outputs.positions) || bms_is_member(0, outputs.positions)))
			*deciding = bms_add_member(*deciding, MLC_COLUMNS_MEMBER(list_nth_int(carried, i)));
	return above;
}
