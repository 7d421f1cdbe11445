/*-------------------------------------------------------------------------
 *
 * results/entry.c
 *	  Entries in L1 that are kept true by stamps: when one may be stored, and when served.
 *
 * Which custom settings a load reads is known only once it has run.  Its key then leads to a
 * list of their names, as HTTP's Vary does, and the entry lies under a key with their values.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "record/reader.h"
#include "results/config.h"
#include "results/entry.h"
#include "results/key.h"
#include "results/literals.h"
#include "results/mode.h"
#include "results/prepared.h"
#include "results/replay.h"
#include "results/writes.h"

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
	if ((entry->open_ended && has_temporary_schema()) || mlc_writes_concern(entry->tags, entry->ntags))
		return MLC_ENTRY_OWN_VIEW;

	/*
	 * A promotion since the statement began leaves the last replayed commits
	 * unstamped.
	 */
	return (RecoveryInProgress() ? mlc_replay_catch_up() : mlc_mode_generation() != 0) ? MLC_ENTRY_GOOD : MLC_ENTRY_BUSY;
}

MlcEntryState
mlc_entry_judge(const MlcEntry *entry)
{
	MlcTick		snapshot = IsolationUsesXactSnapshot() && !MLC_FAULT_SKIP("results-snapshot") ? mlc_entry_snapshot_tick : MLC_TICK_COMMITTING;
	MlcVerified now = {0};
	MlcEntryState state;
	MlcTick		last;

	if (entry->recheck_size > 0)
		now = mlc_verified_now();
	if ((state = judge_session(entry)) != MLC_ENTRY_GOOD)
		return state;
	last = mlc_stamps_last(entry->tags, entry->ntags);
	if (last == MLC_TICK_COMMITTING)
		mlc_prepared_sweep();
	if (entry->recheck_size > 0)
	{
		if (last > Min(entry->tick, snapshot))
			last = mlc_recheck_judge(RECHECK(entry), entry->tags, entry->ntags, last, snapshot);
		if (last <= Min(entry->tick, snapshot))
			mlc_recheck_verified(RECHECK(entry), now);
	}
	if (last == MLC_TICK_COMMITTING)
		return MLC_ENTRY_BUSY;
	if (last > snapshot)
		return MLC_ENTRY_OWN_VIEW;
	return last > entry->tick ? MLC_ENTRY_STALE : MLC_ENTRY_GOOD;
}

bool
mlc_entry_is_recent(const MlcEntry *entry)
{
	return mlc_recheck_has_max_age() && entry->recheck_size > 0 && judge_session(entry) == MLC_ENTRY_GOOD &&
		mlc_recheck_forgives(RECHECK(entry), entry->tags, entry->ntags);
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

MlcEntryState
mlc_entry_find(MlcHash128 *key, MlcEntry **entry)
{
	if ((*entry = get(*key)) != NULL && (*entry)->ntags == 0)
		*entry = get(*key = mlc_key_vary(*key, mlc_entry_value(*entry)));
	return *entry ? mlc_entry_judge(*entry) : MLC_ENTRY_ABSENT;
}

void
mlc_entry_begin(MlcEntryLoad *load, MlcHash128 key)
{
	load->key = key;
	load->generation = mlc_mode_generation();
	load->tick = IsolationUsesXactSnapshot() ? mlc_entry_snapshot_tick : mlc_stamps_now();
	load->settings = mlc_key_settings();
	load->open_ended = false;
	load->statement = NULL;
	load->recording = mlc_recording_begin_stamped(mlc_config_obstacle);
	mlc_recording_add(MLC_NAME_SERVER, MLC_COLUMNS_ALL);
	mlc_recording_add(MLC_NAME_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL);
}

static MlcEntry *
make_entry(const MlcReadTag *tags, int ntags, const StringInfoData *recheck, const char *value, int len)
{
	Size		size = offsetof(MlcEntry, tags) + ntags * sizeof(MlcReadTag) + len;
	int			recheck_size = recheck && size + recheck->len <= mlc_l1_largest_stamped() ? recheck->len : 0;
	MlcEntry   *entry = palloc0(size + recheck_size);

	SET_VARSIZE(entry, size + recheck_size);
	entry->recheck_size = recheck_size;
	if (recheck_size > 0)
		memcpy(&entry->tags[ntags], recheck->data, recheck_size);
	for (; entry->ntags < ntags; entry->ntags++)
		entry->tags[entry->ntags] = tags[entry->ntags];
	memcpy(mlc_entry_value(entry), value, len);
	return entry;
}

/* Stores the names of the settings, and returns the key with their values. */
static MlcHash128
vary(MlcHash128 key, List *settings, int64 saving)
{
	StringInfoData names;

	initStringInfo(&names);
	foreach_ptr(char, name, settings)
		appendBinaryStringInfo(&names, name, (int) strlen(name) + 1);
	(void) mlc_l1_put_stamped(key, (text *) make_entry(NULL, 0, NULL, names.data, names.len + 1), saving);
	return mlc_key_vary(key, names.data);
}

/* Some DDL takes no lock, so the session's catalogs may be as old as its transaction. */
static bool
has_old_catalogs(void)
{
	const MlcReadTag tags[] = {
		{MLC_NAME_DDL(MyDatabaseId), MLC_COLUMNS_ALL}, {MLC_NAME_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL},
		{MLC_NAME_SERVER, MLC_COLUMNS_ALL}
	};

	return mlc_stamps_last(tags, lengthof(tags)) > mlc_entry_catalogs_tick && !MLC_FAULT_SKIP("results-catalogs");
}

const char *
mlc_entry_store(MlcEntryLoad *load, const char *value, int len)
{
	List	   *settings = mlc_reader_learned(load->recording->reader);
	const char *why = load->recording->refusal;
	MlcReadTag *tags;
	MlcEntry   *entry;
	StringInfoData recheck;
	int			ntags;

	if (why != NULL)
		return why;
	if (load->recording->has_workers && load->recording->runs_code)
		return "Its parallel workers may run functions whose reads are not seen.";
	if (load->open_ended && !mlc_literals_are_current() && !MLC_FAULT_SKIP("results-literals"))
		return "The functions of its session were planned under another time zone or format.";
	mlc_key_settings_known = false;
	if (!mlc_hash128_equal(load->settings, mlc_key_settings()))
		return "It has loaded a library that has settings, or a setting has changed.";
	tags = mlc_recording_tags(load->recording, &ntags);
	initStringInfo(&recheck);
	if (load->statement)
		mlc_recheck_describe(&recheck, load->statement, load->recording, tags, ntags, load->tick);
	entry = make_entry(tags, ntags, &recheck, value, len);
	entry->tick = load->tick;
	entry->open_ended = load->open_ended;
	MLC_FAULT("results-before-store");

	/* Its readers find out whether a write that has overtaken it matters. */
	if (entry->recheck_size > 0)
		(void) mlc_stamps_last(tags, ntags);
	if ((why = mlc_entry_reason(entry->recheck_size > 0 ? judge_session(entry) : mlc_entry_judge(entry))) != NULL)
		return why;
	if (has_old_catalogs() || load->generation == 0 || load->generation != mlc_mode_generation())
		return "The schema was being changed.";
	return mlc_l1_put_stamped(settings ? vary(load->key, settings, load->saving) : load->key, (text *) entry, load->saving) ? NULL : MLC_TOO_LARGE;
}
