/*-------------------------------------------------------------------------
 *
 * delivery/remote/condition.c
 *	  The condition by which a primary finds the rows of a key.
 *
 * An index on the key's columns must serve it.  And no text of a key may raise an error there,
 * since the primary would log it, and it may be a session's.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "delivery/remote/condition.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

/* Gives a row if a column's type, beneath any domain, is an enum or a string with an operator of its own. */
#define OWN_TYPE \
	"WITH RECURSIVE chain(type) AS (SELECT atttypid FROM pg_attribute WHERE attrelid = %s::regclass AND attname = %s" \
	"  UNION ALL SELECT typbasetype FROM chain JOIN pg_type t ON t.oid = type AND typtype = 'd')" \
	" SELECT format_type(t.oid, NULL), typtype = 'e', typnamespace::regnamespace FROM chain JOIN pg_type t ON t.oid = type" \
	" WHERE has_schema_privilege(typnamespace, 'USAGE') AND (typtype = 'e' OR typcategory = 'S' AND t.oid >= %d AND EXISTS (" \
	"  SELECT FROM pg_operator WHERE (oprname, oprleft, oprright, oprnamespace) = ('=', t.oid, t.oid, typnamespace)))"

/* A scan without a condition, or one that costs far more than its rows. */
#define WHOLE_SCAN \
	"strict $.** ? (exists(@.\"Relation Name\") && (!exists(@.\"Index Cond\") && !exists(@.\"Recheck Cond\")" \
	" || @.\"Total Cost\" > 2000 + 100 * @.\"Plan Rows\"))"

/* Scans that cost more than finding one row, which is about 10. */
#define LONG_SCANS "strict $.** ? ((exists(@.\"Index Cond\") || exists(@.\"Recheck Cond\")) && @.\"Total Cost\" > 10)"

/*
 * Gives a row if those scans together waste more than about ten pages.  Below that are tiny indexes, and skip scans
 * over a few values.  A scan without a condition on its B-tree's first column reads all of the index.  One that has
 * a column of the key only in its filter reads the rows of other keys.
 */
#define WASTEFUL_SCANS \
	"SELECT FROM json_to_recordset(%s) scan(\"Index Name\" name, \"Index Cond\" text, \"Recheck Cond\" text, \"Filter\" text, \"Total Cost\" float8)" \
	" WHERE \"Index Name\" IS NOT NULL AND NOT EXISTS (" \
	"  SELECT FROM pg_class c JOIN pg_am a ON a.oid = relam WHERE relname = \"Index Name\" AND (amname <> 'btree'" \
	"   OR strpos(translate(\"Index Cond\", ')', ' '), translate('(' || pg_get_indexdef(c.oid, 1, false) || ' ', ')', ' ')) > 0))" \
	" OR EXISTS (SELECT FROM unnest(ARRAY[%s]::text[]) name, translate(' ' || quote_ident(name) || ' ', '().', '   ') word" \
	"  WHERE strpos(translate(\"Filter\", '().', '   '), word) > 0" \
	"  AND strpos(translate(concat(\"Index Cond\", \"Recheck Cond\"), '().', '   '), word) = 0)" \
	" HAVING sum(\"Total Cost\" - 10) > 40"

char *
mlc_remote_keys(const MlcFollowed *followed, const List *keys, int from, int to)
{
	StringInfo	values = makeStringInfo();

	appendStringInfoString(values, "(VALUES ");
	for (int n = from; n < to; n++)
	{
		char	  **texts = list_nth(keys, n);

		appendStringInfo(values, "%s(%d", n > from ? ", " : "", n);
		for (int i = 0; i < followed->rule->template->ncolumns; i++)
			appendStringInfo(values, ", %s", quote_literal_cstr(texts[i]));
		appendStringInfoChar(values, ')');
	}
	appendStringInfoString(values, ") k");
	return values->data;
}

int
mlc_remote_key_number(const char *text, int from, int to)
{
	int			n = pg_strtoint32(text);

	if (n < from || n >= to)
		ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("the primary names a key that was not asked for")));
	return n;
}

/* A text in the foreign table may stand for a type that only the primary has. */
static char *
compare_text(MlcLogin *conn, const MlcFollowed *followed, int i, const char *column, const char *text)
{
	char	   *query = psprintf(OWN_TYPE, quote_literal_cstr(mlc_followed_table(followed)),
								 quote_literal_cstr(followed->columns[i]), FirstNormalObjectId);

	foreach_ptr(List, row, mlc_login_ask(conn, query))
	{
		const char *type = linitial(row);

		if (strcmp(lsecond(row), "t") == 0)
			return psprintf("%1$s::%2$s = (SELECT e FROM unnest(enum_range(NULL::%2$s)) e WHERE e::text = %3$s)", column, type, text);
		return psprintf("%1$s OPERATOR(%4$s.=) (SELECT %3$s::%2$s) AND %1$s::text = %3$s", column, type, text, (char *) lthird(row));
	}

	/* varchar has the operators of text, so its indexes serve too. */
	return psprintf("%s::text = %s", column, text);
}

/* Under row security no index serves a comparison with a cast in it, so casts are subqueries. */
char *
mlc_remote_condition(MlcLogin *conn, const MlcFollowed *followed, bool is_exact)
{
	const MlcRule *rule = followed->rule;
	StringInfo	condition = makeStringInfo();

	appendStringInfoString(condition, "true");
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		Oid			type = getBaseType(get_atttype(rule->relid, get_attnum(rule->relid, rule->template->columns[i])));
		char	   *column = psprintf("r.%s", quote_identifier(followed->columns[i]));
		char	   *text = psprintf("k.column%d", i + 2);

		if (type == TEXTOID || type >= FirstGenbkiObjectId)
			appendStringInfo(condition, " AND %s", compare_text(conn, followed, i, column, text));
		else
			appendStringInfo(condition, " AND %s = (SELECT %s::%s)", column, text, format_type_with_typemod(type, -1));
		if (!is_exact)
			appendStringInfo(condition, " AND concat(%s) COLLATE \"C\" = %s", column, text);
	}
	return condition->data;
}

/* Returns a JSON array of the nodes that a path finds. */
static char *
plan_nodes(const char *plan, const char *path)
{
	Datum		nodes = DirectFunctionCall4(jsonb_path_query_array,
											DirectFunctionCall1(jsonb_in, CStringGetDatum(plan)),
											DirectFunctionCall1(jsonpath_in, CStringGetDatum(path)),
											DirectFunctionCall1(jsonb_in, CStringGetDatum("{}")), BoolGetDatum(true));

	return DatumGetCString(DirectFunctionCall1(jsonb_out, nodes));
}

bool
mlc_remote_is_indexed(MlcLogin *conn, const char *query, const char *columns)
{
	List	   *row = linitial(mlc_login_ask(conn, psprintf("SET LOCAL enable_seqscan = off; EXPLAIN (FORMAT JSON) %s", query)));
	const char *plan = linitial(row);
	const char *scans = plan_nodes(plan, LONG_SCANS);

	if (strcmp(plan_nodes(plan, WHOLE_SCAN), "[]") != 0)
		return false;
	return strcmp(scans, "[]") == 0 || mlc_login_ask(conn, psprintf(WASTEFUL_SCANS, quote_literal_cstr(scans), columns)) == NIL;
}
