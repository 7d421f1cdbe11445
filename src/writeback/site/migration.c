/*-------------------------------------------------------------------------
 *
 * writeback/site/migration.c
 *	  What the present transaction has begun to share.
 *
 * A migration runs at every site, so what it writes to its new columns must count once.  It
 * has to detach the table to give them rules, and may fill them while that is so.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/partition.h"
#include "writeback/site/migration.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

typedef struct SiteMigration
{
	MlcRule		rule;			/* has only the table */
	MlcMergeTable merge;		/* has only the numbers of the key's columns */
	Bitmapset  *attnums;
} SiteMigration;

static List *migrations = NIL;	/* in TopTransactionContext */

static void
forget(void *unused)
{
	migrations = NIL;
}

static SiteMigration *
find(Oid relid)
{
	for (int i = 0; i < list_length(migrations); i++)
	{
		SiteMigration *migration = list_nth(migrations, i);

		if (migration->rule.relid == relid)
			return migration;
	}
	return NULL;
}

static SiteMigration *
begin(Oid relid)
{
	SiteMigration *migration = palloc0(sizeof(SiteMigration));
	MemoryContextCallback *callback = palloc0(sizeof(MemoryContextCallback));

	callback->func = forget;
	MemoryContextRegisterResetCallback(TopTransactionContext, callback);
	migration->rule.relid = relid;
	migration->merge.rule = &migration->rule;
	migrations = lappend(migrations, migration);
	return migration;
}

void
mlc_migration_note(Oid relid, AttrNumber attnum)
{
	const MlcMergeTable *merge = mlc_merge_table_of_relation(relid);
	MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);
	SiteMigration *migration = find(relid);

	if (migration == NULL)
		migration = begin(relid);
	migration->attnums = bms_add_member(migration->attnums, attnum);
	migration->merge.nkeys = merge ? merge->nkeys : 0;
	for (int i = 0; i < migration->merge.nkeys; i++)
		migration->merge.keys[i].attnum = merge->keys[i].attnum;
	MemoryContextSwitchTo(old);
}

Bitmapset *
mlc_migration_columns(Oid relid)
{
	SiteMigration *migration = find(relid);

	return migration ? bms_copy(migration->attnums) : NULL;
}

const MlcMergeTable *
mlc_migration_rules(Oid relid)
{
	SiteMigration *migration = find(relid);
	List	   *ancestors = migrations && get_rel_relispartition(relid) ? get_partition_ancestors(relid) : NIL;

	for (int i = 0; migration == NULL && i < list_length(ancestors); i++)
		migration = find(list_nth_oid(ancestors, i));
	return migration && migration->merge.nkeys > 0 && !bms_is_member(0, migration->attnums) ? &migration->merge : NULL;
}
