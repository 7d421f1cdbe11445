/*-------------------------------------------------------------------------
 *
 * delivery/cluster/map.c
 *	  The masters of a Redis Cluster, and which hash slots each of them has.
 *
 * The map only says where to send first, so it may be old.  Once a second a master
 * is asked for a new one.  Each map lives in a memory context of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/map.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/joining.h"
#include "delivery/deliver/pipeline.h"
#include "shm/grants.h"
#include "utils/memutils.h"

bool
mlc_map_holds(MlcTarget *target, const char *key, uint32 keylen)
{
	return mlc_map_owns(target, mlc_cluster_slot(key, keylen));
}

MlcTarget *
mlc_map_idle_master(MlcGroup *group)
{
	MlcTarget  *idle = NULL;

	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (mlc_pipeline_is_idle(target) && (idle == NULL || target->number == group->informant))
			idle = target;
	}
	return idle;
}

void
mlc_map_renew_listings(MlcGroup *group)
{
	group->listing.step = 0;
	group->listing.due = mlc_clock_ms() + MLC_CALM;
}

void
mlc_map_lose_listings(MlcGroup *group)
{
	memset(&group->listing, 0, sizeof(MlcListing));
}

/* Makes a map from the reply that came over conn, or else by asking. */
static MlcClusterMap *
make_map(MlcGroup *group, MlcConn *conn, MlcReply *reply, char **error)
{
	MemoryContext context = AllocSetContextCreate(group->destination.context, "mlcache map",
												  ALLOCSET_SMALL_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcClusterMap *map;

	if (reply)
		map = mlc_cluster_read(reply, mlc_conn_host(conn), error);
	else
		map = mlc_cluster_ask(&group->destination.server->options, conn, group->map, error,
							  &group->destination.error_kind);
	MemoryContextSwitchTo(old);
	if (map == NULL)
	{
		*error = pstrdup(*error);
		MemoryContextDelete(context);
	}
	return map;
}

static void
replace_map(MlcClusterMap **old, MlcClusterMap *new)
{
	if (*old)
		MemoryContextDelete(GetMemoryChunkContext(*old));
	*old = new;
}

MlcClusterMap *
mlc_map_ask(MlcGroup *group, char **error)
{
	MlcTarget  *idle = mlc_map_idle_master(group);

	return make_map(group, idle ? idle->conn : NULL, NULL, error);
}

static int
find_node(const MlcClusterMap *map, const MlcNode *node)
{
	for (int i = 0; map && i < map->nnodes; i++)
		if (mlc_cluster_same_node(&map->nodes[i], node))
			return i;
	return -1;
}

/* Did a hash slot go from one master to another that was one before? */
static bool
has_moved(MlcClusterMap *old, MlcClusterMap *new)
{
	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		uint8		was = old->owner[hash_slot];
		uint8		is = new->owner[hash_slot];

		if (was != MLC_NO_NODE && is != MLC_NO_NODE &&
			!mlc_cluster_same_node(&old->nodes[was], &new->nodes[is]) &&
			find_node(old, &new->nodes[is]) >= 0)
			return true;
	}
	return false;
}

/* Is it being sent changes again that another master calls applied, and would not be sent? */
static bool
is_behind(MlcMaster *master)
{
	MlcVersion	applied = master->target.frontier->applied;

	if (!mlc_target_is_live(&master->target) || mlc_version_compare(applied, master->gave_until) >= 0)
		return false;
	foreach_ptr(MlcTarget, other, master->group->destination.targets)
	{
		if (mlc_target_is_live(other) && mlc_version_compare(applied, other->frontier->applied) < 0)
			return true;
	}
	return false;
}

static void
note_giver(MlcMaster *master)
{
	MlcGroup   *group = master->group;

	master->gave_until = mlc_version_later(mlc_version_later(master->gave_until, group->owed.sent),
										   master->target.frontier->applying);

	/* The others go back to where it stands (group.c). */
	if (is_behind(master))
		master->came_back = group->failed = group->destination.needs_rewind = true;
}

