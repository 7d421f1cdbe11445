/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/revalidate.c
 *	  Keeps an entry whose tags have been written: by a recheck, or for a maximum age.
 *
 * Stamps stay the first test, table by table, and always against the tick of
 * the load: a row that a recheck has let pass is in no tag.  Where they fail,
 * the table's rows are tested that were written since the entry was last
 * verified.  The clock is read first, so a commit is either tested now or has
 * a later tick.  test/model/rechecks.py checks that order.
 *
 * A maximum age forgives only the rows of others, and none that decide what a
 * policy shows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "lock/barrier.h"
#include "lock/held.h"
#include "miscadmin.h"
#include "queries/recording/follow/recheck_quals.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/resultcache/store/revalidate.h"

#define BUDGET_SHARE 5			/* a recheck gives up at a fifth of the load */

/* The required tags follow, then the exact ones, the filters and their heap. */
struct MlcRecheck
{
	MlcValidation loaded;		/* the entry's serial, and when the load began */
	int64		running_ns;		/* of the load */
	int			nrequired;		/* tags for which no filter answers */
	int			nexact;			/* tags that a maximum age does not forgive */
	int			nfilters;		/* those of one table are adjacent */
	bool		hides_rows;		/* by row security or a security barrier */
	bool		runs_code;		/* so another run may read other tables */
	bool		policy_unknown; /* so a maximum age forgives nothing */
	bool		policy_clock;	/* a policy may have read the clock */
};

#define REQUIRED(recheck) ((const MlcReadTag *) ((recheck) + 1))
#define EXACT(recheck) (REQUIRED(recheck) + (recheck)->nrequired)
#define FILTERS(recheck) ((const MlcFilter *) (EXACT(recheck) + (recheck)->nexact))
#define HEAP(recheck) ((const char *) (FILTERS(recheck) + (recheck)->nfilters))

MlcRecheckUsage mlc_revalidate_usage;

/* Have rows been tested since mlc_revalidate_verified()?  Others should not repeat that work. */
static bool has_tested_rows = false;

/* A tag holds only the high bits of its table's tag, so there are false positives. */
static inline bool
tag_may_belong_to_table(uint64 tag, uint64 relation)
{
	return mlc_stamps_group(tag ^ relation) == 0;
}

/* ---- a load ---- */

/* Appends a tag unless it has no columns.  Returns the number of tags appended. */
static int
put_tag(StringInfo out, uint64 tag, uint64 columns)
{
	MlcReadTag	item = {tag, columns};

	if (columns == 0)
		return 0;
	appendBinaryStringInfo(out, (const char *) &item, sizeof(item));
	return 1;
}

/*
 * The columns of a tag whose writes a maximum age must not forgive: those that
 * stand for DDL, or all if a policy reads the table.
 */
static uint64
exact_columns(MlcRecording *recording, const MlcPolicies *policies, const MlcReadTag *tag)
{
	uint64		columns = 0;
	ListCell   *lc;

	if (!MLC_FAULT_SKIP("age-schema"))
		columns = mlc_recording_kinds(recording, tag->name).schema;
	if (MLC_FAULT_SKIP("age-policies"))
		return columns;
	foreach(lc, policies->tables)
	{
		if (tag_may_belong_to_table(tag->name, mlc_readtag_relation(MyDatabaseId, lfirst_oid(lc))))
			return tag->columns;
	}
	return columns;
}

/* Appends the tags that a maximum age does not forgive, and returns their number. */
static int
put_exact_tags(StringInfo out, MlcRecording *recording, const MlcPolicies *policies,
			   const MlcReadTag *tags, int ntags)
{
	int			count = 0;

	for (const MlcReadTag *tag = tags; tag < tags + ntags; tag++)
		count += put_tag(out, tag->name, exact_columns(recording, policies, tag));
	if (MLC_FAULT_SKIP("age-owner"))
		return count;
	foreach_ptr(MlcReadTag, tag, policies->tags)
	{
		/* Reading gives the tag an exact stamp. */
		(void) mlc_stamps_read(tag->name, tag->columns);
		count += put_tag(out, tag->name, tag->columns);
	}
	return count;
}

