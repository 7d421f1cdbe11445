/*-------------------------------------------------------------------------
 *
 * delivery/cluster/survey.c
 *	  Asks all masters of a Redis Cluster whether anything is moving, or has moved.
 *
 * The cluster is calm if no hash slot is open, and no master holds keys of another's.  Counting
 * such keys takes a command for each hash slot, so it is done only after a loss.
 *
 * A restricted master refuses CLUSTER NODES or COUNTKEYSINSLOT.  It is asked for a key that does
 * not exist instead, which it refuses in a hash slot that it is giving away.  That shows neither stray
 * keys nor masters without hash slots, so after any doubt it counts as having stray keys.  Each survey
 * tries both commands, so a change of rights takes effect with the next one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "delivery/cluster/place.h"
#include "delivery/cluster/slotless.h"
#include "delivery/cluster/survey.h"
#include "delivery/deliver/pipeline.h"
#include "miscadmin.h"
#include "redis/endpoint.h"
#include "shm/trouble.h"
#include "utils/memutils.h"

static uint64
slots_in_map(MlcTarget *target)
{
	uint64		hash = 1;

	for (int hash_slot = 0; hash_slot < MLC_SLOTS; hash_slot++)
	{
		if (mlc_map_owns(target, hash_slot))
			hash = hash_combine64(hash, hash_slot);
	}
	return hash;
}

bool
mlc_survey_greet(MlcMaster *master)
{
	MlcTarget  *target = &master->target;
	MlcNodeStatus *status = &master->status;
	bool		has_nodes = mlc_node_ask(target->conn, status);
	MlcReply   *count = mlc_call_ask(target->conn, mlc_node_count_call(0));

	if (count == NULL)
		return mlc_target_good(target, NULL, NULL);
	master->is_surveyed = master->group->survey.is_new = false;
	master->refuses_nodes = !has_nodes;
	master->refuses_count = count->type == MLC_REPLY_ERROR;
	master->refuses_info = status->process == 0;
	master->is_restricted = master->refuses_nodes || master->refuses_count;
	if (master->is_restricted)
	{
		status->slots = slots_in_map(target);
		status->open_slot = MLC_ANY_SLOT;
	}
	status->is_target = true;

	/* Without INFO, a reloaded library counts as a restart. */
	if (status->process == 0)
		status->process = mlc_endpoint_answer(mlc_target_call(target, mlc_endpoint_question()));
	return status->process != 0;
}

static bool
read_nodes(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcMaster  *master = mlc_master(target);

	master->refuses_nodes = reply->type == MLC_REPLY_ERROR;
	if (master->is_restricted || master->refuses_nodes)
		return true;
	if (!mlc_node_read_nodes(&master->status, reply))
		return false;
	if (master->nodes_text)
		pfree(master->nodes_text);
	master->nodes_text = MemoryContextStrdup(target->context, reply->str);
	return true;
}

static bool
read_info(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcMaster  *master = mlc_master(target);
	MlcNodeStatus before = master->status;

	master->refuses_info = !mlc_node_read_info(&master->status, reply);
	if (master->refuses_info)
		master->status.fcalls = 0;
	if (!master->is_restricted)
		return true;
	master->status.slots = slots_in_map(target);
	if (!mlc_node_is_unchanged(&before, &master->status))
		master->status.open_slot = MLC_ANY_SLOT;
	return true;
}

static bool
read_count(MlcTarget *target, MlcReply *reply, void *arg)
{
	mlc_master(target)->refuses_count = reply->type == MLC_REPLY_ERROR;
	return true;
}

static bool
read_own_slot(MlcTarget *target, MlcReply *reply, void *hash_slot)
{
	if (reply->type == MLC_REPLY_ERROR)
		mlc_master(target)->status.open_slot = (int) (intptr_t) hash_slot;
	return true;
}

static bool
read_foreign_slot(MlcTarget *target, MlcReply *reply, void *hash_slot)
{
	if (reply->type == MLC_REPLY_INTEGER && reply->integer > 0)
		mlc_master(target)->status.stray_slot = (int) (intptr_t) hash_slot;
	return reply->type == MLC_REPLY_INTEGER;
}

static bool
read_totals(MlcTarget *target, MlcReply *reply, void *arg)
{
	return mlc_node_read_totals(&mlc_master(target)->status, reply);
}

