/*-------------------------------------------------------------------------
 *
 * base/own_locks.h
 *	  Looks at the heavyweight locks of this session, without reading everybody's.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_OWN_LOCKS_H
#define MLC_BASE_OWN_LOCKS_H

#include "postgres.h"

#include "storage/lock.h"

/*
 * Does one of them pass the test?  It runs under a partition lock of the lock manager.  Locks that
 * were taken by the fast path are seen only once somebody has asked for a conflicting one.
 */
extern bool mlc_own_locks_any(bool (*test) (const PROCLOCK *));

#endif							/* MLC_BASE_OWN_LOCKS_H */
