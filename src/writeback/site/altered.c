/*-------------------------------------------------------------------------
 *
 * writeback/site/altered.c
 *	  Finds the shared tables that DDL has altered.
 *
 * Whatever alters a table locks it, also by way of a parent, a type or CASCADE.  So this
 * looks at the locks of the transaction, and runs no query.  A lock of an earlier statement
 * counts too, which at worst costs an audit.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "base/compat.h"
#include "catalog/pg_inherits.h"
#include "writeback/merge/table.h"
#include "writeback/site/altered.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

/* Columns of mlcache.site_name. */
#define NAME_RELATION 1
#define NAME_ATTNUM 2

/* Unlike the rules, the names also know the tables that were detached or have just been dropped. */
static List *
known_tables(void)
{
	Relation	names = table_open(mlc_merge_relid("site_name"), AccessShareLock);
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	TableScanDesc scan = mlc_table_beginscan(names, snapshot);
	List	   *tables = NIL;
	HeapTuple	tuple;

	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		bool		isnull;
		Datum		relid;

		if (DatumGetInt16(heap_getattr(tuple, NAME_ATTNUM, RelationGetDescr(names), &isnull)) != 0)
			continue;
		relid = heap_getattr(tuple, NAME_RELATION, RelationGetDescr(names), &isnull);
		if (!isnull)
			tables = lappend_oid(tables, DatumGetObjectId(relid));
	}
	table_endscan(scan);
	UnregisterSnapshot(snapshot);
	table_close(names, AccessShareLock);
	return tables;
}

static bool
holds_lock(Oid relid, LOCKMODE weakest)
{
	RelationData relation = {.rd_lockInfo.lockRelId = {.relId = relid,.dbId = MyDatabaseId}};

	/*
	 * The table may be gone, and before PostgreSQL 17 there is no such
	 * function for an OID.
	 */
	return CheckRelationLockedByMe(&relation, weakest, true);
}

static bool
holds_lock_in_family(Oid relid, LOCKMODE weakest)
{
	List	   *family;

	if (get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		return holds_lock(relid, weakest);
	family = find_all_inheritors(relid, NoLock, NULL);
	for (int i = 0; i < list_length(family); i++)
		if (holds_lock(list_nth_oid(family, i), weakest))
			return true;
	return false;
}

List *
mlc_altered_among(const Node *statement, const List *known)
{
	/*
	 * ALTER TABLE and INHERITS may take the weaker lock, which is also that
	 * of COMMENT, ANALYZE and CREATE INDEX.
	 */
	bool		locks_weakly = IsA(statement, AlterTableStmt) || IsA(statement, CreateStmt) || IsA(statement, CreateForeignTableStmt);
	LOCKMODE	weakest = locks_weakly ? ShareUpdateExclusiveLock : ShareRowExclusiveLock;
	List	   *altered = NIL;

	for (int i = 0; i < list_length(known); i++)
		if (holds_lock_in_family(list_nth_oid(known, i), weakest))
			altered = list_append_unique_oid(altered, list_nth_oid(known, i));
	return altered;
}

List *
mlc_altered_tables(const Node *statement)
{
	return mlc_altered_among(statement, known_tables());
}
