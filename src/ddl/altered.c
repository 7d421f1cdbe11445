/*-------------------------------------------------------------------------
 *
 * ddl/altered.c
 *	  What a statement has changed in the catalog rows of a table.
 *
 * The statement's text does not tell: a column may go with its type, its collation
 * or its generating function, or change with the composite type of its table.  So
 * the catalogs are read twice, with snapshots that differ only in whether they see
 * the statement's own commands.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_attribute.h"
#include "catalog/pg_class.h"
#include "catalog/pg_index.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "ddl/altered.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

/* The catalog rows (HeapTuple) of a table under one snapshot. */
typedef struct TableRows
{
	Form_pg_class class;		/* NULL: there is no such table */
	List	   *columns;
	List	   *indexes;
	List	   *parents;
	List	   *triggers;
} TableRows;

/* The rows whose column attnum is relid, in the order of the index. */
static List *
rows_of(Oid catalog, Oid index, AttrNumber attnum, Oid relid, Snapshot snapshot)
{
	Relation	relation = table_open(catalog, AccessShareLock);
	List	   *rows = NIL;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, attnum, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relid));
	scan = systable_beginscan(relation, index, true, snapshot, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		rows = lappend(rows, heap_copytuple(tuple));
	systable_endscan(scan);
	table_close(relation, AccessShareLock);
	return rows;
}

static TableRows
read_table(Oid relid, Snapshot snapshot)
{
	List	   *class = rows_of(RelationRelationId, ClassOidIndexId, Anum_pg_class_oid, relid, snapshot);
	TableRows	rows;

	rows.class = class ? (Form_pg_class) GETSTRUCT((HeapTuple) linitial(class)) : NULL;
	rows.columns = rows_of(AttributeRelationId, AttributeRelidNumIndexId,
						   Anum_pg_attribute_attrelid, relid, snapshot);
	rows.indexes = rows_of(IndexRelationId, IndexIndrelidIndexId,
						   Anum_pg_index_indrelid, relid, snapshot);
	rows.parents = rows_of(InheritsRelationId, InheritsRelidSeqnoIndexId,
						   Anum_pg_inherits_inhrelid, relid, snapshot);
	rows.triggers = rows_of(TriggerRelationId, TriggerRelidNameIndexId,
							Anum_pg_trigger_tgrelid, relid, snapshot);
	return rows;
}

/* Was one of the rows inserted, updated or deleted? */
static bool
is_written(const List *before, const List *after)
{
	bool		written = list_length(before) != list_length(after);

	for (int i = 0; !written && i < list_length(before); i++)
		written = !ItemPointerEquals(&((HeapTuple) list_nth(before, i))->t_self,
									 &((HeapTuple) list_nth(after, i))->t_self);
	return written;
}

static List *
parent_oids(const TableRows *rows)
{
	List	   *oids = NIL;
	ListCell   *lc;

	foreach(lc, rows->parents)
		oids = lappend_oid(oids, ((Form_pg_inherits) GETSTRUCT((HeapTuple) lfirst(lc)))->inhparent);
	return oids;
}

/* The indexes that are, or may be, the replica identity. */
static List *
identity_indexes(const TableRows *rows)
{
	List	   *oids = NIL;
	ListCell   *lc;

	foreach(lc, rows->indexes)
	{
		Form_pg_index index = (Form_pg_index) GETSTRUCT((HeapTuple) lfirst(lc));

		/* DROP INDEX CONCURRENTLY has cleared the other flags by now. */
		if (index->indisprimary || index->indisreplident || !index->indisvalid)
			oids = lappend_oid(oids, index->indexrelid);
	}
	return oids;
}

