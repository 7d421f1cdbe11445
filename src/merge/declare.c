/*-------------------------------------------------------------------------
 *
 * merge/declare.c
 *	  Giving a cache rule its merge rules, and taking them away.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/partition.h"
#include "catalog/pg_type.h"
#include "document/catalog.h"
#include "merge/declare.h"
#include "merge/trigger.h"
#include "merge/value.h"
#include "merge/write.h"
#include "utils/lsyscache.h"

static void
check_rule(const MlcRule *rule)
{
	ListCell   *lc;

	if (rule->tag || rule->loader)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a rule with a tag or a loader cannot have merge rules"),
				 errhint("Attach the table once more, with a key for its plain rows.")));
	foreach(lc, mlc_merge_tables())
	{
		MlcMergeTable *other = lfirst(lc);

		if (other == mlc_merge_table_of_relation(rule->relid) ||
			list_member_oid(get_partition_ancestors(other->rule->relid), rule->relid))
			ereport(ERROR,
					(errcode(ERRCODE_DUPLICATE_OBJECT),
					 errmsg("table %s already has merge rules, under the key '%s'",
							mlc_merge_table_name(other), other->rule->key),
					 errhint("Detach that rule first.")));
	}

	/* A key is read through the oldest rule that gives it. */
	foreach(lc, mlc_rule_all())
	{
		MlcRule    *other = lfirst(lc);

		if (other->id != rule->id && mlc_key_overlap(rule->template, other->template))
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("key template '%s' may give the same keys as rule '%s'", rule->key, other->key),
					 errdetail("Merge rules need keys that name the rows of one table."),
					 errhint("Use another prefix.")));
	}
}

static void
declare_column(const MlcRule *rule, const char *name, const char *how)
{
	MlcMergeColumn column;
	bool		in_key = false;

	if (!mlc_merge_describe(rule->relid, name, &column))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("column \"%s\" of table \"%s\" does not exist", name, get_rel_name(rule->relid))));
	if (how == NULL || mlc_merge_how_parse(how) < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("unknown merge rule \"%s\" for column \"%s\"", how ? how : "null", name),
				 errhint("The merge rules are sum, greatest, least, union and last.")));
	for (int i = 0; i < rule->template->ncolumns; i++)
		in_key |= strcmp(rule->template->columns[i], name) == 0;
	if (in_key || column.generated)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("column \"%s\" cannot have a merge rule because it is %s",
						name, in_key ? "part of the key" : "generated")));
	column.how = mlc_merge_how_parse(how);
	mlc_value_require_fit(&column);
	(void) mlc_catalog_run(psprintf("INSERT INTO mlcache.merge_column VALUES (%d, %s, %s)",
									rule->id, mlc_catalog_text(name), mlc_catalog_text(how)));
}

void
mlc_declare_merge(MlcRule *rule, Jsonb *merge)
{
	JsonbIterator *iterator = JsonbIteratorInit(&merge->root);
	JsonbValue	name;
	JsonbValue	how;

	if (JsonbIteratorNext(&iterator, &name, true) != WJB_BEGIN_OBJECT || JB_ROOT_COUNT(merge) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("merge must be a JSON object of columns and their merge rules"),
				 errhint("merge => '{\"views\": \"sum\"}'")));
	check_rule(rule);
	while (JsonbIteratorNext(&iterator, &name, true) == WJB_KEY)
	{
		(void) JsonbIteratorNext(&iterator, &how, true);
		declare_column(rule, mlc_value_from_json(TEXTOID, &name), mlc_value_from_json(TEXTOID, &how));
	}
	CommandCounterIncrement();
	mlc_merge_trigger_fit(rule->relid);
}

void
mlc_declare_forget(int32 rule, Oid relid, const char *column)
{
	MlcQueueTake take = {.rule = rule};

	/* Nothing is found if it was another session that dropped them. */
	if (mlc_catalog_run(psprintf("DELETE FROM mlcache.merge_column WHERE rule = %d AND name = coalesce(%s, name) RETURNING 1",
								 rule, mlc_catalog_text(column))) == NIL)
		return;
	CommandCounterIncrement();
	if (get_rel_name(relid))
	{
		mlc_merge_trigger_fit(relid);
		return;
	}
	mlc_write_drain(&take, false);
	(void) mlc_catalog_run(psprintf("DELETE FROM mlcache.merge_rejected WHERE relation = %u::oid;"
									"DELETE FROM mlcache.merge_conflict WHERE relation = %u::oid", relid, relid));
}
