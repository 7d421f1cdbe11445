/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/account.c
 *	  Whether maintaining a result pays, by what it has cost and saved.
 *
 * The measure is the result cache without maintenance, in which a recheck keeps
 * many results for less than a delta costs.  So an account first learns which
 * share of the reads after a write miss there.  A refresh that finds no change
 * earns only that share of a run.
 *
 * Locks: none.  Accounts lie in a table by hash, and may be lost or mixed up.
 * That costs a wrong decision, and never a wrong result.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/fault.h"
#include "base/process.h"
#include "common/pg_prng.h"
#include "queries/resultcache/incremental/account.h"
#include "utils/timestamp.h"

#define SETS 4096
#define WAYS 4

#define RECENT_READS 1024		/* at which the counts are halved */
#define CHEAP_DELTA_NS 200000	/* planning and running for a few rows */
#define COLD_START_NS 2000000	/* what empty caches add in a new session */
#define TOLERANCE 32			/* a key may lose one part in so many */
#define MAX_CREDITS 4
#define MIN_PAUSE 4
#define MAX_PAUSE 4096
#define MAX_FAILURES 5
#define LONGEST_NAP_MS 16

/* A refresh must save a quarter, since the time of a run is often known only from loads. */
#define WORTHWHILE 0.75

static MlcKeyAccount (*accounts)[WAYS];

/* This session's claim.  After FATAL it lasts until its deadline. */
static MlcKeyAccount *claimed = NULL;
static TimestampTz claimed_until;

void
mlc_account_init(void)
{
	static const MlcArea area = {
		.name = "mlcache maintained results",
		.on_demand = sizeof(MlcKeyAccount) * SETS * WAYS,
		.memory = (void **) &accounts
	};

	mlc_area_want(&area);
}

static MlcKeyAccount *
find_in_set(MlcKeyAccount *set, uint32 id)
{
	for (int way = 0; way < WAYS; way++)
	{
		if (set[way].id == id)
			return &set[way];
	}
	return NULL;
}

MlcKeyAccount *
mlc_account_find(uint32 id)
{
	Assert(id != 0);
	return find_in_set(accounts[id % SETS], id);
}

MlcKeyAccount *
mlc_account_open(uint32 id)
{
	MlcKeyAccount *set = accounts[id % SETS];
	MlcKeyAccount *account = find_in_set(set, id);

	if (account != NULL)
		return account;
	account = find_in_set(set, 0);
	if (account == NULL)
		account = &set[pg_prng_uint32(&pg_global_prng_state) % WAYS];
	memset(account, 0, sizeof(*account));
	account->id = id;
	return account;
}

bool
mlc_account_is_paused(MlcKeyAccount *account)
{
	uint32		pause = account->pause;

	account->misses++;
	if (pause > 0)
		account->pause = pause - 1;
	return pause > 0;
}

void
mlc_account_read(MlcKeyAccount *account, uint64 written_at, bool has_missed)
{
	/* Without a write, a maintained result would be a plain hit too. */
	if (!has_missed && written_at == account->written_at)
		return;
	account->written_at = written_at;
	if (account->reads >= RECENT_READS)
	{
		account->reads /= 2;
		account->misses /= 2;
	}
	account->reads++;
	if (has_missed)
		(void) mlc_account_is_paused(account);
}

/* What a read costs on average without maintenance.  A new account assumes that all miss. */
static int64
mean_cost(const MlcKeyAccount *account, int64 plain)
{
	return (int64) ((double) plain * (account->misses + 1.0) / (account->reads + 1.0));
}

bool
mlc_account_wants(const MlcKeyAccount *account, int64 plain)
{
	if (MLC_FAULT_SKIP("delta-account"))
		return true;
	if (account->pause > 0 || account->misses == 0)
		return false;
	return mean_cost(account, plain) > CHEAP_DELTA_NS;
}

/* Rechecks know a list's LIMIT and deltas do not, so deltas take over only where most fail. */
bool
mlc_account_wants_list(const MlcKeyAccount *account)
{
	if (MLC_FAULT_SKIP("delta-account"))
		return true;
	return account->has_repeated && 2 * account->misses >= account->reads;
}

/* How far the balance may go below zero. */
static int64
credit(int64 plain)
{
	return plain / 2 + COLD_START_NS;
}

static int64
balance_after(const MlcKeyAccount *account, int64 earned, int64 cost)
{
	if (MLC_FAULT_SKIP("delta-account"))
		return 0;
	return account->balance + (int64) (WORTHWHILE * (double) earned) - cost;
}

bool
mlc_account_affords_load(const MlcKeyAccount *account, int64 plain, int64 spent)
{
	return balance_after(account, mean_cost(account, plain), spent + plain) > -credit(plain);
}

bool
mlc_account_book(MlcKeyAccount *account, int64 plain, int64 cost, bool has_changed)
{
	int64		earned = plain;
	int64		balance;

	if (!has_changed)
		earned = mean_cost(account, plain);
	balance = balance_after(account, earned, cost);

	/* The balance is capped, so that old savings do not hide new losses. */
	if (balance >= MAX_CREDITS * credit(plain))
	{
		balance = MAX_CREDITS * credit(plain);
		account->failures = 0;
	}
	account->balance = balance;
	return balance > -credit(plain);
}

bool
mlc_account_book_loss(MlcKeyAccount *account, int64 plain, int64 cost)
{
	account->balance = balance_after(account, 0, cost);
	return account->balance > -credit(plain);
}

bool
mlc_account_claim(MlcKeyAccount *account, TimestampTz until)
{
	if (claimed == account || MLC_FAULT_SKIP("delta-claim"))
		return true;
	if (Max(account->busy_until, account->loading_until) > GetCurrentTimestamp())
		return false;
	account->busy_until = claimed_until = until;
	claimed = account;
	MLC_FAULT("delta-claimed");
	return true;
}

void
mlc_account_release(void)
{
	if (claimed != NULL && claimed->busy_until == claimed_until)
		claimed->busy_until = 0;
	claimed = NULL;
}

bool
mlc_account_await(const MlcKeyAccount *account, TimestampTz deadline)
{
	for (long nap = 1;; nap = Min(2 * nap, LONGEST_NAP_MS))
	{
		TimestampTz now = GetCurrentTimestamp();

		/* A load takes longer than the run that we could begin now. */
		if (now >= deadline || account->loading_until > now || account->pause > 0)
			return false;
		if (account->busy_until <= now)
			return true;
		mlc_process_nap(nap);
	}
}

void
mlc_account_pause(MlcKeyAccount *account, int64 plain, int64 lost, MlcReasonCode why)
{
	int			failures = account->failures;
	int64		pause = (MIN_PAUSE + TOLERANCE * Max(lost, 0) / Max(plain, 1)) << failures;

	account->obstacle = why;
	account->balance = 0;
	account->loading_until = 0;
	if (MLC_FAULT_SKIP("delta-account"))
		return;
	account->pause = (uint32) Min(pause, MAX_PAUSE);
	account->failures = (uint8) Min(failures + 1, MAX_FAILURES);
}
