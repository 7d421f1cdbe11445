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
 * Writes or locks the row of this check, also in a read-only transaction.  As the owner of
 * the tables, with a safe search_path.  ERROR 25006 during recovery.
 */
extern void mlc_rival_record(const char *name, int64 token);

/*
 * The newest token that has been checked for a lock which excludes this one, if
 * it is newer than token; else 0, once the transactions that have checked older
 * ones are over.  The caller has recorded its own token.
 */
extern int64 mlc_rival_find(const char *name, int64 token);

/* Has a newer token been checked for a conflicting lock?  Changes nothing, and waits for no transaction. */
extern bool mlc_rival_has_newer(const char *name, int64 token);

#endif							/* MLC_LOCK_RIVAL_H */
