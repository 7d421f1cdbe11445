/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/maintain.c
 *	  Decides what becomes of a slow result that writes have outdated.
 *
 * A maintained result takes a delta, or is loaded again if that fails.  Any other
 * becomes a maintained one by a load, once its account asks for that.  See the
 * README in this folder.
 *
 * Must not: raise an error that the statement would not raise.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/deadline.h"
#include "base/fault.h"
#include "base/timelimit.h"
#include "common/hashfn.h"
#include "l1/l1.h"
#include "queries/resultcache/incremental/account.h"
#include "queries/resultcache/incremental/advice.h"
#include "queries/resultcache/incremental/maintain.h"
#include "queries/resultcache/incremental/refresh.h"
#include "queries/resultcache/incremental/sort_keys.h"
#include "queries/resultcache/incremental/state.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/shared/parallel.h"
#include "utils/datum.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define SLOW_NS 1000000

/* Advice is renewed after so many misses of a shape, and takes one part in so many of their time. */
#define ADVISE_EVERY 16
#define ADVICE_SHARE 200
#define ADVICE_PLANS 4			/* that a forecast usually makes */

/* An attempt may take so many times as long as a run, and this much more on a busy machine. */
#define DELTA_RUNS 1
#define LOAD_RUNS 4
#define SPARE_MS 200

/* A failed attempt and the run after it must leave this share of each timeout unused. */
#define TIMEOUT_RESERVE 0.3

bool		mlc_result_incremental = false;

void
mlc_maintain_define_setting(void)
{
	DefineCustomBoolVariable("mlcache.result_incremental",
							 "Lets the result cache apply written rows to slow results, "
							 "instead of running their statements again.",
							 "Results stay exact. Rows that tie in their order may change places.",
							 &mlc_result_incremental, false,
							 PGC_USERSET, 0, NULL, NULL, NULL);
}

bool
mlc_maintain_is_slow(int64 running_ns)
{
	if (MLC_FAULT_SKIP("delta-account"))
		return true;
	return running_ns >= SLOW_NS;
}

/* ---- attempts ---- */

/* Returns when an attempt that may take so many runs must end. */
static TimestampTz
deadline_for(const MlcMaintenance *work, int runs)
{
	int64		run_ms = mlc_tuples_of(work->entry)->elapsed_ms;
	int64		allowed_ms = runs * run_ms + SPARE_MS;
	TimestampTz now = GetCurrentTimestamp();
	int64		left_ms = mlc_timelimit_spare_ms(TIMEOUT_RESERVE) - run_ms;

	if (!mlc_deadline_applies("delta"))
		allowed_ms = (int64) SECS_PER_HOUR * 1000;
	return TimestampTzPlusMilliseconds(now, Min(allowed_ms, left_ms));
}

static bool
has_time_for_load(const MlcMaintenance *work, TimestampTz deadline)
{
	int64		likely_ms = (int64) mlc_tuples_of(work->entry)->elapsed_ms * 3 / 2;

	return TimestampDifferenceMilliseconds(GetCurrentTimestamp(), deadline) > likely_ms;
}

/* Is the transaction's snapshot older than this entry?  Then it must not replace the entry. */
static bool
is_behind(const MlcEntry *entry)
{
	return IsolationUsesXactSnapshot() && mlc_entry_snapshot_tick < entry->tick;
}

/* The CPU time of this process and its past workers. */
static int64
cpu_ns(void)
{
	return mlc_clock_cpu_ns() + (int64) pg_atomic_read_u64(&mlc_parallel_sums()->cpu_ns);
}

