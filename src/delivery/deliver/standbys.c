/*-------------------------------------------------------------------------
 *
 * delivery/deliver/standbys.c
 *	  How far the standbys have replayed, for the action "delete".
 *
 * A standby goes on answering queries while it is disconnected.  So one that leaves counts
 * for mlcache.delete_max_lag with its last position, unless one of its name and address
 * connects.  A restart of PostgreSQL disconnects them all, so the names are kept in a file.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <netdb.h>

#include "base/clock.h"
#include "base/compat.h"
#include "base/delays.h"
#include "base/list.h"
#include "common/ip.h"
#include "delivery/decode/rulebook.h"
#include "delivery/deliver/standbys.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "shm/trouble.h"
#include "storage/fd.h"
#include "storage/procarray.h"
#include "utils/memutils.h"

#define NAMES_FILE PGSTAT_STAT_PERMANENT_DIRECTORY "/mlcache.standbys"
#define ADDRESS_LEN 64
#define NAME_LEN (NAMEDATALEN + ADDRESS_LEN + 4)

/* Times are those of mlc_clock_ms(). */
typedef struct Standby
{
	char		name[NAME_LEN]; /* application_name and address */
	pid_t		sender;			/* 0: it is disconnected */
	int64		seen_at;
	XLogRecPtr	replayed;
	XLogRecPtr	goal;			/* its lag is the time that it takes to get
								 * here */
	int64		goal_at;
	bool		is_ignored;		/* its lag is beyond the limit */
} Standby;

static List *standbys = NIL;

static Standby *
add_standby(const char *name, int64 now)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	Standby    *standby = palloc0(sizeof(Standby));

	strlcpy(standby->name, name, NAME_LEN);
	standby->seen_at = standby->goal_at = now;
	standbys = lappend(standbys, standby);
	MemoryContextSwitchTo(old);
	return standby;
}

static void
load_names(int64 now)
{
	FILE	   *file = AllocateFile(NAMES_FILE, PG_BINARY_R);
	char		name[NAME_LEN + 1] = "";

	if (file == NULL)
		return;
	while (fread(name, NAME_LEN, 1, file) == 1)
		(void) add_standby(name, now);
	FreeFile(file);
}

/* The relays of all databases see the same standbys, so any of them may write last. */
static void
save_names(void)
{
	char	   *path = psprintf("%s.%u", NAMES_FILE, MyDatabaseId);
	FILE	   *file = AllocateFile(path, PG_BINARY_W);
	bool		is_written = file != NULL;

	foreach_ptr(Standby, standby, standbys)
		is_written = is_written && fwrite(standby->name, NAME_LEN, 1, file) == 1;
	if (file == NULL || FreeFile(file) != 0 || !is_written || rename(path, NAMES_FILE) != 0)
		ereport(LOG, (errcode_for_file_access(), errmsg("mlcache: could not write file \"%s\": %m", NAMES_FILE)));
}

/* Returns NULL if the sender has ended. */
static char *
name_of(pid_t sender)
{
	char	   *name = NULL;

	pgstat_clear_backend_activity_snapshot();
	for (int i = 1; i <= pgstat_fetch_stat_numbackends(); i++)
	{
		const PgBackendStatus *status = &pgstat_get_local_beentry_by_index(i)->backendStatus;
		char		address[ADDRESS_LEN];

		if (status->st_procpid != sender)
			continue;
		(void) pg_getnameinfo_all(&status->st_clientaddr.addr, (int) status->st_clientaddr.salen,
								  address, sizeof(address), NULL, 0, NI_NUMERICHOST);
		name = psprintf("%s at %s", status->st_appname, address);
	}
	pgstat_clear_backend_activity_snapshot();
	return name;
}

/*
 * The standby behind a sender, or NULL if that has ended.  If several of its name are away, it
 * takes the place of the one that had come furthest, so the slowest is still waited for.
 */
static Standby *
standby_of(pid_t sender, int64 now)
{
	Standby    *found = NULL;
	char	   *name;

	foreach_ptr(Standby, standby, standbys)
	{
		if (standby->sender == sender)
			return standby;
	}
	if ((name = name_of(sender)) == NULL)
		return NULL;
	foreach_ptr(Standby, away, standbys)
	{
		if (away->sender == 0 && strcmp(away->name, name) == 0 && (found == NULL || away->replayed > found->replayed))
			found = away;
	}
	if (found == NULL)
	{
		found = add_standby(name, now);
		save_names();
	}
	found->sender = sender;
	return found;
}

/* We cannot tell a delay on purpose from a fault.  So it is reported once, and the finding runs out. */
static void
report_lag(const Standby *standby)
{
	char	   *detail = psprintf("It has been behind or disconnected for more than %.1f s (mlcache.delete_max_lag). Keys of the action \"delete\" that are filled from it can keep old rows.",
								  mlc_delete_max_lag / 1000.0);

	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_STANDBY_IGNORED, standby->name, detail,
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

		/* A name from the file has no position, and may be our own. */
		if (!standby->is_ignored && standby->replayed != InvalidXLogRecPtr && standby->replayed < decoded)
			report_lag(standby);
		standbys = foreach_delete_current(standbys, lc);
		pfree(standby);
		save_names();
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
	static bool is_loaded = false;
	int64		now = mlc_clock_ms();
	XLogRecPtr	lowest = PG_UINT64_MAX;

	if (!is_loaded)
		load_names(now);
	is_loaded = true;
	note_departures(decoded, now);
	for (int i = 0; i < max_wal_senders; i++)
	{
		WalSnd	   *sender = &WalSndCtl->walsnds[i];
		pid_t		pid;
		XLogRecPtr	replayed;
		PGPROC	   *proc;
		Standby    *standby;

		SpinLockAcquire(&sender->mutex);
		pid = sender->pid;
		replayed = sender->apply;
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

bool
mlc_standbys_are_behind(XLogRecPtr decoded)
{
	return mlc_rulebook_any_deletes() && mlc_delays_await_readers() && mlc_standbys_replayed(decoded) < decoded;
}