static void
ask_master(MlcMaster *master)
{
	MlcTarget  *target = &master->target;

	/* One that had no open hash slot has none while its counts stand still. */
	bool		probes = master->is_restricted && (master->status.open_slot != MLC_NO_SLOT || master->seeks_strays);

	master->status.open_slot = master->status.stray_slot = MLC_NO_SLOT;
	mlc_pipeline_ask(target, mlc_node_info_call(), read_info, NULL);
	mlc_pipeline_ask(target, mlc_node_nodes_call(), read_nodes, NULL);
	mlc_pipeline_ask(target, mlc_node_count_call(0), read_count, NULL);

	/* No move may be recorded while a flush has gone unnoticed. */
	mlc_place_check(target);
	for (int hash_slot = 0; (probes || master->seeks_strays) && hash_slot < MLC_SLOTS; hash_slot++)
	{
		void	   *arg = (void *) (intptr_t) hash_slot;
		bool		is_own = mlc_map_owns(target, hash_slot);

		if (is_own && probes)
			mlc_pipeline_ask(target, mlc_node_probe_call(hash_slot), read_own_slot, arg);
		else if (!is_own && !master->is_restricted)
			mlc_pipeline_ask(target, mlc_node_count_call(hash_slot), read_foreign_slot, arg);
	}
	if (master->seeks_strays && master->is_restricted)
		master->status.foreign_keys = 1;
	else if (master->seeks_strays)
	{
		foreach_ptr(MlcCall, call, mlc_node_totals_calls(master->group->map, master->node))
			mlc_pipeline_ask(target, call, read_totals, NULL);
	}
	mlc_survey_push(target);
}

void
mlc_survey_push(MlcTarget *target)
{
	mlc_master(target)->answers_due = mlc_pipeline_asked(target);
	(void) mlc_pipeline_push(target);
}

void
mlc_survey_ask(MlcGroup *group)
{
	group->survey.is_asked = true;
	group->survey.is_new = group->survey.is_final = group->survey.asks_slotless = false;
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		master->is_surveyed = mlc_target_is_reached(&master->target);
		if (master->is_surveyed)
			ask_master(master);
		master->seeks_strays = false;
	}
}

static void
add_status(MlcSurvey *survey, const MlcNodeStatus *status)
{
	if (mlc_node_find(survey->nodes, status->process))
		return;
	survey->nodes = lappend(survey->nodes, memcpy(palloc(sizeof(MlcNodeStatus)), status, sizeof(MlcNodeStatus)));
	survey->has_resharded |= status->has_resharded;
	if (MLC_FAULT_SKIP("cluster-calm"))
		return;
	if (status->open_slot != MLC_NO_SLOT || (status->stray_slot != MLC_NO_SLOT && survey->restless == NULL))
		survey->restless = llast(survey->nodes);
}

static bool
is_a_target(const MlcGroup *group, const MlcNodeStatus *node)
{
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->status.process == node->process)
			return true;
	}
	return false;
}

/*
 * Asks the masters without hash slots that any target knows of.  Gossip reaches the targets at different times,
 * and a former target that was missing from one survey would be a stranger that has given keys away in the next.
 */
static void
ask_slotless(MlcGroup *group)
{
	List	   *nodes = NIL;
	bool		has_loss = false;

	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		/* A survey that lacks a master makes no use of them. */
		if (!master->is_surveyed && master->target.state != MLC_TARGET_GIVEN_UP)
			return;
		if (master->is_surveyed && !master->is_restricted && master->nodes_text)
			nodes = list_concat(nodes, mlc_node_slotless_masters(master->nodes_text, master->address.host));
		has_loss |= master->standing == MLC_MASTER_LOST;
	}

	/* Without a loss, record.c asks what has become of its former nodes. */
	foreach_ptr(MlcNodeStatus, was, group->record.nodes)
	{
		MlcNamedNode *node;

		if (has_loss || !mlc_survey_must_account_for(was) || is_a_target(group, was))
			continue;
		node = palloc0(sizeof(MlcNamedNode));
		node->address.host = was->host;
		node->address.port = was->port;
		nodes = lappend(nodes, node);
	}
	mlc_slotless_ask(group, nodes);
}

