/*-------------------------------------------------------------------------
 *
 * near/grace.c
 *	  The time after a start or a promotion in which forgotten holds may last.
 *
 * Redis names the holders of an earlier server, unless it has been lost as well.
 * So strong commits wait for the length of one hold.  A file in the data directory
 * records that length while there are holds, which spares all other servers the
 * wait.  A standby cannot know what its primary has granted, and always waits.
 *
 * Locks: its own, and that of near/holds under it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "base/area.h"
#include "base/clock.h"
#include "base/guc.h"
#include "near/grace.h"
#include "near/holds.h"
#include "storage/fd.h"

#define RECORD "mlcache_holds"
#define NEW_RECORD RECORD ".tmp"

/* Stands for an end that is counted from the promotion. */
#define AFTER_PROMOTION PG_UINT64_MAX

typedef struct Grace
{
	LWLock	   *lock;			/* of the file and of recorded */
	int			recorded;		/* ms that the file says; 0: there is none */
	pg_atomic_uint64 end;
} Grace;

static Grace *grace = NULL;

static Size
grace_size(void)
{
	return sizeof(Grace);
}

/* A file that cannot be read is taken to say what the setting says. */
static int
read_record(void)
{
	FILE	   *file = fopen(RECORD, "r");
	int			length;

	if (file == NULL)
		return errno == ENOENT ? 0 : mlc_hold_time;
	if (fscanf(file, "%5d", &length) != 1 || length <= 0)
		length = mlc_hold_time;
	fclose(file);
	return length;
}

static uint64
end_after(int length)
{
	return length > 0 ? mlc_clock_ms() + mlc_holds_with_drift(length) : 0;
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	grace = memory;
	if (found)
		return;
	grace->lock = &locks->lock;
	grace->recorded = read_record();
	pg_atomic_init_u64(&grace->end, access(STANDBY_SIGNAL_FILE, F_OK) == 0 ?
					   AFTER_PROMOTION : end_after(grace->recorded));
}

static const MlcArea area = {
	.name = "mlcache grace",
	.size = grace_size,
	.tranche = "mlcache_grace",
	.attach = attach
};

void
mlc_grace_init(void)
{
	mlc_area_want(&area);
}

int64
mlc_grace_end(void)
{
	uint64		unknown = AFTER_PROMOTION;

	if (unlikely(pg_atomic_read_u64(&grace->end) == unknown))
		(void) pg_atomic_compare_exchange_u64(&grace->end, &unknown, end_after(mlc_hold_time));
	return pg_atomic_read_u64(&grace->end);
}

void
mlc_grace_record(int length)
{
	LWLockAcquire(grace->lock, LW_EXCLUSIVE);
	if (length > grace->recorded)
	{
		FILE	   *file = AllocateFile(NEW_RECORD, "w");

		if (file == NULL || fprintf(file, "%d\n", length) < 0 || FreeFile(file) != 0)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not write file \"%s\": %m", NEW_RECORD)));
		(void) durable_rename(NEW_RECORD, RECORD, ERROR);
		grace->recorded = length;
	}
	LWLockRelease(grace->lock);
}

static bool
any_holds(int64 now)
{
	bool		any = false;

	LWLockAcquire(mlc_holds->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_DIRECTORIES; i++)
		any |= mlc_holds->directories[i].pid != 0 || mlc_holds->directories[i].until > now;
	LWLockRelease(mlc_holds->lock);
	return any;
}

void
mlc_grace_tend(void)
{
	int64		now = mlc_clock_ms();

	if (mlc_grace_end() > now)
		return;
	pg_atomic_write_u64(&grace->end, 0);
	LWLockAcquire(grace->lock, LW_EXCLUSIVE);
	if (grace->recorded > 0 && !any_holds(now))
	{
		(void) durable_unlink(RECORD, LOG);
		grace->recorded = 0;
	}
	LWLockRelease(grace->lock);
}
