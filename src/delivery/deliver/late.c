/*-------------------------------------------------------------------------
 *
 * delivery/deliver/late.c
 *	  The deletions that wait only in memory: the late one, and those for long transactions.
 *
 * Each server has one queue of recent keys (base/recent.c), and delayed.c sends what falls due.  The
 * slot does not wait for that queue, so it must outlast a lost connection and new options of the server.
 * A new relay fills it again from the commits that the slot still has.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/late.h"
#include "delivery/deliver/pending.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "utils/memutils.h"

typedef struct LateServer
{
	Oid			serverid;
	MemoryContext context;
	MlcRecent  *recent;
	MlcVersion	heard;			/* it has had all events up to here */

	/* What was taken last, and may not have been answered. */
	MemoryContext sent_context;
	List	   *sent;
	int64		sent_due_at;
	uint64		connections;	/* mlc_target_connections then */
} LateServer;

static List *servers = NIL;

static LateServer *
server_of(const MlcDestination *destination)
{
	MemoryContext old;
	LateServer *late;

	foreach_ptr(LateServer, known, servers)
	{
		if (known->serverid == destination->server->serverid)
			return known;
	}
	old = MemoryContextSwitchTo(TopMemoryContext);
	late = palloc0(sizeof(LateServer));
	late->serverid = destination->server->serverid;
	late->context = AllocSetContextCreate(TopMemoryContext, "mlcache late deletions", ALLOCSET_SMALL_SIZES);
	late->sent_context = AllocSetContextCreate(late->context, "mlcache late deletions sent", ALLOCSET_DEFAULT_SIZES);
	late->recent = mlc_recent_create(late->context);
	servers = lappend(servers, late);
	MemoryContextSwitchTo(old);
	return late;
}

void
mlc_late_forget_dropped(void)
{
	ListCell   *lc;

	foreach(lc, servers)
	{
		LateServer *late = lfirst(lc);
		bool		exists = false;

		foreach_ptr(MlcDestination, destination, mlc_destinations)
			exists |= destination->server->serverid == late->serverid;
		if (exists)
			continue;
		servers = foreach_delete_current(servers, lc);
		MemoryContextDelete(late->context);
		pfree(late);
	}
}

MlcRecent *
mlc_late_queue(const MlcDestination *destination)
{
	return server_of(destination)->recent;
}

MlcVersion
mlc_late_hear(const MlcDestination *destination, const MlcBatch *batch)
{
	LateServer *late = server_of(destination);
	MlcVersion	heard = late->heard;

	late->heard = mlc_version_later(heard, batch->complete);
	return heard;
}

int64
mlc_late_due_at(const MlcDestination *destination)
{
	const LateServer *late = server_of(destination);

	return late->sent != NIL ? late->sent_due_at : mlc_recent_due_at(late->recent);
}

static void
report_early(const MlcDestination *destination, const char *detail)
{
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_DELETED_EARLY, destination->server->name, detail,
							  "Raise mlcache.relay_work_mem. " MLC_PENDING_EARLY_ADVICE);
}

/* repeat.c then purges every rule that may be purged. */
static void
note_lost_keys(MlcDestination *destination)
{
	((MlcTarget *) linitial(destination->targets))->frontier->has_lost_keys = true;
	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_deleting(destination->server->serverid))
	{
		if (rule->is_held)
			report_early(destination,
						 psprintf("It is not known which keys have changed during a long transaction, and the unconfirmed rule \"%s\" cannot be purged. Its keys may hold old rows.",
								  rule->key));
	}
}

List *
mlc_late_take(MlcDestination *destination, int most)
{
	LateServer *late = server_of(destination);
	bool		may_have_failed = late->connections != mlc_target_connections;
	MemoryContext old;
	MlcRecentDue due;

	late->connections = mlc_target_connections;
	if (late->sent != NIL && may_have_failed && !MLC_FAULT_SKIP("late-resend"))
		return late->sent;
	MemoryContextReset(late->sent_context);
	late->sent_due_at = mlc_recent_due_at(late->recent);
	old = MemoryContextSwitchTo(late->sent_context);
	due = mlc_recent_take(late->recent, mlc_clock_ms(), most);
	MemoryContextSwitchTo(old);
	late->sent = due.keys;
	if (due.is_early)
		report_early(destination,
					 "Keys that wait for their late deletion have filled mlcache.relay_work_mem. The oldest were deleted early, so they may hold old rows.");
	if (due.is_incomplete)
		note_lost_keys(destination);
	return late->sent;
}
