/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/admission.c
 *	  Whether a miss is worth a load, by what its shape has cost and saved.
 *
 * Each shape has an account.  Hits pay in what they save, lookups and loads take out what they
 * cost beyond a plain run, and an overdrawn shape loads nothing.  A slow miss also pays in a 100th
 * of a plain run.  That bounds what a shape without hits can lose, and lets it go on trying.
 *
 * A slow shape that has never saved time is on trial, and loses its credit after a few loads.
 *
 * A key is loaded when it comes for the second time.  It is loaded at once only if the shape's
 * new keys tend to repeat, however much its old ones earn.
 *
 * Locks: none.  A lost update costs a wrong decision, and never a wrong result.
 *
 * Must not: call into the server, even by Assert().  A test links this file alone.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "queries/resultcache/stats/admission.h"

/* Times, in nanoseconds. */
#define US INT64CONST(1000)
#define SLOW_RUN (1000 * US)
#define LOOKUP_COST US
#define MAX_HIT_COST (10 * US)
#define MIN_RECORDING_COST (4 * US)
#define COLD_START (2000 * US)	/* what empty caches add to a first run */

#define TOLERANCE 100			/* a slow shape may lose one part in so many */
#define MIN_OVERHEAD 20			/* a load adds at least one part in so many */
#define COLLECT_EVERY 8			/* misses between two readings of the savings */
#define CONTROL_EVERY 8			/* one in so many new keys always waits */
#define RECENT_KEYS 32			/* waiting keys at which the counts are halved */
#define MIN_TRIAL 2				/* reloads; fewer do not tell what they cost */
#define MAX_TRIAL 9
#define MAX_FAILURES 8			/* further ones do not lengthen the pause */

/* Estimates a plain run; 0 if unknown.  A load does more, so its time is an upper bound. */
static int64
plain_time(const MlcRunCosts *costs)
{
	int64		plain = costs->plain.time;
	int64		load = costs->load.time;

	if (plain == 0)
		return load;
	if (load == 0)
		return plain;
	return Min(load, plain);
}

/*
 * What a load costs beyond a plain run.  The two estimates may be of different keys
 * and moments, so a difference below that of the simplest loads is not believed.
 */
static int64
load_overhead(const MlcRunCosts *costs)
{
	int64		plain = plain_time(costs);

	return Max(costs->load.time - plain, MIN_RECORDING_COST + plain / MIN_OVERHEAD);
}

/* How far the balance may go below zero. */
static int64
credit(const MlcRunCosts *costs)
{
	return SLOW_RUN + 4 * plain_time(costs);
}

static inline bool
is_overdrawn(const MlcAccount *account, const MlcRunCosts *costs)
{
	return account->balance + credit(costs) <= 0;
}

bool
mlc_admission_is_slow(const MlcRunCosts *costs)
{
	return plain_time(costs) >= SLOW_RUN;
}

/* Noise only adds time, so the estimate falls at once and rises slowly. */
void
mlc_admission_measure(MlcRunCost *cost, int64 time)
{
	int64		known = cost->time;

	if (known == 0 || time < known)
		cost->time = time;
	else
		cost->time = known + Min(time - known, known) / 8;
	cost->samples++;
}

int64
mlc_admission_saving(const MlcRunCosts *costs, int64 load)
{
	int64		plain = plain_time(costs);
	int64		usual = Max(costs->load.time, plain);
	int64		run = Max(load, 0);

	/*
	 * Some keys of a shape are much slower than the others, and some have
	 * workers.  So a load that a cold start cannot explain is scaled, and any
	 * other counts for at most a usual plain run.
	 */
	if (plain > 0)
	{
		if (run > usual + COLD_START)
			run = (int64) ((double) run * (double) plain / (double) usual);
		else
			run = Min(run, plain);
	}
	return run - Min(run / 2, MAX_HIT_COST);
}

/* Adds to the balance, which is capped so that old savings do not hide new losses. */
static void
pay_in(MlcAccount *account, const MlcRunCosts *costs, int64 amount)
{
	int64		max_balance = 8 * SLOW_RUN + credit(costs);

	account->balance = Min(account->balance + amount, max_balance);
}

/* The savings lie in cache lines that hits write, so quick misses read them seldom. */
bool
mlc_admission_wants_savings(const MlcAccount *account, const MlcRunCosts *costs)
{
	if (account->misses % COLLECT_EVERY == COLLECT_EVERY - 1)
		return true;
	return is_overdrawn(account, costs) || mlc_admission_is_slow(costs);
}

void
mlc_admission_collect(MlcAccount *account, const MlcRunCosts *costs, uint64 saved)
{
	int64		fresh = (int64) (saved - account->collected);

	/*
	 * A debt is capped, since a race may have left another shape's total
	 * here.
	 */
	if (fresh < -credit(costs))
		account->collected = saved + credit(costs);
	if (fresh <= 0)
		return;
	account->collected = saved;
	account->has_earned = true;
	pay_in(account, costs, fresh);
	account->misses = 0;
}

