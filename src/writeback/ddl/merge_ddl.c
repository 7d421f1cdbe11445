/*-------------------------------------------------------------------------
 *
 * writeback/ddl/merge_ddl.c
 *	  What DDL and TRUNCATE mean for merge rules and queued changes.
 *
 * The merge rules are noted before a statement and compared after it.  A renamed
 * column keeps its rule and answers to its old name, too, since changes that use
 * the old name may be in Redis.  TRUNCATE drops the queued changes of its rows, as
 * it would have dropped their effect.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/namespace.h"
#include "ddl/carrier.h"
#include "ddl/detach_hint.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/removal.h"
#include "writeback/merge/trigger.h"
#include "writeback/merge/value.h"
#include "writeback/merge/write.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "rule/objects.h"
#include "rule/spi.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "writeback/ddl/declare.h"
#include "writeback/ddl/merge_ddl.h"
#include "writeback/site/definition.h"
#include "writeback/site/state.h"

/* A merging column before the statement, which may outlast the transaction. */
typedef struct NotedColumn
{
	int32		rule;
	Oid			relid;
	AttrNumber	attnum;
	Oid			type;
	char	   *name;
	MlcMergeHow how;
	bool		is_replaced;	/* see replaced_name() */
} NotedColumn;

/* Finds out whether a key belongs to a partition. */
typedef struct PartitionTest
{
	const MlcMergeTable *table;
	MlcRemovalBounds *bounds;
	const char *key;
	bool		inside;
} PartitionTest;

/* A former name of the column that one without a merge rule has now, or NULL. */
static const char *
replaced_name(const MlcMergeTable *table, const MlcMergeColumn *column)
{
	foreach_ptr(char, name, column->former)
	{
		if (mlc_merge_column(table, name) == NULL)
			return name;
	}
	return NULL;
}

static List *
note_columns(void)
{
	List	   *columns = NIL;

	foreach_ptr(MlcMergeTable, table, mlc_merge_tables())
	{
		for (int i = 0; i < table->ncolumns; i++)
		{
			NotedColumn *noted = palloc(sizeof(NotedColumn));

			noted->rule = table->rule->id;
			noted->relid = table->rule->relid;
			noted->attnum = table->columns[i].attnum;
			noted->type = table->columns[i].type;
			noted->name = pstrdup(table->columns[i].name);
			noted->how = table->columns[i].how;
			noted->is_replaced = replaced_name(table, &table->columns[i]) != NULL;
			columns = lappend(columns, noted);
		}
	}
	return columns;
}

static void
rename_column(const NotedColumn *noted, const char *name)
{
	const char *sql =
	"WITH r (id, rel, was, now) AS (VALUES (%d, %u::oid, %s, %s)),"
	" c AS (UPDATE mlcache.merge_column SET name = now, former = array_remove(former, was) || was"
	"  FROM r WHERE rule = id AND name = was),"
	" q AS (UPDATE mlcache.merge_queue SET columns = array_replace(columns, was, now)"
	"  FROM r WHERE rule = id AND was = ANY (columns)),"
	" j AS (UPDATE mlcache.merge_rejected SET columns = array_replace(columns, was, now)"
	"  FROM r WHERE relation = rel AND was = ANY (columns))"
	" UPDATE mlcache.merge_conflict SET column_name = now FROM r WHERE relation = rel AND column_name = was";

	(void) mlc_spi_run(psprintf(sql, noted->rule, noted->relid,
								mlc_spi_text(noted->name), mlc_spi_text(name)));
	CommandCounterIncrement();
}

static void
require_fit(void *column)
{
	mlc_value_require_fit(column);
}

/* Sites treat a column without a merge rule as under "last". */
static bool
combines_writes(const NotedColumn *noted)
{
	return noted->how != MLC_MERGE_LAST;
}

static void
warn_no_rule(const NotedColumn *noted, const char *name)
{
	const char *loss = " A copy of the column, even one kept by a trigger, may lack changes that sites made at the same time.";

	ereport(WARNING,
			(errcode(ERRCODE_WARNING),
			 errmsg("the name \"%s\" in table \"%s\" no longer has a merge rule", name, get_rel_name(noted->relid)),
			 errdetail("A merge rule stays with its column, and does not pass to another that takes the name.%s", mlc_site_exists() ? loss : ""),
			 errhint("If a column of that name is to merge, detach the table and attach it again in one transaction.")));
}

/* The column was dropped or renamed. */
static void
note_freed_name(const NotedColumn *noted, bool is_dropped)
{
	MlcRule    *rule = get_rel_name(noted->relid) ? mlc_rule_read(noted->rule) : NULL;

	if (rule == NULL)
		return;
	if (combines_writes(noted))
		mlc_definition_note_freed_name(rule, noted->name);
	if (is_dropped)
		warn_no_rule(noted, noted->name);
}

