/*-------------------------------------------------------------------------
 *
 * delivery/cluster/place.c
 *	  Where the state of a master of a Redis Cluster lies.
 *
 * The state key has a hash tag, a number, that puts it into one of the hash slots
 * that the master has; so it goes to the replica with everything else.  The
 * node's function library is told the tag and forgets it when the process
 * ends, as it forgets the arming.  When the hash slot leaves, the state begins anew
 * in another one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "delivery/cluster/map.h"
#include "delivery/cluster/place.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "redis/calls_state.h"

#define STRIDE 1009				/* between tries, since neighbors move
								 * together */

static void
set_tag(MlcTarget *target, int hash_slot)
{
	MlcMaster  *master = mlc_master(target);

	snprintf(master->tag, sizeof(master->tag), "%u", mlc_cluster_tag(hash_slot));
}

/* A hash slot of this node: the last one, and others where that did not do. */
static int
pick_hash_slot(MlcTarget *target)
{
	MlcMaster  *master = mlc_master(target);
	MlcClusterMap *map = master->group->map;
	int			skip = (int) ((int64) master->place_tries * STRIDE % map->nodes[master->node].nslots);

	for (int hash_slot = MLC_SLOTS - 1; hash_slot >= 0; hash_slot--)
		if (mlc_map_owns(target, hash_slot) && skip-- == 0)
			return hash_slot;
	return 0;
}

static char *
state_key_with(MlcTarget *target, const char *tag)
{
	return psprintf("mlc:state:{%s}%s", tag, target->server->ns);
}

static char *
state_key(MlcTarget *target)
{
	return state_key_with(target, mlc_master(target)->tag);
}

typedef enum Whereabouts
{
	HERE, ELSEWHERE, UNKNOWN
} Whereabouts;

/* Is the state still where we, or the node itself, remember it?  False: down. */
static bool
look_for_state(MlcTarget *target, Whereabouts *result)
{
	MlcMaster  *master = mlc_master(target);
	MlcReply   *reply;

	*result = UNKNOWN;
	if (master->tag[0] == '\0')
	{
		reply = mlc_target_call(target, mlc_call_placed(target->server->ns));
		if (reply == NULL)
			return false;
		strlcpy(master->tag, reply->str, sizeof(master->tag));
	}
	if (master->tag[0] == '\0')
		return true;
	reply = mlc_command_simple(target->conn, "EXISTS", state_key(target), NULL);
	if (reply && mlc_cluster_is_redirect(reply))
	{
		*result = ELSEWHERE;
		return true;
	}
	if (!mlc_target_good(target, reply, "EXISTS"))
		return false;
	if (reply->type == MLC_REPLY_INTEGER && reply->integer == 1)
		*result = HERE;
	return true;
}

/*
 * The node has forgotten where its state is (a promoted replica has): looks
 * into all of its hash slots.  Any state will do.  One that came with a hash slot
 * lacks the record's number, or else the record shows the move.
 */
static bool
find_state(MlcTarget *target)
{
	const char *argv[] = {"HGET", NULL, "applied"};
	int			found = -1;

	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		if (!mlc_map_owns(target, hash_slot))
			continue;
		set_tag(target, hash_slot);
		argv[1] = state_key(target);
		mlc_conn_append(target->conn, lengthof(argv), argv, NULL);
	}
	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		MlcReply   *reply;

		if (!mlc_map_owns(target, hash_slot))
			continue;
		reply = mlc_conn_reply(target->conn);
		if (reply && mlc_cluster_is_redirect(reply))
			continue;
		if (!mlc_target_good(target, reply, "HGET"))
			return false;
		if (reply->type == MLC_REPLY_STRING && reply->len == MLC_VERSION_LEN)
			found = hash_slot;
	}
	mlc_master(target)->tag[0] = '\0';
	if (found >= 0)
		set_tag(target, found);
	return true;
}

/* A state that has left with its hash slot is no loss. */
static bool
read_presence(MlcTarget *target, MlcReply *reply, void *arg)
{
	return reply->type != MLC_REPLY_INTEGER || reply->integer == 1;
}

void
mlc_place_check(MlcTarget *target)
{
	mlc_pipeline_ask(target, mlc_call_simple("i", "EXISTS", state_key(target), NULL), read_presence, NULL);
}

