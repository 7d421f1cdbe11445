/*-------------------------------------------------------------------------
 *
 * ddl/uninstall.c
 *	  What DROP EXTENSION, DROP DATABASE and a copy of a database need of the workers.
 *
 * Merged changes that are pending are applied before the statement.  Once that has
 * locked the extension the flusher cannot work, and the hooks for dropped objects run
 * when the queue may be gone.
 *
 * A relay that finds the extension gone drops its slot.  But there may be no
 * relay, because it is turned off or has no worker process, so the commit of
 * DROP EXTENSION leaves word for the launcher.
 *
 * DROP DATABASE drops an idle slot by itself and fails at once on one that is in
 * use, so it waits here until the launcher has ended the relay.  If it fails
 * later, the relay comes back and nothing is lost.  CREATE DATABASE does the same for
 * its template, since the launcher would take most of a second to notice it.
 *
 * Locks: MlcShared.lock, briefly.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/process.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "catalog/pg_extension.h"
#include "commands/dbcommands.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "ddl/uninstall.h"
#include "lock/keeper.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/write.h"
#include "miscadmin.h"
#include "rule/spi.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "utils/syscache.h"

#define MAX_ROUNDS 8			/* of triggers that merge into other tables */
#define LEAVE_WAIT 5000			/* ms; as long as PostgreSQL waits for
								 * sessions */

static bool extension_dropped = false;	/* any, in this transaction */

/* Without CASCADE the triggers of merging tables make the statement fail. */
static bool
drops_extension(Node *statement)
{
	bool		named = false;
	DropBehavior behavior = DROP_RESTRICT;

	if (IsA(statement, DropOwnedStmt))
	{
		behavior = ((DropOwnedStmt *) statement)->behavior;
		foreach_ptr(RoleSpec, role, ((DropOwnedStmt *) statement)->roles)
			named |= get_rolespec_oid(role, true) == mlc_catalog_owner(mlc_rule_relid());
	}
	else if (IsA(statement, DropStmt))
	{
		DropStmt   *drop = castNode(DropStmt, statement);

		behavior = drop->behavior;
		foreach_ptr(Node, name, drop->removeType == OBJECT_EXTENSION || drop->removeType == OBJECT_SCHEMA ? drop->objects : NIL)
			named |= strcmp(strVal(name), "mlcache") == 0;
	}
	return named && OidIsValid(mlc_merge_relid("merge_queue")) &&
		(behavior == DROP_CASCADE || mlc_merge_tables() == NIL);
}

static void
drain_buffers(void)
{
	foreach_ptr(MlcMergeTable, table, mlc_merge_tables())
		mlc_write_close(table);
	if (mlc_merge_tables() != NIL && !mlc_flush_await(MLC_WRITE_PATIENCE) &&
		mlc_spi_run("SELECT FROM mlcache.buffer WHERE state = 'open'") != NIL)
		ereport(WARNING,
				(errmsg("merged changes may be left in Redis"),
				 errdetail("A Redis is out of reach, or no flusher runs. What it has taken stays in keys that match mlc:state:*buffer/*.")));
}

static void
drain_queue(void)
{
	foreach_ptr(MlcMergeTable, table, mlc_merge_tables())
		LockRelationOid(table->rule->relid, AccessExclusiveLock);
	for (int round = 0; round < MAX_ROUNDS && mlc_spi_run("SELECT FROM mlcache.merge_queue LIMIT 1") != NIL; round++)
		foreach_ptr(MlcMergeTable, table, mlc_merge_tables())
			mlc_write_flush(table);
}

