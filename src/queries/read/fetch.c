/*-------------------------------------------------------------------------
 *
 * queries/read/fetch.c
 *	  The result of any query, cached under a key and tags.
 *
 * queries/read/result.c has the steps.  With the lease the key enters the indexes of its
 * tags (lua/tag.lua), so an invalidation of a tag takes the lease of who is still
 * running the query, too.
 *
 * A copy is shown to the role alone that it was made for: the key in Redis has
 * a hash of the database, the role, the query, its parameters, the definitions of
 * all that it uses and all settings that its result may depend on in front of the
 * caller's key.  That one is an index of its own, through which
 * mlcache.invalidate(key) finds them all.  And rights are checked each time, hit
 * or not (queries/read/query.c, queries/recording/depend/privileges.c).
 * A line in L1 has the caller's tags and key as its tags.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/list.h"
#include "mb/pg_wchar.h"
#include "model/key.h"
#include "queries/read/digest.h"
#include "queries/read/fetch.h"
#include "queries/read/result.h"
#include "queries/read/stamped.h"
#include "queries/recording/depend/privileges.h"
#include "queries/recording/depend/scope.h"
#include "queries/recording/judge/verdict.h"
#include "queries/resultcache/invalidate/config.h"
#include "read/free.h"
#include "read/lease.h"
#include "redis/calls.h"
#include "shm/segment.h"
#include "utils/builtins.h"

/* How many copies that need a lost privilege a call passes over, before it runs uncached. */
#define MAX_LOST 8

typedef struct FetchCall
{
	MlcResult	result;			/* first, so that a read leads to its call */
	const MlcFetch *fetch;
	List	   *scope;			/* of its key */
	List	   *lost;			/* privileges of the copies passed over */
} FetchCall;

/* Hashes all that two calls must have in common to see one copy.  Returns the scope. */
static List *
make_digest(const MlcFetch *fetch, const MlcUses *uses, List *lost, uint8 *digest)
{
	StringInfoData parts;
	MlcUses		expected = *uses;
	List	   *scope;

	initStringInfo(&parts);
	mlc_digest_put_reader(&parts);
	mlc_digest_put_text(&parts, fetch->query);
	mlc_digest_put(&parts, &fetch->nparams, sizeof(fetch->nparams));
	for (int i = 0; i < fetch->nparams; i++)
		mlc_digest_put_text(&parts, fetch->params[i]);
	mlc_digest_put(&parts, &fetch->ttl, sizeof(fetch->ttl));
	mlc_digest_put(&parts, &fetch->ntags, sizeof(fetch->ntags));
	for (int i = 0; i < fetch->ntags; i++)
		mlc_digest_put(&parts, fetch->tags[i], (int) fetch->lens[i]);
	foreach_ptr(char, privilege, lost)
		mlc_digest_put_text(&parts, privilege);

	/*
	 * Code that cannot be read may tell users apart by any setting or
	 * temporary table.
	 */
	if (uses->sees & MLC_SEES_UNKNOWN)
		expected.sees |= MLC_SEES_ANY_TABLE;
	scope = mlc_digest_put_uses(&parts, &expected);
	mlc_digest_finish(&parts, digest);
	pfree(parts.data);
	return scope;
}

static void
make_key(const MlcFetch *fetch, MlcResult *result, uint8 *digest)
{
	FetchCall  *call = (FetchCall *) result;
	char		hex[2 * MLC_DIGEST_BYTES];
	StringInfoData key;
	MlcKeyError error;

	call->scope = make_digest(fetch, mlc_query_uses(result->query), call->lost, digest);
	hex_encode((const char *) digest, MLC_DIGEST_BYTES, hex);
	initStringInfo(&key);
	appendStringInfoChar(&key, MLC_FETCH_PREFIX);
	appendBinaryStringInfo(&key, hex, sizeof(hex));
	appendStringInfoChar(&key, ':');
	appendBinaryStringInfo(&key, fetch->key, fetch->keylen);
	if (!mlc_key_check(key.data, key.len, &error))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid key \"%s\"",
						pnstrdup(fetch->key, pg_mbcliplen(fetch->key, fetch->keylen, 100))),
				 errdetail("%s", error.detail)));
	result->read.key = key.data;
	result->read.keylen = key.len;
}

static MlcL1Tag *
make_l1_tags(const MlcFetch *fetch)
{
	MlcL1Tag   *tags = palloc(sizeof(MlcL1Tag) * (1 + fetch->ntags));

	tags[0] = mlc_l1_tag(MLC_INDEX_FETCHED, fetch->key, fetch->keylen);
	for (int i = 0; i < fetch->ntags; i++)
		tags[i + 1] = mlc_l1_tag(MLC_INDEX_TAG, fetch->tags[i], fetch->lens[i]);
	return tags;
}

