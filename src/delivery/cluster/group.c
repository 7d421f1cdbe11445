/*-------------------------------------------------------------------------
 *
 * delivery/cluster/group.c
 *	  A destination that is a Redis Cluster: what its masters owe each other.
 *
 * Each master is a target with its own nonce and state, but keys move between them.
 * So every master is told what is being applied before any gets a command, unless it has
 * waived that (waiver.c).  "applied" moves for all together: an entry that arrives with its
 * hash slot has had every event that its new master calls applied.  While one is away or
 * set aside, the others are delivered to, but nothing is called applied.
 *
 * A master that comes back may lack the last writes.  If it may have given hash slots away
 * before it is caught up, what it lost may be with the others, and all go back to where it stands.
 * That is always assumed if it has lost a pattern or a purge.  If it has to be purged instead, and
 * has given or is giving hash slots away, so have the others, each as soon as it is connected.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/added.h"
#include "delivery/cluster/detour.h"
#include "delivery/cluster/group.h"
#include "delivery/cluster/listing.h"
#include "delivery/cluster/master.h"
#include "delivery/cluster/owed.h"
#include "delivery/cluster/place.h"
#include "delivery/cluster/resend.h"
#include "delivery/cluster/settled.h"
#include "delivery/cluster/waiver.h"
#include "delivery/deliver/arming.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/bulk.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/purge.h"
#include "delivery/deliver/send.h"
#include "delivery/deliver/stream.h"
#include "delivery/deliver/void.h"

#define MOST_ROUNDS 5			/* of scans, however many hash slots move */

/* ---- sending ---- */

static bool
is_pattern(const MlcBatchEvent *event)
{
	return event->op == MLC_OP_PATTERN;
}

static bool
is_by_index(const MlcBatchEvent *event)
{
	return mlc_event_is_bulk(event->op) && !is_pattern(event);
}

static int
count_bulks(const MlcBatch *batch, bool (*is_meant) (const MlcBatchEvent *))
{
	int			count = 0;

	for (int i = 0; batch->nlast > 0 && i < batch->nevents; i++)
		count += is_meant(&batch->events[i]);
	return count;
}

static bool
is_untold(MlcTarget *target)
{
	return mlc_target_is_reached(target) && target->frontier->unanswered > 0 && !mlc_waiver_stands(target);
}

/* Is there anybody who would go on without the target? */
static bool
others_go_on(MlcTarget *target)
{
	foreach_ptr(MlcTarget, other, mlc_targets)
	{
		if (other != target && mlc_target_is_reached(other) &&
			(other->server == target->server ? !is_untold(other) : mlc_pipeline_is_idle(other)))
			return true;
	}
	return false;
}

/* Polls, and returns a master that is still untold; the held one only if it is the last. */
static MlcTarget *
find_untold(List *masters, MlcTarget *held)
{
	MlcTarget  *found = NULL;

	foreach_ptr(MlcTarget, target, masters)
	{
		if (is_untold(target))
			(void) mlc_pipeline_poll(target);
		if (is_untold(target) && (found == NULL || found == held))
			found = target;
	}
	return found;
}

/* Waits until each master knows what is being applied, or has been set aside. */
static void
wait_until_told(List *masters, MlcTarget *held)
{
	MlcTarget  *target;

	while ((target = find_untold(masters, held)) != NULL)
	{
		/*
		 * All others know, and its own commands cannot overtake its
		 * publication.
		 */
		if (target == held)
			mlc_pipeline_hold(held, false);
		mlc_pipeline_wait(target, MLC_PATIENCE);
		if (mlc_aside_is_overdue(target) && others_go_on(target))
			mlc_aside_put(target, target->frontier->applied);
	}
}

static void
purge_everywhere(MlcDestination *destination, MlcBatchEvent *purge)
{
	List	   *masters = destination->targets;

	wait_until_told(masters, NULL);
	if (mlc_void_begin(destination, purge))
		return;
	for (int round = 1; round <= MLC_ROUNDS; round++)
	{
		foreach_ptr(MlcTarget, target, masters)
		{
			if (mlc_target_is_reached(target) &&
				mlc_plan_concerns(purge, target->server->serverid, target->frontier->applied) &&
				mlc_purge_rule(target, purge->rule) && round == MLC_ROUNDS)
				target->stat->purges++;
		}
	}
}

