/*-------------------------------------------------------------------------
 *
 * queries/watch/watch_ddl.c
 *	  What DDL means for watched tables.
 *
 * No statement is refused.  This file keeps the trigger firing,
 * and the relay running.  What is voided is decided in queries/watch/invalidations.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/patroni.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "commit/xact.h"
#include "ddl/locks.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/twophase.h"
#include "queries/shared/watched.h"
#include "queries/watch/invalidations.h"
#include "queries/watch/roles.h"
#include "queries/watch/tags.h"
#include "queries/watch/watch.h"
#include "queries/watch/watch_ddl.h"
#include "redis/server.h"
#include "rule/rule.h"
#include "storage/lmgr.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"

static bool has_made_server = false;	/* in this transaction */

/* Enabling or restoring a trigger leaves it firing on the origin only. */
static void
keep_firing(Oid relid)
{
	char		kind = get_rel_relkind(relid);
	ListCell   *lc;

	if ((kind != RELKIND_RELATION && kind != RELKIND_PARTITIONED_TABLE && kind != RELKIND_FOREIGN_TABLE) ||
		MLC_FAULT_SKIP("watch-always"))
		return;
	foreach(lc, kind == RELKIND_PARTITIONED_TABLE ? find_all_inheritors(relid, NoLock, NULL) : list_make1_oid(relid))
	{
		/*
		 * The statement has locked the partitions whose triggers it has
		 * changed.
		 */
		if (mlc_locks_holds(lfirst_oid(lc), AccessShareLock))
			(void) mlc_watch_fire_always(lfirst_oid(lc), false);
	}
}

static bool
enables_triggers(const AlterTableStmt *stmt)
{
	foreach_ptr(AlterTableCmd, command, stmt->cmds)
	{
		if (command->subtype == AT_EnableTrig || command->subtype == AT_EnableTrigAll ||
			command->subtype == AT_EnableTrigUser)
			return true;
	}
	return false;
}

/* The table that the statement has made a partition, if that may be or have a foreign one. */
static RangeVar *
new_partition(Node *statement)
{
	if (IsA(statement, CreateForeignTableStmt))
		return ((CreateStmt *) statement)->relation;
	foreach_ptr(AlterTableCmd, command, IsA(statement, AlterTableStmt) ? ((AlterTableStmt *) statement)->cmds : NIL)
	{
		if (command->subtype == AT_AttachPartition)
			return castNode(PartitionCmd, command->def)->name;
	}
	return NULL;
}

/* A database that finds no room for its relay is restored all the same. */
static bool
needs_new_relay(void)
{
	MlcRelayShared *relay = mlc_watched_any() && mlc_server_any() ? mlc_segment_claim(MyDatabaseId) : NULL;

	return relay != NULL && XLogLogicalInfoActive();
}

static void
server_made(void)
{
	has_made_server = mlc_commit_has_work = true;
	if (!XLogLogicalInfoActive() && mlc_watched_any() && mlc_server_any())
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("in a database with a server of mlcache, watched tables are cached only under wal_level = logical"),
				 errhint("%s", mlc_patroni_setting_fix("wal_level", "logical"))));
}

void
mlc_watch_ddl_after(Node *statement)
{
	RangeVar   *table = NULL;

	if (!OidIsValid(mlc_watched_function()))
		return;
	if (IsA(statement, CreateForeignServerStmt))
		server_made();
	if (IsA(statement, CreateTrigStmt))
		table = ((CreateTrigStmt *) statement)->relation;
	else if (IsA(statement, AlterTableStmt) && enables_triggers((AlterTableStmt *) statement))
		table = ((AlterTableStmt *) statement)->relation;
	else
		table = new_partition(statement);
	if (table)
		keep_firing(RangeVarGetRelid(table, AccessShareLock, true));
}

void
mlc_watch_ddl_unseen(Oid relid)
{
	if (OidIsValid(mlc_watched_function()) && !IsBinaryUpgrade)
		keep_firing(relid);
}

/* Of a first server and a first watch that commit together, the later one must see the other. */
static void
queue_for_relay(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay == NULL || !relay->wanted)
		LockDatabaseObject(RelationRelationId, mlc_rule_relid(), 0, has_made_server ? ExclusiveLock : RowExclusiveLock);
}

void
mlc_watch_ddl_before_commit(bool prepare, bool in_vacuum, bool roles_changed)
{
	bool		changed = mlc_invalidations_name(prepare, in_vacuum, roles_changed);

	MLC_ASSERT_ANNOUNCED(has_made_server);
	if (changed)
	{
		/* The relay looks whether it is still needed. */
		CacheInvalidateRelcacheByRelid(mlc_rule_relid());
		mlc_tags_flag(MLC_TAGS_DDL);
	}
	if ((changed || has_made_server) && !prepare)
	{
		queue_for_relay();
		if (needs_new_relay())
			mlc_xact_wake_at_commit();
	}
}

void
mlc_watch_ddl_end(void)
{
	MLC_ASSERT_ANNOUNCED(has_made_server);
	has_made_server = false;
}

void
mlc_watch_ddl_prepared(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	mlc_twophase_sweep();
	mlc_roles_commit_prepared();
	if (!(relay && relay->wanted) && needs_new_relay())
		mlc_segment_want_relay();
}
