/*-------------------------------------------------------------------------
 *
 * merge/rights.c
 *	  Whether the current role may queue a change.
 *
 * For row security, PostgreSQL's rewriter adds the policies to an UPDATE of the row,
 * which is then run as a SELECT and so locks nothing.  That only tells the truth if
 * no policy looks at a column with a merge rule.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/sysattr.h"
#include "access/xact.h"
#include "base/compat.h"
#include "executor/executor.h"
#include "merge/rights.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "read/equal.h"
#include "rewrite/rewriteManip.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rls.h"
#include "utils/snapmgr.h"

static bool
may(const MlcMergeTable *table, const MlcMergeColumn *column, AclMode on_table, AclMode mode)
{
	return (on_table & mode) ||
		pg_attribute_aclcheck(table->rule->relid, column->attnum, GetUserId(), mode) == ACLCHECK_OK;
}

static void
check_privileges(const MlcMergeTable *table, MlcMergeRow *row)
{
	Oid			relid = table->rule->relid;
	Oid			schema = get_rel_namespace(relid);
	AclMode		held = pg_class_aclmask(relid, GetUserId(), ACL_SELECT | ACL_UPDATE | ACL_INSERT, ACLMASK_ALL);
	bool		allowed = true;

	if (mlc_schema_aclcheck(schema, GetUserId(), ACL_USAGE) != ACLCHECK_OK)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_SCHEMA, get_namespace_name(schema));
	for (int i = 0; i < table->nkeys; i++)
	{
		allowed &= may(table, &table->keys[i], held, ACL_SELECT);
		row->change->may_insert &= may(table, &table->keys[i], held, ACL_INSERT);
	}
	for (int i = -1; (i = bms_next_member(row->columns, i)) >= 0;)
	{
		const MlcMergeColumn *column = &table->columns[i];

		allowed &= may(table, column, held, ACL_UPDATE) &&
			(column->how == MLC_MERGE_LAST || may(table, column, held, ACL_SELECT));
		row->change->may_insert &= may(table, column, held, ACL_INSERT);
	}
	if (!allowed)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, get_rel_name(relid));
}

/* The rewritten UPDATE, or NULL if rules have made something else of it. */
static Query *
rewrite_update(const MlcMergeTable *table, const MlcMergeRow *row, StringInfo sql)
{
	Oid			types[MLC_KEY_MAX_COLUMNS];
	List	   *queries;
	Query	   *query;

	appendStringInfo(sql, "UPDATE %s r SET %s = DEFAULT", mlc_merge_table_name(table),
					 quote_identifier(table->columns[bms_next_member(row->columns, -1)].name));
	for (int i = 0; i < table->nkeys; i++)
	{
		types[i] = table->keys[i].type;
		appendStringInfoString(sql, i > 0 ? " AND " : " WHERE ");
		mlc_equal_append(table->rule, i, psprintf("$%d", i + 1), sql);
	}
	queries = pg_analyze_and_rewrite_fixedparams(linitial(pg_parse_query(sql->data)), sql->data,
												 types, table->nkeys, NULL);
	query = list_length(queries) == 1 ? linitial(queries) : NULL;
	return query && query->querySource == QSRC_ORIGINAL ? query : NULL;
}

/* Could this change, or one that waits, alter what a condition on the updated table says? */
static bool
is_affected(const MlcMergeTable *table, Node *condition)
{
	ListCell   *lc;

	foreach(lc, pull_vars_of_level(condition, 0))
	{
		AttrNumber	attnum = lfirst_node(Var, lc)->varattno;

		if (attnum <= 0 || get_attgenerated(table->rule->relid, attnum))
			return true;
		for (int i = 0; i < table->ncolumns; i++)
			if (table->columns[i].attnum == attnum)
				return true;
	}
	return false;
}

static bool
finds_row(const MlcMergeTable *table, const MlcMergeRow *row, Query *query, const char *sql)
{
	ParamListInfo keys = makeParamList(table->nkeys);
	QueryDesc  *run;
	bool		found;

	for (int i = 0; i < table->nkeys; i++)
	{
		ParamExternData key = {row->keys[i], false, PARAM_FLAG_CONST, table->keys[i].type};

		keys->params[i] = key;
	}
	CommandCounterIncrement();
	PushActiveSnapshot(GetTransactionSnapshot());
	run = CreateQueryDesc(pg_plan_query(query, sql, 0, keys), sql, GetActiveSnapshot(),
						  InvalidSnapshot, None_Receiver, keys, NULL, 0);
	ExecutorStart(run, 0);
	MLC_EXECUTOR_RUN(run);
	found = run->estate->es_processed > 0;
	ExecutorFinish(run);
	ExecutorEnd(run);
	FreeQueryDesc(run);
	PopActiveSnapshot();
	return found;
}

static bool
policies_allow(const MlcMergeTable *table, const MlcMergeRow *row)
{
	StringInfo	sql = makeStringInfo();
	Query	   *query = rewrite_update(table, row, sql);
	ListCell   *lc;

	if (query == NULL || is_affected(table, (Node *) rt_fetch(query->resultRelation, query->rtable)->securityQuals))
		return false;
	foreach(lc, query->withCheckOptions)
	{
		Node	   *check = lfirst_node(WithCheckOption, lc)->qual;

		if (is_affected(table, check))
			return false;
		AddQual(query, check);
	}
	query->commandType = CMD_SELECT;
	query->resultRelation = 0;
	query->targetList = query->withCheckOptions = NIL;
	return finds_row(table, row, query, sql->data);
}

bool
mlc_rights_check(const MlcMergeTable *table, MlcMergeRow *row)
{
	check_privileges(table, row);
	if (check_enable_rls(table->rule->relid, InvalidOid, false) != RLS_ENABLED)
		return true;
	if (!policies_allow(table, row))
		return false;
	row->change->may_insert = false;
	return true;
}
