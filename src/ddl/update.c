/*-------------------------------------------------------------------------
 *
 * ddl/update.c
 *	  Prepares ALTER EXTENSION mlcache UPDATE.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_extension.h"
#include "commands/extension.h"
#include "ddl/capacity.h"
#include "ddl/locks.h"
#include "ddl/update.h"
#include "miscadmin.h"
#include "rule/spi.h"
#include "storage/lmgr.h"

/*
 * Monitoring reads these relations, and the scripts lock them exclusively.  Readers take them in
 * any order, so the update takes them all before its scripts begin.  Tables come first, so that
 * the views stay free while the update waits for a dump.
 */
#define ALTERED_RELATIONS \
	"SELECT oid FROM pg_class WHERE relnamespace = 'mlcache'::regnamespace AND relname IN" \
	" ('rules', 'rule_entries', 'attached_table', 'documents', 'document_sources', 'merge_rules', 'stat_rules'," \
	"  'dropped_query', 'stat_results', 'stat_result_totals', 'result_payoff') ORDER BY relkind"

#define IS_BEHIND "SELECT FROM pg_available_extensions WHERE name = 'mlcache' AND installed_version <> default_version"

bool
mlc_update_is_statement(const Node *statement)
{
	return IsA(statement, AlterExtensionStmt) && strcmp(((const AlterExtensionStmt *) statement)->extname, "mlcache") == 0;
}

/*
 * The update scripts lock our tables in another order than the flusher does.  Each of its
 * transactions locks the extension first, so the same lock keeps the two from a deadlock.
 */
static void
lock_extension(void *extension)
{
	LockDatabaseObject(ExtensionRelationId, *(Oid *) extension, 0, AccessExclusiveLock);
}

void
mlc_update_prepare(void)
{
	Oid			extension = get_extension_oid("mlcache", false);
	List	   *locks = NIL;

	/*
	 * Any other role is about to be refused, and a replayed update does
	 * nothing.  Neither must hold up the flusher.
	 */
	if (!superuser() || mlc_spi_run(IS_BEHIND) == NIL)
		return;
	mlc_capacity_check_update();
	if (MLC_FAULT_SKIP("update-lock"))
		return;
	foreach_ptr(void, row, mlc_spi_run(ALTERED_RELATIONS))
		locks = mlc_locks_add(locks, atooid(((char **) row)[0]), AccessExclusiveLock);

	/* Readers go on while we wait for a batch. */
	lock_extension(&extension);
	if (mlc_locks_acquire(locks, false))
		return;

	/* And write-back goes on while we wait for readers. */
	UnlockDatabaseObject(ExtensionRelationId, extension, 0, AccessExclusiveLock);
	mlc_locks_run_queued(locks, lock_extension, &extension);
}
