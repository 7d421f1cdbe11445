/*-------------------------------------------------------------------------
 *
 * store/revalidate.c
 *	  Keeps an entry whose tags have been written: by a recheck, or for a maximum age.
 *
 * Stamps stay the first test, table by table, and always against the tick of the load: a row that a
 * recheck has let pass is in no tag.  Where they fail, the table's rows are tested that were written
 * since the entry was last verified.  The clock is read first, so a commit is either tested now or has
 * a later tick.  test/model/rechecks.py checks that order.
 *
 * A maximum age forgives only the rows of others, and none that decide what a policy shows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "follow/recheck_quals.h"
#include "invalidate/writes.h"
#include "miscadmin.h"
#include "store/revalidate.h"

#define BUDGET_SHARE 5			/* a recheck gives up at a fifth of the load */

/* The required tags follow, then the exact ones, the filters and their heap. */
struct MlcRecheck
{
	MlcValidation loaded;
	int64		running_ns;
	int			nrequired;		/* tags for which no filter answers */
	int			nexact;			/* tags that a maximum age does not forgive */
	int			nfilters;
	bool		hides_rows;
	bool		runs_code;
	bool		policy_unknown; /* so a maximum age forgives nothing */
	bool		policy_clock;	/* a policy may have read it */
};

#define REQUIRED(recheck) ((const MlcReadTag *) ((recheck) + 1))
#define EXACT(recheck) (REQUIRED(recheck) + (recheck)->nrequired)
#define FILTERS(recheck) ((const MlcFilter *) (EXACT(recheck) + (recheck)->nexact))
#define HEAP(recheck) ((const char *) (FILTERS(recheck) + (recheck)->nfilters))

MlcRecheckUsage mlc_revalidate_usage;

static bool has_tested = false; /* rows, since it last verified an entry */

/* Now and then it says yes for a name of another table. */
static inline bool
may_belong(uint64 name, uint64 relation)
{
	return (name ^ relation) >> (64 - MLC_READTAG_RELATION_BITS) == 0;
}

/* ---- a load ---- */

/* Returns how many it has put: none without columns. */
static int
put_tag(StringInfo out, uint64 name, uint64 columns)
{
	MlcReadTag	tag = {name, columns};

	if (columns != 0)
		appendBinaryStringInfo(out, (const char *) &tag, sizeof(tag));
	return columns != 0;
}

static int
put_exact(StringInfo out, MlcRecording *recording, const MlcPolicies *policies, const MlcReadTag *tags, int ntags)
{
	int			count = 0;

	for (const MlcReadTag *tag = tags; tag < tags + ntags; tag++)
	{
		uint64		columns = MLC_FAULT_SKIP("age-schema") ? 0 : mlc_recording_kinds(recording, tag->name).schema;

		for (int i = 0; i < list_length(policies->tables) && !MLC_FAULT_SKIP("age-policies"); i++)
			if (may_belong(tag->name, mlc_readtag_relation(MyDatabaseId, list_nth_oid(policies->tables, i))))
				columns = tag->columns;
		count += put_tag(out, tag->name, columns);
	}
	foreach_ptr(MlcReadTag, tag, MLC_FAULT_SKIP("age-owner") ? NIL : policies->tags)
	{
		(void) mlc_stamps_read(tag->name, tag->columns);
		count += put_tag(out, tag->name, tag->columns);
	}
	return count;
}

void
mlc_revalidate_describe(StringInfo out, const MlcRecheckLoad *load, MlcRecording *recording, const MlcReadTag *tags, int ntags, MlcTick tick)
{
	MlcRecheck	head = {.loaded = {.tick = tick,.time_us = load->began_us},.running_ns = load->running_ns};
	const MlcFilter *filters = mlc_recheck_quals_finish(recording->conditions, load->running_ns, &head.nfilters);
	int			start = out->len;
	MlcPolicies policies;

	if (head.nfilters == 0 && mlc_result_max_age == 0)
		return;
	policies = mlc_policies_find(recording->observed);
	head.hides_rows = policies.hide_rows;
	head.runs_code = recording->runs_code;
	head.policy_unknown = policies.unknown;
	head.policy_clock = policies.read_clock;
	head.loaded.entry = mlc_validated_serial();
	appendStringInfoSpaces(out, sizeof(head));
	for (int i = 0; i < ntags && head.nfilters > 0; i++)
		head.nrequired += put_tag(out, tags[i].name, mlc_recording_kinds(recording, tags[i].name).untested);
	head.nexact = put_exact(out, recording, &policies, tags, ntags);
	memcpy(out->data + start, &head, sizeof(head));
	if (head.nfilters == 0)
		return;

	appendBinaryStringInfo(out, (const char *) filters, (int) (head.nfilters * sizeof(MlcFilter)));
	appendBinaryStringInfo(out, recording->conditions->heap.data, recording->conditions->heap.len);
	for (const MlcFilter *filter = filters; filter < filters + head.nfilters; filter++)
	{
		mlc_ring_want(filter->relation, filter->columns);
		(void) mlc_stamps_read(mlc_readtag_rows(filter->relation), filter->columns.read);
	}
	Assert(out->len - start == (int) MAXALIGN(out->len - start));
}

/* ---- a recheck ---- */

static MlcTick
last_write_to(uint64 relation, const MlcReadTag *tags, int ntags)
{
	int			first = 0;
	int			end;

	while (first < ntags && !may_belong(tags[first].name, relation))
		first++;
	for (end = first; end < ntags && may_belong(tags[end].name, relation);)
		end++;
	return mlc_stamps_last(tags + first, end - first);
}

