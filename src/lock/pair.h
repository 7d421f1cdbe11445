/*-------------------------------------------------------------------------
 *
 * lock/pair.h
 *	  Takes a lock under its name and an alias.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_PAIR_H
#define MLC_LOCK_PAIR_H

#include "postgres.h"

#include "lock/lock.h"

typedef struct MlcNamedToken
{
	const char *name;
	int64		token;			/* 0: not held */
} MlcNamedToken;

/*
 * Takes a transaction's lock and its alias within one wait, and fills in both tokens.  The alias
 * may be any text.  Returns NULL, or the name that was not free; the caller must then raise an
 * error, since the other may be held.  Raises what mlc_lock_acquire() raises.
 */
extern const char *mlc_pair_acquire(const MlcLockRequest *request, const char *alias, MlcNamedToken tokens[2]);

#endif							/* MLC_LOCK_PAIR_H */