void
mlc_revalidate_describe(StringInfo out, const MlcRecheckLoad *load, MlcRecording *recording,
						const MlcReadTag *tags, int ntags, MlcTick tick)
{
	MlcRecheck	head = {
		.loaded = {.tick = tick,.time_us = load->began_us},
		.running_ns = load->running_ns
	};
	const MlcFilter *filters = mlc_recheck_quals_finish(recording->quals, load->running_ns,
														&head.nfilters);
	int			start = out->len;
	MlcPolicies policies;

	if (head.nfilters == 0 && mlc_result_max_age == 0 && !load->is_maintained)
		return;
	policies = mlc_policies_find(recording->observed);
	head.hides_rows = policies.hide_rows;
	head.runs_code = recording->runs_code;
	head.policy_unknown = policies.unknown;
	head.policy_clock = policies.read_clock;
	head.loaded.entry = mlc_validated_serial();

	/* The head is filled in when the tags have been counted. */
	appendStringInfoSpaces(out, sizeof(head));
	if (head.nfilters > 0)
	{
		for (int i = 0; i < ntags; i++)
		{
			uint64		untested = mlc_recording_kinds(recording, tags[i].name).untested;

			head.nrequired += put_tag(out, tags[i].name, untested);
		}
	}
	head.nexact = put_exact_tags(out, recording, &policies, tags, ntags);
	memcpy(out->data + start, &head, sizeof(head));
	if (head.nfilters == 0)
		return;

	appendBinaryStringInfo(out, (const char *) filters, (int) (head.nfilters * sizeof(MlcFilter)));
	appendBinaryStringInfo(out, recording->quals->heap.data, recording->quals->heap.len);
	for (const MlcFilter *filter = filters; filter < filters + head.nfilters; filter++)
	{
		mlc_ring_want(filter->relation, filter->columns);
		(void) mlc_stamps_read(mlc_readtag_rows(filter->relation), filter->columns.read);
	}
	Assert(out->len - start == (int) MAXALIGN(out->len - start));
}

/* ---- a recheck ---- */

/* The latest stamp among one table's tags, which are adjacent since tags are sorted. */
static MlcTick
last_write_to(uint64 relation, const MlcReadTag *tags, int ntags)
{
	int			first = 0;
	int			end;

	while (first < ntags && !tag_may_belong_to_table(tags[first].name, relation))
		first++;
	end = first;
	while (end < ntags && tag_may_belong_to_table(tags[end].name, relation))
		end++;
	return mlc_stamps_last(tags + first, end - first);
}

/*
 * Tests the rows written to one table after test->since against the table's
 * filters.  Returns 0 if none matters, or else the tick of a commit that may.
 */
static MlcTick
test_table(MlcFilterTest *test, const MlcFilter *filters, int count)
{
	MlcReadTag	unlogged[] = {
		{mlc_readtag_rows(filters->relation), 0},
		{mlc_readtag_unseen(filters->relation), 0}
	};
	uint64		columns = 0;
	MlcTick		last_unlogged;
	MlcTick		found;
	int64		began;

	Assert(count > 0);
	for (int i = 0; i < count; i++)
		columns |= filters[i].columns.read;

	/* Rows that are not in the ring cannot be tested. */
	unlogged[0].columns = columns;
	unlogged[1].columns = columns;
	last_unlogged = mlc_stamps_last(unlogged, lengthof(unlogged));
	if (MLC_FAULT_SKIP("recheck-gap"))
		last_unlogged = 0;
	if (last_unlogged > test->since)
		return last_unlogged;

	if (mlc_stamps_read(mlc_readtag_logged(filters->relation), columns) <= test->since)
		return 0;
	has_tested_rows = true;
	began = mlc_clock_cpu_ns();
	found = mlc_filter_search(test, filters, count);
	mlc_revalidate_usage.nanoseconds += mlc_clock_cpu_ns() - began;
	return found;
}

/* The ns that a recheck may take.  Tests must not depend on time, so they get none or plenty. */
static inline int64
recheck_budget(const MlcRecheck *recheck)
{
	if (MLC_FAULT_SKIP("recheck-slow"))
	{
		if (MLC_FAULT_SKIP("recheck-budget"))
			return 0;
		return PG_INT64_MAX / 2;
	}
	return recheck->running_ns / BUDGET_SHARE;
}

/*
 * For each table with a stamp after "loaded", tests the rows written after
 * "verified".  Returns 0 if none matters, or else the tick of a commit that
 * may.
 */
static MlcTick
test_rows(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags, MlcTick loaded,
		  MlcTick verified)
{
	MlcFilterTest test = {
		.heap = HEAP(recheck),
		.hides_rows = recheck->hides_rows,
		.budget_ns = recheck_budget(recheck),
		.since = verified
	};
	const MlcFilter *filters = FILTERS(recheck);
	MlcTick		found = mlc_stamps_last(REQUIRED(recheck), recheck->nrequired);

	if (MLC_FAULT_SKIP("recheck-required"))
		found = 0;
	if (found > loaded)
		return found;
	for (int first = 0, end = 0; first < recheck->nfilters; first = end)
	{
		while (end < recheck->nfilters && filters[end].relation == filters[first].relation)
			end++;
		if (last_write_to(filters[first].relation, tags, ntags) <= loaded)
			continue;
		found = test_table(&test, filters + first, end - first);
		if (found != 0)
		{
			mlc_revalidate_usage.failed_at = mlc_readtag_rows(filters[first].relation);
			return found;
		}
	}
	return 0;
}

/* Should other readers be spared a recheck that has failed at the tick "found"? */
static inline bool
fails_for_everyone(MlcTick found, MlcTick verified, MlcTick snapshot)
{
	/* A commit under way may yet fail. */
	if (found == MLC_TICK_COMMITTING)
		return false;

	/* A reader with an old snapshot has tested more than others have to. */
	if (snapshot < verified)
		return false;
	return found > verified;
}

