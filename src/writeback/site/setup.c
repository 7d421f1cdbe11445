/*-------------------------------------------------------------------------
 *
 * writeback/site/setup.c
 *	  Keeps shared tables fit for sharing, and says what stands in the way.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "ddl/firing.h"
#include "writeback/merge/flush.h"
#include "rule/disguise.h"
#include "rule/objects.h"
#include "rule/spi.h"
#include "writeback/site/altered.h"
#include "writeback/site/compare_worker.h"
#include "writeback/site/definition.h"
#include "writeback/site/migration.h"
#include "writeback/site/pending.h"
#include "writeback/site/rewrite.h"
#include "writeback/site/sequence.h"
#include "writeback/site/setup.h"
#include "writeback/site/state.h"
#include "utils/lsyscache.h"
#include "utils/tuplestore.h"

/* SQL could not do this while attach() has the table open. */
static void
make_trigger(Oid relid, char *name)
{
	mlc_firing_create(relid, name, "site_capture",
					  strcmp(name, "mlcache_site") == 0 ? MLC_AFTER_EACH_CHANGE : TRIGGER_TYPE_BEFORE | TRIGGER_TYPE_TRUNCATE);
}

static void fit_triggers(void);

/*
 * Sites match columns by name, so a column that replaces another fills that one elsewhere.  A
 * column that was dropped before this transaction does not count.  Call it before the names are noted.
 */
static void
note_reused_names(void)
{
	SPITupleTable *found = mlc_site_query("SELECT relation::oid FROM mlcache.site_name n"
										  " JOIN pg_attribute former ON (former.attrelid, former.attnum) = (relation, n.attnum)"
										  " JOIN pg_attribute a ON a.attrelid = relation AND a.attname = n.name::name"
										  " WHERE a.attnum <> n.attnum AND (NOT former.attisdropped OR age(former.xmin) <= 0)", "");

	for (uint64 i = 0; i < found->numvals; i++)
		mlc_rewrite_note(DatumGetObjectId(mlc_site_field(found, i, 0)), MLC_REWRITE_NAME_REUSED);
}

/* Rows from before a table was shared are not sent, so only an audit can tell whether other sites have them. */
static List *
newly_shared_with_rows(SPITupleTable *added)
{
	const char *has_pages = "SELECT 1 FROM (SELECT $1::oid UNION SELECT relid FROM pg_partition_tree($1::oid)) t (relid)"
	" WHERE pg_relation_size(relid) > 0 LIMIT 1";
	List	   *tables = NIL;

	for (uint64 i = 0; i < added->numvals; i++)
	{
		Oid			relid = DatumGetObjectId(mlc_site_field(added, i, 0));

		if (DatumGetInt16(mlc_site_field(added, i, 1)) == 0 && mlc_site_query(has_pages, "i", (int64) relid)->numvals > 0)
			tables = lappend_oid(tables, relid);
	}
	return tables;
}

static void
follow_tables(Node *statement, const List *altered)
{
	MlcDisguise disguise;
	SPITupleTable *added;
	List	   *to_audit;
	Bitmapset  *attnums = NULL;

	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));
	SPI_connect();
	added = mlc_site_query("SELECT relation, attnum FROM mlcache.site_table, LATERAL (SELECT 0::smallint UNION ALL"
						   " SELECT attnum FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped) a (attnum)"
						   " WHERE EXISTS (SELECT FROM mlcache.site_self WHERE state = 'member' AND place = mlcache.site_place())"
						   " EXCEPT SELECT relation, attnum FROM mlcache.site_name ORDER BY 1", "");
	to_audit = list_concat(newly_shared_with_rows(added), altered);
	note_reused_names();
	fit_triggers();
	mlc_disguise_take_off(&disguise);
	mlc_definition_note(statement, to_audit);
	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));
	for (uint64 i = 0; i < added->numvals; i++)
	{
		Oid			relid = DatumGetObjectId(mlc_site_field(added, i, 0));
		AttrNumber	attnum = DatumGetInt16(mlc_site_field(added, i, 1));

		mlc_migration_note(relid, attnum);
		attnums = bms_add_member(attnums, attnum);
		if (i + 1 < added->numvals && DatumGetObjectId(mlc_site_field(added, i + 1, 0)) == relid)
			continue;
		mlc_pending_fill(relid, attnums);
		attnums = NULL;
	}
	SPI_finish();
	mlc_disguise_take_off(&disguise);
}

/* The names of shared tables and of their types include those of schemas and types. */
static bool
renames_without_lock(const Node *statement)
{
	ObjectType	type = IsA(statement, RenameStmt) ? ((const RenameStmt *) statement)->renameType :
	IsA(statement, AlterObjectSchemaStmt) ? ((const AlterObjectSchemaStmt *) statement)->objectType : OBJECT_TABLE;

	return type == OBJECT_SCHEMA || type == OBJECT_TYPE || type == OBJECT_DOMAIN || type == OBJECT_EXTENSION;
}

/* A trigger or check may have stumbled over any object, but hardly over a temporary table. */
static bool
may_cure_refusals(const Node *statement)
{
	return IsA(statement, AlterTableStmt) || IsA(statement, AlterEnumStmt) || IsA(statement, AlterDomainStmt) ||
		IsA(statement, GrantStmt) || (IsA(statement, DropStmt) && ((const DropStmt *) statement)->removeType != OBJECT_TABLE);
}

