/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/execstate.c
 *	  Takes plan nodes and their executor states apart.
 *
 * The state of a node holds a value only if this process has computed it.  It may hold a null
 * pointer or an old value if a parallel worker has done the work, if the node has never run, or if
 * it waits for a rescan.  Every function here tests for that, and otherwise answers "unknown".  Its
 * caller then takes a coarser dependency, which costs hits and never gives a wrong result.
 *
 * A node that was pruned at the start has no state at all.  A statement that has raised an error is
 * never looked at again: the load depends on all its tables instead.
 *
 * Locks: none of ours.  Must not: cast a node without testing its tag, or run any part of a plan.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/skey.h"
#include "access/stratnum.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/pg_am.h"
#include "catalog/pg_proc.h"
#include "executor/execExpr.h"
#include "executor/tuptable.h"
#include "lib/binaryheap.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/analysis/stable_exprs.h"
#include "queries/recording/plan/execstate.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

/* What the states of all kinds of index scan have in common. */
typedef struct IndexKeys
{
	Relation	index;			/* NULL if the node is no index scan */
	ScanKey		keys;			/* one for each index qual */
	int			nkeys;
	IndexRuntimeKeyInfo *runtime;	/* the keys that are not constants */
	int			nruntime;
	bool		runtime_ready;	/* this process has computed those */
} IndexKeys;

/* The state of mlc_execstate_find_key(). */
typedef struct KeySearch
{
	Expr	   *expr;			/* to look for among the runtime keys */
	Const	   *value;			/* its value, or NULL */
} KeySearch;

/* ---- plans ---- */

MlcNodeKind
mlc_execstate_kind(const Plan *plan)
{
	switch (nodeTag(plan))
	{
		case T_BitmapHeapScan:
		case T_IndexOnlyScan:
		case T_IndexScan:
		case T_SampleScan:
		case T_SeqScan:
		case T_TidRangeScan:
		case T_TidScan:
			return MLC_NODE_TABLE_SCAN;
		case T_HashJoin:
		case T_MergeJoin:
		case T_NestLoop:
			return MLC_NODE_JOIN;
		case T_Agg:
		case T_Append:
		case T_BitmapAnd:
		case T_BitmapIndexScan:
		case T_BitmapOr:
		case T_CteScan:
		case T_FunctionScan:
		case T_Gather:
		case T_GatherMerge:
		case T_Group:
		case T_Hash:
		case T_IncrementalSort:
		case T_Limit:
		case T_Material:
		case T_Memoize:
		case T_MergeAppend:
		case T_ProjectSet:
		case T_RecursiveUnion:
		case T_Result:
		case T_SetOp:
		case T_Sort:
		case T_SubqueryScan:
		case T_TableFuncScan:
		case T_Unique:
		case T_ValuesScan:
		case T_WindowAgg:
		case T_WorkTableScan:
			/* A load with one of the next three is refused for its relations. */
		case T_ForeignScan:
		case T_LockRows:
		case T_ModifyTable:
			return MLC_NODE_OTHER;
		default:
			return MLC_NODE_UNKNOWN;
	}
}

MlcIndexSearch
mlc_execstate_index_search(const Plan *plan)
{
	MlcIndexSearch search = {.direction = NoMovementScanDirection};

	if (IsA(plan, IndexScan))
	{
		const IndexScan *scan = (const IndexScan *) plan;

		search.quals = scan->indexqualorig;
		search.key_quals = scan->indexqual;
		search.distances = scan->indexorderbyorig;
		search.direction = scan->indexorderdir;
	}
	else if (IsA(plan, IndexOnlyScan))
	{
		const IndexOnlyScan *scan = (const IndexOnlyScan *) plan;

		search.quals = scan->indexqual;
		search.key_quals = scan->indexqual;
		search.distances = scan->indexorderby;
		search.direction = scan->indexorderdir;
	}
	else if (IsA(plan, BitmapIndexScan))
	{
		const BitmapIndexScan *scan = (const BitmapIndexScan *) plan;

		search.quals = scan->indexqualorig;
		search.key_quals = scan->indexqual;
	}
	return search;
}

List *
mlc_execstate_bitmap_quals(const Plan *plan)
{
	if (!IsA(plan, BitmapHeapScan))
		return NIL;
	return ((const BitmapHeapScan *) plan)->bitmapqualorig;
}

Expr *
mlc_execstate_index_expression(const Plan *plan, const Var *var)
{
	List	   *columns;

	Assert(var->varno == INDEX_VAR);
	if (!IsA(plan, IndexOnlyScan))
		elog(ERROR, "plan node of type %d refers to an index column", (int) nodeTag(plan));
	columns = ((const IndexOnlyScan *) plan)->indextlist;
	return list_nth_node(TargetEntry, columns, var->varattno - 1)->expr;
}

/* ---- index keys ---- */