/* Queues the events of a master's own keys, and those that may concern any key. */
static bool
queue_share(MlcTarget *target, MlcBatch *batch)
{
	List	   *share = NIL;

	foreach_ptr(MlcBatchEvent, event, mlc_send_select(target, batch))
	{
		bool		has_key = !mlc_map_is_for_all(event);

		if (is_pattern(event) || event->op == MLC_OP_TRUNCATE)
			mlc_map_note_scan(mlc_master(target), event->version);
		if (has_key && !mlc_map_owns(target, mlc_map_hash_slot(event)))
			continue;
		if (has_key && mlc_owed_is_delivered(mlc_master(target)->group, event))
			mlc_send_pass_over(target, event);
		else
			share = lappend(share, event);
	}
	mlc_map_check_coverage(target);
	mlc_bulk_begin_batch(target);
	return mlc_send_queue(target, share, NULL);
}

/*
 * What one master has missed while it was set aside goes to all of them, too, since
 * its keys may have moved meanwhile.
 */
static void
send_batch(MlcDestination *destination, MlcBatch *batch)
{
	MlcGroup   *group = (MlcGroup *) destination;
	bool		told = batch->purges != NIL;

	mlc_listing_hurry(group, count_bulks(batch, is_by_index));
	group->batch = batch;
	group->batch_listing = mlc_listing_token(group);
	group->rounds = 0;
	mlc_owed_begin_batch(group);
	mlc_waiver_announce(destination->targets, batch);
	foreach_ptr(MlcBatchEvent, purge, batch->purges)
		purge_everywhere(destination, purge);
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		bool		complete;

		if (!mlc_target_is_reached(target) ||
			(MLC_FAULT_SKIP("relay-aside-members") && mlc_aside_is_for_others(target)))
			continue;
		MLC_FAULT("relay-before-applying");
		mlc_master(target)->fresh = false;

		/*
		 * The first share is laid out while the publications are on their
		 * way.
		 */
		mlc_pipeline_hold(target, !told);
		complete = queue_share(target, batch);
		if (!told && !MLC_FAULT_SKIP("relay-announced"))
			wait_until_told(destination->targets, target);
		told = true;
		mlc_pipeline_hold(target, false);
		mlc_send_flush(target, complete);
	}
}

/* ---- when all replies are in ---- */

/*
 * A key may move past the scans of both its masters.  To do so twice, its hash slot
 * must have arrived and left again, which the map would show.
 */
static bool
may_have_passed(MlcGroup *group)
{
	MlcClusterMap *map;
	char	   *error;
	bool		moved;

	if (group->failed || mlc_map_idle_master(group) == NULL || MLC_FAULT_SKIP("relay-sweep-again"))
		return false;
	if (++group->rounds < MLC_ROUNDS)
		return true;
	map = mlc_map_ask(group, &error);
	moved = map && mlc_map_take(group, map);
	if (map == NULL || (group->destination.unsure && !mlc_added_is_awaited(group)))
		mlc_map_fail_batch(group);
	return moved && !group->failed && group->rounds < MOST_ROUNDS;
}

static bool
send_bulks_again(MlcGroup *group, bool (*is_meant) (const MlcBatchEvent *))
{
	bool		sent = false;

	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (!mlc_target_is_reached(target))
			continue;
		foreach_ptr(MlcBatchEvent, event, mlc_send_select(target, group->batch))
		{
			if (is_meant(event))
				(void) mlc_send_queue(target, list_make1(event), NULL);
		}
		sent |= mlc_pipeline_push(target);
	}
	return sent;
}

/* Sends the patterns of the batch once more, if that is needed. */
static bool
scan_again(MlcGroup *group)
{
	return count_bulks(group->batch, is_pattern) > 0 && may_have_passed(group) && send_bulks_again(group, is_pattern);
}

/*
 * Sends its tags to all hash slots if a listing has dropped out meanwhile.  The batch need not
 * come again, since that master may be purged instead.
 */
