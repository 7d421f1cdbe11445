/*-------------------------------------------------------------------------
 *
 * lock/owner.h
 *	  The names by which Redis knows the sessions that hold locks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_OWNER_H
#define MLC_LOCK_OWNER_H

#include "postgres.h"

/* This session's name.  Not during recovery. */
extern const char *mlc_owner_name(void);

/* Is it the name of a session of this database on this very server, before or after a restart? */
extern bool mlc_owner_is_local(const char *owner);

/* Is it the name of a session of another database, which shares only the namespace with ours? */
extern bool mlc_owner_is_stranger(const char *owner);

#endif							/* MLC_LOCK_OWNER_H */
