/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/scan_columns.c
 *	  The columns of a table on which a scan's result can depend.
 *
 * They are taken from the plan, since the range table lists neither the columns
 * of row security policies nor only the used ones of a view.  A scan that saves
 * its projection returns all columns, so its consumer tells which of them count.
 * An index adds its keys, which order the rows, and its predicate, which the
 * planner drops from the quals.
 *
 * A partition key needs no place here: a row that moves is deleted and inserted.
 *
 * Locks: none of ours.  Must not: miss a column.  Below an unknown node, all of the output
 * counts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/scan_columns.h"
#include "utils/rel.h"

/* The positions of a child's output that a node refers to. */
typedef struct UsedOutputs
{
	int			side;			/* the varno that stands for the child */
	Bitmapset  *positions;		/* from 1; 0 is the whole row */
} UsedOutputs;

/* The columns of a scanned table that have been found so far. */
typedef struct ScanColumns
{
	ScanState  *scan;
	Bitmapset  *read;			/* see MLC_COLUMNS_MEMBER() */
} ScanColumns;

Var *
mlc_columns_variable(Expr *expr)
{
	while (IsA(expr, RelabelType))
		expr = ((RelabelType *) expr)->arg;
	if (!IsA(expr, Var))
		return NULL;
	return (Var *) expr;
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
mlc_columns_resolve(ScanState *scan, Expr *expr)
{
	Var		   *var = mlc_columns_variable(expr);

	if (var != NULL && var->varno == INDEX_VAR)
		var = mlc_columns_variable(mlc_execstate_index_expression(scan->ps.plan, var));
	if (var == NULL || var->varattno < 0)
		return InvalidAttrNumber;
	return var->varattno;
}

static Node *
as_stored_mutator(Node *node, void *context)
{
	ScanState  *scan = context;
	Var		   *var = (Var *) node;

	if (node == NULL)
		return NULL;
	if (!IsA(node, Var))
		return expression_tree_mutator(node, as_stored_mutator, scan);
	if (var->varno == INDEX_VAR)
	{
		Expr	   *indexed = mlc_execstate_index_expression(scan->ps.plan, var);

		return as_stored_mutator((Node *) indexed, scan);
	}
	return (Node *) makeVar(1, var->varattno, var->vartype, var->vartypmod, var->varcollid, 0);
}

Node *
mlc_columns_as_stored(ScanState *scan, Node *node)
{
	return as_stored_mutator(node, scan);
}

/* Adds the positions that an expression refers to.  "context" is a UsedOutputs. */
static bool
find_outputs(Node *node, void *context)
{
	UsedOutputs *outputs = context;

	if (node == NULL)
		return false;
	if (!IsA(node, Var))
		return expression_tree_walker(node, find_outputs, context);
	if (((Var *) node)->varno == outputs->side)
		outputs->positions = bms_add_member(outputs->positions, ((Var *) node)->varattno);
	return false;
}

static void
add_positions(UsedOutputs *outputs, const AttrNumber *positions, int count)
{
	for (int i = 0; i < count; i++)
		outputs->positions = bms_add_member(outputs->positions, positions[i]);
}

/*
 * Adds what a node uses of its child's output, apart from its target list.  Returns false if
 * that is not known.
 */
static bool
find_used_outputs(Plan *plan, UsedOutputs *outputs)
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
			add_positions(outputs, ((MergeAppend *) plan)->sortColIdx,
						  ((MergeAppend *) plan)->numCols);
			break;
		case T_GatherMerge:
			add_positions(outputs, ((GatherMerge *) plan)->sortColIdx,
						  ((GatherMerge *) plan)->numCols);
			break;
		case T_WindowAgg:
			add_positions(outputs, ((WindowAgg *) plan)->partColIdx,
						  ((WindowAgg *) plan)->partNumCols);
			add_positions(outputs, ((WindowAgg *) plan)->ordColIdx,
						  ((WindowAgg *) plan)->ordNumCols);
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

/* Adds the table's columns in an expression of the scan.  "context" is a ScanColumns. */
static bool
find_columns(Node *node, void *context)
{
	ScanColumns *columns = context;
	Var		   *var = (Var *) node;

	if (node == NULL)
		return false;
	if (!IsA(node, Var))
		return expression_tree_walker(node, find_columns, context);
	if (var->varno == INDEX_VAR)
	{
		Expr	   *indexed = mlc_execstate_index_expression(columns->scan->ps.plan, var);

		return find_columns((Node *) indexed, context);
	}
	Assert(var->varattno > FirstLowInvalidHeapAttributeNumber);
	columns->read = bms_add_member(columns->read, MLC_COLUMNS_MEMBER(var->varattno));
	return false;
}

/* Adds the columns in the predicates and keys of the indexes that a scan uses. */
static bool
find_index_columns(PlanState *node, void *context)
{
	ScanColumns *columns = context;
	Relation	index = mlc_execstate_index(node);
	bool		has_expressions = false;

	if (IsA(node, BitmapAndState) || IsA(node, BitmapOrState))
		return planstate_tree_walker(node, find_index_columns, context);
	if (index == NULL)
		return false;
	find_columns((Node *) RelationGetIndexPredicate(index), columns);

	/* A bitmap loses the order of the keys. */
	if (IsA(node, BitmapIndexScanState))
		return false;
	for (int i = 0; i < IndexRelationGetNumberOfKeyAttributes(index); i++)
	{
		AttrNumber	attno = index->rd_index->indkey.values[i];

		if (attno == InvalidAttrNumber)
			has_expressions = true;
		else
			columns->read = bms_add_member(columns->read, MLC_COLUMNS_MEMBER(attno));
	}
	if (has_expressions)
		find_columns((Node *) RelationGetIndexExpressions(index), columns);
	return false;
}

Bitmapset *
mlc_columns_deciding(ScanState *scan)
{
	Plan	   *plan = scan->ps.plan;
	ScanColumns columns = {scan, NULL};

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
			columns.read = bms_add_member(columns.read,
										  MLC_COLUMNS_MEMBER(SelfItemPointerAttributeNumber));
			break;
	}
	return columns.read;
}