static bool
read_removal(MlcTarget *target, MlcReply *reply, void *tidied)
{
	*(bool *) tidied = reply->type != MLC_REPLY_ERROR;
	return true;
}

void
mlc_place_tidy(MlcTarget *target)
{
	MlcMaster  *master = mlc_master(target);
	int			own = mlc_cluster_slot(master->tag, strlen(master->tag));

	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		bool	   *tidied = &master->tidied[hash_slot];

		if (hash_slot == own || !mlc_map_owns(target, hash_slot))
			*tidied = false;
		else if (!*tidied)
		{
			const char *key = state_key_with(target, psprintf("%u", mlc_cluster_tag(hash_slot)));

			mlc_pipeline_ask(target, mlc_call_simple("i", "UNLINK", key, NULL), read_removal, tidied);
		}
	}
	(void) mlc_pipeline_push(target);
}

/*
 * Redis 8 reloads the function library of a master that receives hash slots atomically.  The
 * library then knows of no nonce, nor does it after half a connection.  But the process has kept its data.
 */
static bool
has_only_lost_nonce(MlcTarget *target)
{
	MlcMaster  *master = mlc_master(target);
	MlcReply   *tag = mlc_call_ask(target->conn, mlc_call_placed(target->server->ns));

	return tag && tag->type == MLC_REPLY_STRING && (tag->len == 0 || master->is_cut_off) &&
		master->live_process == master->status.process;
}

/* Goes on in another hash slot, if this very process still serves for us. */
static bool
replace_state(MlcTarget *target, bool *replaced)
{
	MlcMaster  *master = mlc_master(target);
	char	   *nonce = mlc_frontier_new_nonce();
	char	   *sysid = psprintf(UINT64_FORMAT, GetSystemIdentifier());
	MlcReply   *reply;

	set_tag(target, pick_hash_slot(target));
	reply = mlc_target_call(target,
							mlc_call_replace(target->server->ns, target->frontier->nonce, nonce,
											 master->tag, sysid, target->frontier->applied));
	if (reply == NULL)
		return false;
	*replaced = reply->integer == 1;
	if (!*replaced && has_only_lost_nonce(target))
	{
		if (!mlc_target_call(target, mlc_call_place(target->server->ns, master->tag)) ||
			!mlc_target_call(target, mlc_call_begin(target->server->ns, nonce, sysid, target->frontier->applied, target->frontier->free_purged_to)))
			return false;
		*replaced = true;
	}
	if (*replaced)
		mlc_frontier_set(target, nonce, target->frontier->applied, target->frontier->applied);
	return true;
}

/* Picks the hash slot of a new state.  That fails if it is on its way, and the next try takes another. */
static bool
pick_state(MlcTarget *target)
{
	set_tag(target, pick_hash_slot(target));
	return mlc_target_good(target, mlc_command_simple(target->conn, "EXISTS", state_key(target), NULL), "EXISTS");
}

static bool
place(MlcTarget *target, bool *replaced)
{
	MlcMaster  *master = mlc_master(target);
	Whereabouts state;

	if (!look_for_state(target, &state))
		return false;
	if (state == ELSEWHERE && target->frontier->nonce[0] != '\0' &&
		!replace_state(target, replaced))
		return false;
	if (*replaced)
		return true;
	if (state != HERE && !find_state(target))
		return false;
	if (master->tag[0] == '\0' && !pick_state(target))
		return false;
	return mlc_target_call(target, mlc_call_place(target->server->ns, master->tag)) != NULL;
}

bool
mlc_place_state(MlcTarget *target, bool *replaced)
{
	MlcMaster  *master = mlc_master(target);

	*replaced = false;
	if (master->node < 0)
	{
		mlc_target_fail(target, "This Redis is not a master.");
		return false;
	}
	if (place(target, replaced))
		return true;
	master->tag[0] = '\0';
	master->place_tries++;
	return false;
}

bool
mlc_place_recall(MlcTarget *target)
{
	MlcMaster  *master = mlc_master(target);
	MlcReply   *reply = mlc_call_ask(target->conn, mlc_call_placed(target->server->ns));

	if (reply && reply->type == MLC_REPLY_STRING && reply->len > 0)
		return true;
	if (!find_state(target))
		return false;
	return master->tag[0] == '\0' || mlc_target_call(target, mlc_call_place(target->server->ns, master->tag)) != NULL;
}
