/*-------------------------------------------------------------------------
 *
 * writeback/ddl/declare.c
 *	  Giving a cache rule its merge rules, and taking them away.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/partition.h"
#include "catalog/pg_type.h"
#include "writeback/ddl/declare.h"
#include "writeback/merge/removal.h"
#include "writeback/merge/rights.h"
#include "writeback/merge/trigger.h"
#include "writeback/merge/value.h"
#include "writeback/merge/write.h"
#include "ddl/unique.h"
#include "rewrite/rewriteHandler.h"
#include "rule/spi.h"
#include "writeback/site/state.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

static void
check_kind(const MlcRule *rule)
{
	if (rule->tag || rule->loader)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a rule with a tag or a loader cannot have merge rules"),
				 errhint("Put the merge rules into a second rule, with a key and no loader.")));
}

static void
check_others(const MlcRule *rule)
{
	ListCell   *lc;

	foreach(lc, mlc_merge_tables())
	{
		MlcMergeTable *other = lfirst(lc);

		if (other == mlc_merge_table_of_relation(rule->relid) ||
			list_member_oid(get_partition_ancestors(other->rule->relid), rule->relid))
			ereport(ERROR,
					(errcode(ERRCODE_DUPLICATE_OBJECT),
					 errmsg("table %s already has merge rules, under the key '%s'",
							mlc_merge_table_name(other), other->rule->key),
					 errhint("Detach that rule and attach this one in one transaction, or deploy your file with prune.")));
	}

	/* A key is read through the oldest rule that gives it. */
	foreach(lc, mlc_rule_near(rule->key))
	{
		MlcRule    *other = lfirst(lc);

		if (other->id != rule->id && mlc_key_overlap(rule->template, other->template))
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("key template '%s' may give the same keys as rule '%s'", rule->key, other->key),
					 errdetail("With merge rules, a key must belong to only one table."),
					 errhint("Use another prefix.")));
	}
}

static void
check_column(const MlcRule *rule, const char *name, const char *how)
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
}

static void
declare_column(const MlcRule *rule, const char *name, const char *how)
{
	check_column(rule, name, how);
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.merge_column VALUES (%d, %s, %s)",
								rule->id, mlc_spi_text(name), mlc_spi_text(how)));
}

/* Sites share a table by its rows in merge_column.  Gives it one if it has none but this. */
static void
declare_no_column(int32 rule, const char *going)
{
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.merge_column SELECT %d, '', 'last' WHERE NOT EXISTS"
								" (SELECT FROM mlcache.merge_column WHERE rule = %d AND name IS DISTINCT FROM %s)",
								rule, rule, mlc_spi_text(going)));
}

static void
refuse_form(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("merge must be a JSON object of columns and their merge rules"),
			 errhint("merge => '{\"views\": \"sum\"}'")));
}

/* Calls visit for each column of merge, with its merge rule. */
static void
visit_columns(const MlcRule *rule, Jsonb *merge, void (*visit) (const MlcRule *, const char *, const char *))
{
	JsonbIterator *iterator = JsonbIteratorInit(&merge->root);
	JsonbValue	name;
	JsonbValue	how;

	if (JsonbIteratorNext(&iterator, &name, true) != WJB_BEGIN_OBJECT)
		refuse_form();
	while (JsonbIteratorNext(&iterator, &name, true) == WJB_KEY)
	{
		char	   *member = mlc_value_from_json(TEXTOID, &name);

		/* A merge rule is a string, so a column may be called "insert", too. */
		(void) JsonbIteratorNext(&iterator, &how, true);
		if (how.type != jbvBool || strcmp(member, "insert") != 0)
			visit(rule, member, mlc_value_from_json(TEXTOID, &how));
	}
}

/* Does every new row need a value that neither the key nor a change can give? */
static bool
lacks_required_column(const MlcRule *rule, Jsonb *merge)
{
	Relation	relation = table_open(rule->relid, AccessShareLock);
	bool		lacks = false;

	/* A trigger may give that value, also one that only a partition has. */
	bool		may_be_filled = relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE ||
	(relation->trigdesc && relation->trigdesc->trig_insert_before_row);

	for (int i = 0; i < RelationGetNumberOfAttributes(relation); i++)
	{
		Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), i);
		const char *name = NameStr(column->attname);

		lacks |= column->attnotnull && build_column_default(relation, column->attnum) == NULL &&
			!mlc_rule_key_has_column(rule, name) &&
			getKeyJsonValueFromContainer(&merge->root, name, (int) strlen(name), NULL) == NULL;
	}
	table_close(relation, NoLock);
	return lacks && !may_be_filled;
}

