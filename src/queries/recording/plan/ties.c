/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/ties.c
 *	  Proves that the rows of a plan node have no ties in some columns.
 *
 * Two rows tie if they agree in the key columns and differ elsewhere.  The proof follows the
 * keys down to unique indexes and to the keys of groups.  A node that the proof does not know
 * may have ties.
 *
 * Locks: the caller holds those of the statement's tables.  Must not: read executor state.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/ties.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

static bool is_unique(const PlannedStmt *stmt, Plan *plan, const Bitmapset *keys);

static bool
compares_bytes(Oid collation)
{
	return !OidIsValid(collation) || get_collation_isdeterministic(collation);
}

bool
mlc_ties_are_identical(const Expr *expression)
{
	int32		typmod = exprTypmod((const Node *) expression);
	Oid			type = getBaseTypeAndTypmod(exprType((const Node *) expression), &typmod);

	if (!compares_bytes(exprCollation((const Node *) expression)))
		return false;
	switch (type)
	{
		case BYTEAOID:
		case NAMEOID:
		case TEXTOID:
		case UUIDOID:
		case VARCHAROID:
			return true;
		case BPCHAROID:
		case NUMERICOID:
			/* A typmod fixes the padding or the scale. */
			return typmod >= 0;
		case FLOAT4OID:
		case FLOAT8OID:
			return false;		/* 0 equals -0 */
		default:
			return get_typbyval(type);
	}
}

bool
mlc_ties_are_identical_in(const Plan *plan, AttrNumber column)
{
	Assert(column >= 1 && column <= list_length(plan->targetlist));
	return mlc_ties_are_identical(list_nth_node(TargetEntry, plan->targetlist, column - 1)->expr);
}

Bitmapset *
mlc_ties_add_keys(Bitmapset *keys, const Plan *plan, const AttrNumber *columns, int count)
{
	for (int i = 0; i < count; i++)
		if (mlc_ties_are_identical_in(plan, columns[i]))
			keys = bms_add_member(keys, columns[i]);
	return keys;
}

/* If the expression is a plain column of the node's input "varno", adds its number there. */
static Bitmapset *
add_column(Bitmapset *columns, Plan *plan, Expr *expression, int varno)
{
	Var		   *var;

	if (IsA(expression, RelabelType))
		return add_column(columns, plan, ((RelabelType *) expression)->arg, varno);
	if (!IsA(expression, Var))
		return columns;
	var = (Var *) expression;
	if (var->varno == INDEX_VAR && IsA(plan, IndexOnlyScan))
		return add_column(columns, plan, mlc_execstate_index_expression(plan, var), varno);
	if (var->varno != varno || var->varattno <= 0)
		return columns;
	return bms_add_member(columns, var->varattno);
}

/* The columns of the input "varno" that the node hands on as these keys. */
static Bitmapset *
keys_in_input(Plan *plan, const Bitmapset *keys, int varno)
{
	Bitmapset  *columns = NULL;

	foreach_ptr(TargetEntry, target, plan->targetlist)
	{
		if (bms_is_member(target->resno, keys))
			columns = add_column(columns, plan, target->expr, varno);
	}
	return columns;
}

/* ---- scans ---- */

/* Is the qual a hashable equality under a deterministic collation? */
static bool
is_exact_equality(const OpExpr *qual)
{
	if (!IsA(qual, OpExpr))
		return false;
	if (!op_hashjoinable(qual->opno, exprType(linitial(qual->args))))
		return false;
	return compares_bytes(qual->inputcollid);
}

/* The columns that the quals equate with a value that is fixed during the scan. */
static Bitmapset *
equated_columns(Scan *scan)
{
	List	   *quals = list_copy(scan->plan.qual);
	Bitmapset  *columns = NULL;

	quals = list_concat(quals, mlc_execstate_index_search(&scan->plan).quals);
	quals = list_concat(quals, mlc_execstate_bitmap_quals(&scan->plan));
	foreach_ptr(OpExpr, qual, quals)
	{
		if (!is_exact_equality(qual))
			continue;
		Assert(list_length(qual->args) == 2);
		for (int side = 0; side < 2; side++)
		{
			Expr	   *column = list_nth(qual->args, side);
			Node	   *value = list_nth(qual->args, 1 - side);

			if (mlc_ties_are_identical(column) && !contain_var_clause(value))
				columns = add_column(columns, &scan->plan, column, (int) scan->scanrelid);
		}
	}
	return columns;
}

/* Is the index unique, valid and not partial, with all its keys among these columns? */
static bool
index_makes_unique(Oid index, const Bitmapset *columns)
{
	HeapTuple	row = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(index));
	Form_pg_index form;
	bool		unique;

	if (!HeapTupleIsValid(row))
		return false;
	form = (Form_pg_index) GETSTRUCT(row);
	unique = form->indisunique && form->indisvalid &&
		heap_attisnull(row, Anum_pg_index_indpred, NULL);
	for (int i = 0; unique && i < form->indnkeyatts; i++)
		unique = bms_is_member(form->indkey.values[i], columns);
	ReleaseSysCache(row);
	return unique;
}

