/*-------------------------------------------------------------------------
 *
 * results/verify.h
 *	  mlcache.result_verify: which hits run anyway, and what a difference means.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_VERIFY_H
#define MLC_RESULTS_VERIFY_H

#include "postgres.h"

#include "store/entry.h"
#include "store/query_text.h"

/* An entry that would have been served. */
typedef struct MlcWithheld
{
	MlcEntry   *entry;			/* NULL: there is nothing to compare */
	MlcHash128	key;			/* as mlc_entry_find() has left it */
	uint32		generation;		/* mlc_mode_generation() at that time */
} MlcWithheld;

typedef enum MlcVerifyCounter
{
	MLC_VERIFY_RUNS,			/* also those that were not compared */
	MLC_VERIFY_MATCHES,
	MLC_VERIFY_MISMATCHES,
	MLC_VERIFY_INCONCLUSIVE,
	MLC_VERIFY_FORGONE			/* ns that the hits would have saved */
} MlcVerifyCounter;

#define MLC_VERIFY_COUNTERS (MLC_VERIFY_FORGONE + 1)

/* From _PG_init only. */
extern void mlc_verify_define_setting(void);
extern void mlc_verify_init(void);

/* Is this hit, which would save so many ns, to run anyway?  Then it is counted. */
extern bool mlc_verify_chooses(int64 saving);

/* The run has returned the rows of its entry. */
extern void mlc_verify_same(void);

/*
 * It has returned other rows.  Call this before the session does anything else.  "undetermined":
 * two runs may differ as well.  The statement's literals are not logged.
 */
extern void mlc_verify_differs(const MlcWithheld *hit, bool undetermined, MlcText statement);

/* For this database.  A reset also ends the finding of health(). */
extern uint64 mlc_verify_counted(MlcVerifyCounter counter);
extern void mlc_verify_reset(void);

#endif							/* MLC_RESULTS_VERIFY_H */