Bitmapset *
mlc_columns_read(ScanState *scan, Plan *consumer, int side)
{
	ScanColumns columns = {scan, mlc_columns_deciding(scan)};
	UsedOutputs outputs = {side, NULL};
	bool		uses_all = consumer == NULL || !find_used_outputs(consumer, &outputs);

	if (!uses_all)
		find_outputs((Node *) consumer->targetlist, &outputs);
	foreach_ptr(TargetEntry, entry, scan->ps.plan->targetlist)
	{
		bool		is_used = uses_all || bms_is_member(entry->resno, outputs.positions);

		/* The scan computes an expression even if nobody uses its value. */
		if (is_used || !IsA(entry->expr, Var))
			find_columns((Node *) entry->expr, &columns);
	}
	return columns.read;
}

List *
mlc_columns_returned(ScanState *scan, Bitmapset **deciding)
{
	ScanColumns computed = {scan, *deciding};
	List	   *carried = NIL;

	foreach_ptr(TargetEntry, entry, scan->ps.plan->targetlist)
	{
		AttrNumber	attno = InvalidAttrNumber;

		if (IsA(entry->expr, Var))
			attno = mlc_columns_resolve(scan, entry->expr);
		carried = lappend_int(carried, attno);
		if (attno == InvalidAttrNumber)
			find_columns((Node *) entry->expr, &computed);
	}
	*deciding = computed.read;
	return carried;
}

/* The varno by which the expressions of a node refer to this child. */
static int
varno_of_child(const PlanState *node, const PlanState *child)
{
	if (IsA(node->plan, SubqueryScan))
		return (int) ((Scan *) node->plan)->scanrelid;
	if (child == innerPlanState(node))
		return INNER_VAR;
	return OUTER_VAR;
}

List *
mlc_columns_carry(PlanState *node, PlanState *child, List *carried, Bitmapset **deciding)
{
	Plan	   *plan = node->plan;
	UsedOutputs outputs = {varno_of_child(node, child), NULL};
	List	   *above = NIL;

	if (carried == NIL)
		return NIL;

	/* A group stands for many rows. */
	if (IsA(plan, Agg) || IsA(plan, Group))
		return NIL;
	if (!find_used_outputs(plan, &outputs))
		return NIL;
	foreach_ptr(TargetEntry, entry, plan->targetlist)
	{
		Var		   *var = (Var *) entry->expr;
		bool		is_from_child = IsA(var, Var) && var->varno == outputs.side;

		if (is_from_child && var->varattno > 0)
			above = lappend_int(above, list_nth_int(carried, var->varattno - 1));
		else
		{
			above = lappend_int(above, InvalidAttrNumber);
			find_outputs((Node *) entry->expr, &outputs);
		}
	}
	Assert(list_length(above) == list_length(plan->targetlist));
	if (MLC_FAULT_SKIP("record-sort-columns"))
		return above;

	for (int i = 0; i < list_length(carried); i++)
	{
		int			attno = list_nth_int(carried, i);

		if (attno == InvalidAttrNumber)
			continue;

		/* Position 0 is the whole row of a subquery. */
		if (bms_is_member(i + 1, outputs.positions) || bms_is_member(0, outputs.positions))
			*deciding = bms_add_member(*deciding, MLC_COLUMNS_MEMBER(attno));
	}
	return above;
}
