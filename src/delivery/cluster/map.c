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
#include "common/pg_prng.h"
#include "delivery/cluster/map.h"
#include "delivery/cluster/rebuilt.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "miscadmin.h"
#include "redis/members.h"
#include "redis/visit.h"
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
	MlcDestination *destination = &group->destination;
	MlcClusterMap *map;

	destination->error_kind = MLC_REDIS_NO_ERROR;
	if (reply)
		map = mlc_cluster_read(&destination->server->options, conn, reply, error, &destination->error_kind);
	else
		map = mlc_cluster_ask(&destination->server->options, conn, group->map, error, &destination->error_kind);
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

int
mlc_map_find_node(const MlcClusterMap *map, const MlcNode *node)
{
	for (int i = 0; map && i < map->nnodes; i++)
		if (mlc_cluster_same_node(&map->nodes[i], node))
			return i;
	return -1;
}

bool
mlc_map_awaits_added(MlcGroup *group)
{
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->node < 0)
			return false;
	}
	return group->destination.unsure && list_length(group->destination.targets) < group->map->nnodes;
}

void
mlc_map_suspect_move(MlcGroup *group)
{
	int64		due = mlc_clock_ms() + (group->survey.is_steady ? 0 : MLC_CALM);

	group->record.due = Min(group->record.due, due);
}

/* Returns whether a hash slot has gone from one master to another that was one before. */
static bool
note_moves(MlcGroup *group, const MlcClusterMap *new)
{
	int			was_at[MLC_NO_NODE + 1] = {[MLC_NO_NODE] = MLC_NO_NODE};
	bool		has_given[MLC_NO_NODE + 1] = {0};
	bool		moved = false;

	for (int node = 0; node < new->nnodes; node++)
		was_at[node] = mlc_map_find_node(group->map, &new->nodes[node]);
	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		int			from = group->map->owner[hash_slot];
		int			to = was_at[new->owner[hash_slot]];

		has_given[from] |= from != to;
		moved |= from != to && from != MLC_NO_NODE && to != MLC_NO_NODE && to >= 0;
	}
	if (memchr(has_given, true, sizeof(has_given)))
	{
		mlc_grants_raise_map_generation(group->destination.server->place);
		group->destination.moved_at = mlc_clock_ms();
		mlc_map_suspect_move(group);
		if (group->listing.token[0] != '\0')
			mlc_map_renew_listings(group);
	}

	/* One that had no master may bring indexes that no scan could list. */
	if (has_given[MLC_NO_NODE])
		mlc_map_lose_listings(group);
	return moved;
}

static void
store_members(const MlcServer *server, const MlcClusterMap *map)
{
	/* The farewell has no database, and is about to remove them. */
	if (!OidIsValid(MyDatabaseId))
		return;

	/* Their file goes with the record of the visit, so there must be one. */
	if (mlc_members_known(server->options.members_key) == NULL && mlc_visit_find(server, MLC_VISIT_USED) == NULL)
		mlc_visit_record(server, MLC_VISIT_USED, pg_prng_uint64(&pg_global_prng_state));
	mlc_members_store(server->options.members_key, map->members);
}

bool
mlc_map_take(MlcGroup *group, MlcClusterMap *map)
{
	MlcDestination *destination = &group->destination;
	bool		moved = group->map == NULL || note_moves(group, map);

	destination->moves += moved;
	if (moved)					/* A mark may have passed the sweep by. */
		pg_atomic_fetch_add_u64(&mlc_relay->sweeps, 1);
	store_members(destination->server, map);
	replace_map(&group->map, map);
	replace_map(&group->news, NULL);
	destination->unsure |= list_length(destination->targets) != map->nnodes;
	foreach_ptr(MlcMaster, master, destination->targets)
	{
		master->node = master->group && master->node >= 0 ? mlc_map_find_node(map, &master->address) : -1;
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
	return group->destination.error_kind != MLC_REDIS_OTHER_CLUSTER;
}

static void
queue_question(MlcTarget *target, MlcReader reader)
{
	mlc_pipeline_ask(target, mlc_call_simple(NULL, "CLUSTER", "SLOTS", NULL), reader, mlc_master(target)->group);
}

/* Only a master's word about itself counts, since the others hear of it seconds later. */
static bool
read_coverage(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcGroup   *group = arg;
	char	   *error;
	MlcClusterMap *map = make_map(group, target->conn, reply, &error);
	int			node = mlc_map_find_node(map, &mlc_master(target)->address);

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
	address->host = pstrdup(group->map->nodes[node].host);
	address->port = group->map->nodes[node].port;
	target->label = psprintf("%s/%s:%d", target->server->name, address->host, address->port);
	mlc_cluster_options(&target->server->options, address, &target->options);
	target->conn = mlc_conn_create(target->context, &target->options);
	MemoryContextSwitchTo(old);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	snprintf(target->stat->node, MLC_NODE_LEN, "%s:%d", address->host, address->port);
	target->stat->host_len = (int) strlen(address->host);
	target->stat->port = address->port;
	LWLockRelease(mlc_shared->lock);
	mlc_grants_raise_map_generation(target->server->place);
}

/* Until there is a map, the first target stands for the whole cluster. */
static void
provide_target(MlcGroup *group, int node)
{
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->group == NULL)
			assign(group, &master->target, node);
		if (master->node == node)
			return;
	}
	if (mlc_target_has_room())
		assign(group, mlc_destination_add_target(&group->destination), node);
}

const char *
mlc_map_discover(MlcDestination *destination)
{
	MlcGroup   *group = (MlcGroup *) destination;
	char	   *error;
	MlcClusterMap *map = mlc_map_ask(group, &error);
	bool		has_shrunk;

	if (map == NULL && destination->error_kind == MLC_REDIS_OTHER_CLUSTER && mlc_rebuilt_take_up(destination->server))
		map = mlc_map_ask(group, &error);
	if (map == NULL)
		return error;
	(void) mlc_map_take(group, map);
	has_shrunk = map->nnodes < list_length(destination->targets);
	for (int node = 0; node < map->nnodes; node++)
		provide_target(group, node);
	foreach_ptr(MlcMaster, master, list_copy(destination->targets))
	{
		if (master->node >= 0)
			continue;
		ereport(LOG, (errmsg("mlcache: server \"%s\" is no longer a master", master->target.label)));

		/* One that seemed added may be its replica, if a map has had both. */
		foreach_ptr(MlcMaster, other, destination->targets)
			other->standing = other->standing == MLC_MASTER_ADDED ? MLC_MASTER_LOST : other->standing;

		/* What it has missed may concern keys that are with the others now. */
		if (has_shrunk && !mlc_target_is_reached(&master->target))
			group->failed = destination->needs_rewind = true;

		/* No replica takes over its record of the stream. */
		if (has_shrunk && mlc_version_compare(master->target.frontier->applied, master->streamed) < 0)
			group->owes_gap = true;

		/*
		 * It may have been the only one to list an index that is with the
		 * others now.
		 */
		if (!MLC_FAULT_SKIP("listing-dropped"))
			mlc_map_lose_listings(group);
		mlc_destination_drop_target(destination, &master->target);
	}
	destination->unsure = destination->targets == NIL;
	return NULL;
}
