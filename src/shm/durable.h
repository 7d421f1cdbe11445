/*-------------------------------------------------------------------------
 *
 * shm/durable.h
 *	  Keeps a fill from caching a commit that a crash could undo.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SHM_DURABLE_H
#define MLC_SHM_DURABLE_H

#include "postgres.h"

#include "access/xlogdefs.h"

extern void mlc_durable_init(void);

/* Call before a commit record is written, and when the transaction has ended.  Neither fails. */
extern void mlc_durable_before_commit(void);
extern void mlc_durable_end(void);

/*
 * Makes the commits of a snapshot durable.  end is the end of WAL, read after the snapshot
 * was taken.  Returns a flushed position, at most end, that none of those commits lies behind.
 * It may be in the middle of a record.
 */
extern XLogRecPtr mlc_durable_flush(XLogRecPtr end);

#endif							/* MLC_SHM_DURABLE_H */
