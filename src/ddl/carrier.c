/*-------------------------------------------------------------------------
 *
 * ddl/carrier.c
 *	  Makes a dump of the schema alone carry rules and documents.
 *
 * Rules are rows, which such a dump leaves out.  So each has a carrier, the function
 * mlcache.rule_ID(its table's row type), whose body has these rows as JSON.  When a
 * carrier is restored nobody knows whether the rows will follow.  But a restore makes
 * event triggers last, also with several jobs, and one of them is there only to mark that
 * moment.  The rules that have no rows by then get them from their carriers.
 *
 * Locks: whoever writes carriers or the mark holds one lock until the commit.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/subxact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_event_trigger.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/event_trigger.h"
#include "commands/extension.h"
#include "ddl/carrier.h"
#include "delivery/decode/consumers.h"
#include "miscadmin.h"
#include "redis/lineage.h"
#include "rule/disguise.h"
#include "rule/objects.h"
#include "rule/spi.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define MARK "mlcache_end_of_schema"

/* The tables besides mlcache.rule that say what a rule is, by its id in "rule". */
static const char *const parts[] = {"document", "merge_column", "merge_update_only", "rule_column"};

/* Whoever else may create in the schema must not supply a rule. */
#define CARRIERS \
	"(SELECT p.oid, substr(proname, 6)::int AS id, typrelid AS relation, prosrc FROM pg_proc p" \
	"  JOIN pg_type t ON t.oid = proargtypes[0] JOIN pg_roles o ON o.oid = proowner" \
	" WHERE pronamespace = 'mlcache'::regnamespace AND proname ~ '^rule_[0-9]{1,9}$' AND typrelid <> 0" \
	"  AND (rolsuper OR proowner = (SELECT extowner FROM pg_extension WHERE extname = 'mlcache')))"

#define BODY_START "SELECT $rule$"
#define BODY_END "$rule$::jsonb"

static List *noted = NIL;		/* ids, in TopTransactionContext */

static void
lock_carriers(void)
{
	LockDatabaseObject(EventTriggerRelationId, InvalidOid, 0, ExclusiveLock);
}

/* ---- the mark ---- */

static void
adopt_mark(void)
{
	mlc_catalog_depend(EventTriggerRelationId, get_event_trigger_oid(MARK, false),
					   ExtensionRelationId, get_extension_oid("mlcache", false), DEPENDENCY_AUTO);
}

static void
make_mark(void)
{
	const char *sql = "CREATE EVENT TRIGGER " MARK " ON ddl_command_end"
	" WHEN TAG IN ('CREATE ACCESS METHOD') EXECUTE FUNCTION mlcache.end_of_schema()";
	MlcDisguise disguise;

	if (OidIsValid(get_event_trigger_oid(MARK, true)))
		return;
	mlc_disguise_become(&disguise, superuser_arg(mlc_rule_owner()) ? mlc_rule_owner() : BOOTSTRAP_SUPERUSERID);
	(void) CreateEventTrigger((CreateEventTrigStmt *) linitial_node(RawStmt, pg_parse_query(sql))->stmt);
	mlc_disguise_take_off(&disguise);
	CommandCounterIncrement();
	adopt_mark();
}

/* The rows of a full dump have had it made already. */
void
mlc_carrier_before_trigger(const CreateEventTrigStmt * stmt)
{
	if (strcmp(stmt->trigname, MARK) != 0 || !superuser())
		return;
	lock_carriers();
	mlc_catalog_drop(EventTriggerRelationId, get_event_trigger_oid(MARK, true));
}

/* A dump that has left a table out still brings the parts of its rules. */
static void
delete_stray_parts(void)
{
	for (int i = 0; i < (int) lengthof(parts); i++)
		(void) mlc_spi_run(psprintf("DELETE FROM mlcache.%s WHERE rule NOT IN (SELECT id FROM mlcache.rule)", parts[i]));
}

/* pg_upgrade brings the rows after all DDL. */
void
mlc_carrier_after_trigger(const CreateEventTrigStmt * stmt)
{
	if (strcmp(stmt->trigname, MARK) != 0)
		return;
	adopt_mark();
	if (IsBinaryUpgrade || !mlc_objects_are_current())
		return;
	(void) mlc_carrier_restore();
	delete_stray_parts();

	/* The dump's release may have found fewer tables in a function's body. */
	(void) mlc_spi_run("SELECT mlcache.repair_rules() WHERE EXISTS (SELECT FROM mlcache.document WHERE late_bound)");
}

/* ---- from rows to carriers ---- */

