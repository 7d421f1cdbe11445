/*-------------------------------------------------------------------------
 *
 * lock/orphan.h
 *	  Locks that Redis still has of sessions that hold them no more.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_ORPHAN_H
#define MLC_LOCK_ORPHAN_H

#include "postgres.h"

#include "redis/cursor.h"

/* What the owner names of this database's sessions end with, on this server. */
extern const char *mlc_orphan_mark(void);

/*
 * One step of a walk that releases orphans.
 * False: Redis did not answer, and the walk must begin anew.  In a transaction.
 */
extern bool mlc_orphan_step(MlcCursor *cursor);

#endif							/* MLC_LOCK_ORPHAN_H */
