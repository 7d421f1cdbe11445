/*-------------------------------------------------------------------------
 *
 * lock/forget.h
 *	  Keeps the tables of fence_check() from growing with all names ever used.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_FORGET_H
#define MLC_LOCK_FORGET_H

#include "postgres.h"

#include "lock/registry.h"
#include "utils/relcache.h"

/* After so many checks the keeper looks at the tables. */
#define MLC_FORGET_CHECKS 256

/*
 * For a check that has found no rival.  If the result is above the token, one may have been forgotten.
 * table is mlcache.fence, and index its index in the order of bytes.
 */
extern int64 mlc_forget_mark(Relation table, Oid index, const char *name, int64 token);

/*
 * The keeper's part, outside a transaction.  Never waits.  True while there is more to do.
 * Sets *hurry if that can be done at once.
 */
extern bool mlc_forget_step(MlcKeeper *keeper, bool *hurry);

#endif							/* MLC_LOCK_FORGET_H */
