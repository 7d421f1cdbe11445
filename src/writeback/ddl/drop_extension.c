/*-------------------------------------------------------------------------
 *
 * writeback/ddl/drop_extension.c
 *	  Applies pending merged changes before DROP EXTENSION, or refuses it.
 *
 * Once the statement has locked the extension the flusher cannot work, and the hooks for
 * dropped objects run when the queue may be gone.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/compat.h"
#include "base/list.h"
#include "miscadmin.h"
#include "rule/objects.h"
#include "rule/spi.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "writeback/ddl/drop_extension.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/write.h"

#define MAX_ROUNDS 8			/* of triggers that merge into other tables */

bool
mlc_drop_extension_is_meant(Node *statement)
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

	/* Without CASCADE the triggers of merging tables make the statement fail. */
	return named && (behavior == DROP_CASCADE || mlc_merge_tables() == NIL);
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

/* The changes of a table that was dropped are given up with it. */
static void
refuse_unapplied(void)
{
	const char *sql =
	"SELECT FROM mlcache.merge_rejected WHERE relation IS NULL OR relation IN (SELECT oid FROM pg_class)"
	" UNION ALL SELECT FROM mlcache.merge_queue LIMIT 1";

	if (mlc_spi_run(sql) != NIL)
		ereport(ERROR,
				(errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
				 errmsg("dropping the extension would discard merged changes that their tables refuse"),
				 errdetail("The view mlcache.rejected lists them, at the latest after mlcache.flush()."),
				 errhint("Apply them with mlcache.retry(), or give them up: DELETE FROM mlcache.rejected;")));
}

void
mlc_drop_extension_before(Node *statement)
{
	if (!mlc_objects_are_current() || !mlc_drop_extension_is_meant(statement) ||
		!mlc_is_table_owner(mlc_rule_relid(), GetUserId()))
		return;
	drain_buffers();
	drain_queue();
	refuse_unapplied();
}
