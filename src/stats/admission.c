/*-------------------------------------------------------------------------
 *
 * stats/admission.c
 *	  Whether a miss is worth a load, by what its shape has cost and saved.
 *
 * Each shape has an account.  Hits pay in what they save, lookups and loads take out what they
 * cost beyond a plain run, and an overdrawn shape loads nothing.  A slow miss also pays in a 128th
 * of a plain run.  That bounds what a shape without hits can lose, and lets one whose loads cost
 * next to nothing go on trying.
 *
 * A key is loaded when it comes for the second time.  It is loaded at once only if the shape's
 * new keys tend to repeat, however much its old ones earn.
 *
 * Locks: none.  A lost update costs a wrong decision, and never a wrong result.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "stats/admission.h"

#define US INT64CONST(1000)
#define SLOW (1000 * US)
#define LOOKUP US
#define HIT (10 * US)			/* at most */
#define RECORDING (4 * US)		/* at least */
#define COLD_START (2000 * US)	/* what empty caches add to a session's first
								 * run */
#define TOLERANCE 128
#define FUTILE 8				/* misses */
#define CONTROL 8				/* one in so many new keys always waits */
#define RECENT_KEYS 32
#define MAX_FAILURES 8			/* that lengthen the pause */

static int64
plain_time(const MlcRunCosts *costs)
{
	int64		plain = costs->plain.time;
	int64		load = costs->load.time;

	return plain == 0 || (load != 0 && load < plain) ? load : plain;
}

static int64
overhead(const MlcRunCosts *costs)
{
	int64		plain = plain_time(costs);

	return Max(costs->load.time - plain, RECORDING + plain / TOLERANCE);
}

static int64
credit(const MlcRunCosts *costs)
{
	return SLOW + 4 * plain_time(costs);
}

bool
mlc_admission_is_slow(const MlcRunCosts *costs)
{
	return plain_time(costs) >= SLOW;
}

/* Noise only adds time, so the estimate falls at once and rises slowly. */
void
mlc_admission_measure(MlcRunCost *cost, int64 time)
{
	int64		known = cost->time;

	cost->time = known == 0 || time < known ? time : known + Min(time - known, known) / 8;
	cost->samples++;
}

int64
mlc_admission_saving(const MlcRunCosts *costs, int64 load)
{
	int64		plain = plain_time(costs);
	int64		usual = Max(costs->load.time, plain);
	int64		run = Max(load, 0);

	/*
	 * Some keys of a shape are much slower than the others, and some wait for
	 * the disk.
	 */
	if (plain > 0)
		run = run > usual + COLD_START ? (int64) ((double) run * (double) plain / (double) usual) : Min(run, plain);
	return run - Min(run / 2, HIT);
}

static void
pay_in(MlcAccount *account, const MlcRunCosts *costs, int64 amount)
{
	int64		most = 8 * SLOW + credit(costs);

	account->balance = Min(account->balance + amount, most);
}

/* The savings lie in cache lines that hits write, so quick misses read them seldom. */
bool
mlc_admission_wants_savings(const MlcAccount *account, const MlcRunCosts *costs)
{
	return account->misses % FUTILE == FUTILE - 1 || account->balance + credit(costs) <= 0 || mlc_admission_is_slow(costs);
}

void
mlc_admission_collect(MlcAccount *account, const MlcRunCosts *costs, uint64 saved)
{
	int64		fresh = (int64) (saved - account->collected);

	account->collected = saved;
	if (fresh <= 0)
		return;
	pay_in(account, costs, fresh);
	account->misses = 0;
}

/* To load a new key gains a hit if it repeats.  If not, it wastes the overhead and some memory. */
static bool
loads_new_key(MlcAccount *account, const MlcRunCosts *costs)
{
	int64		gain = mlc_admission_saving(costs, plain_time(costs));
	int			repeated = account->repeated;

	if (++account->new_keys % CONTROL != 0 && repeated >= 3 && account->balance > 0 &&
		repeated * gain > (account->waiting - repeated) * (overhead(costs) + gain / 4))
		return true;
	if (++account->waiting >= RECENT_KEYS)
	{
		account->repeated = Min(repeated, RECENT_KEYS) / 2;
		account->waiting = RECENT_KEYS / 2;
	}
	return false;
}

/* The first plain run was cold, and so hides what loads add.  Measure again when they keep failing. */
static bool
needs_plain_run(const MlcAccount *account, const MlcRunCosts *costs)
{
	return costs->plain.samples < 3 && account->misses > 5 * Max(costs->plain.samples, 1) && account->misses % 2 == 0;
}

MlcAdmission
mlc_admission_decide(MlcAccount *account, const MlcRunCosts *costs, MlcMissCause cause)
{
	bool		overdrawn = account->balance + credit(costs) <= 0;

	account->misses++;
	pay_in(account, costs, mlc_admission_is_slow(costs) ? plain_time(costs) / TOLERANCE : -LOOKUP);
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
		pay_in(account, costs, 8 * LOOKUP);
		return MLC_ADMIT_LOAD;
	}
	if (cause == MLC_MISS_UNUSABLE || (cause == MLC_MISS_FIRST ? !loads_new_key(account, costs) : needs_plain_run(account, costs)))
		return MLC_ADMIT_RUN;
	account->balance -= overhead(costs);
	return MLC_ADMIT_LOAD;
}

void
mlc_admission_refused(MlcAccount *account, const MlcRunCosts *costs)
{
	account->balance -= overhead(costs) + 8 * LOOKUP;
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

/* The only load so far may have been a cold one, whose overhead would pay for thousands of lookups. */
void
mlc_admission_retry(MlcAccount *account, const MlcRunCosts *costs)
{
	account->balance = 100 * LOOKUP + 2 * Min(overhead(costs), plain_time(costs) / 2) - credit(costs);
}

int64
mlc_admission_cost(const MlcRunCosts *costs, bool loads)
{
	return LOOKUP + (loads ? overhead(costs) : 0);
}