/* Runs a refresh in memory of its own, and takes over its result.  Returns why it has failed. */
static MlcReasonCode
try_refresh(MlcMaintenance *work, MlcRefresh *refresh, void (*kind) (void *), TimestampTz deadline)
{
	MemoryContext memory = AllocSetContextCreate(CurrentMemoryContext, "mlcache refresh",
												 ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(memory);
	int64		began = cpu_ns();
	MlcReasonCode failure;

	refresh->client = work->client;
	refresh->statement = work->statement;
	refresh->previous = work->entry;
	refresh->is_private = is_behind(work->entry);
	refresh->saving = work->plain_ns;
	refresh->began_us = mlc_clock_us();
	failure = mlc_attempt(&work->client, refresh->account, deadline, kind, refresh);
	MemoryContextSwitchTo(old);
	if (failure == MLC_WHY_NONE && refresh->result != NULL)
	{
		Datum		copy = datumCopy(PointerGetDatum(refresh->result), false, -1);
		bool		has_moved = !mlc_hash128_equal(work->key, refresh->result_key);

		/* Other plans may vary by other settings.  Nobody should find both. */
		if (has_moved && !refresh->is_private)
			mlc_l1_drop_stamped(work->key);
		work->entry = (MlcEntry *) DatumGetPointer(copy);
		work->key = refresh->result_key;
		work->is_refreshed = true;
		mlc_validated_release(!refresh->is_private);
	}
	MemoryContextDelete(memory);
	work->spent_ns += cpu_ns() - began;
	if (failure == MLC_WHY_NONE && refresh->has_cut)
		return MLC_WHY_DELTA_TIES;
	return failure;
}

static void
give_up(MlcMaintenance *work, MlcKeyAccount *account, int64 lost_ns, MlcReasonCode why)
{
	mlc_account_pause(account, work->plain_ns, lost_ns, why);
	work->obstacle = why;
}

/* Makes this session the one that loads the state.  Returns the deadline, or 0 not to load. */
static TimestampTz
claim_load(MlcMaintenance *work, MlcKeyAccount *account)
{
	TimestampTz deadline = deadline_for(work, LOAD_RUNS);
	TimestampTz claimed = account->loading_until;

	if (MLC_FAULT_SKIP("delta-account"))
		claimed = 0;
	if (claimed > GetCurrentTimestamp() || is_behind(work->entry))
		work->forbids_load = true;
	else if (claimed != 0)
	{
		/* That load was cancelled, perhaps by a timeout of the client. */
		give_up(work, account, work->plain_ns, MLC_WHY_DELTA_TIME);
	}
	else if (!has_time_for_load(work, deadline))
		give_up(work, account, 0, MLC_WHY_DELTA_TIME);
	else
	{
		account->loading_until = deadline;
		return deadline;
	}
	return 0;
}

/* Loads the state and the result from the tables.  Returns true if that has taken time in vain. */
static bool
load_state(MlcMaintenance *work, MlcKeyAccount *account, bool may_list)
{
	MlcRefresh	refresh = {
		.account_id = account->id,
		.may_aggregate = !account->is_list,
		.may_list = may_list
	};
	TimestampTz deadline;
	MlcReasonCode failure;

	if (!refresh.may_aggregate && !may_list)
		return false;
	deadline = claim_load(work, account);
	if (deadline == 0)
		return false;
	failure = try_refresh(work, &refresh, mlc_refresh_by_load, deadline);
	account->loading_until = 0;
	work->has_loaded = work->is_refreshed;
	if (refresh.is_list || failure == MLC_WHY_DELTA_SIZE)
		account->is_list = true;
	if (refresh.may_aggregate && refresh.is_list)
		work->obstacle = account->obstacle = refresh.obstacle;

	/* The state is stored, and will serve once the tie is gone. */
	if (failure == MLC_WHY_DELTA_TIES)
	{
		work->obstacle = account->obstacle = failure;
		return false;
	}
	if (failure != MLC_WHY_NONE)
		give_up(work, account, work->spent_ns, failure);
	else if (!work->is_refreshed && may_list)
		give_up(work, account, work->spent_ns, account->obstacle);
	return !work->is_refreshed && (failure != MLC_WHY_NONE || refresh.has_planned);
}

/* ---- a maintained result ---- */

/* Tries a delta, and sets the obstacle if that fails.  False if this session cannot use the state. */
static bool
try_delta(MlcMaintenance *work, MlcRefresh *refresh)
{
	MlcEntryState state = mlc_entry_find_varied(mlc_state_key(work->statement), &refresh->state);

	if (mlc_entry_is_unusable(state))
		return false;
	if (state == MLC_ENTRY_GOOD)
		work->obstacle = try_refresh(work, refresh, mlc_refresh_by_delta,
									 deadline_for(work, DELTA_RUNS));
	else if (state == MLC_ENTRY_ABSENT)
		work->obstacle = MLC_WHY_EVICTED;
	else if (state == MLC_ENTRY_EXPIRED)
		work->obstacle = MLC_WHY_DELTA_CLOCK;
	else
		work->obstacle = MLC_WHY_DELTA_GAP;
	if (refresh->state.entry != NULL)
		pfree(refresh->state.entry);
	return true;
}

static void
refresh_from_state(MlcMaintenance *work, MlcKeyAccount *account)
{
	const MlcRefresh fresh = {.account_id = account->id,.account = account};
	TimestampTz wait_until = deadline_for(work, DELTA_RUNS);
	MlcReasonCode why = MLC_WHY_DELTA_COST;
	MlcRefresh	refresh;

	/* Another session's large delta leaves us a state that needs a small one. */
	do
	{
		refresh = fresh;
		if (!try_delta(work, &refresh))
		{
			work->forbids_load = true;
			return;
		}
	} while (work->obstacle == MLC_WHY_DELTA_BUSY && mlc_account_await(account, wait_until));

	/* The state will do once the WAL reader or that session is done. */
	if (work->obstacle == MLC_WHY_CATCHING_UP || work->obstacle == MLC_WHY_DELTA_BUSY)
		work->forbids_load = true;
	else if (!work->is_refreshed && work->obstacle != MLC_WHY_DELTA_TIES)
	{
		why = work->obstacle;
		if (is_behind(work->entry) ||
			mlc_account_affords_load(account, work->plain_ns, work->spent_ns))
			(void) load_state(work, account, true);
		else
			give_up(work, account, work->plain_ns / 4, why);
	}
	if (work->obstacle == MLC_WHY_DELTA_TIES)
	{
		account->obstacle = MLC_WHY_DELTA_TIES;
		if (!mlc_account_book_loss(account, work->plain_ns, work->spent_ns))
			give_up(work, account, work->plain_ns / 2, MLC_WHY_DELTA_TIES);
	}
	else if (work->is_refreshed &&
			 !mlc_account_book(account, work->plain_ns, work->spent_ns, refresh.has_changed))
		mlc_account_pause(account, work->plain_ns, work->plain_ns / 2, why);
}

/* Keeps a claim until the load after a failed delta, which others should not compute either. */
static void
continue_maintenance(MlcMaintenance *work, MlcKeyAccount *account)
{
	PG_TRY();
	{
		refresh_from_state(work, account);
	}
	PG_CATCH();
	{
		mlc_account_release();
		PG_RE_THROW();
	}
	PG_END_TRY();
	mlc_account_release();
}

/* ---- any other ---- */

/* Notes whether the entry's load was in vain, having given the rows of the one before. */
static void
note_rows(MlcKeyAccount *account, const MlcEntry *entry)
{
	const MlcTuples *rows = mlc_tuples_of(entry);
	uint32		hash;

	if (account->loaded_at == entry->tick)
		return;
	hash = hash_bytes((const unsigned char *) rows + rows->first_row,
					  rows->end_of_rows - rows->first_row);
	account->has_repeated = hash == account->rows_hash;
	account->rows_hash = hash;
	account->loaded_at = entry->tick;
}

/* Sessions with the setting off have an account of their own, for advice. */
static MlcKeyAccount *
account_of_shape(const MlcMaintenance *work)
{
	return mlc_account_open(murmurhash32((uint32) work->shape + mlc_result_incremental) | 1);
}

/* What has kept one key from beginning is likely to keep the others of its shape. */
static void
begin_maintenance(MlcMaintenance *work, MlcKeyAccount *account)
{
	MlcKeyAccount *shape = account_of_shape(work);
	bool		is_list = account->is_list;

	if (mlc_account_is_paused(shape) && shape->is_list == is_list)
		work->obstacle = shape->obstacle;
	else if (load_state(work, account, mlc_account_wants_list(account)))
	{
		mlc_account_pause(shape, work->plain_ns, work->spent_ns, work->obstacle);
		shape->is_list = is_list;
	}
	else if (work->is_refreshed)
		shape->failures = 0;
}

static void
consider_maintenance(MlcMaintenance *work, MlcKeyAccount *account)
{
	note_rows(account, work->entry);
	work->obstacle = account->obstacle;
	if (mlc_tuples_of(work->entry)->has_span)
		work->obstacle = MLC_WHY_DELTA_CLOCK;
	else if (!mlc_account_wants(account, work->plain_ns))
		return;
	else if (account->obstacle == MLC_WHY_DELTA_TIES)
	{
		/* A plain load has replaced the result, and left the state. */
		continue_maintenance(work, account);
	}
	else
		begin_maintenance(work, account);
}

static void
consider_advice(MlcMaintenance *work)
{
	const MlcTuples *rows = mlc_tuples_of(work->entry);
	MlcKeyAccount *shape = account_of_shape(work);
	MlcRefresh	forecast = {.may_aggregate = true};

	if (rows->has_span || !has_time_for_load(work, deadline_for(work, LOAD_RUNS)))
		return;

	/*
	 * Nobody has asked for advice, so the misses must first have cost more
	 * than its plans.
	 */
	if (!mlc_account_is_paused(shape) &&
		shape->misses * rows->running_ns >= ADVICE_PLANS * rows->planning_ns)
	{
		shape->pause = ADVISE_EVERY;
		(void) try_refresh(work, &forecast, mlc_refresh_forecast, deadline_for(work, 0));
		shape->would_help = forecast.would_help;
		shape->pause = Max(ADVISE_EVERY, ADVICE_SHARE * work->spent_ns / Max(work->plain_ns, SLOW_NS));
	}
	if (shape->would_help)
		work->offer = MLC_WHY_OUTDATED_MAINTAINABLE;
}

static void
consider_plain_entry(MlcMaintenance *work, MlcKeyAccount *account)
{
	if (work->state == MLC_ENTRY_STALE)
		work->offer = mlc_advice_for_rows(work->entry);
	if (work->offer == MLC_WHY_OUTDATED_ON_STANDBY)
		return;
	if (mlc_result_incremental)
		consider_maintenance(work, account);
	else if (work->state == MLC_ENTRY_STALE && work->offer == MLC_WHY_NONE)
		consider_advice(work);
}

/* ---- a lookup ---- */

/* Do the commits of others stand between the entry and this reader? */
static bool
is_outdated(MlcEntryState state, bool is_maintained)
{
	if (MLC_FAULT_SKIP("delta-account") && state == MLC_ENTRY_GOOD)
		return !is_maintained;

	/* An entry that needs the exact time is always found expired. */
	if (state == MLC_ENTRY_EXPIRED)
		return is_maintained;
	return state == MLC_ENTRY_STALE || state == MLC_ENTRY_BUSY || state == MLC_ENTRY_OLD_SNAPSHOT;
}

void
mlc_maintain(MlcMaintenance *work)
{
	uint32		id = mlc_tuples_of(work->entry)->account;
	bool		is_maintained = id != 0;
	bool		has_missed = is_outdated(work->state, is_maintained);
	MlcKeyAccount *account;

	if (!is_maintained)
		id = Max((uint32) work->key.high, 1);
	account = mlc_account_find(id);
	if (account != NULL && account->pause > 0)
		is_maintained = false;
	if (account != NULL && !is_maintained)
		mlc_account_read(account, mlc_advice_last_write(work->entry), has_missed);
	if (!has_missed || !mlc_entry_may_load() || !mlc_config_apply())
		return;

	/*
	 * This client hears of each subtransaction, at a moment when an attempt
	 * cannot end.
	 */
	if (client_min_messages <= DEBUG5)
		return;
	if (account == NULL)
		account = mlc_account_open(id);

	if (is_maintained)
		continue_maintenance(work, account);
	else if (!mlc_revalidate_has_max_age())
		consider_plain_entry(work, account);
	if (work->obstacle == MLC_WHY_DELTA_TIES)
		work->obstacle_names = mlc_sort_keys_advice(work->client.query);
}
