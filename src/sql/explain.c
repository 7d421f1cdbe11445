/*-------------------------------------------------------------------------
 *
 * sql/explain.c
 *	  SQL: explain_reads.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/sysattr.h"
#include "access/xact.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "queries/read/recorded.h"
#include "queries/recording/judge/text_estimate.h"
#include "queries/resultcache/results/explain.h"
#include "shm/segment.h"
#include "sql/arguments.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_estimate_reads);
PG_FUNCTION_INFO_V1(mlc_sql_explain_reads);

static Datum
column_names(const MlcTraceLine *line)
{
	ArrayBuildState *names = initArrayResult(TEXTOID, CurrentMemoryContext, false);

	for (int i = bms_next_member(line->read, -1); i >= 0; i = bms_next_member(line->read, i))
	{
		AttrNumber	attnum = (AttrNumber) (i + FirstLowInvalidHeapAttributeNumber);
		const char *name = attnum == InvalidAttrNumber ? "*" : get_attname(line->root, attnum, true);

		if (name != NULL)
			accumArrayResult(names, CStringGetTextDatum(name), false, TEXTOID, CurrentMemoryContext);
	}
	return makeArrayResult(names, CurrentMemoryContext);
}

static void
put_line(ReturnSetInfo *result, const MlcTraceLine *line)
{
	const char *column = line->attnum > 0 && !line->expression ? get_attname(line->root, line->attnum, true) : line->expression;
	bool		nulls[] = {!OidIsValid(line->root), column == NULL, line->value == NULL, !OidIsValid(line->root), line->why == NULL};
	Datum		values[] = {
		ObjectIdGetDatum(line->root),
		column ? CStringGetTextDatum(column) : 0,
		line->value ? CStringGetTextDatum(line->value) : 0,
		column_names(line),
		line->why ? CStringGetTextDatum(line->why) : 0
	};

	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* "by" names the cache, or is empty if that goes without saying. */
static char *
not_cached(const char *by, const MlcReason *refusal)
{
	return psprintf("Not cached%s: %s", by, refusal->message);
}

static List *
describe_plain(const MlcExplained *plain, const char *by)
{
	if (plain->refusal == NULL)
		return plain->lines;
	return list_make2(not_cached(by, plain->refusal),
					  psprintf("Cure: %s", mlc_reason_cure(plain->refusal->code)));
}

static List *
describe_both(const MlcExplained *plain, const MlcReason *of_query)
{
	List	   *lines = describe_plain(plain, " by the result cache");

	if (of_query == NULL)
		return lappend(lines, "Cached: mlcache.query() stores it.");
	if (plain->refusal != NULL && plain->refusal->code == of_query->code)
		return describe_plain(plain, "");
	return lappend(lines, not_cached(" by mlcache.query()", of_query));
}

/* Then no cache would store it, and a second run would act again. */
static bool
has_acted(const MlcExplained *plain, CommandId before)
{
	if (plain->refusal == NULL)
		return false;
	return mlc_reason_kind(plain->refusal->code) == MLC_REASON_EFFECT ||
		GetCurrentCommandId(false) != before;
}

/* Runs the query for each cache that may store it.  Returns sentences, and sets the last trace. */
static List *
explain(const MlcQueryCall *call, MlcTrace **trace)
{
	CommandId	before = GetCurrentCommandId(false);
	MlcExplained plain = {0};
	const MlcReason *of_query;

	*trace = mlc_trace_create(call->text);
	if (call->ttl > 0 || !mlc_explain_statement(&plain, call->text, call->nparams, call->params, *trace))
	{
		of_query = mlc_recorded_explain(call, *trace);
		return of_query ? list_make1(not_cached("", of_query)) : NIL;
	}
	CommandCounterIncrement();
	if (!plain.is_watched || has_acted(&plain, before))
		return describe_plain(&plain, "");
	*trace = mlc_trace_create(call->text);
	return describe_both(&plain, mlc_recorded_explain(call, *trace));
}

/* mlcache.explain_reads(query, params, ttl) */
Datum
mlc_sql_explain_reads(PG_FUNCTION_ARGS)
{
	List	   *verdict;
	MlcQueryCall call = {0};
	MlcTrace   *trace;

	mlc_segment_require();
	call.text = text_to_cstring(mlc_arg_text(fcinfo, 0, "query"));
	call.nparams = mlc_arg_params(fcinfo, 1, &call.params);
	call.ttl = mlc_arg_call_ttl(fcinfo, 2);
	InitMaterializedSRF(fcinfo, 0);
	verdict = explain(&call, &trace);
	foreach_ptr(MlcTraceLine, line, mlc_trace_lines(trace))
		put_line((ReturnSetInfo *) fcinfo->resultinfo, line);
	foreach_ptr(char, sentence, verdict)
	{
		MlcTraceLine line = {.why = sentence};

		put_line((ReturnSetInfo *) fcinfo->resultinfo, &line);
	}
	return (Datum) 0;
}

static void
put_tables(ReturnSetInfo *rsinfo, List *tables, const char *tags, bool needs_ttl)
{
	ListCell   *lc;

	foreach(lc, tables)
	{
		Datum		values[] = {ObjectIdGetDatum(lfirst_oid(lc)), CStringGetTextDatum(tags), BoolGetDatum(needs_ttl)};
		bool		nulls[lengthof(values)] = {false};

		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
}

Datum
mlc_sql_estimate_reads(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcEstimate estimate;

	mlc_estimate_statement(text_to_cstring(PG_GETARG_TEXT_PP(0)), &estimate);
	InitMaterializedSRF(fcinfo, 0);
	put_tables(rsinfo, estimate.by_value, "value", estimate.needs_ttl);
	put_tables(rsinfo, estimate.by_join, "join", estimate.needs_ttl);
	put_tables(rsinfo, estimate.whole, "table", estimate.needs_ttl);
	return (Datum) 0;
}