/* The values go to the client only. */
static void
list_unapplied(void)
{
	const char *sql =
	"SELECT count(*) OVER (), format('%s %s %s: %s', key, columns, operands, error) FROM"
	" (SELECT id, key, columns, operands, error FROM mlcache.merge_rejected UNION ALL"
	"  SELECT NULL, key COLLATE \"default\", columns, operands, 'queued' FROM mlcache.merge_queue) c ORDER BY id LIMIT 1000";
	List	   *rows = mlc_spi_run(sql);
	StringInfoData list;
	ListCell   *lc;

	if (rows == NIL)
		return;
	initStringInfo(&list);
	foreach(lc, rows)
		appendStringInfo(&list, "%s%s", list.len > 0 ? "\n" : "", ((char **) lfirst(lc))[1]);
	ereport(WARNING,
			(errmsg("merged changes that their tables have refused are dropped with the extension: %s", ((char **) linitial(rows))[0]),
			 errdetail_internal("%s", list.data),
			 errdetail_log("They were listed to the client.")));
}

void
mlc_uninstall_before(Node *statement)
{
	if (!drops_extension(statement) || !mlc_is_table_owner(mlc_rule_relid(), GetUserId()))
		return;
	drain_buffers();
	drain_queue();
	list_unapplied();
}

static bool
is_drained(MlcRelayShared *relay)
{
	return !relay->ready || pg_atomic_read_u64(&relay->applied_lsn) >= pg_atomic_read_u64(&relay->want_lsn);
}

/* With drain, the launcher decides how long a relay that is behind may stay. */
static void
await_workers(Oid dbid, bool drain)
{
	MlcRelayShared *relay = mlc_segment_relay(dbid, false);
	TimestampTz began = GetCurrentTimestamp();

	while (((relay && relay->attended) || mlc_keeper_runs(dbid)) &&
		   !TimestampDifferenceExceeds(began, GetCurrentTimestamp(), LEAVE_WAIT))
	{
		if (relay && (!drain || is_drained(relay)))
			relay->dropping = true;
		mlc_segment_wake_launcher();
		mlc_process_nap(10);
	}
}

void
mlc_uninstall_dropping(Oid classid, Oid objectid)
{
	if (classid == ExtensionRelationId)
		extension_dropped = true;
	else if (classid == DatabaseRelationId && objectid != MyDatabaseId)
		await_workers(objectid, false);
}

static bool
has_createdb(void)
{
	HeapTuple	tuple = SearchSysCache1(AUTHOID, ObjectIdGetDatum(GetUserId()));
	bool		has = tuple && ((Form_pg_authid) GETSTRUCT(tuple))->rolcreatedb;

	if (tuple)
		ReleaseSysCache(tuple);
	return has;
}

static bool
may_copy(Oid dbid)
{
	HeapTuple	tuple = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(dbid));
	Form_pg_database form = tuple ? (Form_pg_database) GETSTRUCT(tuple) : NULL;
	bool		may = form && (form->datistemplate || has_privs_of_role(GetUserId(), form->datdba));

	if (tuple)
		ReleaseSysCache(tuple);
	return may && (superuser() || has_createdb());
}

void
mlc_uninstall_copying(CreatedbStmt * statement)
{
	Oid			dbid = InvalidOid;

	foreach_ptr(DefElem, option, statement->options)
	{
		if (strcmp(option->defname, "template") == 0 && option->arg)
			dbid = get_database_oid(defGetString(option), true);
	}
	if (!OidIsValid(dbid) || mlc_shared == NULL || mlc_segment_relay(dbid, false) == NULL ||
		IsTransactionBlock() || !may_copy(dbid))
		return;

	/*
	 * The statement takes this lock next.  It fails anyway while others are
	 * connected.
	 */
	LockSharedObject(DatabaseRelationId, dbid, 0, ShareLock);
	if (CountDBConnections(dbid) == 0)
		await_workers(dbid, true);
}

void
mlc_uninstall_before_commit(void)
{
	if (extension_dropped)
		extension_dropped = !OidIsValid(get_extension_oid("mlcache", true));
}

void
mlc_uninstall_end(bool committed)
{
	bool		dropped = extension_dropped;
	MlcRelayShared *relay;

	extension_dropped = false;
	if (!dropped || !committed || (relay = mlc_segment_my_relay()) == NULL)
		return;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay->uninstalled = true;
	LWLockRelease(mlc_shared->lock);
	mlc_segment_wake_launcher();
}
