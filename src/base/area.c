/*-------------------------------------------------------------------------
 *
 * base/area.c
 *	  Areas of shared memory: the hooks behind mlc_area_want().
 *
 * An area "on demand" has room for the limits of a feature that most servers use
 * little or not at all.  It is an anonymous mapping beside PostgreSQL's segment, so
 * it takes no huge pages, and the kernel gives it each page at first use.  Unlike
 * dynamic shared memory it is inherited from the postmaster: no process has to
 * attach it, which could fail in a commit callback, and it needs no /dev/shm.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/mman.h>

#include "base/area.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/shmem.h"

#ifdef EXEC_BACKEND
#error "mlcache needs processes that are forked from the postmaster"
#endif

#define MAX_AREAS 48

static const MlcArea *areas[MAX_AREAS];
static void *mappings[MAX_AREAS];
static int	nareas = 0;

static shmem_request_hook_type prev_shmem_request_hook = NULL;
static shmem_startup_hook_type prev_shmem_startup_hook = NULL;

static void
request(void)
{
	if (prev_shmem_request_hook)
		prev_shmem_request_hook();
	for (int i = 0; i < nareas; i++)
	{
		const MlcArea *area = areas[i];

		RequestAddinShmemSpace(area->spare);
		if (area->size && area->size() > 0)
			RequestAddinShmemSpace(MAXALIGN(area->size()));
		else if (area->on_demand == 0)
			continue;
		if (area->tranche)
			RequestNamedLWLockTranche(area->tranche,
									  area->count_locks ? area->count_locks() : 1);
	}
}

/* After a crash the postmaster still has the old mapping. */
static void *
map_anew(void *old, const MlcArea *area)
{
	void	   *memory;

	if (old != NULL)
		(void) munmap(old, area->on_demand);
	memory = mmap(NULL, area->on_demand, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (memory == MAP_FAILED)
		ereport(FATAL,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("could not map shared memory for \"%s\": %m", area->name)));
	return memory;
}

static void
attach_plain(const MlcArea *area, void *memory, bool found, LWLockPadded *locks)
{
	*area->memory = memory;
	if (area->lock)
		*area->lock = &locks->lock;
	if (!found && area->on_demand == 0)
		memset(memory, 0, area->size());
}

static void
startup(void)
{
	if (prev_shmem_startup_hook)
		prev_shmem_startup_hook();
	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	for (int i = 0; i < nareas; i++)
	{
		const MlcArea *area = areas[i];
		void	   *memory;
		LWLockPadded *locks;
		bool		found = false;

		if (area->on_demand > 0)
			memory = mappings[i] = map_anew(mappings[i], area);
		else if (area->size() > 0)
			memory = ShmemInitStruct(area->name, area->size(), &found);
		else
			continue;
		locks = area->tranche ? GetNamedLWLockTranche(area->tranche) : NULL;
		if (area->attach)
			area->attach(memory, found, locks);
		else
			attach_plain(area, memory, found, locks);
	}
	LWLockRelease(AddinShmemInitLock);
}

void
mlc_area_want(const MlcArea *area)
{
	Assert(process_shared_preload_libraries_in_progress);
	if (nareas == MAX_AREAS)
		elog(ERROR, "too many areas of shared memory");
	if (nareas == 0)
	{
		prev_shmem_request_hook = shmem_request_hook;
		shmem_request_hook = request;
		prev_shmem_startup_hook = shmem_startup_hook;
		shmem_startup_hook = startup;
	}
	areas[nareas++] = area;
}
