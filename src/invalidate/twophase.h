/*-------------------------------------------------------------------------
 *
 * invalidate/twophase.h
 *	  The tags of prepared transactions, which stay counted in until these are over.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_TWOPHASE_H
#define MLC_INVALIDATE_TWOPHASE_H

#include "postgres.h"

#include "invalidate/stamps.h"

#define MLC_PREPARED_TAGS 256	/* of one transaction */

/* From _PG_init only. */
extern void mlc_twophase_init(void);

/* Before PREPARE TRANSACTION.  The tags are copied. */
extern void mlc_twophase_count_in(TransactionId xid, const MlcWrittenTag *tags, int ntags);

/* Counts out those that are over, unless another process is at it.  Never throws. */
extern void mlc_twophase_sweep(void);

/* Lets this database's prepared transactions whose tags are not known name all its entries. */
extern void mlc_twophase_adopt(void);

/* One that stops all hits of a database, which sets *all, or else one that has stopped some for so long; or 0. */
extern TransactionId mlc_twophase_obstacle(Oid dbid, int ms, bool *all);

#endif							/* MLC_INVALIDATE_TWOPHASE_H */
