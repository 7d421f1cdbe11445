/*-------------------------------------------------------------------------
 *
 * launch/scout.c
 *	  Finds the databases that need workers, and forgets those that are gone.
 *
 * Whether a database has rules or uses locks can be seen only from inside.  So a
 * short-lived worker, the scout, visits each database once: after a start of the
 * server, and after CREATE DATABASE, whose template may have had rules.  There is
 * one scout at a time, and a database without rules or locks takes no shared
 * memory, so a server may have any number of those.
 *
 * Locks: MlcShared.lock, briefly.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "audit/consistency.h"
#include "audit/health/health.h"
#include "audit/health/history.h"
#include "base/catalog.h"
#include "base/hash.h"
#include "base/process.h"
#include "catalog/pg_database.h"
#include "commands/extension.h"
#include "delivery/decode/slot.h"
#include "writeback/flusher/flusher.h"
#include "launch/scout.h"
#include "launch/tracker.h"
#include "lock/keeper.h"
#include "miscadmin.h"
#include "queries/shared/watched.h"
#include "redis/server.h"
#include "redis/visit.h"
#include "rule/inval.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "shm/segment.h"
#include "shm/stats.h"
#include "shm/trouble.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define RETRY_MIN 1000			/* ms until a failed visit is repeated */
#define RETRY_MAX 600000

/* A database, as the launcher knows it. */
typedef struct KnownDatabase
{
	Oid			dbid;			/* hash key */
	bool		present;		/* in the last survey */
	bool		open;			/* it allows connections */
	bool		visited;
	int			pause;			/* ms */
	TimestampTz retry_at;
} KnownDatabase;

static HTAB *databases = NULL;
static uint64 surveyed = 0;		/* mlc_inval_databases then; 0: survey again */

/* ---------- the launcher's part ---------- */

/* Has a relay left a slot, or a Redis that it has not taken leave of? */
static bool
had_relay(Oid dbid)
{
	bool		had = mlc_slot_usage(dbid, NULL, NULL) >= 0;
	ListCell   *lc;

	foreach(lc, mlc_visit_list(dbid))
		had |= ((MlcVisit *) lfirst(lc))->state != MLC_VISIT_LEFT;
	return had && XLogLogicalInfoActive();
}

static KnownDatabase *
know(Oid dbid)
{
	bool		found;
	KnownDatabase *database = hash_search(databases, &dbid, HASH_ENTER, &found);
	MlcRelayShared *relay;

	if (found)
		return database;
	memset(database, 0, sizeof(*database));
	database->dbid = dbid;

	/*
	 * Whoever had a relay before comes first, where there is not room for
	 * all.
	 */
	if (had_relay(dbid) && mlc_segment_relay(dbid, false) == NULL &&
		(relay = mlc_segment_claim(dbid)) != NULL)
	{
		LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
		relay->wanted = true;
		LWLockRelease(mlc_shared->lock);
	}
	return database;
}

static void
read_databases(void)
{
	MemoryContext context = CurrentMemoryContext;

	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	foreach_ptr(FormData_pg_database, form, mlc_catalog_forms(mlc_catalog_begin(DatabaseRelationId, InvalidOid, NULL, 0, InvalidOid)))
	{
		KnownDatabase *database;

		/* DROP DATABASE marks a database so once there is no way back. */
		if (form->datconnlimit < -1)
			continue;
		database = know(form->oid);
		database->present = true;
		database->open = form->datallowconn;
	}
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
}

/* False: not yet, since a worker that was started for it has still to end. */
static bool
forget(Oid dbid)
{
	MlcRelayShared *relay = mlc_segment_relay(dbid, false);

	if (relay)
	{
		LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
		relay->wanted = false;
		LWLockRelease(mlc_shared->lock);
		if (relay->attended)
			return false;
		mlc_stats_forget(relay);
		mlc_history_forget(relay);
	}
	mlc_consistency_forget(dbid);
	mlc_trouble_forget(dbid);
	mlc_segment_forget(dbid);
	return true;
}