static bool
untag_again(MlcGroup *group)
{
	if (group->batch_listing == NULL || count_bulks(group->batch, is_by_index) == 0 || mlc_listing_token(group) != NULL ||
		MLC_FAULT_SKIP("listing-unanswered"))
		return false;
	group->batch_listing = NULL;
	return send_bulks_again(group, is_by_index);
}

/*
 * A master that is set aside may list indexes that have moved to the others.  It gets their tags
 * later.  If it has to be purged instead, so must they be.
 */
static void
note_unread_listings(MlcGroup *group)
{
	if (group->batch_listing && mlc_listing_is_renewing(group) && mlc_aside_any(group->destination.targets) &&
		count_bulks(group->batch, is_by_index) > 0 && !MLC_FAULT_SKIP("listing-aside"))
		group->moved = true;
}

static bool
reaches_all(MlcDestination *destination)
{
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (!mlc_target_is_reached(target) && target->state != MLC_TARGET_GIVEN_UP)
			return false;
	}
	return true;
}

/*
 * One master has the stream.  It tells of each change once, so not before the others have
 * applied it.  A batch that they have not comes again, unless one of them is given up.
 */
static bool
send_stream(MlcGroup *group, MlcBatch *batch)
{
	MlcTarget  *streamer = NULL;
	bool		has_given_up = false;

	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (mlc_target_is_reached(target) && mlc_map_holds(target, MLC_STREAM, strlen(MLC_STREAM)))
			streamer = target;
		has_given_up |= target->state == MLC_TARGET_GIVEN_UP;
	}
	if (streamer == NULL || group->failed || !reaches_all(&group->destination))
	{
		group->stream_waits = true;
		return false;
	}
	MLC_FAULT("relay-before-stream");
	group->owes_gap |= group->stream_waits && has_given_up;
	group->stream_waits = false;
	group->gap_is_sent = group->owes_gap;
	if (group->owes_gap)
		mlc_stream_queue_gap(streamer);
	mlc_send_stream(streamer, batch);
	return true;
}

static bool
poll_batch(MlcDestination *destination)
{
	MlcGroup   *group = (MlcGroup *) destination;
	MlcBatch   *batch = group->batch;

	if (batch == NULL)
	{
		if (group->gap_is_sent && reaches_all(destination))
			group->owes_gap = false;
		group->gap_is_sent = false;
		mlc_detour_stream(group);
		return true;
	}
	mlc_owed_note(group);
	if (untag_again(group) || scan_again(group) || mlc_resend(group))
		return false;
	if (!mlc_detour_deliver(group))
		mlc_map_fail_batch(group);
	if (batch->purges != NIL || count_bulks(batch, is_pattern) > 0 || destination->voids)
		mlc_added_miss_any(group);
	group->awaits_added |= group->map && mlc_added_is_awaited(group);
	note_unread_listings(group);
	mlc_owed_end_batch(group);
	group->batch = NULL;
	return destination->server->stream == 0 || !send_stream(group, batch);
}

static bool
is_complete(MlcDestination *destination)
{
	return reaches_all(destination) && !destination->unsure;
}

static bool
is_applied(MlcDestination *destination)
{
	MlcGroup   *group = (MlcGroup *) destination;

	return (!group->failed && !group->awaits_added && !destination->needs_rewind && is_complete(destination)) ||
		MLC_FAULT_SKIP("relay-together");
}

/* ---- delivering again ---- */

/* Has it been sent more than it calls applied, and could get some of those keys again? */
static bool
is_ahead(MlcTarget *target)
{
	return mlc_target_is_live(target) &&
		mlc_version_compare(target->frontier->applied, mlc_waiver_applying(target)) < 0 &&
		!mlc_owed_is_nothing(target);
}

/* Could such masters show older rows while they are sent the same again? */
static bool
redelivery_shows(List *masters)
{
	bool		ahead = false;

	foreach_ptr(MlcTarget, target, masters)
		ahead |= is_ahead(target);
	foreach_ptr(MlcTarget, target, masters)
	{
		if (ahead && mlc_target_is_reached(target) && mlc_pipeline_drain(target) &&
			mlc_arming_replicates(target))
			return true;
	}
	return false;
}