/* A dropped column keeps its row, so both lists begin with the same columns. */
static void
compare_columns(const TableRows *before, const TableRows *after, MlcAltered *altered)
{
	int			count = Min(list_length(before->columns), list_length(after->columns));

	altered->rows |= list_length(before->columns) != list_length(after->columns);
	for (int i = 0; i < count; i++)
	{
		Form_pg_attribute was = (Form_pg_attribute) GETSTRUCT((HeapTuple) list_nth(before->columns, i));
		Form_pg_attribute is = (Form_pg_attribute) GETSTRUCT((HeapTuple) list_nth(after->columns, i));
		bool		renamed = strcmp(NameStr(was->attname), NameStr(is->attname)) != 0;

		altered->rows |= renamed || was->atttypid != is->atttypid ||
			was->atttypmod != is->atttypmod || was->attcollation != is->attcollation;
		if (renamed && !is->attisdropped)
		{
			MlcOldName *old = palloc(sizeof(MlcOldName));

			old->attnum = was->attnum;
			old->name = was->attname;
			altered->old_names = lappend(altered->old_names, old);
		}
	}
}

static void
compare(const TableRows *before, const TableRows *after, bool in_column, MlcAltered *altered)
{
	Form_pg_class was = before->class;
	Form_pg_class is = after->class;

	altered->joined = list_difference_oid(parent_oids(after), parent_oids(before));
	altered->left = list_difference_oid(parent_oids(before), parent_oids(after));
	altered->triggers = is_written(before->triggers, after->triggers);
	altered->created = was == NULL;
	if (was == NULL)
		return;
	altered->renamed = strcmp(NameStr(was->relname), NameStr(is->relname)) != 0 ||
		was->relnamespace != is->relnamespace;
	altered->owner = was->relowner != is->relowner;
	altered->identity = was->relreplident != is->relreplident ||
		list_difference_oid(identity_indexes(before), identity_indexes(after)) != NIL;

	/*
	 * A new file alone is a move; with an altered column it may hold new
	 * values.
	 */
	altered->rows = (in_column && was->relfilenode != is->relfilenode) ||
		was->relpersistence != is->relpersistence ||
		was->relrowsecurity != is->relrowsecurity ||
		was->relforcerowsecurity != is->relforcerowsecurity;
	compare_columns(before, after, altered);
}

static bool
differs(const MlcAltered *altered)
{
	return altered->created || altered->renamed || altered->rows || altered->owner ||
		altered->identity || altered->triggers || altered->joined != NIL || altered->left != NIL;
}

static bool
is_table(Oid relid)
{
	char		kind = get_rel_relkind(relid);

	return kind == RELKIND_RELATION || kind == RELKIND_PARTITIONED_TABLE ||
		kind == RELKIND_FOREIGN_TABLE;
}

List *
mlc_altered_since(CommandId start, List *candidates, List *in_column)
{
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext scratch = AllocSetContextCreate(outer, "mlcache altered", ALLOCSET_DEFAULT_SIZES);
	Snapshot	now = RegisterSnapshot(GetLatestSnapshot());
	SnapshotData then = *now;
	List	   *relids = list_copy(candidates);
	List	   *found = NIL;
	ListCell   *lc;

	then.curcid = start;
	list_sort(relids, list_oid_cmp);
	list_deduplicate_oid(relids);
	foreach(lc, relids)
	{
		MlcAltered	altered = {.relid = lfirst_oid(lc)};
		TableRows	before;
		TableRows	after;

		CHECK_FOR_INTERRUPTS();
		if (!is_table(altered.relid))
			continue;
		MemoryContextSwitchTo(scratch);
		before = read_table(altered.relid, &then);
		after = read_table(altered.relid, now);
		MemoryContextSwitchTo(outer);
		if (after.class)
			compare(&before, &after, list_member_oid(in_column, altered.relid), &altered);
		if (differs(&altered))
		{
			MlcAltered *copy = palloc(sizeof(MlcAltered));

			*copy = altered;
			found = lappend(found, copy);
		}
		MemoryContextReset(scratch);
	}
	UnregisterSnapshot(now);
	MemoryContextDelete(scratch);
	return found;
}
