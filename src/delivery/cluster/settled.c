/*-------------------------------------------------------------------------
 *
 * delivery/cluster/settled.c
 *	  Whether all keys of a Redis Cluster are where the map says.
 *
 * CLUSTER SLOTS does not show a migration that is under way, and mlcache has no right to
 * CLUSTER NODES.  So each master is asked for a key that does not exist in each of its hash
 * slots.  It refuses that in a hash slot which it has lost or is giving away.  That takes
 * about 10 ms a master, so it is done rarely, and between batches.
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

static bool
read_refusals(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->type == MLC_REPLY_ERROR || (reply->integer > 0 && !MLC_FAULT_SKIP("cluster-settled")))
		mlc_master(target)->group->is_settled = false;
	return true;
}

void
mlc_settled_ask(MlcGroup *group)
{
	group->is_settled = true;
	group->misses_at_survey = group->misses;
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		List	   *numbers = mlc_slots_of_master(target);

		for (int next = 0; next < list_length(numbers);)
			mlc_pipeline_ask(target, mlc_call_indexes(target->server->ns, NO_INDEX, mlc_slots_stretch(numbers, &next)),
							 read_refusals, NULL);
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