static bool
alters_temporary_table(const Node *statement)
{
	Oid			relid = IsA(statement, AlterTableStmt) ? RangeVarGetRelid(((const AlterTableStmt *) statement)->relation, NoLock, true) : InvalidOid;

	return OidIsValid(relid) && get_rel_persistence(relid) == RELPERSISTENCE_TEMP;
}

/* These take no lock by which a table counts as altered. */
static bool
may_add_plain_sequence(const Node *statement)
{
	return IsA(statement, AlterSeqStmt) || IsA(statement, AlterDomainStmt) ||
		(IsA(statement, IndexStmt) && ((const IndexStmt *) statement)->unique);
}

/* Other DDL may be that of an application, which has only locked the table. */
static void
note_migration(const Node *statement, const List *altered)
{
	if (IsA(statement, IndexStmt))
	{
		Oid			relid = RangeVarGetRelid(((const IndexStmt *) statement)->relation, NoLock, true);

		if (OidIsValid(relid) && mlc_merge_table_of_relation(relid))
			mlc_rewrite_note(relid, MLC_REWRITE_ALTERED);
	}
	else if (altered != NIL && (IsA(statement, AlterTableStmt) || IsA(statement, RenameStmt)) && !alters_temporary_table(statement))
		mlc_rewrite_note(linitial_oid(altered), MLC_REWRITE_ALTERED);
}

void
mlc_site_after_ddl(Node *statement)
{
	List	   *altered = statement ? mlc_altered_tables(statement) : NIL;
	bool		concerns_tables = statement == NULL || altered != NIL || renames_without_lock(statement);

	/*
	 * Nobody could tell later how a table was migrated.  The flusher makes up
	 * for changed privileges after the update, and refused rows stay listed.
	 */
	if (concerns_tables)
		mlc_objects_require();
	else if (mlc_objects_are_outdated())
		return;
	if (statement)
		note_migration(statement, altered);
	if (concerns_tables || may_add_plain_sequence(statement))
		mlc_sequence_refuse_new();
	if (concerns_tables)
		follow_tables(statement, altered);
	if (statement && may_cure_refusals(statement))
		(void) mlc_spi_run(psprintf("INSERT INTO mlcache.site_definition (relation, attnum, since, definition, to_retry, to_audit)"
									" SELECT DISTINCT relation, -1, " INT64_FORMAT ", '', true, false FROM mlcache.site_stamp WHERE number = -1"
									" ON CONFLICT DO NOTHING", mlc_flush_stamp()));
}

/* Also notes the names. */
static void
fit_triggers(void)
{
	MlcDisguise disguise;
	SPITupleTable *misfits;

	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));
	SPI_connect();
	misfits = mlc_site_query("SELECT * FROM mlcache.site_misfits()", "");
	for (uint64 i = 0; i < misfits->numvals; i++)
	{
		ObjectAddress old = {TriggerRelationId, DatumGetObjectId(mlc_site_field(misfits, i, 1)), 0};
		char	   *name = mlc_site_text(misfits, i, 2);

		/*
		 * A migration may fill its columns before it attaches the table
		 * again.
		 */
		if (name == NULL && mlc_migration_rules(DatumGetObjectId(mlc_site_field(misfits, i, 0))) && mlc_site_exists())
			continue;
		if (OidIsValid(old.objectId))
			performDeletion(&old, DROP_RESTRICT, PERFORM_DELETION_INTERNAL);
		if (name)
			make_trigger(DatumGetObjectId(mlc_site_field(misfits, i, 0)), name);
	}
	SPI_finish();
	mlc_disguise_take_off(&disguise);
}

void
mlc_site_refit(void)
{
	mlc_sequence_refuse_new();
	fit_triggers();
	mlc_definition_note(NULL, NIL);
	mlc_compare_want_all();
}

static void
add_rows(ReturnSetInfo *result, SPITupleTable *rows)
{
	for (uint64 i = 0; i < rows->numvals; i++)
		tuplestore_puttuple(result->setResult, rows->vals[i]);
}

void
mlc_site_check(ReturnSetInfo *result)
{
	MlcDisguise disguise;
	ListCell   *lc;

	if (!mlc_site_exists())
		return;
	mlc_disguise_put_on(&disguise, mlc_merge_relid("site_self"));
	SPI_connect();
	add_rows(result, mlc_site_query("SELECT item, ok, detail, CASE WHEN NOT ok THEN fix END"
									" FROM mlcache.site_prerequisites()", ""));
	add_rows(result, mlc_site_query("SELECT 'site subscription ' || name, false, detail, fix"
									" FROM mlcache.site_broken_link ORDER BY 1", ""));
	foreach(lc, mlc_merge_tables())
	{
		MlcMergeTable *table = lfirst(lc);
		StringInfo	keys = makeStringInfo();

		for (int i = 0; i < table->nkeys; i++)
			appendStringInfo(keys, "%s%d", i ? "," : "", table->keys[i].attnum);
		add_rows(result, mlc_site_query("SELECT 'shared table ' || $1::oid::regclass, detail IS NULL,"
										" coalesce(detail, 'All of its changes can be merged.'), fix"
										" FROM (SELECT) one LEFT JOIN mlcache.site_obstacles($1::oid, $2::smallint[]) ON true",
										"it", (int64) table->rule->relid, psprintf("{%s}", keys->data)));
	}
	SPI_finish();
	mlc_disguise_take_off(&disguise);
}
