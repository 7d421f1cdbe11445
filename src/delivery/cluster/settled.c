/*-------------------------------------------------------------------------
 *
 * delivery/cluster/settled.c
 *	  Whether all keys of a Redis Cluster are where the map says, and have stayed there.
 *
 * CLUSTER SLOTS does not show a migration that is under way, and mlcache has no right to
 * CLUSTER NODES.  So each master is asked for a key that does not exist in each of its hash
 * slots.  It refuses that in a hash slot which it has lost or is giving away.  That takes
 * about 10 ms a master, so it is done between batches.
 *
 * INFO counts the commands with which a migration begins, brings keys and ends.  While that count
 * stands still, a master that was settled has stayed so, and later surveys need not ask each
 * hash slot.  The count also shows a hash slot that has left and returned, which no map does.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/settled.h"
#include "delivery/cluster/slots.h"
#include "delivery/deliver/pipeline.h"
#include "redis/calls_deliver.h"

#define NO_INDEX "-"			/* no kind of index begins with that */

/* Atomic migrations talk in CLUSTER SYNCSLOTS. */
static const char *const moving_commands[] = {
	"restore-asking", "cluster|setslot", "cluster|syncslots", "cluster|addslots", "cluster|addslotsrange",
	"cluster|failover"
};

static uint64
calls_of(const char *stats, const char *command)
{
	char	   *label = psprintf("\ncmdstat_%s:calls=", command);
	const char *line = strstr(stats, label);

	return line ? strtou64(line + strlen(label), NULL, 10) : 0;
}

static MlcMoveCount
count_moves(const MlcReply *reply)
{
	const char *stats = reply->type == MLC_REPLY_STRING ? reply->str : "";
	MlcMoveCount count = {.fcalls = calls_of(stats, "fcall") + calls_of(stats, "fcall_ro")};

	for (int i = 0; i < (int) lengthof(moving_commands); i++)
		count.moves += calls_of(stats, moving_commands[i]);
	return count;
}

static bool
read_first_count(MlcTarget *target, MlcReply *reply, void *arg)
{
	mlc_master(target)->count = count_moves(reply);
	return true;
}

static bool
read_later_count(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcMaster  *master = mlc_master(target);
	MlcMoveCount count = count_moves(reply);

	if ((count.moves != master->count.moves || count.fcalls < master->count.fcalls) && !MLC_FAULT_SKIP("cluster-counted"))
		master->group->is_settled = false;
	master->count = count;
	return true;
}

static bool
is_refusal(const MlcReply *reply)
{
	return reply == NULL || reply->type == MLC_REPLY_ERROR || (reply->integer > 0 && !MLC_FAULT_SKIP("cluster-settled"));
}

static bool
read_refusals(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (is_refusal(reply))
		mlc_master(target)->group->is_settled = false;
	return true;
}

/* Do all hash slots that our map gives the target have one master in its own map too? */
static bool
keeps_together(MlcTarget *target, const MlcClusterMap *own)
{
	int			owner = -1;

	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		if (!mlc_map_owns(target, hash_slot))
			continue;
		if (owner >= 0 && own->owner[hash_slot] != owner)
			return false;
		owner = own->owner[hash_slot];
	}
	return true;
}

static bool
read_own_map(MlcTarget *target, MlcReply *reply, void *arg)
{
	char	   *error;
	MlcClusterMap *own = mlc_cluster_read(reply, mlc_conn_host(target->conn), &error);

	if (own == NULL || !keeps_together(target, own))
		mlc_master(target)->group->is_settled = false;
	return true;
}

static void
ask_plain(MlcTarget *target, const char *command, const char *argument, MlcReader reader)
{
	MlcCall    *call = mlc_call_plain(command, NULL);

	mlc_command_add_cstr(&call->cmd, argument);
	mlc_pipeline_ask(target, call, reader, NULL);
}

static MlcCall *
next_question(MlcTarget *target, const List *numbers, int *next)
{
	return mlc_call_indexes(target->server->ns, NO_INDEX, mlc_slots_stretch(numbers, next));
}

static void
ask_slots(MlcTarget *target, const List *numbers)
{
	for (int next = 0; next < list_length(numbers);)
		mlc_pipeline_ask(target, next_question(target, numbers, &next), read_refusals, NULL);
}

bool
mlc_settled_has_all(MlcTarget *target)
{
	List	   *numbers = mlc_slots_of_master(target);

	for (int next = 0; next < list_length(numbers);)
	{
		if (is_refusal(mlc_call_ask(target->conn, next_question(target, numbers, &next))))
			return false;
	}
	return true;
}

/* A master that keeps these statistics has counted the survey's first call. */
bool
mlc_settled_is_counted(const MlcGroup *group)
{
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->count.fcalls == 0)
			return false;
	}
	return true;
}

void
mlc_settled_ask(MlcGroup *group)
{
	bool		compares = group->is_settled && mlc_settled_is_counted(group);

	group->is_settled = true;
	group->misses_at_survey = group->misses;
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		List	   *numbers = mlc_slots_of_master(target);

		ask_slots(target, list_truncate(list_copy(numbers), 1));
		if (compares)
		{
			/*
			 * A hosted service may move hash slots with commands of its own.
			 * A master that has the first, and all of them together, has all.
			 */
			ask_plain(target, "CLUSTER", "SLOTS", read_own_map);
			ask_plain(target, "INFO", "commandstats", read_later_count);
		}
		else
		{
			ask_plain(target, "INFO", "commandstats", read_first_count);
			ask_slots(target, numbers);
		}
		mlc_settled_push(target);
	}
}

void
mlc_settled_push(MlcTarget *target)
{
	mlc_master(target)->answers_due = mlc_pipeline_asked(target);
	(void) mlc_pipeline_push(target);
}

bool
mlc_settled_all_answered(MlcGroup *group)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (!mlc_target_is_reached(target) || mlc_pipeline_answered(target) < mlc_master(target)->answers_due)
			return false;
	}
	return group->destination.targets != NIL && !group->destination.unsure;
}
