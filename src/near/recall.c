/*-------------------------------------------------------------------------
 *
 * near/recall.c
 *	  A strong commit waits until no near cache can use an old copy of its keys.
 *
 * The quarantine has told the holders, and its answer names them and their
 * directory.  If that is the one we grant through, each holder is waited for until
 * it has acknowledged or its hold is over.  If ours has not answered, it is lost or
 * on a master that was replaced, and all of its holds are waited out.  Holds of an
 * earlier primary are waited out by what Redis says of them.
 *
 * Locks: that of near/holds.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/process.h"
#include "miscadmin.h"
#include "near/grace.h"
#include "near/holds.h"
#include "near/recall.h"
#include "pgstat.h"
#include "redis/calls_near.h"
#include "shm/trouble.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"

void
mlc_recall_note_unheld(MlcRecall *recall, int64 directory)
{
	recall->directory = !recall->answered || recall->directory == directory ? directory : 0;
	recall->answered = true;
}

void
mlc_recall_note(MlcRecall *recall, MlcReply *reply)
{
	if (reply->type != MLC_REPLY_ERROR)
		mlc_recall_note_unheld(recall, mlc_near_read_holders(reply, &recall->longest,
															 &recall->holders));
}

static void
sleep_until(int64 end)
{
	for (int64 left; end > 0 && (left = end - mlc_clock_ms()) > 0;)
		mlc_process_nap(left);
}

static void
report_deaf(const char *name)
{
	const char *detail = "This near cache did not acknowledge an invalidation, so a commit waited until its copies had expired.";

	if (mlc_trouble_report(MyDatabaseId, MLC_FINDING_NEAR_CACHE_DEAF, name, detail,
						   "See whether that process has died, is paused or cannot reach Redis: SELECT * FROM mlcache.near_caches;"))
		ereport(LOG,
				(errmsg("mlcache: near cache \"%s\" does not acknowledge invalidations", name),
				 errdetail("%s", detail)));
}

/* Returns false if the hold has ended before the acknowledgement came. */
static bool
await_holder(MlcDirectory *directory, MlcHolder *holder)
{
	for (;;)
	{
		MlcSeat		copy = {.acked = PG_INT64_MAX};
		MlcSeat    *seat;
		bool		listened;
		int64		left;

		LWLockAcquire(mlc_holds->lock, LW_SHARED);
		if ((seat = mlc_holds_seat(holder->seat)) != NULL)
			copy = *seat;
		listened = directory->listens_until > mlc_clock_ms();
		LWLockRelease(mlc_holds->lock);
		if (copy.acked >= holder->message)
			return true;
		left = holder->until - mlc_clock_ms();
		if (left <= 0)
		{
			if (listened)
				report_deaf(copy.name);
			return false;
		}
		(void) ConditionVariableTimedSleep(&directory->heard, left, PG_WAIT_EXTENSION);
	}
}

static void
count_wait(MlcDirectory *directory, TimestampTz start, bool timeout)
{
	mlc_holds_count(directory, MLC_NEAR_WAITS, 1);
	mlc_holds_count(directory, MLC_NEAR_TIMEOUTS, timeout);
	mlc_holds_count(directory, MLC_NEAR_WAITED, Max(GetCurrentTimestamp() - start, 0));
}

static void
await_holders(MlcDirectory *directory, List *holders)
{
	TimestampTz start = GetCurrentTimestamp();
	int64		now = mlc_clock_ms();
	bool		timeout = false;
	ListCell   *lc;

	/* Later holds reach a cache behind our message, so they do not count. */
	LWLockAcquire(mlc_holds->lock, LW_SHARED);
	foreach(lc, holders)
	{
		MlcHolder  *holder = lfirst(lc);
		MlcSeat    *seat = mlc_holds_seat(holder->seat);

		holder->until = seat ? seat->until : 0;
	}
	LWLockRelease(mlc_holds->lock);
	foreach(lc, holders)
	{
		if (((MlcHolder *) lfirst(lc))->until > now)
			timeout |= !await_holder(directory, lfirst(lc));
	}
	ConditionVariableCancelSleep();
	count_wait(directory, start, timeout);
}

/* Nobody has told its holders, so their holds must end. */
static void
outwait_directory(MlcDirectory *directory)
{
	TimestampTz start = GetCurrentTimestamp();
	int64		until;

	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	directory->revoked = true;
	until = directory->until;
	LWLockRelease(mlc_holds->lock);
	sleep_until(until);
	count_wait(directory, start, true);
}

void
mlc_recall_await(Oid serverid, MlcRecall *recall)
{
	MlcDirectory *directory = NULL;
	int64		foreign_end = 0;
	bool		ours = false;
	bool		lost = false;

	if (!recall->answered)
		return;
	if (pg_atomic_read_u32(&mlc_holds->ndirectories) > 0)
	{
		LWLockAcquire(mlc_holds->lock, LW_SHARED);
		directory = mlc_holds_directory(serverid);
		ours = directory && recall->directory != 0 && directory->number == recall->directory;
		lost = directory && !ours && directory->until > mlc_clock_ms();
		LWLockRelease(mlc_holds->lock);
	}
	if (!ours && recall->longest > 0)
		foreign_end = mlc_clock_ms() + recall->longest;
	if (ours && recall->holders != NIL && !MLC_FAULT_SKIP("near-wait"))
		await_holders(directory, recall->holders);
	if (lost)
		outwait_directory(directory);
	sleep_until(foreign_end);
	sleep_until(mlc_grace_end());
}
