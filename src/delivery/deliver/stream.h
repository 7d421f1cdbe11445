/*-------------------------------------------------------------------------
 *
 * delivery/deliver/stream.h
 *	  What the stream mlc:events has been sent, so that nothing enters it twice.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_STREAM_H
#define MLC_DELIVER_STREAM_H

#include "postgres.h"

#include "delivery/deliver/plan.h"
#include "delivery/deliver/target.h"

typedef struct MlcStreamLog MlcStreamLog;

/* Is the stream's key on this target? */
extern bool mlc_stream_is_at(MlcTarget *target);

/*
 * Has Redis note that the stream has all that is applied there.  Call it before "applied" is
 * taken back.  Waits.  False: the target has failed.
 */
extern bool mlc_stream_settle(MlcTarget *target);

/*
 * Once the frontier has its nonce: has the stream announce any gap before the frontier, and
 * reads what it has been sent.  Waits.  False: the target has failed.
 */
extern bool mlc_stream_resume(MlcTarget *target);

/* Queues the announcement of a gap.  The current context must be the batch's. */
extern void mlc_stream_queue_gap(MlcTarget *target);

/*
 * Returns the events that are news to the stream.  Once their parcels are labelled with the same
 * end, they count as sent until the target fails.
 */
extern List *mlc_stream_admit(MlcTarget *target, List *events, MlcVersion end);

/*
 * Numbers the stream's parcels among these, and gives each what Redis is to remember of it.
 * With the last one the stream has all events up to end.
 */
extern void mlc_stream_label(MlcTarget *target, List *parcels, MlcVersion end);

/* The reader for the reply to one of the stream's parcels. */
extern bool mlc_stream_read(MlcTarget *target, MlcReply *reply, void *arg);

/* The target has redirected a parcel, which therefore does not take its turn there. */
extern void mlc_stream_redirected(MlcTarget *target, MlcParcel *parcel);

/* The version for an event that tells of the end of a purge, which the stream has at begun. */
extern MlcVersion mlc_stream_version_after(MlcTarget *target, MlcVersion begun);

#endif							/* MLC_DELIVER_STREAM_H */