MlcTick
mlc_revalidate_judge(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags, MlcTick last,
					 MlcTick snapshot)
{
	MlcValidation known = mlc_validated_merge(recheck->loaded, false);
	MlcTick		verified = Min(known.tick, snapshot);
	MlcTick		found;

	if (recheck->nfilters == 0 || IsInParallelMode())
		return last;
	mlc_revalidate_usage.failed_before = known.recheck_failed;
	if (known.recheck_failed)
		return known.tick + 1;
	if (MLC_FAULT_SKIP("recheck-snapshot"))
		verified = known.tick;
	found = test_rows(recheck, tags, ntags, Min(recheck->loaded.tick, snapshot), verified);

	if (found == 0)
		mlc_revalidate_usage.kept = true;
	else if (fails_for_everyone(found, known.tick, snapshot))
	{
		known.recheck_failed = true;
		(void) mlc_validated_merge(known, true);
	}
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
	(void) mlc_validated_merge(now, has_tested_rows);
	has_tested_rows = false;
	for (int i = 0; i < recheck->nfilters; i++)
		mlc_ring_want(FILTERS(recheck)[i].relation, FILTERS(recheck)[i].columns);
}

/* ---- a maximum age ---- */

pg_attribute_hot bool
mlc_revalidate_has_max_age(void)
{
	if (mlc_result_max_age <= 0)
		return false;
	if (MLC_FAULT_SKIP("age-transaction"))
		return true;

	/* An older result would contradict the transaction's snapshot. */
	if (IsolationUsesXactSnapshot())
		return false;

	/* The holder of a lock must see what earlier holders have committed. */
	if (mlc_held_or_fenced())
		return false;

	/* A transaction that has written must see current rows. */
	return !TransactionIdIsValid(GetTopTransactionIdIfAny());
}

bool
mlc_revalidate_forgives_clock(const MlcRecheck *recheck)
{
	if (MLC_FAULT_SKIP("age-policy-clock"))
		return true;
	return !recheck->policy_clock;
}

static inline bool
has_unknown_policy(const MlcRecheck *recheck)
{
	if (MLC_FAULT_SKIP("age-unknown-policy"))
		return false;
	return recheck->policy_unknown;
}

/*  A reload begins at half the maximum age, so that it can end before the entry expires. */
static inline bool
reload_is_due(int64 age_us, int64 max_age_us)
{
	if (MLC_FAULT_SKIP("age-first-half"))
		return true;
	return age_us >= max_age_us / 2;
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
	if (recheck != NULL && recheck->runs_code)
		return mlc_writes_last_own_tick() > verified;
	for (int i = 0; i < ntags; i++)
		if (mlc_writes_own_tick(tags[i].name) > verified)
			return true;
	return false;
}

/* Has DDL come since the load, or a write on which a policy may depend? */
static bool
has_unforgivable_write(const MlcRecheck *recheck)
{
	if (mlc_stamps_last(EXACT(recheck), recheck->nexact) > recheck->loaded.tick)
		return true;
	return has_unknown_policy(recheck);
}

bool
mlc_revalidate_forgives(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags)
{
	MlcValidation known = mlc_validated_merge(recheck->loaded, false);
	int64		max_age_us = (int64) mlc_result_max_age * 1000;
	int64		age_us;

	Assert(mlc_revalidate_has_max_age());
	if (has_unforgivable_write(recheck))
		return false;
	if (may_lack_own_write(recheck, tags, ntags, known.tick))
		return false;
	age_us = mlc_clock_us() - known.time_us;

	/* The reader may hold a lock on another connection. */
	if (mlc_barrier_lock_within(age_us / 1000 + 1))
		return false;
	if (!reload_is_due(age_us, max_age_us))
		return true;

	/* One session reloads, and the others are served meanwhile. */
	if (mlc_validated_claim(known))
		return false;
	return age_us < max_age_us;
}

MlcAgeEffect
mlc_revalidate_age_effect(const MlcRecheck *recheck, const MlcReadTag *tags, int ntags,
						  MlcTick loaded, MlcEntryState state)
{
	if (recheck != NULL && has_unforgivable_write(recheck))
		return MLC_AGE_POLICY;
	if (recheck != NULL && state == MLC_ENTRY_EXPIRED && recheck->policy_clock)
		return MLC_AGE_POLICY;
	if (IsolationUsesXactSnapshot())
		return MLC_AGE_SNAPSHOT;
	if (may_lack_own_write(recheck, tags, ntags, loaded))
		return MLC_AGE_OWN_COMMIT;
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return MLC_AGE_WRITER;
	if (mlc_result_max_age > 0)
		return MLC_AGE_TOO_SHORT;

	/* A quick load does not analyze its policies. */
	if (recheck == NULL)
		return MLC_AGE_UNKNOWN_POLICY;
	return MLC_AGE_HELPS;
}
