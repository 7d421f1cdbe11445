/*-------------------------------------------------------------------------
 *
 * delivery/deliver/blocked.h
 *	  Tells each Redis the keys that programs must not read from it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_BLOCKED_H
#define MLC_DELIVER_BLOCKED_H

#include "postgres.h"

#include "delivery/deliver/target.h"

/* Reads what is disabled.  Needs a transaction that sees the present catalogs. */
extern void mlc_blocked_load(void);

/* Tells an idle target, unless it knows.  Waits.  False: the target is down. */
extern bool mlc_blocked_tell(MlcTarget *target);

/*
 * Both of these, before the target serves keys again that a commit has closed.  That may have been
 * the commit of disable(), whose invalidation message can come later.
 */
extern bool mlc_blocked_refresh(MlcTarget *target);

#endif							/* MLC_DELIVER_BLOCKED_H */