void
mlc_map_note_scan(MlcMaster *master, MlcVersion version)
{
	foreach_ptr(MlcTarget, other, master->group->destination.targets)
	{
		if (mlc_version_compare(version, other->frontier->applied) > 0 || MLC_FAULT_SKIP("relay-loss-scanned"))
			continue;
		master->came_back = master->group->moved = true;
		note_giver(master);
	}
}

/* Notes who has given hash slots away.  One that had no master may bring indexes that no scan could list. */
static void
note_moves(MlcGroup *group, const MlcClusterMap *new)
{
	const MlcClusterMap *old = group->map;
	int			now_at[MLC_NO_NODE + 1] = {[MLC_NO_NODE] = MLC_NO_NODE};
	bool		has_given[MLC_NO_NODE + 1] = {0};

	for (int node = 0; node < old->nnodes; node++)
		now_at[node] = find_node(new, &old->nodes[node]);
	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
		has_given[old->owner[hash_slot]] |= now_at[old->owner[hash_slot]] != new->owner[hash_slot];
	if (memchr(has_given, true, sizeof(has_given)))
	{
		mlc_grants_raise_map_generation(group->destination.server->place);
		group->destination.moved_at = mlc_clock_ms();
		group->listing.step = 0;
		if (group->listing.token[0] != '\0')
			mlc_map_renew_listings(group);
	}
	if (has_given[MLC_NO_NODE])
		mlc_map_lose_listings(group);
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->group && master->node >= 0 && has_given[master->node])
			note_giver(master);
	}
}

void
mlc_map_miss_purge(MlcGroup *group, MlcPurgeKind kind)
{
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (!mlc_target_is_live(&master->target) && !mlc_target_is_emptying(&master->target))
			master->missed_purge = Max(master->missed_purge, kind);
	}
}

void
mlc_map_forget_moves(MlcGroup *group)
{
	group->moved = false;
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		master->came_back = false;
		memset(&master->gave_until, 0, sizeof(MlcVersion));
	}
}

bool
mlc_map_take(MlcGroup *group, MlcClusterMap *map)
{
	MlcDestination *destination = &group->destination;
	bool		moved = group->map == NULL || has_moved(group->map, map);

	if (group->map)
		note_moves(group, map);
	group->moved |= moved;
	destination->moves += moved;
	if (moved)					/* A mark may have passed the sweep by. */
		pg_atomic_fetch_add_u64(&mlc_relay->sweeps, 1);
	replace_map(&group->map, map);
	replace_map(&group->news, NULL);
	destination->unsure |= list_length(destination->targets) != map->nnodes;
	foreach_ptr(MlcMaster, master, destination->targets)
	{
		master->node = master->group && master->node >= 0 ? find_node(map, &master->address) : -1;
		destination->unsure |= master->node < 0;
	}
	return moved;
}

static bool
read_news(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcGroup   *group = arg;
	char	   *error;
	MlcClusterMap *map = make_map(group, target->conn, reply, &error);

	if (map)
		replace_map(&group->news, map);
	return true;
}

static void
queue_question(MlcTarget *target, MlcReader reader)
{
	MlcCall    *call = mlc_call_plain("CLUSTER", NULL);

	mlc_command_add_cstr(&call->cmd, "SLOTS");
	mlc_pipeline_ask(target, call, reader, mlc_master(target)->group);
}

/* Only a master's word about itself counts, since the others hear of it seconds later. */
static bool
read_coverage(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcGroup   *group = arg;
	char	   *error;
	MlcClusterMap *map = make_map(group, target->conn, reply, &error);
	int			node = find_node(map, &mlc_master(target)->address);

	for (int hash_slot = 0; node >= 0 && hash_slot < MLC_SLOTS; hash_slot++)
	{
		if (group->map->owner[hash_slot] == MLC_NO_NODE && map->owner[hash_slot] == node)
			mlc_map_fail_batch(group);
	}
	replace_map(&map, NULL);
	return true;
}

