/*-------------------------------------------------------------------------
 *
 * results/entry.c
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
#include "l1/l1.h"
#include "miscadmin.h"
#include "record/notes.h"
#include "record/observe.h"
#include "record/plugin.h"
#include "results/config.h"
#include "results/entry.h"
#include "results/key.h"
#include "results/mode.h"
#include "results/prepared.h"
#include "results/replay.h"
#include "results/vary.h"
#include "results/writes.h"
#include "rule/watched.h"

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

/* Reads all stamps even after a bad one, so that each is exact for the next load. */
static MlcTick
last_write(const MlcReadTag *tags, int ntags)
{
	MlcTick		last = 0;

	for (int i = 0; i < ntags; i++)
	{
		MlcTick		tick = mlc_stamps_read(tags[i].name, tags[i].columns);

		last = Max(last, tick);
	}
	if (last == MLC_TICK_COMMITTING)
		mlc_prepared_sweep();
	return last;
}

MlcEntryState
mlc_entry_judge(const MlcEntry *entry)
{
	MlcTick		last;

	if ((entry->open_ended && has_temporary_schema()) || mlc_writes_concern(entry->tags, entry->ntags))
		return MLC_ENTRY_OWN_VIEW;

	/*
	 * A promotion since the statement began leaves the last replayed commits
	 * unstamped.
	 */
	if (RecoveryInProgress() ? !mlc_replay_catch_up() : mlc_mode_generation() == 0)
		return MLC_ENTRY_BUSY;
	last = last_write(entry->tags, entry->ntags);
	if (last == MLC_TICK_COMMITTING)
		return MLC_ENTRY_BUSY;
	if (IsolationUsesXactSnapshot() && last > mlc_entry_snapshot_tick && !MLC_FAULT_SKIP("results-snapshot"))
		return MLC_ENTRY_OWN_VIEW;
	return last > entry->tick ? MLC_ENTRY_STALE : MLC_ENTRY_GOOD;
}

const char *
mlc_entry_reason(MlcEntryState state)
{
	if (state == MLC_ENTRY_OWN_VIEW)
		return "Its session has written, keeps an older snapshot or has temporary objects.";
	return state == MLC_ENTRY_GOOD ? NULL : "What it read was being changed.";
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
	MlcEntryState state;

	if ((*entry = get(*key)) != NULL && (*entry)->ntags == 0)
		*entry = get_varied(key, mlc_entry_value(*entry));
	if (*entry == NULL)
		return MLC_ENTRY_ABSENT;
	state = mlc_entry_judge(*entry);
	return state == MLC_ENTRY_GOOD && (*entry)->clock_len > 0 && !mlc_vary_clock_holds(mlc_entry_clock(*entry)) ? MLC_ENTRY_STALE : state;
}

void
mlc_entry_prepare(void)
{
	static uint32 generation = 0;

	/* Nobody tells of DDL while the cache is off. */
	mlc_inval_plans += generation != mlc_mode_generation();
	generation = mlc_mode_generation();
	mlc_notes_wanted = true;
	mlc_plugin_install();
}

void
mlc_entry_begin(MlcEntryLoad *load, MlcHash128 key)
{
	mlc_entry_prepare();
	load->key = key;
	load->generation = mlc_mode_generation();
	load->tick = IsolationUsesXactSnapshot() ? mlc_entry_snapshot_tick : mlc_stamps_now();
	load->settings = mlc_key_settings();
	load->open_ended = false;
	load->recording = mlc_observed_begin(mlc_config_obstacle);
	mlc_recording_add(MLC_NAME_SERVER, MLC_COLUMNS_ALL);
	mlc_recording_add(MLC_NAME_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL);
}

