/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/verify.h
 *	  mlcache.result_verify: which hits run anyway, and what a difference means.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_VERIFY_H
#define MLC_RESULTS_VERIFY_H

#include "postgres.h"

#include "queries/resultcache/store/entry.h"
#include "queries/shared/query_text.h"

/* An entry that would have been served. */
typedef struct MlcWithheld
{
	MlcEntry   *entry;			/* NULL: there is nothing to compare */
	MlcHash128	key;			/* as mlc_entry_find() has left it */
	uint32		generation;		/* mlc_mode_generation() at that time */
} MlcWithheld;

typedef enum MlcVerifyCounter
{
	MLC_VERIFY_RUNS,			/* hits that ran, compared or not */
	MLC_VERIFY_MATCHES,
	MLC_VERIFY_MISMATCHES,
	MLC_VERIFY_INCONCLUSIVE,	/* differences that two runs may show too */
	MLC_VERIFY_FORGONE			/* ns that the hits would have saved */
} MlcVerifyCounter;

#define MLC_VERIFY_COUNTERS (MLC_VERIFY_FORGONE + 1)

/* Defines mlcache.result_verify.  From _PG_init only. */
extern void mlc_verify_define_setting(void);

/* Requests shared memory.  From _PG_init only. */
extern void mlc_verify_init(void);

/* Draws whether a hit that would save so many ns is to run anyway, and if so counts the run. */
extern bool mlc_verify_chooses(int64 saving);

/* Counts a run that has returned the rows of its entry. */
extern void mlc_verify_same(void);

/*
 * Handles a run that has returned other rows than its entry.  If the entry is
 * still good, removes it and reports a mismatch, without the statement's
 * literals.  With "undetermined", two runs may differ as well, and the
 * difference is only counted.  Call this before the session does anything
 * else.
 */
extern void mlc_verify_differs(const MlcWithheld *hit, bool undetermined, MlcText statement);

/* Returns a counter of this database. */
extern uint64 mlc_verify_counted(MlcVerifyCounter counter);

/* Zeroes this database's counters, and ends the finding of health(). */
extern void mlc_verify_reset(void);

#endif							/* MLC_RESULTS_VERIFY_H */
