/*-------------------------------------------------------------------------
 *
 * writeback/flusher/pass.h
 *	  The flusher's pass over the queue.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FLUSHER_PASS_H
#define MLC_FLUSHER_PASS_H

#include "postgres.h"

#include "writeback/merge/change.h"

typedef struct MlcPass
{
	MlcStamp	horizon;		/* all that was written before has ended */
	MlcStamp	reached;		/* all that was committed before has been
								 * tried */
	int64		taken;			/* changes */
	bool		more;			/* the next pass should follow at once */
} MlcPass;

/* Applies one batch of each table, each in a transaction of its own.  Call it outside one. */
extern MlcPass mlc_pass_run(void);

/* Within the transaction of a batch of the queue: enters it in the ledger. */
extern void mlc_pass_count(int64 rows, int64 refused);

/* Lets readers return to the caches for what the relay has delivered by now. */
extern void mlc_pass_show(void);

/* Tells health() and the log why a batch has failed, or with NULL that it has not. */
extern void mlc_pass_report(const char *subject, ErrorData *error);

#endif							/* MLC_FLUSHER_PASS_H */
