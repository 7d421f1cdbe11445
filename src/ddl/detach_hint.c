/*-------------------------------------------------------------------------
 *
 * ddl/detach_hint.c
 *	  The hint of a migration that is refused because of rules.
 *
 * The hint is SQL and nothing else, to be pasted into the migration.  That also runs in databases
 * which never had the rule, so the statement detaches whatever rows of mlcache.rules it finds.
 * The migration may have renamed the table or a column of the key before it was refused.  So the
 * statement knows a rule by its former names too, and works wherever it is pasted.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/compat.h"
#include "base/extras.h"
#include "base/list.h"
#include "base/strings.h"
#include "base/subxact.h"
#include "catalog/pg_class.h"
#include "ddl/detach_hint.h"
#include "ddl/renamed.h"
#include "miscadmin.h"
#include "rule/hint.h"
#include "rule/match.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

/* Adds the names that the table and the key had when the transaction began, if they were there. */
static void
add_former_names(const MlcRule *rule, List **tables, List **keys)
{
	Form_pg_class table;
	SysScanDesc scan;
	HeapTuple	tuple;

	PushCopiedSnapshot(GetLatestSnapshot());
	GetActiveSnapshot()->curcid = FirstCommandId;
	table = mlc_catalog_form(RelationRelationId, GetActiveSnapshot(), rule->relid);
	if (table && get_namespace_name(table->relnamespace))
		*tables = lappend(*tables, quote_qualified_identifier(get_namespace_name(table->relnamespace), NameStr(table->relname)));
	scan = mlc_catalog_begin(mlc_rule_relid(), InvalidOid, GetActiveSnapshot(), MLC_RULE_RELATION, rule->relid);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		MlcRule    *former = mlc_rule_from_tuple(tuple, RelationGetDescr(scan->heap_rel));

		if (former->id == rule->id)
			*keys = lappend(*keys, former->key);
	}
	mlc_catalog_end(scan);
	PopActiveSnapshot();
}

/* SQL: is the column one of these texts?  The function, which may be "", is applied to each. */
static char *
is_one_of(const char *column, const char *function, List *texts)
{
	List	   *distinct = mlc_strings_sort_distinct(texts);
	StringInfo	values = makeStringInfo();

	foreach_ptr(char, text, distinct)
	{
		char	   *value = quote_literal_cstr(text);

		appendStringInfo(values, "%s%s", values->len > 0 ? ", " : "", function[0] ? psprintf("%s(%s)", function, value) : value);
	}
	if (list_length(distinct) == 1)
		return psprintf("%s = %s", column, values->data);
	return psprintf("%s IN (%s)", column, values->data);
}

static char *
condition_for(const MlcRule *rule)
{
	List	   *tables = list_make1(mlc_hint_table(rule->relid));
	List	   *keys = list_make2(rule->key, mlc_renamed_written_key(rule));

	add_former_names(rule, &tables, &keys);
	return psprintf("%s AND %s", is_one_of("relation", "to_regclass", tables), is_one_of(rule->tag ? "tag" : "key", "", keys));
}

/* The next rule of a key would show its own rows once the one that loads is gone. */
static List *
with_sharers(List *rules)
{
	List	   *all = list_copy(rules);
	Bitmapset  *ids = NULL;

	foreach_ptr(MlcRule, rule, rules)
		ids = bms_add_member(ids, rule->id);
	foreach_ptr(MlcRule, rule, rules)
	{
		List	   *sharers = rule->tag ? NIL : mlc_match_sharers(rule->key, rule->template);

		if (sharers == NIL || ((MlcRule *) linitial(sharers))->id != rule->id)
			continue;
		foreach_ptr(MlcRule, sharer, sharers)
		{
			/* The hint must work for the role that migrates. */
			if (!bms_is_member(sharer->id, ids) && mlc_is_table_owner(sharer->relid, GetUserId()))
				all = lappend(all, sharer);
		}
	}
	return all;
}

char *
mlc_detach_hint(List *rules)
{
	StringInfo	hint = makeStringInfo();
	List	   *queries = NIL;
	bool		merges = false;

	foreach_ptr(MlcRule, rule, with_sharers(rules))
	{
		MlcRule    *document = rule->document ? mlc_rule_read(rule->document) : NULL;

		merges |= mlc_extras_rule_merges(rule->id);
		if (document)
			queries = lappend(queries, document->key);
		else
			appendStringInfo(hint, "%s %s", hint->len > 0 ? " OR" : "SELECT mlcache.detach(relation, key, tag) FROM mlcache.rules WHERE",
							 condition_for(rule));
	}
	if (hint->len > 0)
		appendStringInfoString(hint, queries != NIL ? "; " : ";");
	if (queries != NIL)
		appendStringInfo(hint, "SELECT mlcache.detach_query(key) FROM mlcache.documents WHERE %s;", is_one_of("key", "", queries));
	if (merges)
		appendStringInfoString(hint, MLC_HINT_ATTACH_AGAIN);
	return hint->len > 0 ? hint->data : NULL;
}

void
mlc_detach_hint_rethrow(ErrorData *error, List *rules)
{
	char	   *hint = mlc_detach_hint(rules);

	/* A table that cannot have rules has named all of them already. */
	if (error->hint && strncmp(error->hint, "SELECT mlcache.detach", strlen("SELECT mlcache.detach")) == 0)
		ReThrowError(error);
	if (error->hint)
		error->detail = error->detail ? psprintf("%s %s", error->detail, error->hint) : error->hint;
	error->hint = hint;
	ReThrowError(error);
}

void
mlc_detach_hint_check(void (*check) (void *), void *arg, List *rules)
{
	ErrorData  *error = mlc_subxact_try_lasting(check, arg);

	if (error)
		mlc_detach_hint_rethrow(error, rules);
}
