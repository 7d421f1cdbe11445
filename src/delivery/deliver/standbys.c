/*-------------------------------------------------------------------------
 *
 * delivery/deliver/standbys.c
 *	  How far the standbys have replayed, for the action "delete".
 *
 * A standby goes on answering queries while it is disconnected.  So one that leaves counts
 * for mlcache.delete_max_lag with its last position, unless it connects again.  It is known by
 * its slot, or else by its application_name and address.  Others may have the same name, so a newcomer
 * at another address may or may not be the same standby.  We then go on waiting, but report nothing.
 *
 * A restart of PostgreSQL disconnects them all, so they are kept in a file.  A promoted standby or
 * a restored backup must not wait for them.  So the file has a name that base backups leave out,
 * and begins with the timeline, since a snapshot of the disk has it.  All databases share it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <netdb.h>

#include "access/xlog.h"
#include "base/activity.h"
#include "base/clock.h"
#include "base/delays.h"
#include "base/list.h"
#include "common/ip.h"
#include "delivery/decode/slot.h"
#include "delivery/deliver/standbys.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "redis/datafile.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "shm/trouble.h"
#include "storage/procarray.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define ADDRESS_LEN 64
#define STANDBYS_FILE PGSTAT_STAT_PERMANENT_DIRECTORY "/pgsql_tmp.mlcache_standbys"

/* The file has an array of these. */
typedef struct StandbyIdentity
{
	NameData	slot;			/* empty: none, or a temporary one */
	NameData	name;			/* application_name */
	char		address[ADDRESS_LEN];
} StandbyIdentity;

/* Times are those of mlc_clock_ms(). */
typedef struct Standby
{
	StandbyIdentity identity;
	pid_t		sender;			/* 0: it is disconnected */
	int64		joined_at;
	int64		seen_at;
	TimestampTz reply_time;		/* of its last message, by its own clock */
	int64		heard_at;		/* when we noticed that message */
	XLogRecPtr	replayed;
	XLogRecPtr	goal;			/* its lag is the time that it takes to get
								 * here */
	int64		goal_at;
	bool		is_ignored;		/* its lag is beyond the limit */
	bool		is_successor;	/* it was taken for one that is away */
} Standby;

static List *standbys = NIL;

static Standby *
add_standby(const StandbyIdentity *identity, int64 now)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	Standby    *standby = palloc0(sizeof(Standby));

	standby->identity = *identity;
	standby->joined_at = standby->seen_at = standby->goal_at = now;
	standbys = lappend(standbys, standby);
	MemoryContextSwitchTo(old);
	return standby;
}

void
mlc_standbys_load(void)
{
	StringInfo	content = mlc_datafile_read(STANDBYS_FILE);
	TimeLineID	timeline = GetWALInsertionTimeLine();
	StandbyIdentity identity;

	if (content->len < (int) sizeof(timeline) || memcmp(content->data, &timeline, sizeof(timeline)) != 0)
		return;
	for (size_t at = sizeof(timeline); at + sizeof(identity) <= (size_t) content->len; at += sizeof(identity))
	{
		memcpy(&identity, content->data + at, sizeof(identity));
		NameStr(identity.slot)[NAMEDATALEN - 1] = NameStr(identity.name)[NAMEDATALEN - 1] = '\0';
		identity.address[ADDRESS_LEN - 1] = '\0';
		(void) add_standby(&identity, 0);
	}
}

static void
save_standbys(void)
{
	StringInfo	content = makeStringInfo();
	TimeLineID	timeline = GetWALInsertionTimeLine();

	appendBinaryStringInfo(content, (char *) &timeline, sizeof(timeline));
	foreach_ptr(Standby, standby, standbys)
		appendBinaryStringInfo(content, (char *) &standby->identity, sizeof(StandbyIdentity));
	mlc_datafile_write(STANDBYS_FILE, psprintf(STANDBYS_FILE ".%u", MyDatabaseId), content);
}

/* The stored standbys count as having just left. */
static void
begin_looking(int64 now)
{
	foreach_ptr(Standby, standby, standbys)
		standby->joined_at = standby->seen_at = standby->goal_at = now;
}

/* Returns false if the sender has ended. */
static bool
identify(pid_t sender, StandbyIdentity *identity)
{
	const PGPROC *proc = BackendPidGetProc(sender);
	const PgBackendStatus *status = mlc_activity_of(sender);

	if (proc == NULL || status == NULL)
		return false;
	memset(identity, 0, sizeof(StandbyIdentity));
	mlc_slot_find_used_by(proc, &identity->slot);
	(void) pg_getnameinfo_all(&status->st_clientaddr.addr, (int) status->st_clientaddr.salen,
							  identity->address, ADDRESS_LEN, NULL, 0, NI_NUMERICHOST);
	namestrcpy(&identity->name, status->st_appname);
	return true;
}

static bool
both_have_slots(const StandbyIdentity *a, const StandbyIdentity *b)
{
	return NameStr(a->slot)[0] != '\0' && NameStr(b->slot)[0] != '\0';
}

