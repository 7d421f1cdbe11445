/*-------------------------------------------------------------------------
 *
 * delivery/cluster/added.c
 *	  A master that is added to a Redis Cluster keeps the entries that have moved to it.
 *
 * It gets keys before any map has it, so they may have missed changes.  Once it owns their hash
 * slot, the old master refuses them, and nothing is called applied until the new one is connected.
 * Before that, a change misses them only while they are on their way one by one.  detour.c knows
 * when it has met such a hash slot, and only those are purged.
 *
 * A scan does not notice that keys have left.  After a pattern or a purge, an added master is
 * therefore purged whole, unless the cluster has been found settled since.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/added.h"
#include "delivery/cluster/settled.h"
#include "delivery/deliver/arming.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/joining.h"
#include "delivery/deliver/purge.h"
#include "delivery/deliver/tenure.h"
#include "redis/calls_state.h"

#define QUIET 1000				/* ms after a scan until a survey */
#define SURVEY_PAUSE INT64CONST(30000)	/* ms between surveys on average, */
#define SURVEY_BURST 4			/* of which so many may be saved up */
#define LONGEST_WAIT 500		/* ms for another master that is down */
#define LOOK_AGAIN 50			/* ms, meanwhile */

bool
mlc_added_is_awaited(MlcGroup *group)
{
	bool		any = list_length(group->destination.targets) < group->map->nnodes;

	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->node < 0)
			return false;
		any |= master->is_added && master->target.state != MLC_TARGET_GIVEN_UP;
	}
	return any;
}

void
mlc_added_miss(MlcGroup *group, int hash_slot)
{
	group->misses++;
	group->missed[hash_slot] = !MLC_FAULT_SKIP("added-miss");
}

void
mlc_added_miss_any(MlcGroup *group)
{
	if (MLC_FAULT_SKIP("added-miss-any"))
		return;
	group->misses++;
	group->knows_missed = false;
	group->scanned_at = mlc_clock_ms();
}

void
mlc_added_review(MlcGroup *group)
{
	if (group->destination.voids)
		mlc_added_miss_any(group);
	if (group->knows_missed)
		MLC_FAULT("added-known");
	if (!group->is_settled || group->misses != group->misses_at_survey)
		return;
	memset(group->missed, 0, sizeof(group->missed));
	group->knows_missed = true;
	group->misses++;			/* so that this is done once */
}

void
mlc_added_step(MlcGroup *group)
{
	int64		now = mlc_clock_ms();

	if (group->knows_missed || now < group->scanned_at + QUIET || now < group->survey_due)
		return;
	group->survey_due = Max(group->survey_due, now - SURVEY_BURST * SURVEY_PAUSE) + SURVEY_PAUSE;
	mlc_settled_ask(group);
}

/* The least that the other masters have applied.  False: one is away, or there is none. */
static bool
applied_by_others(MlcGroup *group, MlcVersion *applied)
{
	bool		any = false;

	foreach_ptr(MlcTarget, other, group->destination.targets)
	{
		if (mlc_master(other)->is_added)
			continue;
		if (!mlc_target_is_live(other))
			return false;
		if (!any || mlc_version_compare(other->frontier->applied, *applied) < 0)
			*applied = other->frontier->applied;
		any = true;
	}
	return any;
}

bool
mlc_added_put_off(MlcTarget *target)
{
	MlcMaster  *master = mlc_master(target);
	MlcVersion	applied;

	if (!master->is_added || !master->group->knows_missed || mlc_target_is_emptying(target) ||
		applied_by_others(master->group, &applied))
		return false;
	if (master->waits_until == 0)
		master->waits_until = mlc_clock_ms() + LONGEST_WAIT;
	if (mlc_clock_ms() >= master->waits_until && !MLC_FAULT_SKIP("added-deadline"))
		return false;
	MLC_FAULT("added-waits");
	mlc_target_put_off(target, LOOK_AGAIN, NULL);
	return true;
}

bool
mlc_added_may_join(MlcTarget *target)
{
	MlcMaster  *master = mlc_master(target);
	MlcVersion	applied;

	return master->is_added && master->group->knows_missed && !mlc_target_is_emptying(target) &&
		applied_by_others(master->group, &applied);
}

bool
mlc_added_spares(MlcTarget *target, const char *name, uint32 len)
{
	MlcMaster  *master = mlc_master(target);

	return master->is_joining && !master->group->missed[mlc_cluster_slot(name, len)];
}

static bool
purge_missed(MlcTarget *target)
{
	MlcMaster  *master = mlc_master(target);
	bool		good;

	if (memchr(master->group->missed, true, sizeof(master->group->missed)) == NULL)
		return true;
	master->is_joining = true;
	good = mlc_purge_all(target, true);
	master->is_joining = false;
	return good;
}

bool
mlc_added_join(MlcTarget *target)
{
	char	   *nonce = mlc_frontier_new_nonce();
	char	   *sysid = psprintf(UINT64_FORMAT, GetSystemIdentifier());
	MlcVersion	applied = {0};

	(void) applied_by_others(mlc_master(target)->group, &applied);
	mlc_frontier_set(target, nonce, applied, applied);
	if (!mlc_tenure_claim(target) || !mlc_target_call(target, mlc_call_disarm(target->server->ns, nonce, sysid)) ||
		!purge_missed(target) || !mlc_target_call(target, mlc_call_begin(target->server->ns, nonce, sysid, applied)))
		return false;
	mlc_joining_end(target);
	return mlc_arming_continue(target);
}