static MlcEntry *
make_entry(const MlcReadTag *tags, int ntags, const StringInfoData *clock, const char *value, int len)
{
	Size		clock_len = clock ? MAXALIGN(clock->len) : 0;
	Size		size = offsetof(MlcEntry, tags) + ntags * sizeof(MlcReadTag) + clock_len + len;
	MlcEntry   *entry = palloc0(size);

	SET_VARSIZE(entry, size);
	for (; entry->ntags < ntags; entry->ntags++)
		entry->tags[entry->ntags] = tags[entry->ntags];
	entry->clock_len = clock_len;
	if (clock)
		memcpy(mlc_entry_clock(entry), clock->data, clock->len);
	memcpy(mlc_entry_value(entry), value, len);
	return entry;
}

/* Makes the statement's own key lead to that of the entry. */
static void
put_lists(MlcHash128 key, MlcVary *vary)
{
	const MlcEntry *earlier = get(key);

	mlc_vary_add_lists(vary, earlier && earlier->ntags == 0 ? mlc_entry_value(earlier) : NULL);
	(void) mlc_l1_put_stamped(key, (text *) make_entry(NULL, 0, NULL, vary->list.data, vary->list.len));
}

static bool
is_younger_than_catalogs(uint64 name)
{
	const MlcReadTag tag = {name, MLC_COLUMNS_ALL};

	return last_write(&tag, 1) > mlc_entry_catalogs_tick && !MLC_FAULT_SKIP("results-catalogs");
}

bool
mlc_entry_may_load(void)
{
	return !IsTransactionBlock() || !is_younger_than_catalogs(MLC_NAME_DDL(MyDatabaseId)) ||
		!is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, InvalidOid)) || MLC_FAULT_SKIP("results-dropped");
}

/* Some DDL takes no lock, so the session's catalogs may be as old as its transaction. */
static bool
has_old_catalogs(const MlcObserved *observed)
{
	bool		old = is_younger_than_catalogs(MLC_NAME_DATABASE(MyDatabaseId)) || is_younger_than_catalogs(MLC_NAME_SERVER);
	int			count;
	const uint64 *names = mlc_observed_definitions(observed, &count);
	ListCell   *lc;

	for (int i = 0; i < count; i++)
		old |= is_younger_than_catalogs(names[i]);
	foreach(lc, is_younger_than_catalogs(MLC_NAME_DDL(MyDatabaseId)) ? observed->relations : NIL)
	{
		old |= is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, lfirst_oid(lc)));
		old |= is_younger_than_catalogs(mlc_readtag_altered(MyDatabaseId, mlc_watched_root(lfirst_oid(lc))));
	}
	return old;
}

const char *
mlc_entry_store(MlcEntryLoad *load, const char *value, int len)
{
	const char *why;
	MlcVary		vary;
	MlcReadTag *tags;
	MlcEntry   *entry;
	int			ntags;

	if (mlc_recording != load->recording)
		return "It ran beside a recording.";
	if (mlc_observed())
		mlc_observe_end();
	if ((why = load->recording->refusal) != NULL || (why = mlc_vary_of_load(&vary, load->recording, load->key)) != NULL)
		return why;
	if (load->recording->runs_code && mlc_plugin_is_displaced())
		return "Its session has loaded another plugin of PL/pgSQL.";
	load->read_settings = vary.names;
	mlc_key_settings_known = false;
	if (!mlc_hash128_equal(load->settings, mlc_key_settings()))
		return "It has loaded a library that has settings, or a setting has changed.";
	tags = mlc_recording_tags(load->recording, &ntags);
	entry = make_entry(tags, ntags, &vary.clock, value, len);
	entry->tick = load->tick;
	entry->open_ended = load->open_ended;
	MLC_FAULT("results-before-store");
	if ((why = mlc_entry_reason(mlc_entry_judge(entry))) != NULL)
		return why;
	if (has_old_catalogs(load->recording->observed) || load->generation == 0 || load->generation != mlc_mode_generation())
		return "The schema was being changed.";
	if (vary.list.len > 0)
		put_lists(load->key, &vary);
	return mlc_l1_put_stamped(vary.key, (text *) entry) ? NULL : MLC_TOO_LARGE;
}
