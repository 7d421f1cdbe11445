/*-------------------------------------------------------------------------
 *
 * delivery/deliver/plan.h
 *	  Sorts the events of a batch into parcels, of which each becomes one command.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_PLAN_H
#define MLC_DELIVER_PLAN_H

#include "postgres.h"

#include "delivery/decode/batch.h"

typedef enum MlcParcelKind
{
	MLC_PARCEL_KEEP,			/* keeps a stale copy of what is about to go */
	MLC_PARCEL_UNLINK,			/* removes entries and their guards */
	MLC_PARCEL_STRONG,			/* removes entries and leases, but no marks */
	MLC_PARCEL_APPLY,			/* sets or removes entries, by version */
	MLC_PARCEL_SET,				/* sets a free key */
	MLC_PARCEL_UNSET,			/* removes free keys */
	MLC_PARCEL_TOUCH,			/* gives a free key a new time to live */
	MLC_PARCEL_BULK,			/* removes by tag or pattern, in steps */
	MLC_PARCEL_STREAM			/* appends events to mlc:events */
} MlcParcelKind;

typedef struct MlcParcel
{
	MlcParcelKind kind;
	int			nevents;
	Size		bytes;

	/* For the stream; zero unless mlc_stream_label() has set them. */
	int64		turn;			/* Redis takes it only after the one before */
	MlcVersion	complete;		/* with it the stream has all up to here */
	const char *page;			/* of the journal, for its other events */

	MlcBatchEvent *events[FLEXIBLE_ARRAY_MEMBER];
} MlcParcel;

/* The most events that a parcel of each kind may hold.  0 stands for 1. */
typedef int MlcParcelLimits[MLC_PARCEL_STREAM + 1];

/* Is the event for this server, and not applied there yet? */
extern bool mlc_plan_concerns(const MlcBatchEvent *event, Oid server, MlcVersion applied);

/* The purges of the batch for which that holds, followed by its events. */
extern List *mlc_plan_select(const MlcBatch *batch, Oid server, MlcVersion applied);

typedef struct MlcPlan
{
	List	   *parcels;		/* in the order in which they must be sent */
	bool		incomplete;		/* something that must arrive was left out */
} MlcPlan;

/*
 * Plans, in the current context, how events are applied and how those in streamed
 * enter the stream.  With oom Redis takes no values, so entries are removed instead.
 */
extern MlcPlan mlc_plan_make(List *events, List *streamed, const MlcParcelLimits limits, bool oom);

/* The operation of an event in a parcel of MLC_PARCEL_APPLY: "u", "r" or "i". */
extern const char *mlc_plan_op(const MlcBatchEvent *event);

/* For how many ms the entry that the event removes may be served stale.  0 ends an older such copy. */
extern int64 mlc_plan_stale(const MlcBatchEvent *event);

#endif							/* MLC_DELIVER_PLAN_H */
