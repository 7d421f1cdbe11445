/*-------------------------------------------------------------------------
 *
 * delivery/remote/tables.c
 *	  What the primary's catalogs say about the tables of rules.
 *
 * One query serves all rules.  It finds tables by their names, and locks none of them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_class.h"
#include "commit/xact.h"
#include "common/hashfn.h"
#include "foreign/foreign.h"
#include "delivery/remote/tables.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

/*
 * A row for each rule and each table of its tree.  A domain has the output function of its
 * base type.  Any change of a catalog row gives it another xmin.
 */
#define LOOK \
	"WITH RECURSIVE tree(n, key, oid) AS (SELECT n, key, c.oid FROM (VALUES %s) rule(n, schema, name, key)" \
	"  JOIN pg_namespace s ON nspname = schema::name JOIN pg_class c ON relnamespace = s.oid AND relname = name::name" \
	" UNION SELECT n, key, child FROM tree, unnest(ARRAY(SELECT inhrelid FROM pg_inherits" \
	"  WHERE inhparent = tree.oid AND NOT inhdetachpending)) child)" \
	" SELECT n, tree.oid, (SELECT nspname FROM pg_namespace s WHERE s.oid = relnamespace), relname," \
	" concat(relkind, relpersistence), relreplident = 'f' OR indexrelid IS NOT NULL, k.covered, k.outputs," \
	" concat_ws(' ', c.xmin, relfilenode, indexrelid, (SELECT sum(a.xmin::text::int8 + CASE WHEN atttypid < 16384 THEN 0 ELSE" \
	"  (SELECT coalesce(sum(e.xmin::text::int8), 0) FROM pg_type t, pg_enum e" \
	"   WHERE t.oid = atttypid AND enumtypid = ANY (ARRAY[t.oid, typelem, typbasetype])) END)" \
	"  FROM pg_attribute a WHERE attrelid = tree.oid AND attnum > 0))" \
	" FROM tree CROSS JOIN LATERAL (SELECT xmin, * FROM pg_class WHERE oid = tree.oid OFFSET 0) c" \
	" LEFT JOIN LATERAL (SELECT * FROM pg_index WHERE indrelid = tree.oid AND indimmediate AND indisvalid" \
	"  AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END OFFSET 0) i ON true," \
	" LATERAL (SELECT bool_and(relreplident = 'f' OR attnum = ANY (indkey[0:indnkeyatts - 1])) covered," \
	"  string_agg(coalesce((SELECT typoutput::oid FROM pg_type t WHERE t.oid = atttypid), 0)::text, ' ' ORDER BY place) outputs" \
	"  FROM unnest(key) WITH ORDINALITY u(name, place)" \
	"  LEFT JOIN pg_attribute ON attrelid = tree.oid AND attname = name AND attnum > 0 AND attgenerated <> 'v') k" \
	" ORDER BY 1, 2"

enum
{
	LOOK_RULE, LOOK_OID, LOOK_SCHEMA, LOOK_TABLE, LOOK_KIND, LOOK_HAS_IDENTITY, LOOK_COVERED, LOOK_OUTPUTS,
	LOOK_VERSIONS, LOOK_COLUMNS
};

/* A transaction keeps its locks until its commit is visible. */
#define WRITERS \
	"WITH l AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted)" \
	" SELECT n, transactionid FROM l JOIN (SELECT DISTINCT n, virtualtransaction" \
	"  FROM l JOIN (VALUES %s) leaf(n, relation) USING (relation) WHERE mode = 'RowExclusiveLock') writer" \
	" USING (virtualtransaction) WHERE locktype = 'transactionid'"

const char *
mlc_followed_column(Oid relid, const char *name)
{
	AttrNumber	attnum = get_attnum(relid, name);

	return mlc_login_option(attnum > 0 ? GetForeignColumnOptions(relid, attnum) : NIL, "column_name", name);
}

