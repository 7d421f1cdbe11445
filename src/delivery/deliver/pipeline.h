/*-------------------------------------------------------------------------
 *
 * delivery/deliver/pipeline.h
 *	  The commands that a target has not answered yet.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_PIPELINE_H
#define MLC_DELIVER_PIPELINE_H

#include "postgres.h"

#include "delivery/deliver/target.h"

typedef struct MlcPipeline MlcPipeline;

extern MlcPipeline *mlc_pipeline_create(void);

/*
 * Takes a reply, which has the shape that its call names or is an error.  It may
 * ask for more.  Returning false fails the target.
 */
typedef bool (*MlcReader) (MlcTarget *target, MlcReply *reply, void *arg);

/* Forgets what was asked over an earlier connection. */
extern void mlc_pipeline_reset(MlcTarget *target);

/* Queues a call and frees it.  Without a reader, any reply but an error is good. */
extern void mlc_pipeline_ask(MlcTarget *target, MlcCall *call, MlcReader reader, void *arg);

/* Has its output outgrown its share of memory?  It stays full until all is written, but never while held. */
extern bool mlc_pipeline_is_full(MlcTarget *target);

/* Memory for a reader's arg.  It lasts until everything has been answered. */
extern MemoryContext mlc_pipeline_context(MlcTarget *target);

/* Writes what the socket takes.  The target's silence counts from now. */
extern bool mlc_pipeline_push(MlcTarget *target);

/* While a pipeline is held, neither asking nor polling writes anything. */
extern void mlc_pipeline_hold(MlcTarget *target, bool held);

/* Is the target live, with nothing in flight?  poll reads first, and drain waits. */
extern bool mlc_pipeline_is_idle(MlcTarget *target);
extern bool mlc_pipeline_poll(MlcTarget *target);
extern bool mlc_pipeline_drain(MlcTarget *target);

/* Has it neither answered nor taken bytes for so many ms? */
extern bool mlc_pipeline_is_silent(MlcTarget *target, int ms);

/* Has Redis said a moment ago that it is out of memory? */
extern bool mlc_pipeline_met_oom(MlcTarget *target);

/* Has a reply failed the target since that was last forgotten?  Redis runs the commands behind it. */
extern bool mlc_pipeline_met_refusal(MlcTarget *target);
extern void mlc_pipeline_forget_refusal(MlcTarget *target);

/* Fails an idle target whose connection the server has closed. */
extern void mlc_pipeline_check_closed(MlcTarget *target);

/* Running counts of commands and of their good replies, comparable while the target is live. */
extern uint64 mlc_pipeline_asked(MlcTarget *target);
extern uint64 mlc_pipeline_answered(MlcTarget *target);

/* Waits at most so many ms for something that a poll can take. */
extern void mlc_pipeline_wait(MlcTarget *target, int ms);

#endif							/* MLC_DELIVER_PIPELINE_H */
