/*-------------------------------------------------------------------------
 *
 * store/entry.c
 *	  Entries in L1 that are kept true by stamps: when one may be stored, and when served.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/namespace.h"
#include "catalog/pg_auth_members.h"
#include "depend/budget.h"
#include "depend/keyed_settings.h"
#include "invalidate/config.h"
#include "invalidate/database_mode.h"
#include "invalidate/replay.h"
#include "invalidate/twophase.h"
#include "invalidate/writes.h"
#include "judge/observe.h"
#include "judge/verdict.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "rule/watched.h"
#include "store/entry.h"
#include "store/key.h"
#include "store/miss_reasons.h"
#include "store/spatial_refs.h"
#include "store/vary.h"

MlcTick		mlc_entry_catalogs_tick = 0;
MlcTick		mlc_entry_snapshot_tick = 0;

static bool
has_temporary_schema(void)
{
	Oid			temp;
	Oid			toast;

	GetTempNamespaceState(&temp, &toast);
	return OidIsValid(temp) && !MLC_FAULT_SKIP("results-temporary");
}

#define RECHECK(entry) ((const MlcRecheck *) &(entry)->tags[(entry)->ntags])

/* Good if the stamps can tell what this session would read. */
static MlcEntryState
judge_session(const MlcEntry *entry)
{
	if (entry->open_ended && has_temporary_schema())
		return MLC_ENTRY_TEMPORARY;
	if (mlc_writes_concern(entry->tags, entry->ntags))
		return MLC_ENTRY_OWN_WRITES;

	/*
	 * A promotion since the statement began leaves the last replayed commits
	 * unstamped.
	 */
	return (RecoveryInProgress() ? mlc_replay_catch_up() : mlc_mode_generation() != 0) ? MLC_ENTRY_GOOD : MLC_ENTRY_BEHIND;
}

static bool
clock_holds(const MlcEntry *entry)
{
	return entry->clock_len == 0 || mlc_vary_clock_holds(mlc_entry_clock(entry));
}

MlcEntryState
mlc_entry_judge(const MlcEntry *entry)
{
	MlcTick		snapshot = IsolationUsesXactSnapshot() && !MLC_FAULT_SKIP("results-snapshot") ? mlc_entry_snapshot_tick : MLC_TICK_COMMITTING;
	MlcValidation now = {0};
	MlcEntryState state;
	MlcTick		last;

	if (entry->recheck_size > 0)
		now = mlc_validated_now(entry->clock_len > 0);
	if ((state = judge_session(entry)) != MLC_ENTRY_GOOD)
		return state;
	if (!clock_holds(entry))
		return MLC_ENTRY_EXPIRED;
	last = mlc_stamps_last(entry->tags, entry->ntags);
	if (last == MLC_TICK_COMMITTING)
		mlc_twophase_sweep();
	if (entry->recheck_size > 0)
	{
		if (last > Min(entry->tick, snapshot))
			last = mlc_revalidate_judge(RECHECK(entry), entry->tags, entry->ntags, last, snapshot);
		if (last <= Min(entry->tick, snapshot))
			mlc_revalidate_verified(RECHECK(entry), now);
	}
	if (last == MLC_TICK_COMMITTING)
		return MLC_ENTRY_BUSY;
	if (last > snapshot)
		return MLC_ENTRY_OLD_SNAPSHOT;
	return last > entry->tick ? MLC_ENTRY_STALE : MLC_ENTRY_GOOD;
}

bool
mlc_entry_is_recent(const MlcEntry *entry)
{
	return mlc_revalidate_has_max_age() && entry->recheck_size > 0 && judge_session(entry) == MLC_ENTRY_GOOD &&
		(mlc_revalidate_forgives_clock(RECHECK(entry)) || clock_holds(entry)) && mlc_revalidate_forgives(RECHECK(entry), entry->tags, entry->ntags);
}

static MlcEntry *
get(MlcHash128 key)
{
	return (MlcEntry *) mlc_l1_get_stamped(key);
}