MlcFollowed *
mlc_followed_make(const MlcRule *rule)
{
	MlcFollowed *followed = palloc0(sizeof(MlcFollowed));
	List	   *options = GetForeignTable(rule->relid)->options;

	followed->rule = rule;
	namestrcpy(&followed->name.schema,
			   mlc_login_option(options, "schema_name", get_namespace_name(get_rel_namespace(rule->relid))));
	namestrcpy(&followed->name.table, mlc_login_option(options, "table_name", get_rel_name(rule->relid)));
	for (int i = 0; i < rule->template->ncolumns; i++)
		followed->columns[i] = mlc_followed_column(rule->relid, rule->template->columns[i]);
	return followed;
}

MlcFollowed *
mlc_followed_renew(const MlcRule *rule, const MlcFollowed *before)
{
	MlcFollowed *followed = palloc0(sizeof(MlcFollowed));

	followed->rule = rule;
	followed->name = before->name;
	for (int i = 0; i < rule->template->ncolumns; i++)
		followed->columns[i] = pstrdup(before->columns[i]);
	return followed;
}

static char *
quoted_name(const MlcLeafName *name)
{
	return quote_qualified_identifier(NameStr(name->schema), NameStr(name->table));
}

char *
mlc_followed_table(const MlcFollowed *followed)
{
	return quoted_name(&followed->name);
}

/* The first problem is the one that is reported. */
static void
note_problem(MlcFollowed *followed, const char *problem, const char *fix)
{
	if (followed->problem != NULL)
		return;
	followed->problem = problem;
	followed->fix = fix;
}

static MlcKeyType
key_type_of(Oid output)
{
	switch (output)
	{
		case F_INT2OUT:
		case F_INT4OUT:
		case F_INT8OUT:
		case F_OIDOUT:
			return MLC_KEY_INT8;
		case F_UUID_OUT:
			return MLC_KEY_UUID;
		case F_BOOLOUT:
			return MLC_KEY_BOOL;
		case F_DATE_OUT:
			return MLC_KEY_DATE;
		default:
			return MLC_KEY_TEXT;
	}
}

/* False: one is missing, so no change could give a key. */
static bool
check_columns(MlcFollowed *followed, const char *table, char *outputs)
{
	const MlcTemplate *template = followed->rule->template;
	bool		has_all = true;

	for (int i = 0; i < template->ncolumns; i++)
	{
		Oid			output = (Oid) strtoul(outputs, &outputs, 10);
		const char *column = quote_identifier(followed->columns[i]);

		has_all &= OidIsValid(output);
		followed->is_numeric[i] = output == F_NUMERIC_OUT;
		if (!OidIsValid(output))
			note_problem(followed, psprintf("%s has no stored column %s.", table, column),
						 "Attach a template with the columns that it has.");
		else if (output == F_FLOAT4OUT || output == F_FLOAT8OUT || output == F_BYTEAOUT)
			note_problem(followed, psprintf("Column %s of %s is a float or bytea, which wal2json formats differently from the keys.", column, table),
						 "Use another column, or a logical subscriber: see docs/managed.md.");
		else if (template->types[i] != MLC_KEY_TEXT && template->types[i] != key_type_of(output) &&
				 !MLC_FAULT_SKIP("remote-bigint"))
			note_problem(followed, psprintf("Column %s of %s has another type than in the foreign table, so purges would miss keys.", column, table),
						 "Give it that type in the foreign table. mlcache-sidecar does so by itself.");
	}
	return has_all;
}

static char *
identity_fix(const char *table)
{
	return psprintf("On the primary, make a unique index, not deferrable, of NOT NULL columns that has those of the key, and"
					" ALTER TABLE %s REPLICA IDENTITY USING INDEX that index. REPLICA IDENTITY FULL works too, but writes more WAL.", table);
}

static void
add_to_fingerprint(MlcFollowed *followed, const char *text)
{
	followed->fingerprint = hash_bytes_extended((const unsigned char *) text, (int) strlen(text), followed->fingerprint) | 1;
}

