/*-------------------------------------------------------------------------
 *
 * relay/edge.c
 *	  Hands the relay's events to the HTTP caches, behind Redis.
 *
 * A page is purged only when every Redis has applied its change, so that the
 * application makes the next one from new data.  Nothing waits for an HTTP cache
 * in turn: not Redis, not wait_applied(), and not the slot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "decode/intake.h"
#include "deliver/frontier.h"
#include "http/options.h"
#include "http/position.h"
#include "http/purger.h"
#include "relay/edge.h"
#include "utils/memutils.h"

#define FAREWELL 2000			/* ms */

static MemoryContext loaded = NULL; /* holds the list and the options */
static List *purgers = NIL;
static long timeout = PG_INT32_MAX;

/* Changes up to the position will not come, so their keys are not known. */
static void
close_gap(MlcPurger *purger)
{
	if (!MLC_FAULT_SKIP("edge-gap"))
		mlc_purger_add(purger, NULL, 0, mlc_intake_position().lsn);
}

/* Takes the purger of this cache out of the list, or makes one. */
static MlcPurger *
purger_for(const MlcHttpServer *server)
{
	MlcPurger  *purger;
	ListCell   *lc;

	foreach(lc, purgers)
	{
		purger = lfirst(lc);
		if (purger->server->serverid == server->serverid &&
			purger->identity == mlc_position_identity(server))
		{
			purgers = list_delete_cell(purgers, lc);
			mlc_purger_configure(purger, server);
			return purger;
		}
	}
	purger = mlc_purger_create(server);
	close_gap(purger);
	return purger;
}

static void
destroy_all(void)
{
	ListCell   *lc;

	foreach(lc, purgers)
		mlc_purger_destroy(lfirst(lc));
	purgers = NIL;
}

void
mlc_edge_load(void)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache HTTP options",
												  ALLOCSET_SMALL_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	List	   *wanted = NIL;
	ListCell   *lc;

	foreach(lc, mlc_http_servers())
		wanted = lappend(wanted, purger_for(lfirst(lc)));
	destroy_all();
	MemoryContextSwitchTo(old);
	if (loaded)
		MemoryContextDelete(loaded);
	loaded = context;
	purgers = wanted;
}

static void
note(MlcRelayRule *rule, const char *text, uint32 len, MlcVersion version)
{
	ListCell   *lc;

	foreach(lc, purgers)
	{
		MlcPurger  *purger = lfirst(lc);

		if (mlc_rulebook_names(rule, purger->server->name))
			mlc_purger_add(purger, text, len, version.lsn);
	}
}

void
mlc_edge_note(MlcBatch *batch)
{
	ListCell   *lc;

	if (purgers == NIL)
		return;
	foreach(lc, batch->purges)
	{
		MlcBatchEvent *purge = lfirst(lc);

		note(purge->rule, NULL, 0, purge->version);
	}
	for (int i = 0; i < batch->nevents; i++)
	{
		MlcBatchEvent *event = &batch->events[i];

		if (!event->dead && event->op != MLC_OP_TOUCH)
			note(event->rule, event->op == MLC_OP_PATTERN ? NULL : event->key, event->keylen,
				 event->version);
	}
}

/* What has been noted, and applied by every Redis that is not given up. */
static XLogRecPtr
applied_by_redis(XLogRecPtr sent)
{
	XLogRecPtr	lowest = sent;

	if (MLC_FAULT_SKIP("edge-order"))
		return sent;
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (mlc_target_is_live(target))
			lowest = Min(lowest, mlc_frontier_shown(target));
		else if (target->state != MLC_TARGET_GIVEN_UP)
			return InvalidXLogRecPtr;
	}
	return lowest;
}

void
mlc_edge_run(XLogRecPtr sent)
{
	ListCell   *lc;

	timeout = PG_INT32_MAX;
	foreach(lc, purgers)
	{
		long		wanted = mlc_purger_run(lfirst(lc), applied_by_redis(sent));

		timeout = Min(timeout, wanted);
	}
}

long
mlc_edge_timeout(void)
{
	return timeout;
}

XLogRecPtr
mlc_edge_rewind_to(XLogRecPtr start)
{
	ListCell   *lc;

	foreach(lc, purgers)
		start = Min(start, ((MlcPurger *) lfirst(lc))->heard);
	return start;
}

void
mlc_edge_rewound(void)
{
	ListCell   *lc;

	foreach(lc, purgers)
		close_gap(lfirst(lc));
}

void
mlc_edge_retire(XLogRecPtr sent)
{
	TimestampTz until = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), FAREWELL);
	XLogRecPtr	end = mlc_intake_position().lsn;
	ListCell   *lc;

	foreach(lc, purgers)
	{
		MlcPurger  *purger = lfirst(lc);

		while (mlc_backlog_is_due(&purger->changes, end) && GetCurrentTimestamp() < until)
		{
			mlc_edge_run(sent);
			mlc_call_nap();
		}
		if (mlc_backlog_is_due(&purger->changes, end))
			ereport(WARNING,
					(errcode(ERRCODE_CONNECTION_FAILURE),
					 errmsg("mlcache: server \"%s\" keeps pages of rules that are gone",
							purger->server->name),
					 errhint("Purge it by hand.")));
	}
	destroy_all();
}
