/*-------------------------------------------------------------------------
 *
 * delivery/deliver/send.h
 *	  Sends the events of a batch to one target.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SEND_H
#define MLC_DELIVER_SEND_H

#include "postgres.h"

#include "delivery/deliver/layout.h"
#include "delivery/deliver/target.h"

/* The purges and events of the batch that the target has not applied. */
extern List *mlc_send_select(MlcTarget *target, const MlcBatch *batch);

/*
 * Queues the commands for the events, whose purges have been carried out.  Behind them goes
 * what the stream lacks of batch, unless that is NULL.  The current context must be the batch's.
 * False: Redis is out of memory, and something that must arrive was left out.
 */
extern bool mlc_send_queue(MlcTarget *target, List *events, const MlcBatch *batch);

/*
 * For an event that is decoded again, and that the target has had.  Decoding has cleared the
 * finding of a value that is too large, so this reports it again.
 */
extern void mlc_send_pass_over(MlcTarget *target, MlcBatchEvent *event);

/* Lets the commands go.  complete is what mlc_send_queue() has returned. */
extern void mlc_send_flush(MlcTarget *target, bool complete);

/* Does both for the stream alone, once the batch has been applied. */
extern void mlc_send_stream(MlcTarget *target, const MlcBatch *batch);

/* For dialects: a target's address, and the reader for the reply to a parcel, which may be NULL. */
extern MlcAddress mlc_send_address(MlcTarget *target);
extern bool mlc_send_read(MlcTarget *target, MlcReply *reply, void *parcel);

/* The same for a free key, which the Redis user may have no right to. */
extern bool mlc_send_read_free_key(MlcTarget *target, MlcReply *reply, void *arg);

#endif							/* MLC_DELIVER_SEND_H */
