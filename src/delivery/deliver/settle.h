/*-------------------------------------------------------------------------
 *
 * delivery/deliver/settle.h
 *	  Whether anybody can still read the rows from before a batch.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SETTLE_H
#define MLC_DELIVER_SETTLE_H

#include "postgres.h"

#include "access/xlogdefs.h"

typedef struct MlcSettling
{
	XLogRecPtr	end;			/* of its last commit */
	uint64		look;			/* the first one after it became visible */
	int64		settled_at;		/* by mlc_clock_ms(); 0: not yet */
} MlcSettling;

/* For a batch whose commits are visible, and end at this position. */
extern MlcSettling mlc_settle_begin(XLogRecPtr end);

/* The ms between two looks. */
extern int	mlc_settle_pause(void);

/* Looks at standbys and transactions, and returns true, unless the last look is too recent. */
extern bool mlc_settle_look(void);

/* Sets settled_at if the last look has found the batch settled. */
extern void mlc_settle_update(MlcSettling *settling);

/* Does a batch need one more deletion, since its last came less than half a delay after it settled? */
extern bool mlc_settle_is_late(const MlcSettling *settling, int64 deleted_at);

/* When that deletion is due, by mlc_clock_ms().  sent_at is the time of the first. */
extern int64 mlc_settle_due(const MlcSettling *settling, int64 sent_at);

#endif							/* MLC_DELIVER_SETTLE_H */
