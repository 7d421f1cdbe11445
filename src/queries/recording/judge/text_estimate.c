/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/text_estimate.c
 *	  Estimates what a statement would read, by its text alone.
 *
 * pg_stat_statements replaces constants by parameters without types, so many of its
 * statements cannot be analyzed.  The estimate therefore goes by the raw parse
 * tree: a table counts as searched if one of its columns stands in an equality.
 *
 * Locks: AccessShareLock on the relations that the statement uses.
 *
 * Must not: run code of users, or decide what is cached.  The estimate only
 * advises.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "nodes/nodeFuncs.h"
#include "parser/analyze.h"
#include "queries/recording/judge/text_estimate.h"
#include "queries/recording/judge/verdict.h"
#include "rule/uses.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

/* One SELECT, without its subqueries. */
typedef struct EstimateLevel
{
	MlcEstimate *estimate;		/* the result, which all levels share */
	List	   *ctes;			/* names, also those of outer levels */
	List	   *tables;			/* the RangeVars of this level */
	List	   *by_value;		/* ColumnRef.fields that equal a value */
	List	   *by_join;		/* those that equal a column or subquery */
} EstimateLevel;

static bool estimate_node(Node *node, void *arg);

/* Ends the estimate with an error, unless the reason is NULL. */
static void
raise_if_refused(const MlcReason *reason)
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
		raise_if_refused(mlc_reason(mlc_verdict_relation(relation, AccessShareLock),
									RelationGetRelationName(relation)));
		if (relation->rd_rel->relkind != RELKIND_VIEW)
			*tables = list_append_unique_oid(*tables, use->object);
		relation_close(relation, AccessShareLock);
	}
	raise_if_refused(uses->obstacle);
	if (uses->clock != NULL || uses->parses_time)
		estimate->needs_ttl = true;
}

/* May one of these column references mean a column of the table? */
static bool
has_column(List *columns, const RangeVar *table, Oid relid)
{
	const char *table_name = table->relname;

	if (table->alias != NULL)
		table_name = table->alias->aliasname;
	foreach_ptr(List, names, columns)
	{
		int			count = list_length(names);

		if (!IsA(llast(names), String))
			continue;
		if (get_attnum(relid, strVal(llast(names))) == InvalidAttrNumber)
			continue;
		if (count == 1 || strcmp(strVal(list_nth(names, count - 2)), table_name) == 0)
			return true;
	}
	return false;
}

/* Adds a relation in FROM.  Analyzing "TABLE name" finds what lies behind a view. */
static void
add_table(EstimateLevel *level, const RangeVar *table)
{
	MlcEstimate *estimate = level->estimate;
	Oid			relid = RangeVarGetRelid(table, NoLock, false);
	char	   *name = quote_qualified_identifier(table->schemaname, table->relname);
	char	   *text = psprintf("TABLE %s", name);
	RawStmt    *raw = linitial(pg_parse_query(text));
	Query	   *query = parse_analyze_fixedparams(raw, text, NULL, 0, NULL);
	List	  **tables = &estimate->whole;

	if (has_column(level->by_value, table, relid))
		tables = &estimate->by_value;
	else if (has_column(level->by_join, table, relid))
		tables = &estimate->by_join;
	add_uses(estimate, mlc_uses_of_query((Node *) query, namespace_search_path), tables);
}

/* Without types an overload cannot be picked, so only what holds for all of them counts. */
static void
add_call(MlcEstimate *estimate, const FuncCall *call)
{
	FuncCandidateList first = mlc_function_candidates(call->funcname, list_length(call->args),
													  NIL, true, true, false, true);
	const MlcReason *obstacle = NULL;
	bool		all_read_clock = true;

	if (first == NULL)
		return;
	if (first->next == NULL && first->oid >= FirstNormalObjectId)
	{
		add_uses(estimate, mlc_uses_of_function(first->oid, namespace_search_path),
				 &estimate->by_join);
		return;
	}
	for (FuncCandidateList candidate = first; candidate; candidate = candidate->next)
	{
		const MlcUses *uses;

		if (!OidIsValid(candidate->oid))
			return;
		uses = mlc_uses_of_function(candidate->oid, namespace_search_path);
		if (uses->clock == NULL)
			all_read_clock = false;
		if (candidate == first || obstacle)
			obstacle = uses->obstacle;
	}
	raise_if_refused(obstacle);
	if (all_read_clock)
		estimate->needs_ttl = true;
}