static bool
may_be_same(const StandbyIdentity *a, const StandbyIdentity *b)
{
	if (both_have_slots(a, b))
		return strcmp(NameStr(a->slot), NameStr(b->slot)) == 0;
	return strcmp(NameStr(a->name), NameStr(b->name)) == 0;
}

static bool
returns_as(const Standby *away, const StandbyIdentity *newcomer)
{
	if (away->sender != 0 || !may_be_same(&away->identity, newcomer))
		return false;
	return both_have_slots(&away->identity, newcomer) || strcmp(away->identity.address, newcomer->address) == 0;
}

/*
 * The standby behind a sender, or NULL if that has ended.  If it could be one of several that are
 * away, it takes the place of the one that had come furthest, so the slowest is still waited for.
 */
static Standby *
standby_of(pid_t sender, int64 now)
{
	Standby    *found = NULL;
	StandbyIdentity identity;

	foreach_ptr(Standby, standby, standbys)
	{
		if (standby->sender == sender)
			return standby;
	}
	if (!identify(sender, &identity))
		return NULL;
	foreach_ptr(Standby, away, standbys)
	{
		if (returns_as(away, &identity) && (found == NULL || away->replayed > found->replayed))
			found = away;
	}
	if (found == NULL)
		found = add_standby(&identity, now);
	found->identity = identity;
	found->sender = sender;
	save_standbys();
	return found;
}

/*
 * Has one like it joined since its last message?  Each newcomer stands for only one.
 * The sender of a host that is gone lasts until wal_sender_timeout.
 */
static bool
claim_successor(const Standby *standby)
{
	foreach_ptr(Standby, other, standbys)
	{
		if (other == standby || other->is_successor)
			continue;
		if (other->joined_at > standby->heard_at && may_be_same(&standby->identity, &other->identity))
		{
			other->is_successor = true;
			return true;
		}
	}
	return false;
}

/* We cannot tell a delay on purpose from a fault.  So it is reported once, and the finding runs out. */
static void
report_lag(const Standby *standby)
{
	char	   *detail = psprintf("The standby has been behind or disconnected for more than %.1f s (mlcache.delete_max_lag). The action \"delete\" no longer waits for it, so an application that reads there can cache old rows.",
								  mlc_delete_max_lag / 1000.0);

	if (claim_successor(standby))
		return;
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_STANDBY_IGNORED,
							  psprintf("%s at %s", NameStr(standby->identity.name), standby->identity.address), detail,
							  "SELECT application_name, replay_lag FROM pg_stat_replication; -- if the application reads from it, call mlcache.invalidate_pattern() once it has caught up");
}

static void
note_departures(XLogRecPtr decoded, int64 now)
{
	ListCell   *lc;

	foreach(lc, standbys)
	{
		Standby    *standby = lfirst(lc);

		if (standby->sender != 0)
			standby->seen_at = now;
		if (BackendPidGetProc(standby->sender) != NULL)
			continue;
		standby->sender = 0;
		if (now - standby->seen_at < mlc_delete_max_lag)
			continue;

		/* One from the file has no position. */
		if (!standby->is_ignored && standby->replayed != InvalidXLogRecPtr && standby->replayed < decoded)
			report_lag(standby);
		standbys = foreach_delete_current(standbys, lc);
		pfree(standby);
		save_standbys();
	}
}

static void
measure_lag(Standby *standby, XLogRecPtr decoded, int64 now)
{
	bool		is_overdue = now - standby->goal_at > mlc_delete_max_lag;

	if (standby->replayed >= standby->goal)
	{
		standby->is_ignored &= is_overdue;
		standby->goal = decoded;
		standby->goal_at = now;
	}
	else if (is_overdue && !standby->is_ignored)
	{
		standby->is_ignored = true;
		report_lag(standby);
	}
}

XLogRecPtr
mlc_standbys_replayed(XLogRecPtr decoded)
{
	static bool has_looked = false;
	int64		now = mlc_clock_ms();
	XLogRecPtr	lowest = PG_UINT64_MAX;

	if (!has_looked)
		begin_looking(now);
	has_looked = true;
	note_departures(decoded, now);
	for (int i = 0; i < max_wal_senders; i++)
	{
		WalSnd	   *sender = &WalSndCtl->walsnds[i];
		pid_t		pid;
		XLogRecPtr	replayed;
		TimestampTz reply_time;
		PGPROC	   *proc;
		Standby    *standby;

		SpinLockAcquire(&sender->mutex);
		pid = sender->pid;
		replayed = sender->apply;
		reply_time = sender->replyTime;
		SpinLockRelease(&sender->mutex);

		/*
		 * A backup or pg_receivewal replays nothing, and a logical sender has
		 * a database.
		 */
		proc = BackendPidGetProc(pid);
		if (proc == NULL || replayed == InvalidXLogRecPtr || OidIsValid(proc->databaseId))
			continue;
		if ((standby = standby_of(pid, now)) == NULL)
			continue;
		if (reply_time != standby->reply_time)
			standby->heard_at = now;
		standby->reply_time = reply_time;
		standby->replayed = replayed;
		measure_lag(standby, decoded, now);
	}
	foreach_ptr(Standby, standby, standbys)
	{
		if (!standby->is_ignored)
			lowest = Min(lowest, standby->replayed);
	}
	return lowest;
}