/* The entry of the first list that leads to one.  Without any, *key is that of the first which has values. */
static MlcEntry *
get_varied(MlcHash128 *key, const char *lists)
{
	MlcHash128	statement = *key;
	MlcEntry   *entry = NULL;

	for (const char *list = lists; *list && entry == NULL; list = mlc_vary_next_list(list))
	{
		MlcHash128	varied = statement;

		if (mlc_vary_key(&varied, list) && ((entry = get(varied)) != NULL || mlc_hash128_equal(*key, statement)))
			*key = varied;
	}
	Assert(entry == NULL || entry->ntags > 0);
	return entry;
}

MlcEntryState
mlc_entry_find(MlcHash128 *key, MlcEntry **entry)
{
	if ((*entry = get(*key)) != NULL && (*entry)->ntags == 0)
		*entry = get_varied(key, mlc_entry_value(*entry));
	return *entry ? mlc_entry_judge(*entry) : MLC_ENTRY_ABSENT;
}

List *
mlc_entry_settings(MlcHash128 key)
{
	const MlcEntry *lists = get(key);

	return lists && lists->ntags == 0 ? mlc_vary_names(mlc_entry_value(lists)) : NIL;
}

void
mlc_entry_prepare(void)
{
	static uint32 generation = 0;

	/* Nobody tells of DDL while the cache is off. */
	mlc_inval_plans += generation != mlc_mode_generation();
	generation = mlc_mode_generation();
	mlc_verdict_prepare();
}

void
mlc_entry_begin(MlcEntryLoad *load, MlcHash128 key)
{
	mlc_entry_prepare();
	load->key = key;
	load->generation = mlc_mode_generation();
	load->tick = IsolationUsesXactSnapshot() ? mlc_entry_snapshot_tick : mlc_stamps_now();
	load->settings = mlc_key_settings();
	load->defined = mlc_keyed_settings()->serial;
	load->open_ended = load->dry_run = false;
	load->statement = NULL;
	load->recording = mlc_observations_begin(mlc_config_obstacle);
	mlc_recording_add(MLC_NAME_SERVER, MLC_COLUMNS_ALL);
	mlc_recording_add(MLC_NAME_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL);
}

/* All that stands before a value of this length. */
static MlcEntry *
make_head(const MlcReadTag *tags, int ntags, const StringInfoData *recheck, const StringInfoData *clock, int len)
{
	Size		clock_len = clock ? MAXALIGN(clock->len) : 0;
	Size		size = offsetof(MlcEntry, tags) + ntags * sizeof(MlcReadTag) + clock_len;
	int			recheck_size = recheck && size + recheck->len + len <= mlc_l1_largest_stamped() ? recheck->len : 0;
	MlcEntry   *entry = palloc0(size + recheck_size);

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
put_lists(MlcHash128 key, MlcVary *vary, int64 saving)
{
	const MlcEntry *earlier = get(key);

	mlc_vary_add_lists(vary, earlier && earlier->ntags == 0 ? mlc_entry_value(earlier) : NULL);
	(void) mlc_l1_put_stamped(key, (text *) make_head(NULL, 0, NULL, NULL, 0), vary->list.data, vary->list.len, saving);
}

static bool
is_younger_than_catalogs(uint64 name)
{
	return mlc_stamps_read(name, MLC_COLUMNS_ALL) > mlc_entry_catalogs_tick && !MLC_FAULT_SKIP("results-catalogs");
}

bool
mlc_entry_may_load(void)
{
	return !IsTransactionBlock() || !is_younger_than_catalogs(MLC_NAME_DDL(MyDatabaseId)) ||
		!is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, InvalidOid)) || MLC_FAULT_SKIP("results-dropped");
}

bool
mlc_entry_catalogs_are_current(void)
{
	return !is_younger_than_catalogs(MLC_NAME_DDL(MyDatabaseId)) &&
		!is_younger_than_catalogs(MLC_NAME_MEMBERSHIPS) &&
		!is_younger_than_catalogs(MLC_NAME_DATABASE(MyDatabaseId)) &&
		!is_younger_than_catalogs(MLC_NAME_SERVER);
}