/* Is a master away that may yet turn out to have lost something? */
static bool
awaits_master(MlcDestination *destination)
{
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (!mlc_target_is_reached(target) && !mlc_target_is_emptying(target) && target->state != MLC_TARGET_GIVEN_UP)
			return true;
	}
	return destination->unsure;
}

/* May a master have given keys away that lack changes which it has lost? */
static bool
loss_may_have_moved(MlcGroup *group)
{
	foreach_ptr(MlcMaster, master, group->destination.targets)
	{
		if (master->came_back && mlc_target_is_live(&master->target) && !MLC_FAULT_SKIP("relay-loss-moved") &&
			mlc_version_compare(master->target.frontier->applied, master->gave_until) < 0)
			return true;
	}
	return false;
}

/* They may only have been slow for want of the one that has joined, so they are tried again at once. */
static void
drop_slow_masters(List *masters)
{
	foreach_ptr(MlcTarget, target, masters)
	{
		if (!target->aside)
			continue;
		mlc_aside_drop(list_make1(target));
		target->retry_at = 0;
	}
}

/* Purges a live master for another's loss. */
static void
purge_along(MlcTarget *target, MlcVersion applied, MlcPurgeKind kind, bool may_pause)
{
	MlcMaster  *master = mlc_master(target);

	mlc_arming_purge(target, applied, "Slots came from a master that had to be purged.", kind, may_pause);
	master->fresh = mlc_target_is_live(target);
	master->is_purged_along = mlc_target_is_emptying(target);
	if (!mlc_target_is_live(target))
		master->run_id[0] = '\0';
}

/* A master has joined that has applied so much.  Takes the others back where needed. */
static void
align_masters(MlcGroup *group, MlcVersion lowest, MlcPurgeKind purged)
{
	List	   *masters = group->destination.targets;
	bool		has_spread = group->moved && (purged != MLC_NOT_PURGED || loss_may_have_moved(group));
	bool		shows;
	bool		purges_all;

	drop_slow_masters(masters);
	if (has_spread)
		mlc_owed_forget(group);

	/*
	 * A master that is purged in slices joins anew, and must then not have
	 * this one purged in turn.
	 */
	purges_all = purged != MLC_NOT_PURGED && !awaits_master(&group->destination);
	shows = redelivery_shows(masters);
	foreach_ptr(MlcTarget, target, masters)
	{
		if (purged == MLC_NOT_PURGED && mlc_target_is_live(target) &&
			mlc_version_compare(target->frontier->applied, lowest) < 0)
			lowest = target->frontier->applied;
	}
	foreach_ptr(MlcTarget, target, masters)
	{
		if (!mlc_target_is_live(target))
			continue;
		if (group->moved && purged != MLC_NOT_PURGED && !mlc_master(target)->fresh)
			purge_along(target, lowest, purged, purges_all);
		else if (has_spread && mlc_version_compare(lowest, target->frontier->applied) < 0)
			mlc_arming_go_back(target, lowest);
		else if (shows && is_ahead(target))
			mlc_arming_go_back(target, target->frontier->applied);
	}
	if (group->moved && !MLC_FAULT_SKIP("relay-purge-missed"))
		mlc_map_miss_purge(group, purged);
	if (is_complete(&group->destination) || (purges_all && !awaits_master(&group->destination)))
		mlc_map_forget_moves(group);
}

static void
rewound(MlcDestination *destination)
{
	static const MlcVersion no_limit = {PG_UINT32_MAX, PG_UINT64_MAX};
	MlcGroup   *group = (MlcGroup *) destination;
	bool		shows;

	if (group->failed)
		mlc_owed_forget(group);
	if (group->failed && loss_may_have_moved(group))
		align_masters(group, no_limit, MLC_NOT_PURGED);
	shows = group->failed && redelivery_shows(destination->targets);
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (shows && is_ahead(target))
			mlc_arming_go_back(target, target->frontier->applied);
	}
	group->failed = false;
}

/* The added master is live or given up, or has left the map again. */
static void
end_wait_for_added(MlcGroup *group)
{
	if (!group->awaits_added || group->batch != NULL || group->destination.unsure || mlc_added_is_awaited(group))
		return;
	group->awaits_added = false;
	group->destination.needs_rewind = true;
}

