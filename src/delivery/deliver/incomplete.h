/*-------------------------------------------------------------------------
 *
 * delivery/deliver/incomplete.h
 *	  Tells Redis and the refiller that replicated rows have been removed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_INCOMPLETE_H
#define MLC_DELIVER_INCOMPLETE_H

#include "postgres.h"

#include "delivery/deliver/target.h"

/* Queues the news for the purges and patterns among events (MlcBatchEvent). */
extern void mlc_incomplete_queue(MlcTarget *target, List *events);

/* The same for all rules, on an idle target.  Waits.  False: the target is down. */
extern bool mlc_incomplete_all(MlcTarget *target);

/*
 * Before a publication: tells Redis whether rows wait in the relay's queue of reloads, so that
 * the next relay has them refilled.  nonce is that of the target's present history.
 */
extern void mlc_incomplete_tell_reloads(MlcTarget *target, const char *nonce);

/* Would the next relay have every live target refilled for those? */
extern bool mlc_incomplete_all_know_reloads(void);

/* Has the refiller look for incomplete rules, if any rule replicates. */
extern void mlc_incomplete_wake_refiller(void);

#endif							/* MLC_DELIVER_INCOMPLETE_H */