/* Returns all zeroes for a node that is no index scan. */
static IndexKeys
index_keys(const PlanState *node)
{
	IndexKeys	state = {0};

	if (IsA(node, IndexScanState))
	{
		const IndexScanState *scan = (const IndexScanState *) node;

		state.index = scan->iss_RelationDesc;
		state.keys = scan->iss_ScanKeys;
		state.nkeys = scan->iss_NumScanKeys;
		state.runtime = scan->iss_RuntimeKeys;
		state.nruntime = scan->iss_NumRuntimeKeys;
		state.runtime_ready = scan->iss_RuntimeKeysReady;
	}
	else if (IsA(node, IndexOnlyScanState))
	{
		const IndexOnlyScanState *scan = (const IndexOnlyScanState *) node;

		state.index = scan->ioss_RelationDesc;
		state.keys = scan->ioss_ScanKeys;
		state.nkeys = scan->ioss_NumScanKeys;
		state.runtime = scan->ioss_RuntimeKeys;
		state.nruntime = scan->ioss_NumRuntimeKeys;
		state.runtime_ready = scan->ioss_RuntimeKeysReady;
	}
	else if (IsA(node, BitmapIndexScanState))
	{
		const BitmapIndexScanState *scan = (const BitmapIndexScanState *) node;

		state.index = scan->biss_RelationDesc;
		state.keys = scan->biss_ScanKeys;
		state.nkeys = scan->biss_NumScanKeys;
		state.runtime = scan->biss_RuntimeKeys;
		state.nruntime = scan->biss_NumRuntimeKeys;
		state.runtime_ready = scan->biss_RuntimeKeysReady;
	}
	return state;
}

Relation
mlc_execstate_index(const PlanState *node)
{
	return index_keys(node).index;
}

/*
 * A scan that has returned a row need not have computed its keys.  In a parallel bitmap scan only
 * the process that builds the bitmap does, and a BitmapAnd stops at its first empty input.
 */
static bool
has_computed_keys(const PlanState *node, const IndexKeys *state)
{
	if (state->nruntime == 0)
		return true;
	if (MLC_FAULT_SKIP("execstate-computed"))
		return true;

	/* Until the rescan, the keys point to the previous parameters. */
	if (node->chgParam != NULL)
		return false;
	return state->runtime_ready;
}

bool
mlc_execstate_keeps_key(const PlanState *node, int position)
{
	IndexKeys	state = index_keys(node);
	List	   *quals = mlc_execstate_index_search(node->plan).key_quals;
	Node	   *qual;

	Assert(position >= 0);
	if (position >= state.nkeys)
		return false;
	Assert(quals != NIL && list_length(quals) == state.nkeys);
	qual = list_nth(quals, position);

	/* An index that cannot search arrays gets one element at a time. */
	if (IsA(qual, ScalarArrayOpExpr))
		return (state.keys[position].sk_flags & SK_SEARCHARRAY) != 0;
	return IsA(qual, OpExpr);
}

bool
mlc_execstate_key(const PlanState *node, int position, Datum *value, bool *isnull)
{
	IndexKeys	state = index_keys(node);

	if (position >= state.nkeys || !has_computed_keys(node, &state))
		return false;
	Assert(mlc_execstate_keeps_key(node, position));
	*value = state.keys[position].sk_argument;
	*isnull = (state.keys[position].sk_flags & SK_ISNULL) != 0;
	return true;
}

/* Looks at the runtime keys of a scan, or of the index scans below a bitmap heap scan. */
static bool
search_keys(PlanState *node, void *arg)
{
	KeySearch  *search = arg;
	IndexKeys	state = index_keys(node);

	if (IsA(node, BitmapHeapScanState))
		return search_keys(outerPlanState(node), search);
	if (IsA(node, BitmapAndState) || IsA(node, BitmapOrState))
		return planstate_tree_walker(node, search_keys, search);
	if (!has_computed_keys(node, &state))
		return false;
	for (int i = 0; i < state.nruntime; i++)
	{
		const ScanKeyData *key = state.runtime[i].scan_key;

		if (!equal(state.runtime[i].key_expr->expr, search->expr))
			continue;
		search->value = mlc_stable_constant((Node *) search->expr, key->sk_argument,
											(key->sk_flags & SK_ISNULL) != 0);
		return true;
	}
	return false;
}

Const *
mlc_execstate_find_key(PlanState *scan, Expr *expr)
{
	KeySearch	search = {expr, NULL};

	(void) search_keys(scan, &search);
	return search.value;
}

/* ---- parameters and calls ---- */

bool
mlc_execstate_param(EState *estate, const Param *param, Datum *value, bool *isnull)
{
	ParamExternData workspace;
	const ParamExternData *given;

	if (param->paramkind == PARAM_EXEC)
	{
		const ParamExecData *set = &estate->es_param_exec_vals[param->paramid];

		/* The initplan that sets the value has not run in this process. */
		if (set->execPlan != NULL)
			return false;
		*value = set->value;
		*isnull = set->isnull;
		return true;
	}
	given = mlc_stable_param(param, estate->es_param_list_info, &workspace);
	if (given == NULL)
		return false;
	*value = given->value;
	*isnull = given->isnull;
	return true;
}