static bool
make_live(MlcTarget *target, bool replaced, MlcPurgeKind *purged)
{
	MlcMaster  *master = mlc_master(target);
	bool		is_same;
	bool		is_live;

	if (replaced)
		return mlc_arming_continue(target);
	is_same = mlc_place_is_same_process(target);
	master->run_id[0] = '\0';
	if (master->is_added)
		return mlc_added_may_join(target) ? mlc_added_join(target) : mlc_arming_connect(target, true, purged);
	master->came_back = true;
	mlc_owed_add_master(target);
	is_live = mlc_arming_connect(target, false, purged);

	/*
	 * It may have lost changes, and have given their keys to a master that no
	 * map has yet.
	 */
	if (!is_same || *purged != MLC_NOT_PURGED)
		mlc_added_miss_any(master->group);
	return is_live;
}

/*
 * The master has been purged.  Neither its scan nor a map shows the keys that have left it one by one.
 * One that was purged for another's loss is not asked, or two could have each other purged without end.
 */
static void
note_escaped_keys(MlcMaster *master)
{
	if (master->is_added || master->is_purged_along || MLC_FAULT_SKIP("relay-purge-escaped") ||
		mlc_settled_has_all(&master->target))
		return;
	master->group->moved = true;

	/* They may have arrived after the purge of their new master. */
	foreach_ptr(MlcMaster, other, master->group->destination.targets)
		other->fresh = other == master;
}

/* It is not purged in slices, since it would then join anew and have the others purged in turn. */
static bool
make_up_purge(MlcTarget *target)
{
	if (mlc_master(target)->missed_purge != MLC_NOT_PURGED)
		purge_along(target, target->frontier->applied, mlc_master(target)->missed_purge, false);
	return mlc_target_is_live(target);
}

static bool
connect_master(MlcDestination *destination, MlcTarget *target)
{
	MlcGroup   *group = (MlcGroup *) destination;
	MlcMaster  *master = mlc_master(target);
	bool		replaced;
	MlcPurgeKind purged = MLC_NOT_PURGED;

	if (mlc_added_put_off(target))
		return false;

	/* Its answers to a survey may have been lost. */
	group->is_settled = false;
	master->is_purged_along &= mlc_target_is_emptying(target);
	if (!mlc_place_state(target, &replaced) || !mlc_listing_connect(target) || !make_live(target, replaced, &purged))
		return false;
	mlc_place_note_process(target);
	if (!replaced)
		master->fresh = purged != MLC_NOT_PURGED;
	if (purged != MLC_NOT_PURGED)
		note_escaped_keys(master);
	else if (!make_up_purge(target))
		return false;
	master->missed_purge = MLC_NOT_PURGED;
	align_masters(group, target->frontier->applied, master->is_added ? MLC_NOT_PURGED : purged);
	master->is_added = false;
	end_wait_for_added(group);
	return mlc_target_is_live(target);
}

static void
step(MlcDestination *destination)
{
	MlcGroup   *group = (MlcGroup *) destination;

	if (!mlc_settled_all_answered(group) || MLC_FAULT_SKIP("cluster-step"))
		return;
	mlc_added_review(group);
	if (!mlc_listing_step(group))
		mlc_added_step(group);
}

static bool
watch(MlcDestination *destination, bool tick)
{
	MlcGroup   *group = (MlcGroup *) destination;
	bool		is_due = mlc_map_watch(destination, tick);

	end_wait_for_added(group);
	if (tick)
		mlc_waiver_tick(destination->targets);
	if (tick && group->detours == NULL)
		mlc_detour_hang_up(group);
	foreach_ptr(MlcTarget, target, tick ? destination->targets : NIL)
	{
		if (target->state == MLC_TARGET_ARMED && !target->aside)
			mlc_place_tidy(target);
	}
	return is_due;
}

const MlcDestinationKind mlc_group_kind = {
	.size = sizeof(MlcGroup),
	.target_size = sizeof(MlcMaster),
	.dialect = &mlc_master_dialect,
	.connect = connect_master,
	.send = send_batch,
	.poll = poll_batch,
	.applied = is_applied,
	.rewound = rewound,
	.watch = watch,
	.step = step,
	.discover = mlc_map_discover,
	.recall_state = mlc_place_recall
};
