/*-------------------------------------------------------------------------
 *
 * writeback/buffer/batch.h
 *	  Turns the hash of a sealed batch into changes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BUFFER_BATCH_H
#define MLC_BUFFER_BATCH_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "redis/conn.h"

typedef struct MlcSealedBatch
{
	bool		is_there;		/* false: it was evicted or deleted */
	List	   *changes;		/* of MlcChange, one for each set of a key's
								 * columns that calls have tied together */
	List	   *unreadable;		/* the same, not valid in this encoding */
} MlcSealedBatch;

/* Takes the array that HGETALL has answered, and points into its memory. */
extern MlcSealedBatch mlc_sealed_read(MlcReply *fields);

#endif							/* MLC_BUFFER_BATCH_H */