static void
take_table(MlcFollowed *followed, List *row, const List *locked)
{
	MlcLeafName *leaf = palloc0(sizeof(MlcLeafName));
	const char *kind = list_nth(row, LOOK_KIND);
	const char *table;

	namestrcpy(&leaf->schema, list_nth(row, LOOK_SCHEMA));
	namestrcpy(&leaf->table, list_nth(row, LOOK_TABLE));
	table = quoted_name(leaf);
	for (int i = LOOK_OID; i < LOOK_COLUMNS; i++)
		add_to_fingerprint(followed, list_nth(row, i));
	for (int i = 0; i < followed->rule->template->ncolumns; i++)
		add_to_fingerprint(followed, followed->columns[i]);
	if (!check_columns(followed, table, list_nth(row, LOOK_OUTPUTS)) || kind[0] == RELKIND_PARTITIONED_TABLE)
		return;
	if (kind[0] != RELKIND_RELATION || kind[1] != RELPERSISTENCE_PERMANENT)
		note_problem(followed, psprintf("Changes of %s are not in the primary's WAL.", table),
					 "Attach a logged table, and for a view the tables that it reads.");
	else if (strcmp(list_nth(row, LOOK_HAS_IDENTITY), "t") != 0)
		note_problem(followed, psprintf("%s has no replica identity, so its changes delete no keys.", table), identity_fix(table));
	else if (list_member_oid(locked, atooid(list_nth(row, LOOK_OID))))
	{
		add_to_fingerprint(followed, "locked");
		note_problem(followed, psprintf("A transaction on the primary holds a lock on %s or its indexes, so its changes cannot be read.", table),
					 "Wait for that migration. The rule has been purged, and will be again at its end.");
	}
	else
	{
		followed->leaves = lappend(followed->leaves, leaf);
		followed->oids = lappend(followed->oids, list_nth(row, LOOK_OID));
		if (strcmp(list_nth(row, LOOK_COVERED), "f") == 0)
			note_problem(followed, psprintf("The replica identity of %s lacks a column of the key, so each UPDATE or DELETE purges the rule.", table),
						 identity_fix(table));
	}
}

/* The rows of both queries begin with a place in the list. */
static MlcFollowed *
rule_of_row(List *followed, List *row)
{
	int			n = pg_strtoint32(linitial(row));

	if (n < 0 || n >= list_length(followed))
		ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("the primary describes a table that was not asked for")));
	return list_nth(followed, n);
}

void
mlc_followed_look(MlcLogin *conn, List *followed, const List *locked)
{
	StringInfo	values = makeStringInfo();

	if (followed == NIL)
		return;
	for (int n = 0; n < list_length(followed); n++)
	{
		MlcFollowed *each = list_nth(followed, n);

		appendStringInfo(values, "%s(%d, %s, %s, ARRAY[", n > 0 ? ", " : "", n,
						 quote_literal_cstr(NameStr(each->name.schema)), quote_literal_cstr(NameStr(each->name.table)));
		for (int i = 0; i < each->rule->template->ncolumns; i++)
			appendStringInfo(values, "%s%s", i > 0 ? ", " : "", quote_literal_cstr(each->columns[i]));
		appendStringInfoString(values, "]::name[])");
	}
	foreach_ptr(List, row, mlc_login_ask(conn, psprintf(LOOK, values->data)))
		take_table(rule_of_row(followed, row), row, locked);
	foreach_ptr(MlcFollowed, each, followed)
	{
		if (each->fingerprint == 0)
			note_problem(each, psprintf("The primary has no table %s.", quoted_name(&each->name)),
						 "Attach the table under the name that it has there.");
	}
}

void
mlc_followed_purge(const MlcFollowed *followed, const char *reason)
{
	mlc_xact_add_all(followed->rule);
	ereport(LOG, (errmsg("mlcache: rule '%s' of a foreign table is purged: %s", followed->rule->key, reason)));
}

void
mlc_followed_find_writers(MlcLogin *conn, List *followed)
{
	StringInfo	values = makeStringInfo();

	for (int n = 0; n < list_length(followed); n++)
	{
		MlcFollowed *each = list_nth(followed, n);

		foreach_ptr(char, oid, each->oids)
			appendStringInfo(values, "%s(%d, %s::oid)", values->len > 0 ? ", " : "", n, oid);
	}
	if (values->len == 0)
		return;
	foreach_ptr(List, row, mlc_login_ask(conn, psprintf(WRITERS, values->data)))
	{
		MlcFollowed *each = rule_of_row(followed, row);

		each->writers = lappend_oid(each->writers, atooid(lsecond(row)));
	}
}
