/*-------------------------------------------------------------------------
 *
 * rule/spi.c
 *	  Statements on the extension's own tables.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "executor/spi.h"
#include "rule/disguise.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

SPIPlanPtr
mlc_spi_plan(const char *query, int nargs, Oid *types)
{
	static List *queries = NIL;
	static List *plans = NIL;
	SPIPlanPtr	plan;
	MemoryContext old;

	for (int i = 0; i < list_length(queries); i++)
		if (list_nth(queries, i) == query)
			return list_nth(plans, i);
	plan = SPI_prepare(query, nargs, types);
	if (plan == NULL || SPI_keepplan(plan) != 0)
		elog(ERROR, "could not prepare \"%s\"", query);
	old = MemoryContextSwitchTo(TopMemoryContext);
	plans = lappend(plans, plan);
	queries = lappend(queries, unconstify(char *, query));
	MemoryContextSwitchTo(old);
	return plan;
}

List *
mlc_spi_run(const char *sql)
{
	MemoryContext caller = CurrentMemoryContext;
	MlcDisguise disguise;
	List	   *rows = NIL;
	int			result;

	mlc_disguise_put_on(&disguise, mlc_rule_relid());
	PushActiveSnapshot(GetLatestSnapshot());
	SPI_connect();
	result = SPI_execute_snapshot(SPI_prepare(sql, 0, NULL), NULL, NULL, GetActiveSnapshot(),
								  InvalidSnapshot, false, true, 0);
	if (result < 0)
		elog(ERROR, "could not read or write attached queries: %s", SPI_result_code_string(result));
	MemoryContextSwitchTo(caller);
	for (uint64 i = 0; SPI_tuptable && i < SPI_processed; i++)
	{
		TupleDesc	desc = SPI_tuptable->tupdesc;
		char	  **row = palloc(sizeof(char *) * desc->natts);

		for (int j = 0; j < desc->natts; j++)
			row[j] = SPI_getvalue(SPI_tuptable->vals[i], desc, j + 1);
		rows = lappend(rows, row);
	}
	SPI_finish();
	PopActiveSnapshot();
	mlc_disguise_take_off(&disguise);
	return rows;
}

/* After an analysis the relations include at least the document's own view. */
bool
mlc_spi_is_unfollowed(int32 rule)
{
	return mlc_spi_run(psprintf("SELECT FROM mlcache.document WHERE rule = %d"
								" AND relations = '{}' AND sources <> '{}'", rule)) != NIL;
}

const char *
mlc_spi_text(const char *text)
{
	return text ? quote_literal_cstr(text) : "NULL";
}

const char *
mlc_spi_texts(List *texts)
{
	StringInfoData out;
	ListCell   *lc;

	initStringInfo(&out);
	foreach(lc, texts)
		appendStringInfo(&out, "%s%s", out.len > 0 ? ", " : "", mlc_spi_text(lfirst(lc)));
	return psprintf("ARRAY[%s]::text[]", out.data);
}

const char *
mlc_spi_relations(List *relids)
{
	List	   *texts = NIL;
	ListCell   *lc;

	foreach(lc, relids)
		texts = lappend(texts, psprintf("%u", lfirst_oid(lc)));
	return psprintf("%s::oid[]::regclass[]", mlc_spi_texts(texts));
}
