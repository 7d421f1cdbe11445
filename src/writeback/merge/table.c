/*-------------------------------------------------------------------------
 *
 * writeback/merge/table.c
 *	  The cache of mlcache.merge_column.
 *
 * It is built anew when any rule or a merging table changes.  The old one stays
 * until the transaction ends, since callers further up may still use it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_type.h"
#include "rule/hint.h"
#include "rule/objects.h"
#include "writeback/merge/table.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

/* The columns of mlcache.merge_column. */
enum
{
	COLUMN_RULE, COLUMN_NAME, COLUMN_HOW, COLUMN_FORMER, COLUMN_NATTS
};

static const char *const how_names[] = {"sum", "greatest", "least", "union", "last"};

static MemoryContext context = NULL;
static List *tables = NIL;
static bool building = false;
static uint64 table_changes = 1;
static uint64 built_at = 0;		/* table_changes + mlc_rule_changes */

const char *
mlc_merge_how_name(MlcMergeHow how)
{
	return how_names[how];
}

int
mlc_merge_how_parse(const char *name)
{
	for (int i = 0; i < (int) lengthof(how_names); i++)
		if (strcmp(how_names[i], name) == 0)
			return i;
	return -1;
}

Oid
mlc_merge_relid(const char *name)
{
	return get_relname_relid(name, get_namespace_oid("mlcache", true));
}

char *
mlc_merge_table_name(const MlcMergeTable *table)
{
	return mlc_hint_table(table->rule->relid);
}

bool
mlc_merge_describe(Oid relid, const char *name, MlcMergeColumn *column)
{
	HeapTuple	tuple = strlen(name) < NAMEDATALEN ? SearchSysCacheAttName(relid, name) : NULL;
	Form_pg_attribute form;

	if (tuple == NULL)
		return false;
	form = (Form_pg_attribute) GETSTRUCT(tuple);
	column->name = pstrdup(name);
	column->attnum = form->attnum;
	column->typmod = form->atttypmod;
	column->type = getBaseTypeAndTypmod(form->atttypid, &column->typmod);
	column->collation = form->attcollation;
	column->generated = form->attgenerated || form->attidentity == ATTRIBUTE_IDENTITY_ALWAYS;
	column->loose = (column->type == NUMERICOID && column->typmod < 0) ||
		(column->type >= FirstNormalObjectId && get_typtype(column->type) == TYPTYPE_BASE) ||
		(OidIsValid(column->collation) && !get_collation_isdeterministic(column->collation));
	column->domain = column->type != form->atttypid;
	column->checked = column->type >= FirstNormalObjectId && !type_is_enum(column->type) &&
		(get_typtype(column->type) != TYPTYPE_BASE || type_is_array(column->type));
	ReleaseSysCache(tuple);
	return column->attnum > 0;
}

void
mlc_merge_invalidated(Oid relid)
{
	ListCell   *lc;

	table_changes += building || !OidIsValid(relid);
	foreach(lc, tables)
		table_changes += ((MlcMergeTable *) lfirst(lc))->rule->relid == relid;
}

static MlcMergeTable *
find_rule(List *among, int32 rule)
{
	ListCell   *lc;

	foreach(lc, among)
		if (((MlcMergeTable *) lfirst(lc))->rule->id == rule)
		return lfirst(lc);
	return NULL;
}

static bool
is_update_only(int32 rule)
{
	Relation	catalog = table_open(mlc_merge_relid("merge_update_only"), AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	bool		found;

	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_INT4EQ, Int32GetDatum(rule));
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 1, &key);
	found = HeapTupleIsValid(systable_getnext(scan));
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

/* NULL if the rule is not there, as in the middle of a restore. */
static MlcMergeTable *
make_table(int32 rule)
{
	MlcMergeTable *table = palloc0(sizeof(MlcMergeTable));

	table->rule = mlc_rule_read(rule);
	if (table->rule == NULL)
		return NULL;
	table->columns = palloc(0);
	table->nkeys = table->rule->template->ncolumns;
	for (int i = 0; i < table->nkeys; i++)
		if (!mlc_merge_describe(table->rule->relid, table->rule->template->columns[i], &table->keys[i]))
			return NULL;
	for (int i = 0; i < table->nkeys; i++)
	{
		table->loose |= table->keys[i].loose;
		table->checked |= table->keys[i].checked;
	}
	table->update_only = is_update_only(rule);
	return table;
}

