/*-------------------------------------------------------------------------
 *
 * delivery/deliver/unfed.h
 *	  Tells each Redis the keys and tags whose changes it does not get.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_UNFED_H
#define MLC_DELIVER_UNFED_H

#include "postgres.h"

#include "delivery/deliver/target.h"

/*
 * Takes in the rules (MlcRule) of the present, and tells the live targets what has changed
 * without waiting for them.  In a transaction, after the rulebook has the rules.
 */
extern void mlc_unfed_load(List *rules);

/* Tells a target that has just connected, and waits.  False: it is down. */
extern bool mlc_unfed_tell(MlcTarget *target);

#endif							/* MLC_DELIVER_UNFED_H */
