/*-------------------------------------------------------------------------
 *
 * stats/admission.h
 *	  Whether a miss is worth a load, by what its shape has cost and saved.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STATS_ADMISSION_H
#define MLC_STATS_ADMISSION_H

#include "postgres.h"

/* Times are in nanoseconds.  All of this is shared and has no lock. */

/* The CPU time of a kind of run.  0: none was measured. */
typedef struct MlcRunCost
{
	int64		time;
	uint64		samples;
} MlcRunCost;

typedef struct MlcRunCosts
{
	MlcRunCost	plain;
	MlcRunCost	load;
} MlcRunCosts;

/* Only misses use it.  Zeroed, it is new. */
typedef struct MlcAccount
{
	int64		balance;		/* saved less spent; it may go below 0 by its
								 * credit */
	uint64		collected;		/* how much of the shape's savings it has got */
	uint32		misses;			/* since it last got any */
	uint32		new_keys;		/* all that have come */
	int			waiting;		/* recent ones that were not loaded at once */
	int			repeated;		/* how many of those came again */
	int			failures;		/* of loads, since one was last stored */
	int			pause;			/* so many further misses do not load */
} MlcAccount;

/* After a load has failed, so many misses of its key just run. */
#define MLC_ADMISSION_PAUSE 15

typedef enum MlcMissCause
{
	MLC_MISS_FIRST,				/* the key is new */
	MLC_MISS_SECOND,			/* it came once, and was not loaded */
	MLC_MISS_REFUSED,			/* its last load was not stored */
	MLC_MISS_EVICTED,
	MLC_MISS_OUTDATED,
	MLC_MISS_UNUSABLE			/* no load could be stored now */
} MlcMissCause;

typedef enum MlcAdmission
{
	MLC_ADMIT_LOAD,
	MLC_ADMIT_RUN,
	MLC_ADMIT_OVERDRAWN			/* it runs, since the shape has used up its
								 * credit */
} MlcAdmission;

/* Is a lookup, or a reading of the CPU clock, negligible beside a run? */
extern bool mlc_admission_is_slow(const MlcRunCosts *costs);

extern void mlc_admission_measure(MlcRunCost *cost, int64 time);

/* What a hit saves on an entry whose load took so long. */
extern int64 mlc_admission_saving(const MlcRunCosts *costs, int64 load);

/* Before a decision: if the first is true, give the second all that the shape's hits have saved so far. */
extern bool mlc_admission_wants_savings(const MlcAccount *account, const MlcRunCosts *costs);
extern void mlc_admission_collect(MlcAccount *account, const MlcRunCosts *costs, uint64 saved);

/* Decides about a miss, and books its cost. */
extern MlcAdmission mlc_admission_decide(MlcAccount *account, const MlcRunCosts *costs, MlcMissCause cause);

/* Books a load that was not stored. */
extern void mlc_admission_refused(MlcAccount *account, const MlcRunCosts *costs);

/* Books a load that has ended in an error. */
extern void mlc_admission_failed(MlcAccount *account);

/* Gives an overdrawn account enough for a few loads. */
extern void mlc_admission_retry(MlcAccount *account, const MlcRunCosts *costs);

/* What a miss costs beyond a plain run. */
extern int64 mlc_admission_cost(const MlcRunCosts *costs, bool loads);

#endif							/* MLC_STATS_ADMISSION_H */