/* For the filters of one table.  Returns as mlc_revalidate_judge() does. */
static MlcTick
test_table(MlcFilterTest *test, const MlcFilter *filters, int count)
{
	MlcReadTag	gaps[] = {{mlc_readtag_rows(filters->relation), 0}, {mlc_readtag_unseen(filters->relation), 0}};
	MlcTick		gap;

	for (int i = 0; i < count; i++)
		gaps[0].columns = gaps[1].columns |= filters[i].columns.read;
	gap = mlc_stamps_last(gaps, lengthof(gaps));
	if (gap > test->since && !MLC_FAULT_SKIP("recheck-gap"))
		return gap;
	if (mlc_stamps_read(mlc_readtag_logged(filters->relation), gaps[0].columns) <= test->since)
		return 0;
	has_tested = true;
	return mlc_filter_search(test, filters, count);
}

static MlcTick
test_rows(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags, MlcTick loaded, MlcTick verified)
{
	MlcFilterTest test = {HEAP(recheck), recheck->hides_rows, recheck->running_ns / BUDGET_SHARE, verified};
	const MlcFilter *filters = FILTERS(recheck);
	MlcTick		found = mlc_stamps_last(REQUIRED(recheck), recheck->nrequired);

	if (found > loaded && !MLC_FAULT_SKIP("recheck-required"))
		return found;
	if (MLC_FAULT_SKIP("recheck-slow"))
		test.budget_ns = MLC_FAULT_SKIP("recheck-budget") ? 0 : PG_INT64_MAX / 2;
	for (int first = 0, end = 0; first < recheck->nfilters; first = end)
	{
		while (end < recheck->nfilters && filters[end].relation == filters[first].relation)
			end++;
		if (last_write_to(filters[first].relation, tags, ntags) > loaded && (found = test_table(&test, filters + first, end - first)) != 0)
		{
			mlc_revalidate_usage.failed_at = mlc_readtag_rows(filters[first].relation);
			return found;
		}
	}
	return 0;
}

MlcTick
mlc_revalidate_judge(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags, MlcTick last, MlcTick snapshot)
{
	int64		began = mlc_clock_ns();
	MlcValidation known = mlc_validated_merge(recheck->loaded, false);
	MlcTick		found;

	if (recheck->nfilters == 0 || IsInParallelMode())
		return last;
	mlc_revalidate_usage.failed_before = known.outdated;
	if (known.outdated)
		return known.tick + 1;
	found = test_rows(recheck, tags, ntags, Min(recheck->loaded.tick, snapshot),
					  MLC_FAULT_SKIP("recheck-snapshot") ? known.tick : Min(known.tick, snapshot));
	known.outdated = found > known.tick && found != MLC_TICK_COMMITTING && snapshot >= known.tick;
	if (known.outdated)
		(void) mlc_validated_merge(known, true);
	mlc_revalidate_usage.kept |= found == 0;
	mlc_revalidate_usage.nanoseconds += mlc_clock_ns() - began;
	return found;
}

void
mlc_revalidate_verified(const MlcRecheck *recheck, MlcValidation now)
{
	now.entry = recheck->loaded.entry;
	MLC_FAULT("recheck-before-verified");
	if (MLC_FAULT_SKIP("recheck-clock-first"))
		now.tick = mlc_stamps_now();
	now.time_us = Max(now.time_us, recheck->loaded.time_us);
	(void) mlc_validated_merge(now, has_tested);
	has_tested = false;
	for (int i = 0; i < recheck->nfilters; i++)
		mlc_ring_want(FILTERS(recheck)[i].relation, FILTERS(recheck)[i].columns);
}

/* ---- a maximum age ---- */

bool
mlc_revalidate_has_max_age(void)
{
	return mlc_result_max_age > 0 &&
		((!IsolationUsesXactSnapshot() && !TransactionIdIsValid(GetTopTransactionIdIfAny())) || MLC_FAULT_SKIP("age-transaction"));
}

bool
mlc_revalidate_forgives_clock(const MlcRecheck *recheck)
{
	return !recheck->policy_clock || MLC_FAULT_SKIP("age-policy-clock");
}

/* Has this session committed a write since that tick which a run might show? */
static bool
may_lack_own_write(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags, MlcTick verified)
{
	if (MLC_FAULT_SKIP("age-own-writes"))
		return false;

	/*
	 * After a forgiven write, a function may go on to tables that it had not
	 * read.
	 */
	if (recheck->runs_code)
		return mlc_writes_last_own_tick() > verified;
	for (int i = 0; i < ntags; i++)
		if (mlc_writes_own_tick(tags[i].name) > verified)
			return true;
	return false;
}

bool
mlc_revalidate_forgives(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags)
{
	MlcValidation known = mlc_validated_merge(recheck->loaded, false);
	int64		most = (int64) mlc_result_max_age * 1000;
	int64		age;

	Assert(mlc_revalidate_has_max_age());
	if (mlc_stamps_last(EXACT(recheck), recheck->nexact) > recheck->loaded.tick)
		return false;
	if (recheck->policy_unknown && !MLC_FAULT_SKIP("age-unknown-policy"))
		return false;
	if (may_lack_own_write(recheck, tags, ntags, known.tick))
		return false;
	age = mlc_clock_us() - known.time_us;
	if (age < most / 2 && !MLC_FAULT_SKIP("age-first-half"))
		return true;
	return !mlc_validated_claim(known) && age < most;
}
