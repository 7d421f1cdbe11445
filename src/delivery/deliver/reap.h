/*-------------------------------------------------------------------------
 *
 * delivery/deliver/reap.h
 *	  One round over one target, which removes what floors have made void.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_REAP_H
#define MLC_DELIVER_REAP_H

#include "postgres.h"

#include "delivery/deliver/destination.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/scope.h"

/* A destination's rounds.  It lasts as long as its parent context. */
typedef struct MlcReaper MlcReaper;

extern MlcReaper *mlc_reap_create(MlcDestination *destination, MemoryContext parent);

/* Forgets what the last pass was for, and adds to that.  The scope must outlast the pass. */
extern void mlc_reap_reset(MlcReaper *reaper);
extern void mlc_reap_add(MlcReaper *reaper, const MlcScope *scope, MlcVersion floor);

/* The same for only those keys of a verbatim template that have these parts.  Copies the set. */
extern void mlc_reap_add_parts(MlcReaper *reaper, const MlcScope *scope, const StringInfoData *parts);

/* Has all targets begin at the start. */
extern void mlc_reap_begin_round(MlcReaper *reaper);

/* Sends a target's next step, which looks at about so many keys.  False: its round is over. */
extern bool mlc_reap_step(MlcReaper *reaper, MlcTarget *target, int count);

/* Has those of the keys removed that are void under the floor of a template. */
extern void mlc_reap_keys(MlcReaper *reaper, MlcTarget *target, List *keys);

/* Queues any call as part of the step.  With may_fail, a redirection or a full Redis is no error. */
extern void mlc_reap_ask(MlcReaper *reaper, MlcTarget *target, MlcCall *call, bool may_fail);

/* Has a target that is reached not answered its step? */
extern bool mlc_reap_is_waiting(MlcReaper *reaper);

/* The target has a new connection. */
extern void mlc_reap_join(MlcReaper *reaper, MlcTarget *target);

#endif							/* MLC_DELIVER_REAP_H */