/* Some DDL takes no lock, so the session's catalogs may be as old as its transaction. */
static bool
has_old_catalogs(const MlcObservations *observed)
{
	bool		old = is_younger_than_catalogs(MLC_NAME_DATABASE(MyDatabaseId)) || is_younger_than_catalogs(MLC_NAME_SERVER);
	int			count;
	const uint64 *names = mlc_observations_definitions(observed, &count);
	ListCell   *lc;

	if (mlc_entry_catalogs_are_current())
		return false;
	for (int i = 0; i < count; i++)
		old |= is_younger_than_catalogs(names[i]);
	foreach(lc, observed->relations)
	{
		old |= is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, lfirst_oid(lc)));
		old |= is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, mlc_watched_root(lfirst_oid(lc))));
	}
	return old;
}

const MlcReason *
mlc_entry_store(MlcEntryLoad *load, const char *value, int len)
{
	const MlcReason *why;
	MlcVary		vary;
	MlcReadTag *tags;
	MlcEntry   *entry;
	MlcEntryState state;
	StringInfoData recheck;
	int			ntags;

	if (mlc_recording != load->recording)
		return mlc_reason(MLC_WHY_BESIDE_RECORDING);
	if (load->recording->observed->any_definition)
		mlc_observations_add_definition(MLC_NAME_DDL(MyDatabaseId));
	if (mlc_observations())
		mlc_observe_end();
	if ((why = mlc_verdict_finish(load->recording)) != NULL || (why = mlc_vary_of_load(&vary, load->recording, load->key)) != NULL)
		return why;
	if (OidIsValid(load->recording->observed->reads_hidden) && mlc_spatial_refs_is_old())
		return mlc_reason(MLC_WHY_COORDINATE_SYSTEMS);
	load->read_settings = vary.names;
	mlc_key_settings_known = false;
	if (!mlc_hash128_equal(load->settings, mlc_key_settings()))
		return mlc_reason(load->defined != mlc_keyed_settings()->serial ? MLC_WHY_LOADED_LIBRARY : MLC_WHY_CHANGES_SETTING);
	tags = mlc_recording_tags(load->recording, &ntags);
	initStringInfo(&recheck);
	if (load->statement)
	{
		if (vary.clock.len > 0 || IsolationUsesXactSnapshot())
			load->statement->began_us = mlc_validated_now(true).time_us;
		MLC_BUDGETED(mlc_revalidate_describe(&recheck, load->statement, load->recording, tags, ntags, load->tick));
		if (load->recording->refusal != NULL)
			return load->recording->refusal;
	}
	entry = make_head(tags, ntags, &recheck, &vary.clock, len);
	entry->tick = load->tick;
	entry->open_ended = load->open_ended;
	MLC_FAULT("results-before-store");

	/* Its readers find out whether a write that has overtaken it matters. */
	load->overtaken = entry->recheck_size > 0 && mlc_stamps_last(tags, ntags) > load->tick;
	state = entry->recheck_size > 0 || load->dry_run ? judge_session(entry) : mlc_entry_judge(entry);
	if (state != MLC_ENTRY_GOOD)
		return mlc_reasons_of_entry(state, tags, ntags, load->recording->observed->relations);
	if (load->dry_run)
		return VARSIZE(entry) + (Size) len > mlc_l1_largest_stamped() ? mlc_reason(MLC_WHY_TOO_LARGE) : NULL;
	if (load->generation == 0 || load->generation != mlc_mode_generation())
		return mlc_reason(MLC_WHY_SWITCHING);
	if (has_old_catalogs(load->recording->observed))
		return mlc_reason(MLC_WHY_OLD_CATALOGS);
	if (vary.list.len > 0)
		put_lists(load->key, &vary, load->saving);
	return mlc_l1_put_stamped(vary.key, (text *) entry, value, len, load->saving) ? NULL : mlc_reason(MLC_WHY_TOO_LARGE);
}
