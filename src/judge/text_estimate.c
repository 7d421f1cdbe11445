/*-------------------------------------------------------------------------
 *
 * judge/text_estimate.c
 *	  What a statement would read, judged by its text alone.
 *
 * pg_stat_statements replaces constants by parameters without types, so many of its
 * statements cannot be analyzed.  This goes by the raw parse tree, and only advises.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "judge/text_estimate.h"
#include "judge/verdict.h"
#include "nodes/nodeFuncs.h"
#include "parser/analyze.h"
#include "rule/uses.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

/* One SELECT, without its subqueries. */
typedef struct EstimateLevel
{
	MlcEstimate *estimate;
	List	   *ctes;			/* names, also those of outer levels */
	List	   *tables;			/* RangeVar */
	List	   *by_value;		/* the name lists of columns */
	List	   *by_join;
} EstimateLevel;

static bool walk(Node *node, void *arg);

static void
refuse(const MlcReason *reason)
{
	if (reason)
		ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED), errmsg("%s", reason->message)));
}

/* Adds the tables that a view or function reads, or the table itself. */
static void
add_uses(MlcEstimate *estimate, const MlcUses *uses, List **tables)
{
	foreach_ptr(MlcUse, use, uses->all)
	{
		Relation	relation;

		if (use->class != RelationRelationId)
			continue;
		relation = relation_open(use->object, AccessShareLock);
		refuse(mlc_reason(mlc_verdict_relation(relation, AccessShareLock), RelationGetRelationName(relation)));
		if (relation->rd_rel->relkind != RELKIND_VIEW)
			*tables = list_append_unique_oid(*tables, use->object);
		relation_close(relation, AccessShareLock);
	}
	refuse(uses->obstacle);
	estimate->needs_ttl |= uses->clock != NULL || uses->parses_time;
}

static bool
has_column(List *columns, const RangeVar *table, Oid relid)
{
	foreach_ptr(List, names, columns)
	{
		int			n = list_length(names);

		if (IsA(llast(names), String) && get_attnum(relid, strVal(llast(names))) != InvalidAttrNumber &&
			(n == 1 || strcmp(strVal(list_nth(names, n - 2)), table->alias ? table->alias->aliasname : table->relname) == 0))
			return true;
	}
	return false;
}

static void
add_table(EstimateLevel *level, const RangeVar *table)
{
	MlcEstimate *estimate = level->estimate;
	Oid			relid = RangeVarGetRelid(table, NoLock, false);
	char	   *text = psprintf("TABLE %s", quote_qualified_identifier(table->schemaname, table->relname));
	Query	   *query = parse_analyze_fixedparams(linitial(pg_parse_query(text)), text, NULL, 0, NULL);

	add_uses(estimate, mlc_uses_of_query((Node *) query, namespace_search_path),
			 has_column(level->by_value, table, relid) ? &estimate->by_value :
			 has_column(level->by_join, table, relid) ? &estimate->by_join : &estimate->whole);
}

/* Without types an overload cannot be picked, so only what holds for all of them counts. */
static void
add_call(MlcEstimate *estimate, const FuncCall * call)
{
	FuncCandidateList first = mlc_function_candidates(call->funcname, list_length(call->args), NIL, true, true, false, true);
	const MlcReason *obstacle = NULL;
	bool		clock = first != NULL;

	if (first && first->next == NULL && first->oid >= FirstNormalObjectId)
	{
		add_uses(estimate, mlc_uses_of_function(first->oid, namespace_search_path), &estimate->by_join);
		return;
	}
	for (FuncCandidateList candidate = first; candidate; candidate = candidate->next)
	{
		const MlcUses *uses;

		if (!OidIsValid(candidate->oid))
			return;
		uses = mlc_uses_of_function(candidate->oid, namespace_search_path);
		clock &= uses->clock != NULL;
		if (candidate == first || obstacle)
			obstacle = uses->obstacle;
	}
	refuse(obstacle);
	estimate->needs_ttl |= clock;
}

static void
add_equality(EstimateLevel *level, Node *side, Node *other)
{
	List	  **columns = IsA(other, ColumnRef) || IsA(other, SubLink) ? &level->by_join : &level->by_value;

	if (IsA(side, ColumnRef))
		*columns = lappend(*columns, ((ColumnRef *) side)->fields);
}

static void
add_select(const EstimateLevel *outer, SelectStmt *select)
{
	EstimateLevel level = {.estimate = outer->estimate,.ctes = list_copy(outer->ctes)};
	List	   *ctes = select->withClause ? select->withClause->ctes : NIL;

	refuse(select->lockingClause ? mlc_reason(MLC_WHY_LOCKS_ROWS) : NULL);
	refuse(select->intoClause ? mlc_reason(MLC_WHY_WRITES) : NULL);
	foreach_ptr(CommonTableExpr, cte, ctes)
		level.ctes = lappend(level.ctes, makeString(cte->ctename));
	(void) raw_expression_tree_walker((Node *) select, walk, &level);
	foreach_ptr(RangeVar, table, level.tables)
	{
		if (table->schemaname || !list_member(level.ctes, makeString(table->relname)))
			add_table(&level, table);
	}
}

static bool
walk(Node *node, void *arg)
{
	EstimateLevel *level = arg;
	A_Expr	   *comparison = (A_Expr *) node;
	ListCell   *lc;

	if (node == NULL)
		return false;
	if (IsA(node, SelectStmt))
	{
		add_select(level, (SelectStmt *) node);
		return false;
	}
	if (IsA(node, InsertStmt) || IsA(node, UpdateStmt) || IsA(node, DeleteStmt) || IsA(node, MergeStmt))
		refuse(mlc_reason(MLC_WHY_WRITES));
	else if (IsA(node, RangeTableSample))
		refuse(mlc_reason(MLC_WHY_SAMPLE));
	else if (IsA(node, RangeVar))
		level->tables = lappend(level->tables, node);
	else if (IsA(node, FuncCall))
		add_call(level->estimate, (FuncCall *) node);
	else if (IsA(node, SQLValueFunction))
		level->estimate->needs_ttl |= ((SQLValueFunction *) node)->op <= SVFOP_LOCALTIMESTAMP_N;
	else if (IsA(node, JoinExpr))
	{
		foreach(lc, ((JoinExpr *) node)->usingClause)
			level->by_join = lappend(level->by_join, list_make1(lfirst(lc)));
	}
	else if (IsA(node, A_Expr) && comparison->lexpr && strcmp(strVal(llast(comparison->name)), "=") == 0 &&
			 (comparison->kind == AEXPR_OP || comparison->kind == AEXPR_OP_ANY || comparison->kind == AEXPR_IN))
	{
		add_equality(level, comparison->lexpr, comparison->rexpr);
		if (comparison->kind == AEXPR_OP)
			add_equality(level, comparison->rexpr, comparison->lexpr);
	}
	return raw_expression_tree_walker(node, walk, level);
}

void
mlc_estimate_statement(const char *text, MlcEstimate *estimate)
{
	List	   *statements = pg_parse_query(text);
	EstimateLevel top = {.estimate = estimate};

	memset(estimate, 0, sizeof(*estimate));
	if (list_length(statements) != 1 || !IsA(linitial_node(RawStmt, statements)->stmt, SelectStmt))
		refuse(mlc_reason(MLC_WHY_NO_SELECT));
	(void) walk(linitial_node(RawStmt, statements)->stmt, &top);
	if (estimate->by_value == NIL && estimate->by_join == NIL && estimate->whole == NIL)
		refuse(mlc_reason(MLC_WHY_NO_TABLE));
}
