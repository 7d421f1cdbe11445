/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/entry.c
 *	  Entries in L1 that are kept true by stamps: when one may be stored, and when served.
 *
 * An entry has the tags that its load depends on, and a tick from before the
 * load's snapshot.  Writers never touch entries.  Each reader compares the
 * stamps of the tags with that tick, and queries/resultcache/store/revalidate.c may still save an
 * entry that fails the comparison.
 *
 * Stamps tell only of commits.  A session that sees other rows, through its
 * own writes, an old snapshot or temporary tables, must not be served the
 * entry.
 *
 * Locks: none of its own.  An entry is judged as a private copy.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/pg_auth_members.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/judge/observe.h"
#include "queries/recording/judge/verdict.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/replay.h"
#include "queries/resultcache/invalidate/twophase.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/resultcache/store/entry.h"
#include "queries/resultcache/store/key.h"
#include "queries/resultcache/store/miss_reasons.h"
#include "queries/resultcache/store/spatial_refs.h"
#include "queries/resultcache/store/vary.h"
#include "queries/shared/watched.h"
#include "rule/temporary.h"

MlcTick		mlc_entry_catalogs_tick = 0;
MlcTick		mlc_entry_snapshot_tick = 0;

static bool
has_temporary_objects(void)
{
	if (MLC_FAULT_SKIP("results-temporary"))
		return false;
	return mlc_temporary_objects_exist();
}

#define RECHECK(entry) ((const MlcRecheck *) &(entry)->tags[(entry)->ntags])

bool
mlc_entry_stamps_are_complete(const MlcEntry *entry)
{
	if (RecoveryInProgress())
		return mlc_replay_catch_up(INT64CONST(1) << entry->saving_log2);

	/*
	 * A promotion since the statement began leaves the last replayed commits
	 * unstamped.
	 */
	return mlc_mode_generation() != 0;
}

/* Returns MLC_ENTRY_GOOD if the stamps can tell what this session would read. */
static MlcEntryState
judge_session(const MlcEntry *entry)
{
	if (entry->open_ended && has_temporary_objects())
		return MLC_ENTRY_TEMPORARY;
	if (mlc_writes_concern(entry->tags, entry->ntags))
		return MLC_ENTRY_OWN_WRITES;
	if (!mlc_entry_stamps_are_complete(entry))
		return MLC_ENTRY_BEHIND;
	return MLC_ENTRY_GOOD;
}

static bool
clock_holds(const MlcEntry *entry)
{
	return entry->clock_len == 0 || mlc_vary_clock_holds(mlc_entry_clock(entry));
}

/* The tick up to which the reader surely sees commits.  READ COMMITTED has no such limit. */
static inline MlcTick
snapshot_tick(void)
{
	if (MLC_FAULT_SKIP("results-snapshot"))
		return MLC_TICK_COMMITTING;
	if (IsolationUsesXactSnapshot())
		return mlc_entry_snapshot_tick;
	return MLC_TICK_COMMITTING;
}

MlcEntryState
mlc_entry_judge(const MlcEntry *entry)
{
	MlcTick		snapshot = snapshot_tick();
	MlcValidation now = {0};
	MlcEntryState state;
	MlcTick		last;

	/* Read the clock first: a commit is either seen below, or is later. */
	if (entry->recheck_size > 0)
		now = mlc_validated_now(entry->clock_len > 0);
	state = judge_session(entry);
	if (state != MLC_ENTRY_GOOD)
		return state;
	if (!clock_holds(entry))
		return MLC_ENTRY_EXPIRED;
	last = mlc_stamps_last(entry->tags, entry->ntags);

	/* A prepared transaction may be over, and not yet be counted out. */
	if (last == MLC_TICK_COMMITTING)
		mlc_twophase_sweep();
	if (entry->recheck_size > 0)
	{
		MlcTick		seen_by_both = Min(entry->tick, snapshot);

		if (last > seen_by_both)
			last = mlc_revalidate_judge(RECHECK(entry), entry->tags, entry->ntags, last, snapshot);
		if (last <= seen_by_both)
			mlc_revalidate_verified(RECHECK(entry), now);
	}
	if (last == MLC_TICK_COMMITTING)
		return MLC_ENTRY_BUSY;
	if (last > snapshot)
		return MLC_ENTRY_OLD_SNAPSHOT;
	if (last > entry->tick)
		return MLC_ENTRY_STALE;
	return MLC_ENTRY_GOOD;
}