static List *
add_column(List *found, const Datum *row)
{
	MlcMergeTable *table = find_rule(found, DatumGetInt32(row[COLUMN_RULE]));
	MlcMergeColumn column = {0};
	Datum	   *former;
	int			nformer;

	if (table == NULL)
		table = make_table(DatumGetInt32(row[COLUMN_RULE]));

	/* An empty name says that the table has no column to merge. */
	if (table && TextDatumGetCString(row[COLUMN_NAME])[0] == '\0')
		return list_append_unique_ptr(found, table);
	if (table == NULL || !mlc_merge_describe(table->rule->relid, TextDatumGetCString(row[COLUMN_NAME]), &column))
		return found;
	column.how = mlc_merge_how_parse(TextDatumGetCString(row[COLUMN_HOW]));
	deconstruct_array(DatumGetArrayTypeP(row[COLUMN_FORMER]), TEXTOID, -1, false, TYPALIGN_INT,
					  &former, NULL, &nformer);
	for (int i = 0; i < nformer; i++)
		column.former = lappend(column.former, TextDatumGetCString(former[i]));
	table->columns = repalloc(table->columns, sizeof(column) * (table->ncolumns + 1));
	table->columns[table->ncolumns++] = column;
	table->checked |= column.checked || column.domain;
	return list_append_unique_ptr(found, table);
}

static List *
read_tables(void)
{
	Relation	catalog = try_table_open(mlc_merge_relid("merge_column"), AccessShareLock);
	List	   *found = NIL;
	SysScanDesc scan;
	HeapTuple	tuple;

	/* The extension may have been dropped while we waited for the lock. */
	if (catalog == NULL)
		return NIL;
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Datum		row[COLUMN_NATTS];
		bool		nulls[COLUMN_NATTS];

		heap_deform_tuple(tuple, RelationGetDescr(catalog), row, nulls);
		found = add_column(found, row);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

List *
mlc_merge_tables(void)
{
	uint64		changes = table_changes + mlc_rule_changes;
	MemoryContext fresh;
	MemoryContext old;

	if (likely(built_at == changes))
		return tables;

	/* Changes of rules are only counted once their catalog has been found. */
	if (!mlc_objects_are_current())
		return NIL;
	building = true;
	fresh = AllocSetContextCreate(CurTransactionContext, "mlcache merge rules", ALLOCSET_SMALL_SIZES);
	old = MemoryContextSwitchTo(fresh);
	tables = read_tables();
	MemoryContextSwitchTo(old);
	MemoryContextSetParent(fresh, CacheMemoryContext);
	if (context)
		MemoryContextSetParent(context, TopTransactionContext);
	context = fresh;
	built_at = changes;
	building = false;
	return tables;
}

MlcMergeTable *
mlc_merge_table_of_rule(int32 rule)
{
	return find_rule(mlc_merge_tables(), rule);
}

MlcMergeTable *
mlc_merge_table_of_relation(Oid relid)
{
	List	   *all = mlc_merge_tables();
	ListCell   *lc;

	foreach(lc, all)
		if (((MlcMergeTable *) lfirst(lc))->rule->relid == relid)
		return lfirst(lc);
	if (all != NIL && get_rel_relispartition(relid))
		return mlc_merge_table_of_relation(get_partition_parent(relid, true));
	return NULL;
}

MlcMergeTable *
mlc_merge_table_committed(int32 rule, Oid relid)
{
	for (int tries = 0;; tries++)
	{
		MlcMergeTable *table = OidIsValid(relid) ? mlc_merge_table_of_relation(relid) : mlc_merge_table_of_rule(rule);

		if (table || tries > 0)
			return table;
		InvalidateSystemCaches();
	}
}

MlcMergeTable *
mlc_merge_table_of_key(const char *key, size_t len)
{
	char	   *values[MLC_KEY_MAX_COLUMNS];
	ListCell   *lc;

	foreach(lc, mlc_merge_tables())
		if (mlc_key_match(((MlcMergeTable *) lfirst(lc))->rule->template, key, len, values))
		return lfirst(lc);
	return NULL;
}

MlcMergeColumn *
mlc_merge_column(const MlcMergeTable *table, const char *name)
{
	for (int i = 0; i < table->ncolumns; i++)
		if (strcmp(table->columns[i].name, name) == 0)
			return &table->columns[i];
	for (int i = 0; i < table->ncolumns; i++)
	{
		ListCell   *lc;

		foreach(lc, table->columns[i].former)
			if (strcmp(lfirst(lc), name) == 0 && get_attnum(table->rule->relid, name) == InvalidAttrNumber)
			return &table->columns[i];
	}
	return NULL;
}

MlcMergeColumn *
mlc_merge_require_column(const MlcMergeTable *table, const char *name)
{
	MlcMergeColumn *column = mlc_merge_column(table, name);

	if (column == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("table %s has no column \"%s\" with a merge rule", mlc_merge_table_name(table), name)));
	return column;
}
