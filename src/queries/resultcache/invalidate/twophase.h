/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/twophase.h
 *	  The tags of prepared transactions, which stay counted in until these are over.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_TWOPHASE_H
#define MLC_INVALIDATE_TWOPHASE_H

#include "postgres.h"

#include "queries/resultcache/invalidate/stamps.h"

#define MLC_PREPARED_TAGS 256	/* of one transaction */

/* Requests shared memory.  From _PG_init only. */
extern void mlc_twophase_init(void);

/*
 * Counts in a copy of at most MLC_PREPARED_TAGS tags, before PREPARE
 * TRANSACTION.  Raises an error if no cell is free.
 */
extern void mlc_twophase_count_in(TransactionId xid, const MlcWrittenTag *tags, int ntags);

/* Counts out finished transactions, unless another process has the lock.  Never throws. */
extern void mlc_twophase_sweep(void);

/* Counts in the database's tag for each of its prepared transactions whose tags are unknown. */
extern void mlc_twophase_adopt(void);

/*
 * Returns a prepared transaction that stops all hits of a database, and sets
 * *all.  Failing that, returns one that has stopped some hits for more than
 * "ms", or InvalidTransactionId.
 */
extern TransactionId mlc_twophase_obstacle(Oid dbid, int ms, bool *all);

#endif							/* MLC_INVALIDATE_TWOPHASE_H */
