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

/* False: Redis did not answer.  In a transaction. */
extern bool mlc_orphan_release_all(void);

#endif							/* MLC_LOCK_ORPHAN_H */