static void
follow_column(const NotedColumn *noted)
{
	char	   *name = get_attname(noted->relid, noted->attnum, true);
	MlcMergeTable *table;
	MlcMergeColumn *column;

	if (name == NULL || strcmp(name, noted->name) != 0)
	{
		bool		is_renamed = name && SearchSysCacheExistsAttName(noted->relid, name);

		mlc_carrier_note(noted->rule);
		note_freed_name(noted, !is_renamed);
		if (is_renamed)
			rename_column(noted, name);
	}
	table = mlc_merge_table_of_rule(noted->rule);
	column = table && name ? mlc_merge_column(table, name) : NULL;
	if (column && !noted->is_replaced && replaced_name(table, column))
		warn_no_rule(noted, replaced_name(table, column));
	if (column == NULL)
		mlc_declare_forget(noted->rule, noted->relid, noted->name);
	else if (column->type != noted->type)
		mlc_detach_hint_check(require_fit, column, list_make1(mlc_rule_read(noted->rule)));
}

static void
test_key(void *arg)
{
	PartitionTest *test = arg;
	Datum		values[MLC_KEY_MAX_COLUMNS];

	(void) mlc_value_key(test->table, test->key, values);
	test->inside = mlc_removal_covers(test->bounds, values);
}

/* A key that cannot be read stays, to be rejected. */
static bool
is_in_partition(const MlcChange *change, void *arg)
{
	PartitionTest *test = arg;

	test->key = change->key;
	return mlc_subxact_try(test_key, test) == NULL && test->inside;
}

/* Applies or drops the queued changes of one partition. */
static void
drain_partition(const MlcMergeTable *table, Oid relid, bool apply)
{
	PartitionTest test = {.table = table};
	MlcQueueTake take = {.rule = table->rule->id,.filter = is_in_partition,.arg = &test};
	MlcDisguise disguise;

	mlc_owner_put_on(&disguise, table);
	test.bounds = mlc_removal_bounds(table, relid);
	mlc_write_drain(&take, apply);
	mlc_disguise_take_off(&disguise);
}

void
mlc_merge_ddl_after(const MlcStatement *statement)
{
	ListCell   *lc;

	CommandCounterIncrement();
	if (!mlc_objects_are_current())
		return;
	foreach(lc, statement->columns)
		follow_column(lfirst(lc));
	if (statement->alter)
		mlc_merge_trigger_fire_always(RangeVarGetRelid(statement->alter->relation, NoLock, true));
	foreach(lc, statement->truncated)
	{
		MlcMergeTable *table = mlc_merge_table_of_relation(lfirst_oid(lc));
		MlcQueueTake take = {.rule = table ? table->rule->id : 0};

		if (table && table->rule->relid == lfirst_oid(lc))
			mlc_write_drain(&take, false);
		else if (table && !list_member_oid(statement->truncated, table->rule->relid))
			drain_partition(table, lfirst_oid(lc), false);
		else
			continue;
		mlc_removal_note_truncate(table, lfirst_oid(lc));
	}
}

/* owned is the table that the statement needs the role to own. */
static void
flush_for_partition(RangeVar *partition, RangeVar *owned)
{
	Oid			relid = RangeVarGetRelid(partition, NoLock, true);
	Oid			owned_id = RangeVarGetRelid(owned, NoLock, true);
	MlcMergeTable *table = OidIsValid(relid) && OidIsValid(owned_id) ? mlc_merge_table_of_relation(relid) : NULL;

	if (table == NULL || table->rule->relid == relid || !mlc_is_table_owner(owned_id, GetUserId()))
		return;
	mlc_write_close(table);
	(void) mlc_flush_await(MLC_WRITE_PATIENCE);
	LockRelationOid(table->rule->relid, AccessExclusiveLock);

	/* The statement itself would not wait for a row of another partition. */
	if ((table = mlc_merge_table_of_relation(relid)) != NULL)
		drain_partition(table, relid, true);
}

bool
mlc_merge_ddl_before(MlcStatement *statement)
{
	Node	   *node = statement->node;

	if (statement->alter || IsA(node, RenameStmt) || IsA(node, DropStmt) ||
		IsA(node, DropOwnedStmt) || IsA(node, TruncateStmt))
		statement->columns = note_columns();
	if (statement->columns == NIL)
		return false;

	/*
	 * Changes must reach a partition before it leaves, or they would make
	 * rows in another.
	 */
	if (IsA(node, DropStmt) && ((DropStmt *) node)->removeType == OBJECT_TABLE)
	{
		foreach_ptr(List, name, ((DropStmt *) node)->objects)
			flush_for_partition(makeRangeVarFromNameList(name), makeRangeVarFromNameList(name));
	}
	else if (statement->alter && statement->detach && !statement->detach->concurrent)
		flush_for_partition(statement->detach->name, statement->alter->relation);
	return true;
}

void
mlc_merge_ddl_truncating(MlcStatement *statement, Oid relid)
{
	MemoryContext old = MemoryContextSwitchTo(statement->context);

	statement->truncated = list_append_unique_oid(statement->truncated, relid);
	MemoryContextSwitchTo(old);
}
