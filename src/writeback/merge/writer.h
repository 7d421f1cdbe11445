/*-------------------------------------------------------------------------
 *
 * writeback/merge/writer.h
 *	  What the flusher asks of a source of batches.
 *
 * A writer applies a batch in a transaction of its own:
 *
 * 	if (mlc_ledger_advance(name, number))
 * 	{
 * 		MlcApplied	done = mlc_reorder_first_try(name, changes, false);
 *
 * 		mlc_ledger_count(name, done.rows, done.refused, 0);
 * 	}
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_WRITER_H
#define MLC_MERGE_WRITER_H

#include "postgres.h"

#include "writeback/merge/change.h"

/* From best to worst. */
typedef enum MlcTurn
{
	MLC_TURN_DONE,				/* all from before the turn is disposed of */
	MLC_TURN_BUSY,				/* the same, but it has other work at once */
	MLC_TURN_MORE,				/* not yet: the next turn follows at once */
	MLC_TURN_LATER,				/* not yet, since waiting saves writes */
	MLC_TURN_STUCK				/* it cannot be, as when a server is away */
} MlcTurn;

typedef struct MlcWriter
{
	const char *name;			/* for messages */

	/*
	 * Called every mlcache.flush_interval and for mlcache.flush(), outside a
	 * transaction, in a context that is reset afterwards.  An error aborts
	 * the transaction, is reported to health(), and counts as MLC_TURN_STUCK.
	 * If mlcache.flush() has asked, the answer is never MLC_TURN_LATER.
	 */
	MlcTurn		(*turn) (bool asked);

	/*
	 * The next two may be NULL, and are called in a transaction.  No operand
	 * that is yet to come has a stamp before the horizon.
	 */
	MlcStamp	(*horizon) (void);

	/* Does it need the flusher even though no table has merge rules? */
	bool		(*has_work) (void);

	/* May be NULL.  Called like turn, every 100 ms in which there is no turn. */
	void		(*watch) (void);
} MlcWriter;

#endif							/* MLC_MERGE_WRITER_H */