void
mlc_admission_deduct(MlcAccount *account, int64 cost)
{
	account->collected += cost;
}

/*
 * Counts a new key, and returns whether to load it at once.  That gains a hit if
 * the key repeats, and otherwise wastes the overhead and some memory.  The odds
 * come from the keys that had to wait, so a control group always waits.
 */
static bool
loads_new_key(MlcAccount *account, const MlcRunCosts *costs)
{
	int64		gain = mlc_admission_saving(costs, plain_time(costs));
	int			repeated = account->repeated;
	uint32		key_number = ++account->new_keys;
	bool		may_load = key_number % CONTROL_EVERY != 0 && repeated >= 3;
	int			waiting;

	if (may_load && account->balance > 0)
	{
		int64		waste = (account->waiting - repeated) * (load_overhead(costs) + gain / 4);

		if (repeated * gain > waste)
			return true;
	}

	/* Halve both counts now and then, so that the odds follow the workload. */
	waiting = ++account->waiting;
	if (waiting >= RECENT_KEYS)
	{
		account->repeated = Min(repeated, RECENT_KEYS) / 2;
		account->waiting = RECENT_KEYS / 2;
	}
	return false;
}

/*
 * Should this miss run without a load, to be measured?  The first plain run was
 * cold, and so hides what loads add.  Measure again when loads keep bringing no
 * hits.
 */
static bool
needs_plain_run(const MlcAccount *account, const MlcRunCosts *costs)
{
	if (costs->plain.samples >= 3)
		return false;
	if (account->misses <= 3 * Max(costs->plain.samples, 1))
		return false;
	return account->misses % 2 == 0;
}

/*
 * Counts a load of a shape on trial.  Has it had MAX_TRIAL of them, or have they
 * wasted as much as a hit would save?  The balance alone would not tell, since the
 * first loads were charged before their cost was known.
 */
static bool
fails_trial(MlcAccount *account, const MlcRunCosts *costs)
{
	int			reloads = Min(account->reloads + 1, MAX_TRIAL);
	int64		waste = Max((reloads + 1) * load_overhead(costs), -account->balance);

	account->reloads = reloads;
	if (reloads >= MAX_TRIAL)
		return true;
	return reloads >= MIN_TRIAL && waste >= plain_time(costs);
}

MlcAdmission
mlc_admission_decide(MlcAccount *account, const MlcRunCosts *costs, MlcMissCause cause)
{
	bool		overdrawn = is_overdrawn(account, costs);
	bool		is_on_trial = !account->has_earned && mlc_admission_is_slow(costs);

	account->misses++;
	if (mlc_admission_is_slow(costs))
		pay_in(account, costs, plain_time(costs) / TOLERANCE);
	else
		pay_in(account, costs, -LOOKUP_COST);
	if (overdrawn)
		return MLC_ADMIT_OVERDRAWN;
	if (account->pause > 0)
	{
		account->pause--;
		return MLC_ADMIT_RUN;
	}
	if (cause == MLC_MISS_SECOND)
	{
		/*
		 * This load is free and earns a little, so that many keys have time
		 * to warm up.
		 */
		account->repeated = Min(account->repeated + 1, RECENT_KEYS);
		pay_in(account, costs, 8 * LOOKUP_COST);
		return MLC_ADMIT_LOAD;
	}
	if (cause == MLC_MISS_UNUSABLE)
		return MLC_ADMIT_RUN;
	if (cause == MLC_MISS_FIRST && !loads_new_key(account, costs))
		return MLC_ADMIT_RUN;
	if (cause != MLC_MISS_FIRST && needs_plain_run(account, costs))
		return MLC_ADMIT_RUN;

	if (is_on_trial && cause != MLC_MISS_FIRST && fails_trial(account, costs))
		account->balance = -credit(costs);
	account->balance -= load_overhead(costs);
	return MLC_ADMIT_LOAD;
}

void
mlc_admission_refused(MlcAccount *account, const MlcRunCosts *costs)
{
	account->balance -= load_overhead(costs) + 8 * LOOKUP_COST;
}

/*
 * The load may be why the statement has timed out.  One failure may be about one key, but
 * further ones in a row stop the loads of the whole shape, each for longer.
 */
void
mlc_admission_failed(MlcAccount *account)
{
	account->pause = account->failures * MLC_ADMISSION_PAUSE;
	account->failures = Min(account->failures + 1, MAX_FAILURES);
}

void
mlc_admission_retry(MlcAccount *account, const MlcRunCosts *costs, int lookups)
{
	/*
	 * The only load so far may have been a cold one, whose overhead would pay
	 * for thousands of lookups.
	 */
	int64		one_load = Min(load_overhead(costs), plain_time(costs) / 2);

	account->balance = lookups * LOOKUP_COST + 2 * one_load - credit(costs);
}

int64
mlc_admission_cost(const MlcRunCosts *costs, bool loads)
{
	if (loads)
		return LOOKUP_COST + load_overhead(costs);
	return LOOKUP_COST;
}
