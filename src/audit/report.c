/*-------------------------------------------------------------------------
 *
 * audit/report.c
 *	  One page that shows how things are.
 *
 * The page (report.html) draws itself: its script reads one JSON document that
 * stands in it, and fetches nothing.  The document is made by one query over
 * the views, with the caller's rights.  In it "<" is written as an escape, so
 * that no name or error text can end the script element or begin another.
 *
 * The page gets passed on, and any part of a key may be personal.  So it has templates,
 * but no keys and no names of their families.  Nor has it the errors of servers, which may quote a key.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/report.h"
#include "base/finding.h"
#include "executor/spi.h"
#include "lib/stringinfo.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define MARK "@DATA@"			/* where the document goes */

/* Each column of the row is a part of the document. */
static const char query[] =
"SELECT row_to_json(d) FROM (SELECT"
" current_database() AS database, now() AS at,"
" current_setting('server_version') AS postgres,"
" (SELECT extversion FROM pg_extension WHERE extname = 'mlcache') AS version,"
" (SELECT min(since) FROM mlcache.stat) AS since,"
" (SELECT coalesce(json_agg(json_build_array("
"  round(extract(epoch FROM at), 3), seconds, lag_ms, lag_mb, retained_mb,"
"  apply_p50, apply_p99, hits, misses, events, evictions, checked,"
"  violations, down)), '[]') FROM mlcache.stat_history) AS history,"
" (SELECT json_agg(s) FROM mlcache.stat s) AS stat,"
" (SELECT coalesce(json_agg(to_jsonb(s) - 'last_error'), '[]') FROM mlcache.stat_servers s) AS servers,"
" (SELECT json_agg(r) FROM (SELECT s.*, r.consistency, r.action"
"  FROM mlcache.stat_rules s LEFT JOIN mlcache.rules r USING (id)"
"  ORDER BY s.hits_l1 + s.hits_l2 + s.misses DESC, s.id LIMIT 100) r) AS rules,"
" (SELECT json_agg(l) FROM mlcache.stat_l1 l) AS l1,"
" (SELECT json_agg(c) FROM mlcache.consistency c) AS consistency,"
" (SELECT to_json(t) FROM mlcache.stat_result_totals t WHERE active) AS results,"
" (SELECT json_agg(p) FROM mlcache.result_payoff p WHERE reason IS NOT NULL) AS misses,"
" (SELECT json_agg(json_build_array(round(extract(epoch FROM at), 3), seconds, hits, misses, saved_ms, spent_ms))"
"  FROM mlcache.stat_result_history) AS result_history,"
" (SELECT to_json(v) FROM mlcache.stat_result_verify v WHERE runs > 0) AS verify,"

/* A server that is down would keep coverage() waiting. */
" (SELECT json_agg(g) FROM (SELECT c.server, status, relation, template, sum(keys) AS keys, bool_and(complete) AS complete"
"  FROM (SELECT server FROM mlcache.stat_servers WHERE state = 'armed' OFFSET 0) s, mlcache.coverage(ARRAY[s.server], '1 s') c"
"  GROUP BY 1, 2, 3, 4 ORDER BY 1, 2, 5 DESC) g) AS coverage,"
" (SELECT json_agg(q) FROM (SELECT view, string_agg(DISTINCT relation::text, ', ') AS tables, bool_and(reach = 'all') AS deletes_all"
"  FROM mlcache.documents JOIN mlcache.document_sources USING (key) GROUP BY view) q) AS queries";

/* The names of such findings, as a list for SQL. */
static char *
names_of(MlcAlerting alerting)
{
	StringInfo	names = makeStringInfo();

	for (int kind = 0; kind < MLC_FINDING_KINDS; kind++)
	{
		if (mlc_findings[kind].alerting == alerting)
			appendStringInfo(names, "%s%s", names->len > 0 ? ", " : "", quote_literal_cstr(mlc_findings[kind].name));
	}
	return names->data;
}

/* Like an alert, the page only names a finding whose texts may hold keys or rows. */
static char *
of_findings(void)
{
	return psprintf(", (SELECT coalesce(json_agg(CASE WHEN finding IN (%s) THEN json_build_object('severity', severity,"
					" 'finding', finding, 'advice', 'SELECT * FROM mlcache.health();')"
					" WHEN finding IN (%s) THEN (to_jsonb(h) || jsonb_build_object('detail', 'mlcache.health() has the cause.'))::json"
					" ELSE to_json(h) END), '[]')"
					" FROM mlcache.health() h) AS findings", names_of(MLC_ALERTING_CONFIDENTIAL), names_of(MLC_ALERTING_QUOTING));
}

/* The document; in the current context. */
static char *
document(void)
{
	MemoryContext context = CurrentMemoryContext;
	char	   *json;
	char	   *copy;

	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "could not connect to SPI");
	if (SPI_execute(psprintf("%s%s) d", query, of_findings()), true, 1) != SPI_OK_SELECT || SPI_processed != 1)
		elog(ERROR, "could not gather the report");
	json = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	copy = MemoryContextStrdup(context, json);
	SPI_finish();
	return copy;
}

char *
mlc_report(void)
{
	const char *mark = strstr(mlc_report_text, MARK);
	char	   *json = document();
	StringInfoData page;

	Assert(mark != NULL);
	initStringInfo(&page);
	appendBinaryStringInfo(&page, mlc_report_text, mark - mlc_report_text);
	for (const char *p = json; *p; p++)
	{
		if (*p == '<')
			appendStringInfoString(&page, "\\u003c");
		else
			appendStringInfoChar(&page, *p);
	}
	appendStringInfoString(&page, mark + strlen(MARK));
	return page.data;
}
