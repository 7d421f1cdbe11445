/*-------------------------------------------------------------------------
 *
 * http/edges.c
 *	  The places in which relays show how their HTTP caches are.
 *
 * They are apart from those of Redis servers, which readers and wait_applied()
 * go by.  MlcShared.lock guards them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "http/edges.h"
#include "miscadmin.h"
#include "storage/ipc.h"

typedef struct EdgePlace
{
	Oid			dbid;
	MlcTargetStat stat;
} EdgePlace;

static EdgePlace *places = NULL;

void
mlc_edges_init(void)
{
	static const MlcArea area = {
		.name = "mlcache HTTP caches",.on_demand = sizeof(EdgePlace) * MLC_MAX_EDGES,.memory = (void **) &places
	};

	mlc_area_want(&area);
}

static bool
is_ours(const EdgePlace *place)
{
	return place->dbid == MyDatabaseId && place->stat.state != MLC_TARGET_UNUSED;
}

static void
free_all(int code, Datum arg)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; i < MLC_MAX_EDGES; i++)
		if (is_ours(&places[i]))
			places[i].stat.state = MLC_TARGET_UNUSED;
	LWLockRelease(mlc_shared->lock);
}

MlcTargetStat *
mlc_edges_claim(Oid serverid)
{
	static bool registered = false;
	EdgePlace  *place = palloc(sizeof(EdgePlace));

	if (!registered)
		on_shmem_exit(free_all, 0);
	registered = true;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	for (int i = MLC_MAX_EDGES - 1; i >= 0; i--)
		if (places[i].stat.state == MLC_TARGET_UNUSED)
			place = &places[i];
	memset(place, 0, sizeof(EdgePlace));
	place->dbid = MyDatabaseId;
	place->stat.serverid = serverid;
	place->stat.state = MLC_TARGET_CATCHUP;
	place->stat.catch_up_at = GetCurrentTimestamp();
	LWLockRelease(mlc_shared->lock);
	return &place->stat;
}

int
mlc_edges_read(MlcTargetStat *stats)
{
	int			n = 0;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_EDGES; i++)
		if (is_ours(&places[i]))
			stats[n++] = places[i].stat;
	LWLockRelease(mlc_shared->lock);
	return n;
}

void
mlc_edges_each(void (*visit) (MlcTargetStat *stat))
{
	for (int i = 0; i < MLC_MAX_EDGES; i++)
		if (is_ours(&places[i]))
			visit(&places[i].stat);
}