bool
mlc_execstate_has_called(const PlanState *node, const Node *call)
{
	ExprState  *qual = node->qual;

	if (qual == NULL)
		return false;
	for (int i = 0; i < qual->steps_len; i++)
	{
		ExprEvalStep *step = &qual->steps[i];
		ExprEvalOp	op = ExecEvalStepOp(qual, step);

		if (op < EEOP_FUNCEXPR || op > EEOP_FUNCEXPR_STRICT_FUSAGE)
			continue;

		/* SQL and PL/pgSQL set fn_extra at the first call. */
		if (step->d.func.finfo->fn_extra != NULL && equal(step->d.func.finfo->fn_expr, call))
			return true;
	}
	return false;
}

/* ---- other nodes ---- */

static List *
list_of_nodes(PlanState **nodes, int count)
{
	List	   *list = NIL;

	for (int i = 0; i < count; i++)
		list = lappend(list, nodes[i]);
	return list;
}

List *
mlc_execstate_members(const PlanState *node)
{
	if (IsA(node, AppendState))
	{
		const AppendState *append = (const AppendState *) node;

		return list_of_nodes(append->appendplans, append->as_nplans);
	}
	if (IsA(node, MergeAppendState))
	{
		const MergeAppendState *merge = (const MergeAppendState *) node;

		return list_of_nodes(merge->mergeplans, merge->ms_nplans);
	}
	if (IsA(node, SubqueryScanState))
		return list_make1(((const SubqueryScanState *) node)->subplan);
	return NIL;
}

TupleTableSlot *
mlc_execstate_last_row(const PlanState *node)
{
	TupleTableSlot *row = NULL;

	if (IsA(node, SortState))
		row = node->ps_ResultTupleSlot;
	else if (IsA(node, IndexScanState) || IsA(node, IndexOnlyScanState))
		row = ((const ScanState *) node)->ss_ScanTupleSlot;
	else if (IsA(node, GatherMergeState))
	{
		const GatherMergeState *merge = (const GatherMergeState *) node;

		/* The heap's top is the input whose row was returned last. */
		if (merge->gm_initialized && !binaryheap_empty(merge->gm_heap))
			row = merge->gm_slots[DatumGetInt32(binaryheap_first(merge->gm_heap))];
	}

	/* The slot is empty if the node has ended, or has never run. */
	if (TupIsNull(row))
		return NULL;
	return row;
}

int
mlc_execstate_workers(const PlanState *node)
{
	if (IsA(node, GatherState))
		return ((const GatherState *) node)->nworkers_launched;
	if (IsA(node, GatherMergeState))
		return ((const GatherMergeState *) node)->nworkers_launched;
	return -1;
}

bool
mlc_execstate_has_sorted(const PlanState *node)
{
	if (!IsA(node, SortState))
		return false;

	/* A pending rescan sorts again. */
	if (node->chgParam != NULL)
		return false;
	return ((const SortState *) node)->sort_Done;
}

bool
mlc_execstate_has_cut(const PlanState *node)
{
	const		LimitState *limit;

	if (!IsA(node, LimitState))
		return false;
	limit = (const LimitState *) node;
	if (limit->offset > 0)
		return true;

	/* Only these two states are taken to mean that no row was left out. */
	return limit->lstate != LIMIT_EMPTY && limit->lstate != LIMIT_SUBPLANEOF;
}

/* Does the scan search a unique index with an equality on each of its columns? */
static bool
finds_one_row(const PlanState *node)
{
	IndexKeys	state = index_keys(node);
	Form_pg_index index;

	Assert(state.index != NULL);
	index = state.index->rd_index;

	/* A key WITHOUT OVERLAPS is unique in GiST, which has other strategies. */
	if (state.index->rd_rel->relam != BTREE_AM_OID)
		return false;

	/* A deferrable constraint allows duplicates for a while. */
	if (!index->indisunique || !index->indimmediate)
		return false;
	if (state.nkeys != index->indnkeyatts)
		return false;
	for (int i = 0; i < state.nkeys; i++)
	{
		const ScanKeyData *key = &state.keys[i];

		if (key->sk_attno != i + 1 || key->sk_strategy != BTEqualStrategyNumber)
			return false;
		if ((key->sk_flags & (SK_SEARCHARRAY | SK_SEARCHNULL | SK_ROW_HEADER)) != 0)
			return false;

		/* Two timestamps equal one timestamptz when summer time begins. */
		if (func_volatile(key->sk_func.fn_oid) != PROVOLATILE_IMMUTABLE)
			return false;
	}
	return true;
}

/* Has a Limit returned all that its count allows?  WITH TIES may always return more. */
static bool
has_reached_count(const LimitState * limit)
{
	if (limit->noCount || limit->limitOption != LIMIT_OPTION_COUNT)
		return false;
	return limit->position - limit->offset >= limit->count;
}

bool
mlc_execstate_is_exhausted(const PlanState *node)
{
	switch (nodeTag(node))
	{
		case T_AggState:
			return ((const AggState *) node)->agg_done;
		case T_ResultState:
			return ((const ResultState *) node)->rs_done;
		case T_LimitState:
			return has_reached_count((const LimitState *) node);
		case T_IndexScanState:
			return finds_one_row(node);
		default:
			return false;
	}
}
