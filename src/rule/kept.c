/*-------------------------------------------------------------------------
 *
 * rule/kept.c
 *	  What is stored so that a rule can follow its table's name.
 *
 * rule/ended.c notes in mlcache.attached_table the names that a rule's table leaves.  Those that
 * the rule is to follow have an owner there, and once the rule is removed also its definition.  So
 * whatever forgets the names forgets the definition, too.  ddl/follow.c moves the rules.
 *
 * mlcache.followed_rule has the rules that have only followed, and the tables that they have left.
 * It is not dumped, since a restored rule counts as attached.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/extras.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "model/keytype.h"
#include "rule/kept.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "rule/unconfirmed.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

static Oid
own_table(const char *name)
{
	return get_relname_relid(name, get_rel_namespace(mlc_rule_relid()));
}

static bool
can_keep(void)
{
	return OidIsValid(own_table("followed_rule"));
}

/* ---- names ---- */

static Datum
column(SysScanDesc scan, HeapTuple row, const char *name, bool *isnull)
{
	return heap_getattr(row, get_attnum(RelationGetRelid(scan->heap_rel), name), RelationGetDescr(scan->heap_rel), isnull);
}

/* The table that has the name in this row of mlcache.attached_table, if the row's rule is to follow. */
static MlcNamesake *
find_namesake(SysScanDesc scan, HeapTuple row, bool only_lost)
{
	bool		isnull;
	Datum		owner = column(scan, row, "owner", &isnull);
	MlcNamesake *found;
	MlcRule    *rule;
	Oid			schema;
	Oid			relid;
	char		kind;

	if (isnull)
		return NULL;
	schema = get_namespace_oid(NameStr(*DatumGetName(column(scan, row, "schema_name", &isnull))), true);
	relid = get_relname_relid(NameStr(*DatumGetName(column(scan, row, "table_name", &isnull))), schema);
	kind = get_rel_relkind(relid);
	found = palloc(sizeof(MlcNamesake));
	found->relid = relid;
	found->rule = DatumGetInt32(column(scan, row, "rule", &isnull));
	found->key = TextDatumGetCString(column(scan, row, "key", &isnull));
	(void) column(scan, row, "definition", &isnull);
	found->waits = !isnull;
	if (only_lost)
		return DatumGetBool(column(scan, row, "deletes", &isnull)) ? NULL : found;
	if (kind != RELKIND_RELATION && kind != RELKIND_PARTITIONED_TABLE && kind != RELKIND_FOREIGN_TABLE)
		return NULL;

	/*
	 * A loader or filter runs as the table's owner, who must be the role that
	 * has answered for it.
	 */
	if (found->waits)
		return mlc_catalog_owner(relid) == get_role_oid(NameStr(*DatumGetName(owner)), true) ? found : NULL;
	rule = mlc_rule_read(found->rule);
	return rule && !rule->document && rule->relid != relid && mlc_catalog_owner(relid) == mlc_catalog_owner(rule->relid) ? found : NULL;
}

static int
compare_ages(const ListCell *a, const ListCell *b)
{
	return ((MlcNamesake *) lfirst(a))->rule - ((MlcNamesake *) lfirst(b))->rule;
}

/* Every transaction with DDL asks this, and so do readers.  So it runs no query. */
List *
mlc_kept_namesakes(bool only_lost)
{
	List	   *namesakes = NIL;
	SysScanDesc scan;
	HeapTuple	row;

	if (!can_keep())
		return NIL;
	scan = mlc_catalog_begin(own_table("attached_table"), InvalidOid, NULL, 0, InvalidOid);
	while (HeapTupleIsValid(row = systable_getnext(scan)))
	{
		MlcNamesake *namesake = find_namesake(scan, row, only_lost);

		if (namesake)
			namesakes = lappend(namesakes, namesake);
	}
	mlc_catalog_end(scan);
	list_sort(namesakes, compare_ages);
	return namesakes;
}

/* ---- definitions ---- */

