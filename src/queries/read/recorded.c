/*-------------------------------------------------------------------------
 *
 * queries/read/recorded.c
 *	  mlcache.query(): the result of any query, cached until what it has read changes.
 *
 * queries/read/result.c has the steps.  Under its lease the query runs in a recording, whose
 * tags are registered before the fill.  A commit that comes before the registration
 * makes that fail, and a later one removes the key and with it the lease.
 *
 * A hit knows nothing of tags.  Where there is no relay, queries/read/stamped.c answers instead.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/fault.h"
#include "queries/read/digest.h"
#include "queries/read/recorded.h"
#include "queries/read/result.h"
#include "queries/read/sample.h"
#include "queries/read/stamped.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/scope.h"
#include "queries/recording/judge/verdict.h"
#include "shm/stats.h"
#include "utils/builtins.h"

/* Its counters beside those of rules, which the history sums up. */
#define RULE_RECORDED (-2)

StaticAssertDecl(MLC_READ_KEY_LEN == MLC_DIGEST_BYTES, "the directory keeps the digest");

/*
 * Hashes all that two calls must have in common to see one copy.  Returns the
 * scope, or NIL for a query that sees nothing of its session.
 */
static List *
make_key(const MlcQueryCall *call, MlcResult *result, uint8 *digest)
{
	const MlcUses *uses = mlc_query_uses(result->query);
	MlcLink    *link = mlc_link_default();
	List	   *scope;
	StringInfoData parts;

	initStringInfo(&parts);
	mlc_digest_put_reader(&parts);
	mlc_digest_put(&parts, mlc_query_text_digest(result->query), MLC_DIGEST_BYTES);
	mlc_digest_put(&parts, &call->ttl, sizeof(call->ttl));
	for (int i = 0; i < call->nparams; i++)
		mlc_digest_put_text(&parts, call->params[i]);
	scope = mlc_digest_put_uses(&parts, uses);
	mlc_digest_finish(&parts, digest);
	pfree(parts.data);
	result->name = result->read.key = mlc_recording_key(link ? link->ns : "", digest);
	result->namelen = result->read.keylen = strlen(result->read.key);
	return scope;
}

/* Runs the query.  The caller ends the recording. */
static MlcRecording *
run_recorded(const MlcQueryCall *call, MlcResult *result, List *scope)
{
	MlcRecording *recording = mlc_verdict_begin();

	recording->has_ttl = call->ttl > 0;
	recording->scope = mlc_scope_add_defined(scope);
	mlc_result_run(result);
	(void) mlc_verdict_finish(recording);
	return recording;
}

/* Runs the query under the lease, and fills if its key can be registered. */
static void
record(const MlcQueryCall *call, MlcResult *result, List *scope, MlcRegistration *load)
{
	const MlcQueryName *name = mlc_query_name(result->query);
	MlcRecording *recording = run_recorded(call, result, scope);
	const MlcReason *why;

	load->query = mlc_queries_number(name);
	why = MLC_FAULT_SKIP("query-register") ? NULL : mlc_recording_register(recording, load);
	mlc_queries_set_refused(name, recording->refusal != NULL);
	scope = recording->scope;
	mlc_recording_end(recording);
	if (why)
		mlc_result_forgo(result, why);
	if (mlc_result_fill(result))
		mlc_sample_keep(result->read.key, call, mlc_query_uses(result->query), scope);
}

static void
answer(const MlcQueryCall *call, MlcResult *result)
{
	MlcRegistration load = {0};
	List	   *scope = NIL;

	if (result->why == NULL)
		result->why = mlc_query_uncacheable(result->query);
	if (result->why == NULL)
		scope = make_key(call, result, load.key);

	/* Whoever has the lease will probably give it back without a fill. */
	result->read.impatient = mlc_queries_was_refused(mlc_query_name(result->query));
	if (result->by_stamps && result->why == NULL)
		mlc_stamped_answer(result, load.key, NULL);
	else if (mlc_result_look(result))
		return;
	else if (result->read.state == MLC_READ_LEASE)
		record(call, result, scope, &load);
	else
		mlc_result_run(result);
}

static void
count(const MlcResult *result)
{
	const MlcQueryName *name = mlc_query_name(result->query);
	MlcSource	source = result->read.source;

	if (source == MLC_FROM_L1 || source == MLC_FROM_L2)
	{
		mlc_queries_count(name, source == MLC_FROM_L1 ? MLC_QUERY_HITS_L1 : MLC_QUERY_HITS_L2);
		return;
	}
	if (result->looked)
		mlc_queries_count(name, MLC_QUERY_MISSES);
	if (source == MLC_FROM_LOAD)
		mlc_queries_count(name, MLC_QUERY_FILLS);
	else
		mlc_queries_not_cached(name, result->why->message);
}

text *
mlc_recorded_query(const MlcQueryCall *call, MlcBound *bound)
{
	MlcResult	result = {
		.start = mlc_stats_sample(),
		.read.ttl = call->ttl,
		.params = call->params,
		.bound = bound,
		.rule = RULE_RECORDED,
		.why = mlc_result_bypass_reason()
	};

	mlc_read_check_bound(bound, mlc_link_default_server());

	/*
	 * A stamped entry has no version, but on the primary it meets every
	 * bound.
	 */
	result.by_stamps = result.why == NULL && (bound == NULL || !RecoveryInProgress()) && mlc_stamped_begin();
	result.query = mlc_query_open_recorded(call->text, call->nparams, call->params);
	PG_TRY();
	{
		answer(call, &result);
		count(&result);
	}
	PG_FINALLY();
	{
		mlc_result_close(&result);
	}
	PG_END_TRY();
	mlc_result_count(&result);
	return result.read.value;
}

static const MlcReason *
explain(const MlcQueryCall *call, MlcResult *result)
{
	const MlcReason *why = mlc_query_uncacheable(result->query);
	uint8		digest[MLC_READ_KEY_LEN];
	List	   *scope = make_key(call, result, digest);
	MlcRecording *recording;

	if (result->by_stamps && why == NULL)
	{
		mlc_stamped_answer(result, digest, NULL);
		return result->why;
	}
	recording = run_recorded(call, result, scope);
	if (why == NULL)
		why = mlc_reason_copy(CurrentMemoryContext, recording->refusal);
	mlc_recording_end(recording);
	return why;
}

const MlcReason *
mlc_recorded_explain(const MlcQueryCall *call, MlcTrace *trace)
{
	MlcResult	result = {.read.ttl = call->ttl,.params = call->params,.dry_run = true};
	MlcTrace   *outer = mlc_trace;
	const MlcReason *volatile why = mlc_result_bypass_reason();

	result.by_stamps = why == NULL && mlc_stamped_begin();
	result.query = mlc_query_open_recorded(call->text, call->nparams, call->params);
	PG_TRY();
	{
		const MlcReason *refusal;

		mlc_trace = trace;
		refusal = explain(call, &result);
		if (why == NULL)
			why = refusal;
	}
	PG_FINALLY();
	{
		mlc_trace = outer;
		mlc_result_close(&result);
	}
	PG_END_TRY();
	return why;
}