void
mlc_map_check_coverage(MlcTarget *target)
{
	MlcClusterMap *map = mlc_master(target)->group->map;
	int			covered = 0;

	for (int node = 0; node < map->nnodes; node++)
		covered += map->nodes[node].nslots;
	if (covered < MLC_SLOTS)
		queue_question(target, read_coverage);
}

static void
ask_for_news(MlcGroup *group)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (!mlc_target_is_reached(target))
			continue;
		queue_question(target, read_news);
		(void) mlc_pipeline_push(target);
		return;
	}
}

bool
mlc_map_watch(MlcDestination *destination, bool tick)
{
	MlcGroup   *group = (MlcGroup *) destination;
	MlcClusterMap *news = group->news;

	/* All commands of a batch go by one map. */
	if (news && group->batch == NULL)
	{
		group->news = NULL;
		(void) mlc_map_take(group, news);
	}
	if (tick)
		ask_for_news(group);

	/* A master that is down may have been replaced. */
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (mlc_target_is_due(target) && !mlc_target_is_emptying(target))
			return true;
	}
	return destination->unsure && group->map && !destination->server->paused;
}

/* Points a target that has never been connected at a node of the map. */
static void
assign(MlcGroup *group, MlcTarget *target, int node)
{
	MemoryContext old = MemoryContextSwitchTo(target->context);
	MlcMaster  *master = mlc_master(target);
	MlcNode    *address = &master->address;

	master->group = group;
	master->node = node;

	/* Nothing is known of its past. */
	master->gave_until = (MlcVersion)
	{
		PG_UINT32_MAX, PG_UINT64_MAX
	};
	address->host = pstrdup(group->map->nodes[node].host);
	address->port = group->map->nodes[node].port;
	target->label = psprintf("%s/%s:%d", target->server->name, address->host, address->port);
	mlc_cluster_options(&target->server->options, address, &target->options);
	target->conn = mlc_conn_create(target->context, &target->options);
	MemoryContextSwitchTo(old);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	snprintf(target->stat->node, MLC_NODE_LEN, "%s:%d", address->host, address->port);
	LWLockRelease(mlc_shared->lock);
	mlc_grants_raise_map_generation(target->server->place);
}

/* Until there is a map, the first target stands for the whole cluster. */
static void
provide_target(MlcGroup *group, int node, bool is_added)
{
	MlcTarget  *target;

	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->group == NULL)
			assign(group, &master->target, node);
		if (master->node == node)
			return;
	}
	if (!mlc_target_has_room())
		return;
	target = mlc_destination_add_target(&group->destination);
	assign(group, target, node);
	mlc_master(target)->is_added = is_added;
}

static bool
all_masters_stay(MlcGroup *group)
{
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->node < 0)
			return false;
	}
	return true;
}

const char *
mlc_map_discover(MlcDestination *destination)
{
	MlcGroup   *group = (MlcGroup *) destination;
	char	   *error;
	MlcClusterMap *map = mlc_map_ask(group, &error);
	bool		all_stay;

	if (map == NULL)
		return error;
	(void) mlc_map_take(group, map);
	all_stay = all_masters_stay(group);
	for (int node = 0; node < map->nnodes; node++)
		provide_target(group, node, all_stay);
	foreach_ptr(MlcMaster, master, list_copy(destination->targets))
	{
		if (master->node >= 0)
			continue;
		ereport(LOG, (errmsg("mlcache: server \"%s\" is no master any more", master->target.label)));

		/* What it has missed may concern keys that are with the others now. */
		if (group->moved && !mlc_target_is_reached(&master->target))
			group->failed = destination->needs_rewind = true;

		/* Its replica has the same keys. */
		mlc_map_miss_purge(group, master->missed_purge);

		/*
		 * It may have been the only one to list an index that is with the
		 * others now.
		 */
		if (!MLC_FAULT_SKIP("listing-dropped"))
			mlc_map_lose_listings(group);
		mlc_destination_drop_target(destination, &master->target);
	}
	destination->unsure = destination->targets == NIL;
	mlc_joining_review(destination->server);
	return NULL;
}
