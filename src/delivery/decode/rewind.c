/*-------------------------------------------------------------------------
 *
 * delivery/decode/rewind.c
 *	  Estimates how long decoding takes to go back and catch up.
 *
 * All servers share one decoding, so they wait while it goes back for one of them.  It then reads WAL
 * from the slot's restart_lsn, which lies a redelivery window back, or as far as a server has been
 * away, and sends the commits that the server lacks.
 *
 * The work is counted when WAL is first read.  A clock would also count the wake-ups for single
 * commits, which a second pass does not have.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "delivery/decode/rewind.h"
#include "replication/slot.h"

/* All in ns. */
#define RECORD_COST 400			/* and 1 for each byte */
#define COMMIT_COST 5000
#define REMOVAL_COST 2500
#define VALUE_COST 8000			/* cost.c has the same ratio */
#define VALUE_BYTE_COST 5
#define LOOKUP_COST 20000
#define MS INT64CONST(1000000)
#define SAMPLE_EVERY (50 * MS)

#define SAMPLES 2048			/* what lies further back is slow enough */

/* The work up to a position. */
typedef struct RewindWork
{
	XLogRecPtr	lsn;
	int64		reading;
	int64		sending;
} RewindWork;

static RewindWork work;
static RewindWork samples[SAMPLES]; /* a ring */
static int	newest = 0;
static bool is_new_commit = false;

void
mlc_rewind_note_record(const XLogReaderState *record)
{
	if (record->EndRecPtr <= work.lsn)
		return;
	work.lsn = record->EndRecPtr;
	work.reading += RECORD_COST + (int64) (record->EndRecPtr - record->ReadRecPtr);
	if (work.reading + work.sending >= samples[newest].reading + samples[newest].sending + SAMPLE_EVERY)
	{
		newest = (newest + 1) % SAMPLES;
		samples[newest] = work;
	}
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
	int64		reading = work.reading - work_before(MyReplicationSlot->data.restart_lsn)->reading;
	int64		sending = work.sending - work_before(start)->sending;

	/* With these, tests reach the limits after fewer rows. */
	if (MLC_FAULT_SKIP("rewind-slow-reading"))
		reading *= 100;
	if (MLC_FAULT_SKIP("rewind-slow-sending"))
		sending *= 10;
	return (reading + sending) / MS;
}
