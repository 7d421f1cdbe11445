/*-------------------------------------------------------------------------
 *
 * queries/shared/indexed.c
 *	  The indexed expressions of a table that writers can compute.
 *
 * A valid index proves that its expression has been computed for every row without an error.
 * If it has only built-in functions, nobody can notice that we compute it again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_index.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "queries/shared/indexed.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

static bool
is_unfit_function(Oid function, void *context)
{
	HeapTuple	tuple;
	Form_pg_proc proc;
	bool		unfit;

	/* These four are called immutable, but follow a setting. */
	if (function >= FirstGenbkiObjectId || function == F_FLOAT4OUT || function == F_FLOAT8OUT ||
		function == F_BYTEAOUT || function == F_QUOTE_IDENT)
		return true;
	tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
	if (!HeapTupleIsValid(tuple))
		return true;
	proc = (Form_pg_proc) GETSTRUCT(tuple);
	unfit = proc->procost > 1 || proc->prolang != INTERNALlanguageId || proc->provolatile != PROVOLATILE_IMMUTABLE;
	ReleaseSysCache(tuple);
	return unfit;
}

/* Also adds the attnums of its variables to a list. */
static bool
is_unfit(Node *node, void *context)
{
	List	  **inputs = (List **) context;

	if (node == NULL)
		return false;
	switch (nodeTag(node))
	{
		case T_List:
			return expression_tree_walker(node, is_unfit, context);
		case T_Var:
			if (((Var *) node)->varattno <= 0)
				return true;
			*inputs = list_append_unique_int(*inputs, ((Var *) node)->varattno);
			break;
		case T_ArrayCoerceExpr:
		case T_ArrayExpr:
		case T_BoolExpr:
		case T_BooleanTest:
		case T_CaseExpr:
		case T_CaseTestExpr:
		case T_CoalesceExpr:
		case T_CoerceViaIO:
		case T_CollateExpr:
		case T_Const:
		case T_FuncExpr:
		case T_NullIfExpr:
		case T_NullTest:
		case T_OpExpr:
		case T_RelabelType:
		case T_ScalarArrayOpExpr:
		case T_SubscriptingRef:
			break;
		default:
			return true;
	}

	/*
	 * Built-in functions of arrays, rows and ranges call those of the types
	 * inside.
	 */
	if (exprType(node) >= FirstGenbkiObjectId)
	{
		Oid			type = getBaseType(exprType(node));

		if (type_is_array(type) || (get_typtype(type) != TYPTYPE_BASE && !type_is_enum(type)))
			return true;
	}
	return check_functions_in_node(node, is_unfit_function, context) || expression_tree_walker(node, is_unfit, context);
}

/* Simplifies as the planner does, so that the expressions of plans are equal to ours. */
static MlcIndexed *
prepare(Node *expr, Node *predicate)
{
	Node	   *both = (Node *) list_make2(expr, predicate);
	List	   *inputs = NIL;
	MlcIndexed *indexed;

	if (is_unfit(both, (void *) &inputs) || inputs == NIL)
		return NULL;
	both = eval_const_expressions(NULL, both);
	indexed = palloc0(sizeof(MlcIndexed));
	indexed->expr = linitial((List *) both);
	while (IsA(indexed->expr, RelabelType))
		indexed->expr = ((RelabelType *) indexed->expr)->arg;
	indexed->predicate = make_ands_implicit(canonicalize_qual(lsecond((List *) both), false));
	indexed->inputs = inputs;
	return IsA(indexed->expr, Var) ? NULL : indexed;
}

static List *
add_once(List *found, MlcIndexed *indexed)
{
	foreach_ptr(MlcIndexed, other, found)
	{
		if (!equal(other->expr, indexed->expr) || !equal(other->predicate, indexed->predicate))
			continue;
		if (!other->valid)
			*other = *indexed;
		return found;
	}
	return lappend(found, indexed);
}

static List *
add_index(List *found, HeapTuple tuple, Bitmapset **keys)
{
	Form_pg_index index = (Form_pg_index) GETSTRUCT(tuple);
	List	   *expressions = (List *) mlc_catalog_cached_tree(INDEXRELID, tuple, Anum_pg_index_indexprs);
	int			next = 0;

	for (int i = 0; i < index->indnkeyatts; i++)
	{
		MlcIndexed *indexed;

		if (index->indkey.values[i] != InvalidAttrNumber)
		{
			*keys = bms_add_member(*keys, index->indkey.values[i]);
			continue;
		}
		indexed = prepare(list_nth(expressions, next++), mlc_catalog_cached_tree(INDEXRELID, tuple, Anum_pg_index_indpred));
		if (indexed == NULL)
			continue;
		indexed->index = index->indexrelid;
		indexed->position = (AttrNumber) (i + 1);
		indexed->valid = index->indisvalid;
		found = add_once(found, indexed);
	}
	return found;
}

List *
mlc_indexed_find(Relation relation, Bitmapset **keys)
{
	List	   *found = NIL;
	ListCell   *lc;

	foreach(lc, RelationGetIndexList(relation))
	{
		HeapTuple	tuple = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(lfirst_oid(lc)));

		if (!HeapTupleIsValid(tuple))
			continue;

		/*
		 * No index becomes valid before the writers that saw it unready have
		 * ended.
		 */
		if (((Form_pg_index) GETSTRUCT(tuple))->indisready)
			found = add_index(found, tuple, keys);
		ReleaseSysCache(tuple);
	}
	return found;
}

static void
compile(MlcIndexed *indexed)
{
	MemoryContext old = MemoryContextSwitchTo(GetMemoryChunkContext(indexed));
	Oid			user;
	int			flags;

	/*
	 * Compiling runs nothing, but checks EXECUTE, which a role that deletes a
	 * row need not have.
	 */
	GetUserIdAndSecContext(&user, &flags);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, flags | SECURITY_LOCAL_USERID_CHANGE | SECURITY_RESTRICTED_OPERATION);
	indexed->state = ExecInitExpr(indexed->expr, NULL);
	indexed->predicate_state = ExecInitQual(indexed->predicate, NULL);
	indexed->context = makeNode(ExprContext);
	indexed->context->ecxt_per_query_memory = CurrentMemoryContext;
	SetUserIdAndSecContext(user, flags);
	MemoryContextSwitchTo(old);
}

bool
mlc_indexed_compute(MlcIndexed *indexed, TupleTableSlot *row, Datum *value)
{
	bool		isnull = true;

	if (indexed->context == NULL)
		compile(indexed);
	indexed->context->ecxt_per_tuple_memory = CurrentMemoryContext;
	indexed->context->ecxt_scantuple = row;
	if (ExecQual(indexed->predicate_state, indexed->context))
		*value = ExecEvalExpr(indexed->state, indexed->context, &isnull);
	return !isnull;
}
