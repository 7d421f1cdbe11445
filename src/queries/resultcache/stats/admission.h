/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/admission.h
 *	  Whether a miss is worth a load, by what its shape has cost and saved.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STATS_ADMISSION_H
#define MLC_STATS_ADMISSION_H

#include "postgres.h"

/* Times are in nanoseconds.  All of this is shared and has no lock. */

/* The CPU time of a kind of run. */
typedef struct MlcRunCost
{
	int64		time;			/* a running estimate; 0: none was measured */
	uint64		samples;		/* how many runs were measured */
} MlcRunCost;

typedef struct MlcRunCosts
{
	MlcRunCost	plain;			/* of a run without a recording */
	MlcRunCost	load;			/* of a run whose result is to be stored */
} MlcRunCosts;

/* The account of a shape, which only misses read and write.  A zeroed one is new. */
typedef struct MlcAccount
{
	int64		balance;		/* saved less spent; may be negative */
	uint64		collected;		/* the savings that were paid in or deducted */
	bool		has_earned;		/* some were paid in */
	uint32		misses;			/* since savings last came in */
	uint32		new_keys;		/* all first misses that were considered */
	int			reloads;		/* paid for before the first hit */
	int			waiting;		/* recent new keys, not loaded at once */
	int			repeated;		/* how many of those came again */
	int			failures;		/* of loads, since one was last stored */
	int			pause;			/* so many further misses do not load */
} MlcAccount;

/* After a load has failed, so many misses of its key just run. */
#define MLC_ADMISSION_PAUSE 15

typedef enum MlcMissCause
{
	MLC_MISS_FIRST,				/* the key is new */
	MLC_MISS_SECOND,			/* the key came once, and was not loaded */
	MLC_MISS_REFUSED,			/* the key's last load was not stored */
	MLC_MISS_EVICTED,			/* an entry was stored, and is gone */
	MLC_MISS_INVALIDATED,		/* the entry was invalidated */
	MLC_MISS_UNUSABLE			/* no load could be stored now */
} MlcMissCause;

typedef enum MlcAdmission
{
	MLC_ADMIT_LOAD,				/* run under a recording */
	MLC_ADMIT_RUN,				/* just run */
	MLC_ADMIT_OVERDRAWN			/* just run: the shape's credit is used up */
} MlcAdmission;

/* Is a lookup, or a reading of the CPU clock, negligible beside a run? */
extern bool mlc_admission_is_slow(const MlcRunCosts *costs);

/* Updates an estimate with the CPU time of one run. */
extern void mlc_admission_measure(MlcRunCost *cost, int64 time);

/* What a hit saves on an entry whose load took so long. */
extern int64 mlc_admission_saving(const MlcRunCosts *costs, int64 load);

/* Should mlc_admission_collect() be called before the next decision? */
extern bool mlc_admission_wants_savings(const MlcAccount *account, const MlcRunCosts *costs);

/* Pays in what is new in "saved", the total that the shape's hits have saved so far. */
extern void mlc_admission_collect(MlcAccount *account, const MlcRunCosts *costs, uint64 saved);

/* Takes what a hit has cost out of the savings that are yet to be collected. */
extern void mlc_admission_deduct(MlcAccount *account, int64 cost);

/* Decides about a miss, and books its cost. */
extern MlcAdmission mlc_admission_decide(MlcAccount *account, const MlcRunCosts *costs,
										 MlcMissCause cause);

/* Books a load that was not stored. */
extern void mlc_admission_refused(MlcAccount *account, const MlcRunCosts *costs);

/* Books a load that has ended in an error. */
extern void mlc_admission_failed(MlcAccount *account);

/* Gives an overdrawn account enough for a few loads, and for so many lookups. */
extern void mlc_admission_retry(MlcAccount *account, const MlcRunCosts *costs, int lookups);

/* What a miss costs beyond a plain run. */
extern int64 mlc_admission_cost(const MlcRunCosts *costs, bool loads);

#endif							/* MLC_STATS_ADMISSION_H */
