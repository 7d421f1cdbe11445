/*-------------------------------------------------------------------------
 *
 * queries/audit/results.c
 *	  Compares entries of mlcache.query() with what their queries give now.
 *
 * The proof is that of audit/compare/recheck.c for a rule with a loader: the copy is the
 * same before and after the relay has applied all that the query saw, and the
 * query gives the same other result twice.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "audit/compare/walk.h"
#include "base/compat.h"
#include "base/fault.h"
#include "miscadmin.h"
#include "queries/audit/rerun.h"
#include "queries/audit/results.h"
#include "queries/resultcache/results/checksum.h"
#include "queries/shared/queries.h"
#include "queries/shared/query_text.h"
#include "read/free.h"
#include "read/read.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define SHOWN_TEXT 200			/* bytes of a query in a finding */

/* The places of a copy. */
#define IN_REDIS 0
#define IN_L1 1
#define PLACES 2

/* The copies of one key, and then what its query gave. */
typedef struct Comparison
{
	MlcCopy		copies[PLACES];
	MlcVerdict	verdicts[PLACES];
	text	   *value;
	MlcVersion	position;		/* the end of WAL after that */
} Comparison;

/* Without ORDER BY, a change of a column that was not read may move a row. */
static MlcVerdict
judge(MlcCopy *copy, text * value)
{
	MlcVerdict	verdict;

	copy->row.state = MLC_ROW_FOUND;
	copy->row.payload = VARDATA_ANY(value);
	copy->row.len = VARSIZE_ANY_EXHDR(value);
	verdict = mlc_copy_judge(copy, true);

	/*
	 * Only we store these entries, so none is in the format of an
	 * application.
	 */
	if (verdict == MLC_VERDICT_UNKNOWN)
		return MLC_VERDICT_CORRUPT;
	if (verdict == MLC_VERDICT_STALE && copy->entrylen == copy->row.len &&
		mlc_checksum_equal(mlc_checksum_of_json(copy->entry, copy->entrylen),
						   mlc_checksum_of_json(copy->row.payload, copy->row.len)))
		return MLC_VERDICT_FRESH;
	return verdict;
}

/* Reads the copies.  False if there is none. */
static bool
read_copies(MlcRemote *remote, const MlcSampledCall *sample, Comparison *now)
{
	MlcRule		fetched = {.id = MLC_RULE_FETCHED};

	for (int i = 0; i < PLACES; i++)
		mlc_copy_key(&now->copies[i], sample->key, strlen(sample->key));
	mlc_remote_ask_copies(remote, &now->copies[IN_REDIS], 1);
	mlc_remote_copies(remote, &now->copies[IN_REDIS], 1);
	mlc_copy_parse_guards(&now->copies[IN_REDIS], 1);
	mlc_copy_from_l1(&now->copies[IN_L1], &fetched, NULL);
	return now->copies[IN_REDIS].entry || now->copies[IN_L1].entry;
}

/* Runs the query and judges the copies.  False if it cannot be run. */
static bool
compare(const MlcSampledCall *sample, Comparison *now)
{
	MLC_FAULT("audit-before-query");
	now->value = mlc_rerun(sample);
	now->position = mlc_read_end_of_wal();
	for (int i = 0; i < PLACES && now->value; i++)
		now->verdicts[i] = judge(&now->copies[i], now->value);
	return now->value != NULL;
}

static bool
is_suspect(const Comparison *now, int place)
{
	return now->verdicts[place] != MLC_VERDICT_FRESH && now->verdicts[place] != MLC_VERDICT_NOTHING;
}

static void
report(MlcAudit *audit, const MlcSampledCall *sample, const Comparison *now, int place, const char *server)
{
	const MlcCopy *copy = &now->copies[place];
	char		query[SHOWN_TEXT];
	MlcFinding	finding = {
		.server = server,.key = copy->key,.keylen = copy->keylen,.verdict = now->verdicts[place],
		.has_cached = copy->kind == MLC_GUARD_ENTRY,.lo = copy->lo,.hi = copy->hi,
		.has_row = true,.row = now->position
	};
	const char *problem = finding.verdict == MLC_VERDICT_STALE ? "returns a result that differs from the cached one" :
	finding.verdict == MLC_VERDICT_CORRUPT ? "has a cached result that is not valid JSON" : "has a cached result without the record that mlcache stores beside it";

	mlc_text_mask(mlc_text_of(sample->call.text, 0, 0), query, sizeof(query));
	finding.detail = mlc_queries_may_see(sample->role) ?
		psprintf("The query \"%s\" %s.", query, problem) :
		psprintf("A query of another role %s.", problem);
	audit->counts[finding.verdict]++;
	audit->report(audit->arg, &finding);
}

/* Looks at the suspects again, once the relay has applied what the first run saw. */
static void
settle(MlcAudit *audit, MlcRemote *remote, const MlcSampledCall *sample, const Comparison *first)
{
	Comparison	second = {0};
	bool		applied = MLC_FAULT_SKIP("audit-wait") ||
	mlc_recheck_wait(remote->serverid, first->position.lsn, audit->unsettled > 0 ? 0 : audit->timeout);
	bool		steady = applied && read_copies(remote, sample, &second) && compare(sample, &second) &&
	strcmp(text_to_cstring(first->value), text_to_cstring(second.value)) == 0;

	for (int i = 0; i < PLACES; i++)
	{
		if (!is_suspect(first, i))
			continue;
		if (applied && mlc_copy_digest(&first->copies[i]) != mlc_copy_digest(&second.copies[i]))
			continue;
		if (steady)
			report(audit, sample, &second, i, i == IN_L1 ? "L1" : remote->server);
		else
			audit->unsettled++;
	}
}

/* False if the entry is cached and its query cannot be run. */
static bool
audit_sample(MlcAudit *audit, const MlcSampledCall *sample)
{
	MlcLink    *link = mlc_link_default();
	Comparison	first = {0};
	MlcRemote	remote;

	/* Wait until a cluster tells its masters. */
	if (link != NULL)
		(void) mlc_remote_nodes(link, audit->timeout);
	link = mlc_free_link(sample->key, strlen(sample->key));
	if (link == NULL)
		return false;
	mlc_remote_open(&remote, link, audit->timeout);
	remote.compared = audit->compared;
	if (!read_copies(&remote, sample, &first))
		return true;
	if (!compare(sample, &first))
		return false;
	audit->compared++;
	if (is_suspect(&first, IN_REDIS) || is_suspect(&first, IN_L1))
		settle(audit, &remote, sample, &first);
	else
		audit->counts[MLC_VERDICT_FRESH]++;
	return true;
}

int64
mlc_audit_results(MlcAudit *audit, Oid relid)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache audit of a query",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcSampledCall *sample;
	int64		skipped = 0;
	int			cursor = 0;

	while ((sample = mlc_sample_next(&cursor, relid)) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		if (mlc_walk_in_sample(audit, sample->key, strlen(sample->key)))
			skipped += !audit_sample(audit, sample);
		MemoryContextReset(context);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	mlc_walk_publish(audit);
	return skipped;
}