static void
add_index(MlcCommand *cmd, MlcRead *read, char kind, const char *text, uint32 len)
{
	StringInfoData name;

	initStringInfo(&name);
	mlc_index_name(&name, read->link->ns, mlc_free_hash_slot(read->link, read->key, read->keylen),
				   kind, text, len);
	mlc_command_add(cmd, name.data, name.len);
}

static MlcCall *
make_question(MlcRead *read, const char *token)
{
	const MlcFetch *fetch = ((FetchCall *) read)->fetch;
	MlcArgs    *keys = mlc_call_args(read->key, read->keylen);

	mlc_segment_note_free_keys();
	add_index(keys, read, MLC_INDEX_FETCHED, fetch->key, fetch->keylen);
	for (int i = 0; i < fetch->ntags; i++)
		add_index(keys, read, MLC_INDEX_TAG, fetch->tags[i], fetch->lens[i]);
	return mlc_call_get_tagged(keys, token, mlc_lease_length(read), read->link->ns, fetch->ttl);
}

/* The caller answers for the rows.  Only effects, and what the key lacks of the reader, refuse it. */
static void
run_judged(MlcResult *result)
{
	MlcRecording *recording = mlc_verdict_begin();
	const MlcReason *refusal;

	/*
	 * queries/read/result.c has judged the transaction, and a standby may
	 * fill its own L1.
	 */
	recording->refusal = NULL;
	recording->kind = MLC_RECORDING_FETCH;
	recording->scope = mlc_scope_add_defined(((FetchCall *) result)->scope);
	mlc_privileges_begin(recording);
	mlc_result_run(result);
	refusal = mlc_verdict_finish(recording);

	/* queries/read/query.c checks all that a query without functions needs. */
	if (refusal == NULL && recording->runs_code)
		result->read.value = mlc_privileges_prepend(result->read.value);
	mlc_recording_end(recording);
	if (refusal != NULL)
		mlc_result_forgo(result, refusal);

	/* A transaction that has written goes past the cache without a notice. */
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		mlc_query_judged(result->query, refusal);
}

static void
answer(const MlcFetch *fetch, MlcResult *result)
{
	uint8		digest[MLC_DIGEST_BYTES];

	make_key(fetch, result, digest);
	result->tags = make_l1_tags(fetch);
	result->ntags = 1 + fetch->ntags;
	if (result->why == NULL)
		result->why = mlc_query_uncacheable(result->query);

	/* Whoever has the lease will probably give it back without a fill. */
	result->read.impatient = mlc_query_was_refused(result->query);
	if (result->by_stamps && result->why == NULL)
	{
		/* Only the whole key has the caller's. */
		StringInfoData key = {.data = unconstify(char *, result->read.key),.len = (int) result->read.keylen};

		mlc_digest_finish(&key, digest);
		mlc_stamped_answer(result, digest, run_judged);
	}
	else if (!mlc_result_look(result))
	{
		if (result->read.state == MLC_READ_LEASE)
			run_judged(result);
		else
			mlc_result_run(result);
		(void) mlc_result_fill(result);
	}
}

/*
 * Passes over a copy whose load has used a privilege that is lost.  The query may no longer need
 * that, so it gets another key, under which it can be cached again.
 */
static void
answer_with_privileges(FetchCall *call)
{
	const MlcResult unanswered = call->result;
	MlcRead    *read = &call->result.read;

	for (;;)
	{
		char	   *lost = NULL;
		bool		is_hit;

		answer(call->fetch, &call->result);
		is_hit = read->source == MLC_FROM_L1 || read->source == MLC_FROM_L2;
		read->value = mlc_privileges_strip(read->value, is_hit ? &lost : NULL);
		if (lost == NULL)
			return;
		call->result = unanswered;
		call->lost = lappend(call->lost, lost);
		if (list_length(call->lost) == MAX_LOST)
			call->result.why = mlc_reason(MLC_WHY_READS_PRIVILEGES);
	}
}

text *
mlc_fetch(const MlcFetch *fetch)
{
	FetchCall	call = {
		.result = {
			.read = {.ttl = fetch->ttl,.question = make_question},
			.start = mlc_clock_ns(),
			.params = fetch->params,
			.rule = MLC_RULE_FETCHED,
			.name = fetch->key,
			.namelen = fetch->keylen,
			.why = mlc_result_bypass_reason()
		},
		.fetch = fetch
	};

	mlc_free_check_key(fetch->key, fetch->keylen);
	call.result.by_stamps = call.result.why == NULL && mlc_config_watches_alone() && mlc_stamped_begin();
	call.result.query = mlc_query_open(fetch->query, fetch->nparams, fetch->params);
	PG_TRY();
	{
		answer_with_privileges(&call);
	}
	PG_FINALLY();
	{
		mlc_result_close(&call.result);
	}
	PG_END_TRY();
	mlc_result_count(&call.result);
	return call.result.read.value;
}