bool
mlc_entry_is_recent(const MlcEntry *entry)
{
	if (!mlc_revalidate_has_max_age() || entry->recheck_size == 0)
		return false;
	if (judge_session(entry) != MLC_ENTRY_GOOD)
		return false;
	if (!mlc_revalidate_forgives_clock(RECHECK(entry)) && !clock_holds(entry))
		return false;
	return mlc_revalidate_forgives(RECHECK(entry), entry->tags, entry->ntags);
}

MlcAgeEffect
mlc_entry_age_effect(const MlcEntry *entry, MlcEntryState state)
{
	const MlcRecheck *recheck = NULL;

	if (entry->recheck_size > 0)
		recheck = RECHECK(entry);
	return mlc_revalidate_age_effect(recheck, entry->tags, entry->ntags, entry->tick, state);
}

/* Has a lookup found the lists of queries/resultcache/store/vary.c?  A result always has tags. */
static inline bool
holds_vary_lists(const MlcEntry *entry)
{
	return entry != NULL && entry->ntags == 0;
}

static MlcEntry *
get_entry(MlcHash128 key)
{
	return (MlcEntry *) mlc_l1_get_stamped(key);
}

/*
 * Finds the entry of the first list that leads to one.  If none does, sets the key
 * by the first list whose values can be computed.
 */
static void
get_varied_entry(MlcFoundEntry *found, const char *lists)
{
	MlcHash128	statement = found->key;

	found->entry = NULL;
	for (const char *list = lists; *list && found->entry == NULL; list = mlc_vary_next_list(list))
	{
		MlcHash128	varied = statement;

		if (!mlc_vary_key(&varied, list))
			continue;
		found->entry = get_entry(varied);
		if (found->entry == NULL && found->vary != NULL)
			continue;
		found->key = varied;
		found->vary = list;
	}
	Assert(found->entry == NULL || found->entry->ntags > 0);
}

MlcEntryState
mlc_entry_find_varied(MlcHash128 key, MlcFoundEntry *found)
{
	found->key = key;
	found->vary = NULL;
	found->entry = get_entry(key);
	if (holds_vary_lists(found->entry))
		get_varied_entry(found, mlc_entry_value(found->entry));
	if (found->entry == NULL)
		return MLC_ENTRY_ABSENT;
	return mlc_entry_judge(found->entry);
}

MlcEntryState
mlc_entry_find(MlcHash128 *key, MlcEntry **entry)
{
	MlcFoundEntry found;
	MlcEntryState state = mlc_entry_find_varied(*key, &found);

	*key = found.key;
	*entry = found.entry;
	return state;
}

List *
mlc_entry_settings(MlcHash128 key)
{
	const MlcEntry *lists = get_entry(key);

	if (!holds_vary_lists(lists))
		return NIL;
	return mlc_vary_names(mlc_entry_value(lists));
}

pg_attribute_hot void
mlc_entry_prepare(void)
{
	static uint32 generation = 0;

	/* Nobody tells of DDL while the cache is off. */
	if (generation != mlc_mode_generation())
		mlc_inval_plans++;
	generation = mlc_mode_generation();
	mlc_verdict_prepare();
}

void
mlc_entry_begin(MlcEntryLoad *load, MlcHash128 key)
{
	mlc_entry_prepare();
	load->key = key;
	load->generation = mlc_mode_generation();
	if (IsolationUsesXactSnapshot())
		load->tick = mlc_entry_snapshot_tick;
	else
		load->tick = mlc_stamps_now();
	load->settings = mlc_key_settings();
	load->defined = mlc_keyed_settings()->serial;
	load->open_ended = load->dry_run = load->keeps_stale = false;
	load->statement = NULL;
	load->recording = mlc_observations_begin(mlc_config_obstacle);
	mlc_recording_add(MLC_TAG_SERVER, MLC_COLUMNS_ALL);
	mlc_recording_add(MLC_TAG_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL);
}

void
mlc_entry_inherit(MlcEntryLoad *load, const MlcFoundEntry *from)
{
	const MlcEntry *entry = from->entry;

	Assert(mlc_recording == load->recording);
	for (int i = 0; i < entry->ntags; i++)
		mlc_recording_add(entry->tags[i].name, entry->tags[i].columns);
	load->open_ended = entry->open_ended;
	if (from->vary != NULL)
		mlc_vary_inherit_list(load->recording, from->vary);
	if (entry->clock_len > 0)
		mlc_vary_inherit_clock(load->recording, mlc_entry_clock(entry));
}