/* Returns whether a master has gained or lost the rights.  Its answers are then of the wrong kind. */
static bool
update_restrictions(MlcGroup *group)
{
	bool		has_changed = false;

	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		bool		is_restricted = master->refuses_nodes || master->refuses_count;

		if (!master->is_surveyed || master->is_restricted == is_restricted)
			continue;
		master->is_restricted = is_restricted;
		master->status.open_slot = MLC_ANY_SLOT;
		has_changed = true;

		/* It may only have been assumed to have stray keys. */
		master->seeks_strays = master->status.foreign_keys > 0;
	}
	return has_changed;
}

static bool
have_all_answered(MlcGroup *group)
{
	MlcSurvey  *survey = &group->survey;

	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		master->is_surveyed &= mlc_target_is_live(&master->target);
		if (master->is_surveyed && !survey->asks_slotless && mlc_pipeline_answered(&master->target) < master->answers_due)
			return false;
	}
	if (update_restrictions(group))
	{
		survey->is_asked = false;
		group->record.due = 0;
		return false;
	}
	if (!survey->asks_slotless)
		ask_slotless(group);
	survey->asks_slotless = true;
	return mlc_slotless_poll(group);
}

bool
mlc_survey_collect(MlcGroup *group)
{
	MlcSurvey  *survey = &group->survey;
	List	   *before = survey->nodes;
	MemoryContext before_context = survey->context;
	MemoryContext old;

	if (!survey->is_asked || !survey->asks_slotless)
		(void) mlc_slotless_poll(group);
	if (!survey->is_asked)
		return true;
	if (!have_all_answered(group))
		return false;
	survey->context = AllocSetContextCreate(group->destination.context, "mlcache survey", ALLOCSET_SMALL_SIZES);
	old = MemoryContextSwitchTo(survey->context);
	survey->nodes = NIL;
	survey->restless = NULL;
	survey->is_asked = survey->is_restricted = survey->has_resharded = survey->may_miss_strays = false;
	survey->is_new = survey->is_counted = true;
	survey->is_whole = !group->destination.unsure;
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		/* One without hash slots has been demoted, and the map is old. */
		if (!master->is_surveyed || master->status.slots == 0)
		{
			survey->is_whole &= master->target.state == MLC_TARGET_GIVEN_UP && group->record.withholds;

			/* A receiver whose giver is replaced answers only the greeting. */
			if (!survey->is_whole && !master->is_restricted && master->status.slots != 0 && master->status.open_slot != MLC_NO_SLOT)
				add_status(survey, &master->status);
			continue;
		}
		add_status(survey, &master->status);
		survey->is_restricted |= master->is_restricted;
		survey->may_miss_strays |= master->status.foreign_keys > 0;
		survey->is_counted &= master->status.fcalls > 0;
	}
	if (survey->is_whole)
	{
		foreach_ptr(MlcNodeStatus, status, mlc_slotless_answers(group))
			add_status(survey, status);
	}
	MemoryContextSwitchTo(old);

	survey->is_steady = survey->is_whole && survey->restless == NULL && list_length(before) == list_length(survey->nodes);
	foreach_ptr(MlcNodeStatus, was, before)
	{
		MlcNodeStatus *is = mlc_node_find(survey->nodes, was->process);

		survey->is_steady &= is && mlc_node_is_unchanged(was, is);
	}
	survey->disturbances += !survey->is_steady;
	if (before_context)
		MemoryContextDelete(before_context);
	return true;
}

void
mlc_survey_report_rights(const MlcGroup *group)
{
	const char *server = group->destination.server->name;
	const char *user = group->destination.server->options.username;

	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		char	   *rights;

		if (!mlc_target_is_live(&master->target))
			continue;
		if (!master->is_restricted && !master->refuses_info)
			continue;
		rights = psprintf("%s%s%s", master->refuses_nodes ? " +cluster|nodes" : "",
						  master->refuses_count ? " +cluster|countkeysinslot" : "", master->refuses_info ? " +info" : "");
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_CLUSTER_RIGHTS, server,
								  psprintf("The master %s:%d refuses commands that mlcache needs:%s. So any failover or restart purges all masters, and so may a resharding.",
										   master->address.host, master->address.port, rights),
								  psprintf("On every node: ACL SETUSER %s%s", user ? user : "default", rights));
		return;
	}
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_CLUSTER_RIGHTS, server);
}
