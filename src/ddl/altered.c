/*-------------------------------------------------------------------------
 *
 * ddl/altered.c
 *	  What a statement has changed in the catalog rows of a table.
 *
 * The statement's text does not tell: a column may go with its type, its collation
 * or its generating function, or change with the composite type of its table.  So
 * the catalogs are compared with and without its commands (commit/definition.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "catalog/pg_index.h"
#include "catalog/pg_inherits.h"
#include "commit/definition.h"
#include "ddl/altered.h"
#include "miscadmin.h"
#include "rule/template.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

static List *
parent_oids(MlcWhen when, Oid relid)
{
	List	   *oids = NIL;

	foreach_ptr(HeapTupleData, row, mlc_definition_rows(when, InheritsRelationId, InheritsRelidSeqnoIndexId,
														Anum_pg_inherits_inhrelid, relid))
		oids = lappend_oid(oids, ((Form_pg_inherits) GETSTRUCT(row))->inhparent);
	return oids;
}

/* The indexes that are, or may be, the replica identity. */
static List *
identity_indexes(MlcWhen when, Oid relid)
{
	List	   *oids = NIL;

	foreach_ptr(HeapTupleData, row, mlc_definition_rows(when, IndexRelationId, IndexIndrelidIndexId, Anum_pg_index_indrelid, relid))
	{
		Form_pg_index index = (Form_pg_index) GETSTRUCT(row);

		/* DROP INDEX CONCURRENTLY has cleared the other flags by now. */
		if (index->indisprimary || index->indisreplident || !index->indisvalid)
			oids = lappend_oid(oids, index->indexrelid);
	}
	return oids;
}

/* A dropped column keeps its row, so both lists begin with the same columns. */
static void
compare_columns(MlcAltered *altered, MemoryContext result)
{
	Oid			relid = altered->relid;
	List	   *had = mlc_definition_rows(MLC_BEFORE, AttributeRelationId, AttributeRelidNumIndexId, Anum_pg_attribute_attrelid, relid);
	List	   *has = mlc_definition_rows(MLC_AFTER, AttributeRelationId, AttributeRelidNumIndexId, Anum_pg_attribute_attrelid, relid);
	MemoryContext scratch = MemoryContextSwitchTo(result);
	ListCell   *before;
	ListCell   *after;

	forboth(before, had, after, has)
	{
		Form_pg_attribute was = (Form_pg_attribute) GETSTRUCT((HeapTuple) lfirst(before));
		Form_pg_attribute is = (Form_pg_attribute) GETSTRUCT((HeapTuple) lfirst(after));

		if (!is->attisdropped && mlc_template_type(was->atttypid) != MLC_KEY_TEXT &&
			mlc_template_type(is->atttypid) == MLC_KEY_TEXT)
			altered->widened = lappend(altered->widened, pstrdup(NameStr(is->attname)));
		if (strcmp(NameStr(was->attname), NameStr(is->attname)) != 0 && !is->attisdropped)
		{
			MlcOldName *old = palloc(sizeof(MlcOldName));

			old->attnum = was->attnum;
			old->name = was->attname;
			altered->old_names = lappend(altered->old_names, old);
			altered->new_names = lappend(altered->new_names, pstrdup(NameStr(is->attname)));
		}
	}
	for_each_from(after, has, list_length(had))
	{
		Form_pg_attribute added = (Form_pg_attribute) GETSTRUCT((HeapTuple) lfirst(after));

		altered->new_names = lappend(altered->new_names, pstrdup(NameStr(added->attname)));
	}
	MemoryContextSwitchTo(scratch);
}

/* The lists that it sets are in the context "result". */
static void
compare(MlcAltered *altered, bool in_column, MemoryContext result)
{
	Oid			relid = altered->relid;
	Form_pg_class was = mlc_definition_form(MLC_BEFORE, RelationRelationId, relid);
	Form_pg_class is = mlc_definition_form(MLC_AFTER, RelationRelationId, relid);
	List	   *had = parent_oids(MLC_BEFORE, relid);
	List	   *has = parent_oids(MLC_AFTER, relid);
	MemoryContext scratch;

	if (is == NULL)
		return;
	scratch = MemoryContextSwitchTo(result);
	altered->joined = list_difference_oid(has, had);
	altered->left = list_difference_oid(had, has);
	MemoryContextSwitchTo(scratch);
	altered->triggers = mlc_definition_triggers_written(relid);
	altered->created = was == NULL;
	if (was == NULL)
		return;
	altered->renamed = strcmp(NameStr(was->relname), NameStr(is->relname)) != 0 ||
		was->relnamespace != is->relnamespace;
	altered->owner = was->relowner != is->relowner;
	altered->identity = was->relreplident != is->relreplident ||
		list_difference_oid(identity_indexes(MLC_BEFORE, relid), identity_indexes(MLC_AFTER, relid)) != NIL;
	altered->rows = mlc_definition_changes(relid, MLC_CHANGED_COLUMNS) != 0;
	if (altered->rows)
		compare_columns(altered, result);

	/*
	 * A new file alone is a move; with an altered column it may hold new
	 * values.
	 */
	altered->rows |= (in_column && was->relfilenode != is->relfilenode) ||
		was->relpersistence != is->relpersistence ||
		was->relrowsecurity != is->relrowsecurity ||
		was->relforcerowsecurity != is->relforcerowsecurity;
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
	List	   *relids = list_copy(candidates);
	List	   *found = NIL;
	ListCell   *lc;

	list_sort(relids, list_oid_cmp);
	list_deduplicate_oid(relids);
	mlc_definition_begin(start);
	foreach(lc, relids)
	{
		MlcAltered	altered = {.relid = lfirst_oid(lc)};

		CHECK_FOR_INTERRUPTS();
		MemoryContextSwitchTo(scratch);
		if (is_table(altered.relid))
			compare(&altered, list_member_oid(in_column, altered.relid), outer);
		MemoryContextSwitchTo(outer);
		if (differs(&altered))
			found = lappend(found, memcpy(palloc(sizeof(altered)), &altered, sizeof(altered)));
		MemoryContextReset(scratch);
	}
	mlc_definition_end();
	MemoryContextDelete(scratch);
	return found;
}