/* Rows of id, relation, body and the old carrier, where that is missing or differs. */
static List *
find_outdated(const char *which)
{
	StringInfoData others;

	initStringInfo(&others);
	for (int i = 0; i < (int) lengthof(parts); i++)
		appendStringInfo(&others, ", '%s', (SELECT jsonb_agg(to_jsonb(t) ORDER BY t::text COLLATE \"C\")"
						 " FROM mlcache.%s t WHERE rule = h.id)", parts[i], parts[i]);
	return mlc_spi_run(psprintf("SELECT h.id, h.relation::oid, body, c.oid FROM mlcache.rule h"
								" LEFT JOIN mlcache.document d ON d.rule = h.id"
								" LEFT JOIN " CARRIERS " c ON (c.id, c.relation) = (h.id, h.relation::oid),"
								" concat('" BODY_START "', replace(jsonb_strip_nulls(jsonb_build_object('rule',"
								"  (SELECT jsonb_agg(to_jsonb(r) - 'secret' - CASE r.id WHEN h.id THEN 'relation' ELSE '' END ORDER BY r.id)"
								"   FROM mlcache.rule r WHERE r.id = ANY (h.id || d.source_rules))%s))::text, '$rule', E'\\\\u0024rule'),"
								"  '" BODY_END "') body"
								" WHERE h.id > 0 AND %s AND h.relation IN (SELECT oid FROM pg_class)"
								"  AND (d.rule IS NOT NULL OR coalesce(h.loader, '') !~ '^" MLC_RULE_DOCUMENT "[0-9]+$')"
								"  AND body IS DISTINCT FROM c.prosrc", others.data, which));
}

static void
create(const char *id, Oid relid, const char *body)
{
	Oid			type = get_rel_type_id(relid);
	ObjectAddress self = MLC_PROCEDURE_CREATE(psprintf("rule_%s", id), get_namespace_oid("mlcache", false), false, false,
											  JSONBOID, mlc_rule_owner(), SQLlanguageId, InvalidOid, body, NULL, NULL,
											  PROKIND_FUNCTION, false, false, false, PROVOLATILE_IMMUTABLE,
											  PROPARALLEL_SAFE, buildoidvector(&type, 1));

	mlc_catalog_depend(ProcedureRelationId, self.objectId, ExtensionRelationId, get_extension_oid("mlcache", false),
					   DEPENDENCY_AUTO_EXTENSION);
	mlc_catalog_depend(ProcedureRelationId, self.objectId, RelationRelationId, relid, DEPENDENCY_AUTO);
}

static void
write_noted(void)
{
	StringInfoData which;
	ListCell   *lc;

	initStringInfo(&which);
	foreach(lc, noted)
		appendStringInfo(&which, "%s%d", which.len > 0 ? ", " : "h.id IN (", lfirst_int(lc));
	appendStringInfoChar(&which, ')');
	lock_carriers();
	foreach(lc, find_outdated(list_member_int(noted, MLC_CARRIER_ALL) ? "true" : which.data))
	{
		char	  **row = lfirst(lc);

		if (row[3])
			mlc_catalog_drop(ProcedureRelationId, atooid(row[3]));
		create(row[0], atooid(row[1]), row[2]);
		make_mark();
	}
}

void
mlc_carrier_note(int32 rule)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

	/* Without the hooks no commit would clear the list. */
	if (mlc_shared)
		noted = list_append_unique_int(noted, rule);
	MemoryContextSwitchTo(old);
}

void
mlc_carrier_xact_event(bool committing)
{
	MLC_ASSERT_ANNOUNCED(noted != NIL);
	if (noted != NIL && committing && !IsBinaryUpgrade)
	{
		CommandCounterIncrement();
		PushActiveSnapshot(GetTransactionSnapshot());
		if (mlc_objects_are_current())
			write_noted();
		PopActiveSnapshot();
	}
	noted = NIL;
}

void
mlc_carrier_drop(const MlcRule *rule)
{
	ListCell   *lc;

	if (!mlc_objects_are_current())
		return;
	foreach(lc, mlc_spi_run(psprintf("WITH d AS (DELETE FROM mlcache.rule_column WHERE rule = %d)"
									 " SELECT oid FROM " CARRIERS " c WHERE id = %d AND relation = %u::oid",
									 rule->id, rule->id, rule->relid)))
		mlc_catalog_drop(ProcedureRelationId, atooid(((char **) lfirst(lc))[0]));
}

bool
mlc_carrier_has_name(const List *function)
{
	return list_length(function) == 2 && strcmp(strVal(linitial(function)), "mlcache") == 0 &&
		strncmp(strVal(lsecond(function)), "rule_", 5) == 0;
}

bool
mlc_carrier_is_dropped(const DropStmt * stmt)
{
	return stmt->removeType == OBJECT_FUNCTION && list_length(stmt->objects) == 1 &&
		mlc_carrier_has_name(linitial_node(ObjectWithArgs, stmt->objects)->objname);
}

/* ---- from carriers to rows ---- */

static void
adopt(const char *which)
{
	ListCell   *lc;

	foreach(lc, mlc_spi_run(psprintf("SELECT oid, relation FROM " CARRIERS " c WHERE %s AND NOT EXISTS (SELECT FROM pg_depend"
									 " WHERE (classid, objid, deptype) = ('pg_proc'::regclass, c.oid, 'a'))", which)))
		mlc_catalog_depend(ProcedureRelationId, atooid(((char **) lfirst(lc))[0]),
						   RelationRelationId, atooid(((char **) lfirst(lc))[1]), DEPENDENCY_AUTO);
}