void
mlc_scout_survey(void)
{
	HASH_SEQ_STATUS status;
	KnownDatabase *database;

	if (databases == NULL)
		databases = mlc_hash_create(TopMemoryContext, "mlcache databases", 64, sizeof(Oid), sizeof(KnownDatabase));
	AcceptInvalidationMessages();
	if (surveyed == mlc_inval_databases)
		return;
	surveyed = mlc_inval_databases;

	/* One may have come and gone since the last survey. */
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
		if (OidIsValid(mlc_shared->relays[i].dbid))
			(void) know(mlc_shared->relays[i].dbid);
	hash_seq_init(&status, databases);
	while ((database = hash_seq_search(&status)) != NULL)
		database->present = database->open = false;
	read_databases();

	hash_seq_init(&status, databases);
	while ((database = hash_seq_search(&status)) != NULL)
	{
		if (database->present)
			continue;
		if (forget(database->dbid))
			(void) hash_search(databases, &database->dbid, HASH_REMOVE, NULL);
		else
			surveyed = 0;
	}
}

MlcWant
mlc_scout_wanted(MlcDemand *demand)
{
	TimestampTz now = GetCurrentTimestamp();
	HASH_SEQ_STATUS status;
	KnownDatabase *database;

	if (demand->runs)
		return MLC_WANT_NONE;
	if (demand->ended && (database = hash_search(databases, &demand->dbid, HASH_FIND, NULL)) != NULL)
	{
		database->visited = mlc_shared->scouted == database->dbid;
		database->pause = Min(Max(database->pause * 2, RETRY_MIN), RETRY_MAX);
		database->retry_at = TimestampTzPlusMilliseconds(now, database->pause);
	}
	mlc_shared->scouted = InvalidOid;

	hash_seq_init(&status, databases);
	while ((database = hash_seq_search(&status)) != NULL)
	{
		if (database->visited || !database->open || now < database->retry_at ||
			mlc_process_is_unwelcome(database->dbid))
			continue;
		hash_seq_term(&status);
		demand->dbid = database->dbid;
		return MLC_WANT_NOW;
	}
	return MLC_WANT_NONE;
}

/* ---------- inside a database ---------- */

void
mlc_scout_here(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (mlc_shared == NULL || (relay && relay->wanted) || RecoveryInProgress() ||
		(mlc_rule_every() == NIL && !(mlc_watched_any() && mlc_server_any())))
		return;
	relay = mlc_segment_relay(MyDatabaseId, true);
	if (XLogLogicalInfoActive())
	{
		mlc_segment_want_relay();
		return;
	}
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay->impossible = true;
	LWLockRelease(mlc_shared->lock);
	mlc_segment_wake_launcher();
}

/* A migration may have taken the last rule before the server was restarted. */
static void
resume_monitor(void)
{
	MlcRelayShared *relay;

	if (RecoveryInProgress() || !mlc_objects_are_current() || mlc_rule_every() != NIL ||
		!mlc_finding_any_stale(mlc_health_check_catalogs()))
		return;
	relay = mlc_segment_claim(MyDatabaseId);
	if (relay)
		relay->needs_monitor = true;
}

void
mlc_scout_main(Datum arg)
{
	mlc_process_connect(DatumGetObjectId(arg));

	/* The other databases wait for us. */
	SetConfigOption("lock_timeout", "1s", PGC_SUSET, PGC_S_SESSION);
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	if (OidIsValid(get_extension_oid("mlcache", true)))
	{
		mlc_scout_here();
		resume_monitor();
		mlc_keeper_resume();
		mlc_flusher_resume();
		mlc_tracker_resume();
	}
	PopActiveSnapshot();
	CommitTransactionCommand();
	mlc_shared->scouted = MyDatabaseId;
}