/* May a change insert its missing row?  Either guess gives some program wrong results, so the rules must say it. */
static bool
inserts_rows(const MlcRule *rule, Jsonb *merge)
{
	JsonbValue *said = getKeyJsonValueFromContainer(&merge->root, "insert", (int) strlen("insert"), NULL);

	if (said)
		return said->type != jbvBool || said->val.boolean;

	/* Without a column there are no changes. */
	if (JB_ROOT_COUNT(merge) == 0)
		return true;
	if (mlc_removal_generated_column(rule) == NULL && !lacks_required_column(rule, merge))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the merge rules of '%s' do not say whether a change inserts its missing row", rule->key),
				 errdetail("A counter for each day or word needs that. In other tables it brings deleted rows back."),
				 errhint("Add \"insert\": true or \"insert\": false to the merge rules.")));
	return false;
}

void
mlc_declare_check(MlcRule *rule, Jsonb *merge)
{
	check_kind(rule);
	visit_columns(rule, merge, check_column);
	if (!mlc_unique_has_index(rule))
		mlc_declare_refuse_key(rule);
	(void) inserts_rows(rule, merge);
}

void
mlc_declare_merge(MlcRule *rule, Jsonb *merge)
{
	MlcMergeTable *table;

	check_kind(rule);
	check_others(rule);
	visit_columns(rule, merge, declare_column);
	if (!inserts_rows(rule, merge))
		(void) mlc_spi_run(psprintf("INSERT INTO mlcache.merge_update_only VALUES (%d)", rule->id));
	declare_no_column(rule->id, NULL);
	CommandCounterIncrement();
	if ((table = mlc_merge_table_of_rule(rule->id)) == NULL)
		refuse_form();
	mlc_rights_require_owner(table);
	mlc_merge_trigger_fit(rule->relid);
}

void
mlc_declare_refuse_key(const MlcRule *rule)
{
	const char *sql =
	"SELECT quote_ident(relname), CASE WHEN indpred IS NOT NULL THEN 'is partial: rows outside its WHERE may share a key'"
	" WHEN indexprs IS NOT NULL THEN 'is on an expression' ELSE 'is not valid' END"
	" FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid = %u::oid AND indisunique"
	" AND (indpred IS NOT NULL OR indexprs IS NOT NULL OR NOT indisvalid) ORDER BY 1";
	StringInfoData others;
	ListCell   *lc;

	initStringInfo(&others);
	foreach(lc, mlc_spi_run(psprintf(sql, rule->relid)))
		appendStringInfo(&others, " Index %s does not count, since it %s.", ((char **) lfirst(lc))[0], ((char **) lfirst(lc))[1]);
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("merge rules need a key that names one row"),
			 errdetail("No unique index of table \"%s\" covers all rows and consists only of columns of '%s'.%s",
					   get_rel_name(rule->relid), rule->key, others.data),
			 errhint("Give the merge rules to a rule whose key has the primary key, and keep this one for reading.")));
}

void
mlc_declare_forget(int32 rule, Oid relid, const char *column)
{
	MlcQueueTake take = {.rule = rule};

	/* A shared table stays so without its last merge rule. */
	if (column && mlc_site_exists() && mlc_merge_table_of_rule(rule) == NULL && get_rel_name(relid) && mlc_rule_read(rule))
		declare_no_column(rule, column);

	/* Nothing is found if it was another session that dropped them. */
	if (mlc_spi_run(psprintf("DELETE FROM mlcache.merge_column WHERE rule = %d AND name = coalesce(%s, name) RETURNING 1",
							 rule, mlc_spi_text(column))) == NIL)
		return;
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.merge_update_only u WHERE rule = %d"
								" AND NOT EXISTS (SELECT FROM mlcache.merge_column WHERE rule = u.rule)", rule));
	CommandCounterIncrement();
	if (get_rel_name(relid))
	{
		mlc_merge_trigger_fit(relid);
		return;
	}
	mlc_write_drain(&take, false);
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.merge_rejected WHERE relation = %u::oid;"
								"DELETE FROM mlcache.merge_conflict WHERE relation = %u::oid", relid, relid));
}
