/*-------------------------------------------------------------------------
 *
 * writeback/buffer/taken.c
 *	  How many changes each buffer in Redis was seen to have taken.
 *
 * A Redis that later has fewer has lost the difference.  The monitor and health()
 * look as well as the flusher, so the count goes on while the flusher is held up.
 * When the table is full, the entry that was used longest ago is replaced.
 *
 * Locks: one of its own, a leaf, which guards all fields.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "writeback/buffer/taken.h"
#include "common/hashfn.h"
#include "miscadmin.h"

#define MAX_BUFFERS 1024

static struct
{
	uint64		clock;
	struct
	{
		uint64		name;		/* a hash of the database and the id */
		uint64		used;		/* by the clock */
		int64		total;
	}			buffers[MAX_BUFFERS];
}		   *taken;
static LWLock *taken_lock;

void
mlc_taken_init(void)
{
	static const MlcArea area = {
		.name = "mlcache buffers",.on_demand = sizeof(*taken),.tranche = "mlcache buffers",.memory = (void **) &taken,.lock = &taken_lock
	};

	mlc_area_want(&area);
}

int64
mlc_taken_raise(const char *id, int64 total)
{
	uint64		name = hash_bytes_extended((const unsigned char *) id, strlen(id), MyDatabaseId);
	int			at = 0;

	LWLockAcquire(taken_lock, LW_EXCLUSIVE);
	for (int i = 1; i < MAX_BUFFERS && taken->buffers[at].name != name; i++)
		if (taken->buffers[i].name == name || taken->buffers[i].used < taken->buffers[at].used)
			at = i;
	if (taken->buffers[at].name == name)
		total = Max(total, taken->buffers[at].total);
	taken->buffers[at].name = name;
	taken->buffers[at].used = ++taken->clock;
	taken->buffers[at].total = total;
	LWLockRelease(taken_lock);
	return total;
}