/*
 * Builds all of an entry that precedes a value of "len" bytes.  "recheck" and
 * "clock" may be NULL.
 */
static MlcEntry *
make_head(const MlcReadTag *tags, int ntags, const StringInfoData *recheck,
		  const StringInfoData *clock, int len)
{
	Size		clock_len = 0;
	int			recheck_size = 0;
	Size		size;
	MlcEntry   *entry;

	if (clock != NULL)
		clock_len = MAXALIGN(clock->len);
	size = offsetof(MlcEntry, tags) + ntags * sizeof(MlcReadTag) + clock_len;

	/* An entry that cannot be rechecked is better than one that is too large. */
	if (recheck != NULL && size + recheck->len + len <= mlc_l1_largest_stamped())
		recheck_size = recheck->len;

	entry = palloc0(size + recheck_size);
	SET_VARSIZE(entry, size + recheck_size);
	entry->recheck_size = recheck_size;
	if (recheck_size > 0)
		memcpy(&entry->tags[ntags], recheck->data, recheck_size);
	for (; entry->ntags < ntags; entry->ntags++)
		entry->tags[entry->ntags] = tags[entry->ntags];
	entry->clock_len = clock_len;
	if (clock)
		memcpy(mlc_entry_clock(entry), clock->data, clock->len);
	return entry;
}

/* Makes the statement's own key lead to that of the entry. */
static void
put_vary_lists(MlcHash128 key, MlcVary *vary, int64 saving)
{
	const MlcEntry *earlier = get_entry(key);

	if (holds_vary_lists(earlier))
		mlc_vary_add_lists(vary, mlc_entry_value(earlier));
	else
		mlc_vary_add_lists(vary, NULL);
	(void) mlc_l1_put_stamped(key, (text *) make_head(NULL, 0, NULL, NULL, 0), vary->list.data,
							  vary->list.len, saving);
}

/* Might the tag have been written by a commit of which this transaction has not heard? */
static bool
is_younger_than_catalogs(uint64 tag)
{
	MlcTick		written = mlc_stamps_read(tag, MLC_COLUMNS_ALL);

	if (MLC_FAULT_SKIP("results-catalogs"))
		return false;
	return written > mlc_entry_catalogs_tick;
}

bool
mlc_entry_may_load(void)
{
	bool		may_miss_drop;

	if (!IsTransactionBlock())
		return true;
	may_miss_drop = is_younger_than_catalogs(MLC_TAG_DDL(MyDatabaseId)) &&
		is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, InvalidOid));
	if (MLC_FAULT_SKIP("results-dropped"))
		return true;
	return !may_miss_drop;
}

bool
mlc_entry_catalogs_are_current(void)
{
	return !is_younger_than_catalogs(MLC_TAG_DDL(MyDatabaseId)) &&
		!is_younger_than_catalogs(MLC_TAG_MEMBERSHIPS) &&
		!is_younger_than_catalogs(MLC_TAG_DATABASE(MyDatabaseId)) &&
		!is_younger_than_catalogs(MLC_TAG_SERVER);
}

/* Some DDL takes no lock, so the session's catalogs may be as old as its transaction. */
static bool
has_old_catalogs(const MlcObservations *observed)
{
	bool		old = is_younger_than_catalogs(MLC_TAG_DATABASE(MyDatabaseId)) ||
	is_younger_than_catalogs(MLC_TAG_SERVER);
	int			count;
	const uint64 *tags = mlc_observations_definitions(observed, &count);
	ListCell   *lc;

	if (mlc_entry_catalogs_are_current())
		return false;

	/* No early exit: reading gives each tag an exact stamp for the next load. */
	for (int i = 0; i < count; i++)
	{
		if (is_younger_than_catalogs(tags[i]))
			old = true;
	}
	foreach(lc, observed->relations)
	{
		Oid			relid = lfirst_oid(lc);

		if (is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, relid)))
			old = true;
		if (is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, mlc_watched_root(relid))))
			old = true;
	}
	return old;
}