/* Notes one side of an equality, if that side is a column. */
static void
add_equality(EstimateLevel *level, Node *side, Node *other)
{
	if (!IsA(side, ColumnRef))
		return;
	if (IsA(other, ColumnRef) || IsA(other, SubLink))
		level->by_join = lappend(level->by_join, ((ColumnRef *) side)->fields);
	else
		level->by_value = lappend(level->by_value, ((ColumnRef *) side)->fields);
}

/* Notes the columns of "a = b", "a = ANY (b)" and "a IN (b)". */
static void
add_comparison(EstimateLevel *level, const A_Expr *comparison)
{
	if (comparison->lexpr == NULL || strcmp(strVal(llast(comparison->name)), "=") != 0)
		return;
	if (comparison->kind == AEXPR_OP)
	{
		add_equality(level, comparison->lexpr, comparison->rexpr);
		add_equality(level, comparison->rexpr, comparison->lexpr);
	}
	else if (comparison->kind == AEXPR_OP_ANY || comparison->kind == AEXPR_IN)
		add_equality(level, comparison->lexpr, comparison->rexpr);
}

/* Estimates one SELECT.  Its tables come last, when all equalities are known. */
static void
add_select(const EstimateLevel *outer, SelectStmt *select)
{
	EstimateLevel level = {.estimate = outer->estimate,.ctes = list_copy(outer->ctes)};

	if (select->lockingClause != NIL)
		raise_if_refused(mlc_reason(MLC_WHY_LOCKS_ROWS));
	if (select->intoClause != NULL)
		raise_if_refused(mlc_reason(MLC_WHY_WRITES));
	if (select->withClause != NULL)
	{
		foreach_ptr(CommonTableExpr, cte, select->withClause->ctes)
			level.ctes = lappend(level.ctes, makeString(cte->ctename));
	}
	(void) raw_expression_tree_walker((Node *) select, estimate_node, &level);
	foreach_ptr(RangeVar, table, level.tables)
	{
		if (table->schemaname || !list_member(level.ctes, makeString(table->relname)))
			add_table(&level, table);
	}
}

/* Walker of raw parse trees, with an EstimateLevel. */
static bool
estimate_node(Node *node, void *arg)
{
	EstimateLevel *level = arg;
	ListCell   *lc;

	if (node == NULL)
		return false;
	switch (nodeTag(node))
	{
		case T_SelectStmt:
			add_select(level, (SelectStmt *) node);
			return false;
		case T_InsertStmt:
		case T_UpdateStmt:
		case T_DeleteStmt:
		case T_MergeStmt:
			raise_if_refused(mlc_reason(MLC_WHY_WRITES));
			break;
		case T_RangeTableSample:
			raise_if_refused(mlc_reason(MLC_WHY_SAMPLE));
			break;
		case T_RangeVar:
			level->tables = lappend(level->tables, node);
			break;
		case T_FuncCall:
			add_call(level->estimate, (FuncCall *) node);
			break;
		case T_SQLValueFunction:
			/* The keywords for the time come first in their enum. */
			if (((SQLValueFunction *) node)->op <= SVFOP_LOCALTIMESTAMP_N)
				level->estimate->needs_ttl = true;
			break;
		case T_JoinExpr:
			foreach(lc, ((JoinExpr *) node)->usingClause)
				level->by_join = lappend(level->by_join, list_make1(lfirst(lc)));
			break;
		case T_A_Expr:
			add_comparison(level, (A_Expr *) node);
			break;
		default:
			break;
	}
	return raw_expression_tree_walker(node, estimate_node, level);
}

void
mlc_estimate_statement(const char *text, MlcEstimate *estimate)
{
	List	   *statements = pg_parse_query(text);
	EstimateLevel top = {.estimate = estimate};

	memset(estimate, 0, sizeof(*estimate));
	if (list_length(statements) != 1 || !IsA(linitial_node(RawStmt, statements)->stmt, SelectStmt))
		raise_if_refused(mlc_reason(MLC_WHY_NO_SELECT));
	(void) estimate_node(linitial_node(RawStmt, statements)->stmt, &top);
	if (estimate->by_value == NIL && estimate->by_join == NIL && estimate->whole == NIL)
		raise_if_refused(mlc_reason(MLC_WHY_NO_TABLE));
}