void
mlc_kept_store(const MlcRule *rule)
{
	uint32		confirmed = 0;

	/*
	 * Queued changes and other sites belong to the table itself, so merge
	 * rules do not follow.
	 */
	if (!can_keep() || mlc_extras_rule_merges(rule->id))
		return;
	if (rule->tag == NULL && !rule->template->untyped && !mlc_unconfirmed_is_held(rule))
		confirmed = mlc_keytype_broad_columns(rule->template);
	(void) mlc_spi_run(psprintf("UPDATE mlcache.attached_table a SET definition = to_jsonb(r) || '{\"relation\": \"-\", \"confirmed\": %u}'"
								" FROM mlcache.rule r WHERE r.id = a.rule AND r.id = %d AND a.owner IS NOT NULL", confirmed, rule->id));
}

MlcRule *
mlc_kept_read(int32 id, uint32 *confirmed)
{
	List	   *rows = mlc_spi_run(psprintf("SELECT jsonb_populate_record(NULL::mlcache.rule, definition), definition ->> 'confirmed'"
											" FROM mlcache.attached_table WHERE rule = %d AND definition IS NOT NULL", id));
	Oid			type = get_rel_type_id(mlc_rule_relid());
	HeapTupleData tuple = {0};
	char	  **row;

	if (rows == NIL)
		return NULL;
	row = linitial(rows);
	*confirmed = strtoul(row[1], NULL, 10);
	tuple.t_data = DatumGetHeapTupleHeader(OidInputFunctionCall(F_RECORD_IN, row[0], type, -1));
	tuple.t_len = HeapTupleHeaderGetDatumLength(tuple.t_data);
	return mlc_rule_from_tuple(&tuple, lookup_rowtype_tupdesc_copy(type, -1));
}

void
mlc_kept_check_reader(const MlcRule *rule)
{
	static uint64 none_lost_at = PG_UINT64_MAX;
	uint64		changes = mlc_rule_changes;
	List	   *lost;

	if (none_lost_at == changes || rule->loader || rule->template->verbatim)
		return;
	lost = mlc_kept_namesakes(true);
	foreach_ptr(MlcNamesake, namesake, lost)
	{
		MlcKeyError error;
		MlcTemplate *template = namesake->rule < rule->id ? mlc_key_parse_any(namesake->key, &error) : NULL;
		MlcRule    *older;
		uint32		confirmed;

		if (template == NULL || !mlc_keytype_same_literals(template, rule->template) || mlc_rule_exists(namesake->rule))
			continue;
		older = mlc_kept_read(namesake->rule, &confirmed);
		if (older == NULL || older->tag == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the keys '%s' have lost the rule that loads them", namesake->key),
					 errhint("Finish the migration. Or detach all rules of these keys, and attach those that you need.")));
	}
	if (lost == NIL)
		none_lost_at = changes;
}

/* ---- rules that have followed ---- */

static Bitmapset *
followed_where(const char *condition)
{
	Bitmapset  *ids = NULL;

	if (!can_keep())
		return NULL;
	foreach_ptr(void, row, mlc_spi_run(psprintf("SELECT rule FROM mlcache.followed_rule WHERE %s", condition)))
		ids = bms_add_member(ids, pg_strtoint32(((char **) row)[0]));
	return ids;
}

Bitmapset *
mlc_kept_followers(void)
{
	return followed_where("former_table IS NULL");
}

void
mlc_kept_set_follower(int32 id, bool has_followed)
{
	if (can_keep())
		(void) mlc_spi_run(psprintf(has_followed ? "INSERT INTO mlcache.followed_rule (rule) VALUES (%d)" :
									"DELETE FROM mlcache.followed_rule WHERE rule = %d AND former_table IS NULL", id));
}

void
mlc_kept_note_departure(const MlcRule *rule)
{
	(void) mlc_spi_run(psprintf("WITH dropped AS (DELETE FROM mlcache.followed_rule WHERE ctid IN (SELECT ctid FROM mlcache.followed_rule"
								"  WHERE former_table IS NOT NULL AND former_table NOT IN (SELECT oid FROM pg_class) FOR UPDATE SKIP LOCKED))"
								" INSERT INTO mlcache.followed_rule VALUES (%d, %u::oid, %s)", rule->id, rule->relid, mlc_spi_text(rule->key)));
}

Bitmapset *
mlc_kept_departures(Oid relid, const char *name)
{
	return followed_where(psprintf("former_table = %u::oid AND key = coalesce(%s, key)", relid, mlc_spi_text(name)));
}