void
mlc_carrier_adopt(Oid function)
{
	if (!OidIsValid(function))
		adopt("true");
	else if (get_func_namespace(function) == get_rel_namespace(mlc_rule_relid()) && !creating_extension)
		adopt(psprintf("oid = %u::oid", function));
}

/* The row has id, relation and JSON.  The parts come first, as in a dump. */
/* The lower half of the secret is the origin (model/rule.h), which a carrier does not have. */
static void
restore_rule(void *arg)
{
	char	  **row = arg;
	const char *json = mlc_spi_text(row[2]);

	for (int i = 0; i < (int) lengthof(parts); i++)
		(void) mlc_spi_run(psprintf("INSERT INTO mlcache.%s SELECT * FROM jsonb_populate_recordset(NULL::mlcache.%s, %s::jsonb -> '%s')"
									" WHERE rule NOT IN (SELECT rule FROM mlcache.%s)", parts[i], parts[i], json, parts[i], parts[i]));
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.rule SELECT r.* FROM jsonb_array_elements(%s::jsonb -> 'rule') j,"
								" jsonb_populate_record(NULL::mlcache.rule, jsonb_build_object('relation', %s::oid::regclass,"
								"  'secret', uuid_hash_extended(gen_random_uuid(), (j ->> 'id')::int) << 32) || j) r", json, row[1]));
	mlc_lineage_restored(true);
}

static void
skip_used_ids(void)
{
	(void) mlc_spi_run("SELECT setval('mlcache.rule_id_seq', id) FROM (SELECT max(id) AS id FROM mlcache.rule) r,"
					   " mlcache.rule_id_seq WHERE id >= last_value + is_called::int");
}

#define UNRESTORED "FROM " CARRIERS " c WHERE (id, relation) NOT IN (SELECT id, relation::oid FROM mlcache.rule)"

bool
mlc_carrier_any_waits(void)
{
	return mlc_objects_are_current() && mlc_spi_run("SELECT " UNRESTORED " LIMIT 1") != NIL;
}

int
mlc_carrier_restore(void)
{
	int			restored = 0;
	ListCell   *lc;

	if (!mlc_objects_are_current())
		return 0;
	mlc_carrier_adopt(InvalidOid);
	foreach(lc, mlc_spi_run("SELECT id, relation, split_part(prosrc, '$rule$', 2) " UNRESTORED " ORDER BY id"))
	{
		char	  **row = lfirst(lc);
		ErrorData  *error = mlc_subxact_try_lasting(restore_rule, row);

		if (error)
			ereport(WARNING,
					(errcode(error->sqlerrcode),
					 errmsg("cache rule %s of \"%s\" cannot be restored: %s",
							row[0], get_rel_name(atooid(row[1])), error->message),
					 errhint("Attach it again, and drop the function mlcache.rule_%s.", row[0])));
		restored += error == NULL;
	}
	if (restored > 0)
		skip_used_ids();
	mlc_carrier_note(MLC_CARRIER_ALL);
	return restored;
}

static bool
restores_own_table(const CopyStmt *copy)
{
	return copy->is_from && copy->whereClause == NULL && copy->relation->schemaname &&
		strcmp(copy->relation->schemaname, "mlcache") == 0 && superuser() && mlc_objects_are_current();
}

bool
mlc_carrier_brings_rules(const Node *statement)
{
	if (IsA(statement, CopyStmt))
		return restores_own_table((const CopyStmt *) statement) && strcmp(((const CopyStmt *) statement)->relation->relname, "rule") == 0;
	return IsA(statement, CreateEventTrigStmt) && strcmp(((const CreateEventTrigStmt *) statement)->trigname, MARK) == 0 &&
		superuser() && !IsBinaryUpgrade && mlc_carrier_any_waits();
}

/* A dump of the data alone may follow that of the schema. */
PlannedStmt *
mlc_carrier_before_copy(PlannedStmt *pstmt)
{
	CopyStmt   *copy = castNode(CopyStmt, pstmt->utilityStmt);
	const char *identity = NULL;
	char	   *present;
	Relation	table;

	if (!restores_own_table(copy))
		return pstmt;
	table = table_openrv(copy->relation, RowExclusiveLock);
	mlc_consumers_announce(table);
	table_close(table, NoLock);
	if (strcmp(copy->relation->relname, "rule") == 0)
		identity = "pg_catalog.concat(id, ' ', key, tag)";
	for (int i = 0; i < (int) lengthof(parts); i++)
		if (strcmp(copy->relation->relname, parts[i]) == 0)
			identity = "rule::pg_catalog.text";
	if (identity == NULL)
		return pstmt;
	present = ((char **) linitial(mlc_spi_run(psprintf("SELECT coalesce(array_agg(%s), '{}') FROM mlcache.%s",
													   identity, copy->relation->relname))))[0];
	pstmt = copyObject(pstmt);
	castNode(CopyStmt, pstmt->utilityStmt)->whereClause =
		castNode(SelectStmt, linitial_node(RawStmt, pg_parse_query(psprintf("SELECT WHERE %s OPERATOR(pg_catalog.<>) ALL (%s::pg_catalog.text[])",
																			identity, mlc_spi_text(present))))->stmt)->whereClause;
	return pstmt;
}