/* Do the keys, together with the columns that the quals fix, cover a unique index? */
static bool
scan_is_unique(const PlannedStmt *stmt, Plan *plan, const Bitmapset *keys)
{
	Scan	   *scan = (Scan *) plan;
	Relation	table = table_open(rt_fetch(scan->scanrelid, stmt->rtable)->relid, NoLock);
	Bitmapset  *columns = equated_columns(scan);
	Bitmapset  *key_columns = keys_in_input(plan, keys, (int) scan->scanrelid);
	bool		unique = false;
	ListCell   *lc;

	Assert(mlc_execstate_kind(plan) == MLC_NODE_TABLE_SCAN);

	/* A unique index allows many NULLs, and they tie. */
	for (int column = 1; column <= RelationGetNumberOfAttributes(table); column++)
	{
		if (MLC_HAS_NO_NULLS(RelationGetDescr(table), column) && bms_is_member(column, key_columns))
			columns = bms_add_member(columns, column);
	}
	foreach(lc, RelationGetIndexList(table))
	{
		unique = index_makes_unique(lfirst_oid(lc), columns);
		if (unique)
			break;
	}
	table_close(table, NoLock);
	return unique;
}

/* ---- other nodes ---- */

/* The keys must identify the outer row, and the inner one too where several can match. */
static bool
join_is_unique(const PlannedStmt *stmt, Join *join, const Bitmapset *keys)
{
	Plan	   *plan = &join->plan;

	if (!is_unique(stmt, outerPlan(plan), keys_in_input(plan, keys, OUTER_VAR)))
		return false;
	if (join->jointype == JOIN_SEMI || join->jointype == JOIN_ANTI)
		return true;
	if (join->jointype != JOIN_INNER && join->jointype != JOIN_LEFT)
		return false;
	return join->inner_unique ||
		is_unique(stmt, innerPlan(plan), keys_in_input(plan, keys, INNER_VAR));
}

/* The keys must cover all grouping columns.  Grouping sets may repeat a key. */
static bool
groups_are_unique(Agg * agg, const Bitmapset *keys)
{
	Bitmapset  *columns = keys_in_input(&agg->plan, keys, OUTER_VAR);

	for (int i = 0; i < agg->numCols; i++)
		if (!bms_is_member(agg->grpColIdx[i], columns))
			return false;
	return agg->groupingSets == NIL;
}

/* Does the node return at most one row for each value of the keys? */
static bool
is_unique(const PlannedStmt *stmt, Plan *plan, const Bitmapset *keys)
{
	check_stack_depth();
	switch (nodeTag(plan))
	{
		case T_BitmapHeapScan:
		case T_IndexOnlyScan:
		case T_IndexScan:
		case T_SeqScan:
			return scan_is_unique(stmt, plan, keys);
		case T_HashJoin:
		case T_MergeJoin:
		case T_NestLoop:
			return join_is_unique(stmt, (Join *) plan, keys);
		case T_Agg:
			return groups_are_unique((Agg *) plan, keys);
		case T_Gather:
		case T_GatherMerge:
		case T_Hash:
		case T_IncrementalSort:
		case T_Limit:
		case T_Material:
		case T_Memoize:
		case T_Result:
		case T_Sort:
		case T_Unique:
		case T_WindowAgg:
			/* A Result without an input returns one row at most. */
			if (outerPlan(plan) == NULL)
				return true;
			return is_unique(stmt, outerPlan(plan), keys_in_input(plan, keys, OUTER_VAR));
		default:
			return false;
	}
}

/* Rows that consist only of keys and constants cannot differ, so they need not be unique. */
bool
mlc_ties_possible(const PlannedStmt *stmt, Plan *plan, const Bitmapset *keys)
{
	foreach_ptr(TargetEntry, target, plan->targetlist)
	{
		if (!IsA(target->expr, Const) && !bms_is_member(target->resno, keys))
			return !is_unique(stmt, plan, keys);
	}
	return false;
}

bool
mlc_ties_possible_in_order(const PlannedStmt *stmt, Plan *plan)
{
	Bitmapset  *keys = NULL;

	check_stack_depth();
	switch (nodeTag(plan))
	{
		case T_GatherMerge:
		case T_Limit:
		case T_Result:
			return outerPlan(plan) != NULL && mlc_ties_possible_in_order(stmt, outerPlan(plan));
		case T_IncrementalSort:
		case T_Sort:
			keys = mlc_ties_add_keys(NULL, plan, ((Sort *) plan)->sortColIdx,
									 ((Sort *) plan)->numCols);
			break;
		case T_IndexOnlyScan:
		case T_IndexScan:
		case T_MergeAppend:
		case T_MergeJoin:
		case T_NestLoop:

			/*
			 * An index may give more order than the query asks for, and
			 * another plan would not.  The planner marks the columns that
			 * were asked for.
			 */
			foreach_ptr(TargetEntry, target, plan->targetlist)
			{
				if (target->ressortgroupref != 0)
					keys = mlc_ties_add_keys(keys, plan, &target->resno, 1);
			}
			break;
		default:
			break;
	}
	return mlc_ties_possible(stmt, plan, keys);
}
