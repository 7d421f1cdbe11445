/*-------------------------------------------------------------------------
 *
 * delivery/decode/rewind.c
 *	  Where decoding can begin again, and how long it then takes to catch up.
 *
 * All servers share one decoding, so they wait while it goes back for one of them.  The slot's own
 * restart point lies a redelivery window back, or as far as a server has been away.  So the later
 * points that PostgreSQL would choose in time are kept here: see SnapBuildProcessRunningXacts().
 *
 * The work is counted when WAL is first read.  A clock would also count the wake-ups for single
 * commits, which a second pass does not have.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/grow.h"
#include "delivery/decode/rewind.h"
#include "replication/snapbuild.h"
#include "storage/standby.h"
#include "storage/standbydefs.h"
#include "utils/memutils.h"

/* All in ns. */
#define RECORD_COST 400			/* and 1 for each byte */
#define COMMIT_COST 5000
#define REMOVAL_COST 2500
#define VALUE_COST 8000			/* cost.c has the same ratio */
#define VALUE_BYTE_COST 5
#define LOOKUP_COST 20000
#define MS INT64CONST(1000000)
#define SAMPLE_EVERY (5 * MS)
#define POINT_EVERY (50 * MS)	/* of reading */

#define SAMPLES 2048			/* what lies further back is slow enough */

/* The work up to a position. */
typedef struct RewindWork
{
	XLogRecPtr	lsn;
	int64		reading;
	int64		sending;
} RewindWork;

typedef struct RewindPoint
{
	XLogRecPtr	start;			/* commits after this */
	XLogRecPtr	begin_at;		/* need no WAL before this */
} RewindPoint;

static RewindWork work;
static RewindWork samples[SAMPLES]; /* a ring */
static int	newest = 0;
static bool is_new_commit = false;

static RewindPoint *points = NULL;	/* oldest first */
static int	npoints = 0;
static int	points_size = 0;

static void
add_point(LogicalDecodingContext *ctx)
{
	ReorderBufferTXN *oldest = ReorderBufferGetOldestTXN(ctx->reorder);
	int			passed = 0;

	while (passed < npoints && points[passed].begin_at <= ctx->slot->data.restart_lsn)
		passed++;
	points = mlc_grow(TopMemoryContext, points, npoints, &points_size, sizeof(RewindPoint));
	npoints -= passed;
	memmove(points, points + passed, sizeof(RewindPoint) * npoints);
	points[npoints].start = ctx->reader->EndRecPtr;
	points[npoints++].begin_at = oldest ? oldest->restart_decoding_lsn : ctx->reorder->current_restart_decoding_lsn;
}

void
mlc_rewind_note_record(LogicalDecodingContext *ctx)
{
	XLogReaderState *record = ctx->reader;

	if (record->EndRecPtr <= work.lsn)
		return;
	work.lsn = record->EndRecPtr;
	work.reading += RECORD_COST + (int64) (record->EndRecPtr - record->ReadRecPtr);
	if (work.reading + work.sending >= samples[newest].reading + samples[newest].sending + SAMPLE_EVERY)
	{
		newest = (newest + 1) % SAMPLES;
		samples[newest] = work;
	}
	if (XLogRecGetRmid(record) == RM_STANDBY_ID && (XLogRecGetInfo(record) & ~XLR_INFO_MASK) == XLOG_RUNNING_XACTS &&
		SnapBuildCurrentState(ctx->snapshot_builder) == SNAPBUILD_CONSISTENT)
		add_point(ctx);
}

void
mlc_rewind_note_commit(XLogRecPtr end)
{
	is_new_commit = end > work.lsn;
	if (is_new_commit)
		work.sending += COMMIT_COST;
}

void
mlc_rewind_note_event(const MlcEvent *event, bool needs_lookup)
{
	if (!is_new_commit)
		return;
	if (needs_lookup)
		work.sending += LOOKUP_COST;
	else if (event->payloadlen > 0)
		work.sending += VALUE_COST + (int64) event->payloadlen * VALUE_BYTE_COST;
	else
		work.sending += REMOVAL_COST;
}

/* PostgreSQL writes a record of running transactions only every 15 s. */
void
mlc_rewind_prepare(void)
{
	static int64 logged_at = 0;

	if (work.reading - logged_at < POINT_EVERY)
		return;
	logged_at = work.reading;
	(void) LogStandbySnapshot();
}

XLogRecPtr
mlc_rewind_begin_at(XLogRecPtr start)
{
	XLogRecPtr	begin_at = MyReplicationSlot->data.restart_lsn;

	for (int i = 0; i < npoints && points[i].start <= start; i++)
		begin_at = Max(begin_at, points[i].begin_at);
	return begin_at;
}

/* The last sample up to the position, or else the oldest. */
static const RewindWork *
work_before(XLogRecPtr lsn)
{
	int			at = newest;

	for (int i = 1; i < SAMPLES && samples[at].lsn > lsn; i++)
		at = (at + SAMPLES - 1) % SAMPLES;
	return &samples[at];
}

int64
mlc_rewind_estimate(XLogRecPtr start)
{
	return (work.reading - work_before(mlc_rewind_begin_at(start))->reading +
			work.sending - work_before(start)->sending) / MS;
}
