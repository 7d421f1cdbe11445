/*-------------------------------------------------------------------------
 *
 * lock/rival.h
 *	  Fencing across paths and modes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_RIVAL_H
#define MLC_LOCK_RIVAL_H

#include "postgres.h"

/*
 * The newest token that has been checked for a lock which excludes this one, if
 * it is newer than token; else 0, once the transactions that have checked older
 * ones are over.  The caller has written or locked its own row.
 */
extern int64 mlc_rival_find(const char *name, int64 token);

#endif							/* MLC_LOCK_RIVAL_H */