/* Judges what the load has run and read, and fills *vary.  Returns a refusal, or NULL. */
static const MlcReason *
judge_load(MlcEntryLoad *load, MlcVary *vary)
{
	const MlcReason *refusal;

	Assert(mlc_recording == load->recording);
	if (load->recording->observed->any_definition)
		mlc_observations_add_definition(MLC_TAG_DDL(MyDatabaseId));
	if (mlc_observations())
		mlc_observe_end();
	refusal = mlc_verdict_finish(load->recording);
	if (refusal != NULL)
		return refusal;
	return mlc_vary_of_load(vary, load->recording, load->key);
}

/*
 * Puts a good entry into L1, unless the stamps may have missed a change.
 * Returns a refusal, or NULL.
 */
static const MlcReason *
put_entry(const MlcEntryLoad *load, MlcVary *vary, MlcEntry *head, const char *value, int len)
{
	Assert(!load->dry_run);

	/* While the cache was off, commits have left no stamps. */
	if (load->generation == 0 || load->generation != mlc_mode_generation())
		return mlc_reason(MLC_WHY_SWITCHING);
	if (has_old_catalogs(load->recording->observed))
		return mlc_reason(MLC_WHY_OLD_CATALOGS);
	if (vary->list.len > 0)
		put_vary_lists(load->key, vary, load->saving);
	if (!mlc_l1_put_stamped(vary->key, (text *) head, value, len, load->saving))
		return mlc_reason(MLC_WHY_TOO_LARGE);
	return NULL;
}

const MlcReason *
mlc_entry_store(MlcEntryLoad *load, const char *value, int len)
{
	const MlcReason *refusal;
	MlcVary		vary;
	MlcReadTag *tags;
	MlcEntry   *entry;
	MlcEntryState state;
	StringInfoData recheck;
	int			ntags;

	if (mlc_recording != load->recording)
		return mlc_reason(MLC_WHY_BESIDE_RECORDING);
	refusal = judge_load(load, &vary);
	if (refusal != NULL)
		return refusal;
	if (OidIsValid(load->recording->observed->reads_hidden) && mlc_spatial_refs_is_old())
		return mlc_reason(MLC_WHY_COORDINATE_SYSTEMS);
	load->read_settings = vary.names;

	/* The key has the settings from before the load, so they must still hold. */
	mlc_key_settings_known = false;
	if (!mlc_hash128_equal(load->settings, mlc_key_settings()))
	{
		if (load->defined != mlc_keyed_settings()->serial)
			return mlc_reason(MLC_WHY_LOADED_LIBRARY);
		return mlc_reason(MLC_WHY_CHANGES_SETTING);
	}

	tags = mlc_recording_tags(load->recording, &ntags);
	initStringInfo(&recheck);
	if (load->statement)
	{
		/* With the transaction's clock or snapshot, the result is that old. */
		if (vary.clock.len > 0 || IsolationUsesXactSnapshot())
			load->statement->began_us = mlc_validated_now(true).time_us;
		MLC_BUDGETED(mlc_revalidate_describe(&recheck, load->statement, load->recording, tags,
											 ntags, load->tick));
		if (load->recording->refusal != NULL)
			return load->recording->refusal;
	}
	entry = make_head(tags, ntags, &recheck, &vary.clock, len);
	entry->tick = load->tick;
	entry->open_ended = load->open_ended;
	entry->saving_log2 = (uint8) pg_leftmost_one_pos64(Max(load->saving, 1));
	load->made.entry = entry;
	load->made.key = vary.key;
	load->made.vary = vary.list.data;
	MLC_FAULT("results-before-store");

	/*
	 * An entry that can be rechecked is stored even if a write has overtaken
	 * the load.  Readers find out whether that write matters.
	 */
	if (entry->recheck_size > 0)
		load->keeps_stale = true;
	load->overtaken = load->keeps_stale && mlc_stamps_last(tags, ntags) > load->tick;
	if (load->keeps_stale || load->dry_run)
		state = judge_session(entry);
	else
		state = mlc_entry_judge(entry);
	if (state != MLC_ENTRY_GOOD)
		return mlc_reasons_of_entry(state, tags, ntags, load->recording->observed->relations,
									mlc_entry_age_effect(entry, state));

	if (!load->dry_run)
		refusal = put_entry(load, &vary, entry, value, len);
	else if (VARSIZE(entry) + (Size) len > mlc_l1_largest_stamped())
		refusal = mlc_reason(MLC_WHY_TOO_LARGE);
	return refusal;
}
