/*-------------------------------------------------------------------------
 *
 * delivery/cluster/listing.c
 *	  Whether the masters' listings name all indexes of a Redis Cluster.
 *
 * A master lists an index in the call that writes it, and drops it only when it has seen it
 * go (lua/listing.lua).  An index that moves thus stays listed at the master that it has
 * left, whose refusal leads to the new one (resend.c).  So only all listings together are
 * complete, and a batch goes by all or by none.  They stay complete while hash slots move and
 * masters are added, but not when a master is replaced, removed or restarted.
 *
 * New listings are opened on all masters, and a scan adds the indexes that were there before,
 * such as those of an older release.  A scan may miss a key that is away for a moment.  So the
 * listings are used only if the cluster was calm before it, and nothing has moved since (survey.c).
 *
 * That is also done after hash slots have moved, to be rid of what has left.  Batches go by the
 * old listings meanwhile.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/listing.h"
#include "delivery/cluster/survey.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/bulk.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/term.h"
#include "redis/calls_listing.h"

#define HURRY_A_TAG 50			/* ms */
#define LONGEST_HURRY 1000
#define UNCOUNTED_PAUSE 60000	/* ms until masters are asked again that do
								 * not count moves */

/* Each ends on all masters before the next begins. */
typedef enum ListingStep
{
	LISTING_SURVEY, LISTING_OPEN, LISTING_SCAN, LISTING_SWITCH, LISTING_CLOSE_OLD, LISTING_DONE
} ListingStep;

/* The listing of a master that is down may be the only one to name an index of another. */
char *
mlc_listing_token(MlcGroup *group)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (!mlc_target_is_live(target))
			return NULL;
	}
	return group->listing.token[0] != '\0' ? pstrdup(group->listing.token) : NULL;
}

static bool
is_renewing(const MlcGroup *group)
{
	return group->listing.step < LISTING_DONE;
}

/* An added master has written no index yet, and those that it has received are listed elsewhere. */
bool
mlc_listing_connect(MlcTarget *target)
{
	MlcGroup   *group = mlc_master(target)->group;
	MlcListing *listing = &group->listing;
	bool		begins_empty = mlc_master(target)->is_added || MLC_FAULT_SKIP("listing-lost");
	MlcReply   *reply = mlc_target_call(target, mlc_call_listing_open(target->server->ns, listing->token,
																	  begins_empty ? listing->token : ""));

	if (reply == NULL)
		return false;
	if (reply->integer != 1 && !begins_empty)
		mlc_map_lose_listings(group);
	if (is_renewing(group))
		listing->step = 0;
	return true;
}

static bool
have_all_answered(MlcGroup *group)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (!mlc_target_is_reached(target) || mlc_pipeline_answered(target) < mlc_master(target)->answers_due)
			return false;
	}
	return group->destination.targets != NIL && !group->destination.unsure && mlc_survey_collect(group);
}

static void
open_all(MlcGroup *group, const char *next_token)
{
	MLC_FAULT("listing-opening");
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		memset(&mlc_master(target)->listing_cursor, 0, sizeof(MlcCursor));
		mlc_pipeline_ask(target, mlc_call_listing_open(target->server->ns, group->listing.token, next_token), NULL, NULL);
		mlc_survey_push(target);
	}
}

static bool
read_scan(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcStepAnswer step;

	if (!mlc_call_read_step(reply, &mlc_master(target)->listing_cursor, &step))
		mlc_map_renew_listings(mlc_master(target)->group);
	return true;
}

/* False: all masters are through. */
static bool
scan_on(MlcGroup *group)
{
	bool		any = false;

	MLC_FAULT("listing-scanning");
	if (MLC_FAULT_SKIP("listing-scans"))
		return false;
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		const MlcCursor *cursor = &mlc_master(target)->listing_cursor;

		if (cursor->done)
			continue;
		mlc_pipeline_ask(target, mlc_call_listing_scan(target->server->ns, cursor, MLC_BULK_SCAN), read_scan, NULL);
		mlc_survey_push(target);
		any = true;
	}
	return any;
}

static void
log_wait(MlcGroup *group)
{
	if (group->survey.restless == NULL || group->listing.token[0] != '\0' || group->listing.has_logged)
		return;
	group->listing.has_logged = true;
	ereport(LOG,
			(errmsg("mlcache: invalidating a tag searches all hash slots of server \"%s\" while slots are moving", group->destination.server->name),
			 errhint("Finish an interrupted migration with redis-cli --cluster fix.")));
}

bool
mlc_listing_step(MlcGroup *group)
{
	MlcListing *listing = &group->listing;
	const MlcSurvey *last = &group->survey;

	if (!have_all_answered(group))
		return false;
	if (listing->step == LISTING_OPEN)
		listing->disturbances = last->disturbances;
	if (listing->step > 0 && listing->step <= LISTING_SWITCH &&
		(!last->is_whole || !last->is_counted || last->restless || last->disturbances != listing->disturbances))
	{
		log_wait(group);
		mlc_map_renew_listings(group);
		if (!last->is_counted)
			listing->due += UNCOUNTED_PAUSE;
	}
	if (!is_renewing(group) || mlc_clock_ms() < listing->due || MLC_FAULT_SKIP("listing"))
		return false;
	if (listing->step == LISTING_SCAN && scan_on(group))
		return true;
	switch (listing->step++)
	{
		case LISTING_SURVEY:
			mlc_survey_ask(group);
			break;
		case LISTING_OPEN:
			strlcpy(listing->next_token, mlc_frontier_new_nonce(), sizeof(listing->next_token));
			open_all(group, listing->next_token);
			break;
		case LISTING_SCAN:
			MLC_FAULT("listing-scanned");
			mlc_survey_ask(group);
			break;
		case LISTING_SWITCH:
			strlcpy(listing->token, listing->next_token, sizeof(listing->token));
			break;
		case LISTING_CLOSE_OLD:

			/*
			 * A batch that went by the old ones has ended since the last
			 * step.
			 */
			open_all(group, "");
			break;
	}
	return true;
}

static bool
drain_all(MlcGroup *group)
{
	foreach_ptr(MlcTarget, target, group->destination.targets)
	{
		if (!mlc_target_is_reached(target) || !mlc_aside_drain(target))
			return false;
	}
	return true;
}

/*
 * Without listings, batches with tags may take so long that one step between them never gets
 * there.  So the listings get about as much time as those tags are going to take.
 */
void
mlc_listing_hurry(MlcGroup *group, int ntags)
{
	int64		now = mlc_clock_ms();
	int64		deadline = now + Min((int64) ntags * HURRY_A_TAG, LONGEST_HURRY);

	if (now < group->listing.due || MLC_FAULT_SKIP("listing-hurry"))
		return;
	while (group->listing.token[0] == '\0' && mlc_clock_ms() < deadline && drain_all(group) && mlc_listing_step(group))
		mlc_term_prolong();
}
