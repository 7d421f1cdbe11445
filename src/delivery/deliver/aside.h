/*-------------------------------------------------------------------------
 *
 * delivery/deliver/aside.h
 *	  Going on without a target that keeps the others waiting.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_ASIDE_H
#define MLC_DELIVER_ASIDE_H

#include "postgres.h"

#include "delivery/decode/batch.h"
#include "delivery/deliver/target.h"

#define MLC_PATIENCE 50			/* ms that a target may keep the others
								 * waiting */

/* Does the batch in flight wait for it? */
extern bool mlc_aside_is_awaited(MlcTarget *target);

/* Has it been awaited for too long?  Polls it before it says yes. */
extern bool mlc_aside_is_overdue(MlcTarget *target);

/* Sets it aside.  When it has answered what is in flight, it has applied end. */
extern void mlc_aside_put(MlcTarget *target, MlcVersion end);

/* Does that to all that are overdue, if anybody gains by it. */
extern void mlc_aside_put_overdue(MlcVersion end);
extern bool mlc_aside_any(List *targets);

/* Fails those that are set aside, since what they miss is to come from WAL. */
extern void mlc_aside_drop(List *targets);

/* Empties a batch that is done, and keeps its events if anybody has missed them. */
extern void mlc_aside_keep(MlcBatch *batch);

/* Is it set aside, and has it answered?  *end is what it was set aside with. */
extern bool mlc_aside_has_answered(MlcTarget *target, MlcVersion *end);

/* Puts such targets in step again, and fills an empty batch with what they missed. */
extern void mlc_aside_take_back(List *targets, MlcBatch *batch);

/* Is that batch in flight, and was it others who missed it? */
extern bool mlc_aside_is_for_others(MlcTarget *target);

/*
 * Waits for its replies before a batch is sent, or sets it aside if it is silent while
 * another could go on.  Returns whether it is still reached.
 */
extern bool mlc_aside_drain(MlcTarget *target);

#endif							/* MLC_DELIVER_ASIDE_H */
