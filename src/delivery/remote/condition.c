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

#define USED_INDEXES "strict $.**.\"Index Name\""

/*
 * Gives a row if keys would read the rows of many others.  A plan's costs cannot tell, since they are those of an
 * average value.  It takes the table, the key's columns, and the indexes of the plan.  Each partition needs one of:
 *
 * - an index that begins with the key's columns, except those that have chosen a partition of a list;
 * - a unique index on some of them;
 * - only such indexes in the plan whose first column is the key's, and has no value in over 500 rows.
 *
 * The partitions that have none may take ten pages together.
 */
#define WASTEFUL_SCANS \
	"WITH RECURSIVE tree(relid, names, needed) AS (SELECT %s::regclass::oid, names, names FROM CAST(ARRAY[%s] AS name[]) names" \
	"  UNION SELECT inhrelid, names, array_remove(needed, (SELECT attname FROM pg_partitioned_table JOIN pg_attribute" \
	"    ON (attrelid, attnum) = (partrelid, partattrs[0]) WHERE partrelid = relid AND partstrat = 'l'))" \
	"  FROM tree JOIN pg_inherits ON inhparent = relid)," \
	" indexed AS (SELECT relid, indexrelid, indisunique, indisvalid AND indpred IS NULL AS is_whole, ARRAY(" \
	"   SELECT coalesce(attname, '') FROM generate_series(0, indnkeyatts - 1) n" \
	"   LEFT JOIN pg_attribute ON (attrelid, attnum) = (relid, indkey[n]) ORDER BY n) AS columns" \
	"  FROM tree JOIN pg_index ON indrelid = relid)" \
	" SELECT FROM tree JOIN pg_class t ON t.oid = relid JOIN pg_namespace n ON n.oid = relnamespace" \
	" WHERE relid NOT IN (SELECT relid FROM indexed JOIN tree USING (relid) WHERE is_whole AND (" \
	"  columns[:cardinality(names)] @> names OR columns[:cardinality(needed)] @> needed OR indisunique AND columns <@ names))" \
	" AND EXISTS (SELECT FROM indexed i JOIN pg_class c ON c.oid = indexrelid WHERE i.relid = t.oid AND %s::jsonb ? c.relname" \
	"  AND NOT EXISTS (SELECT FROM pg_stats WHERE (schemaname, tablename, attname) = (nspname, t.relname, columns[1])" \
	"   AND attname = ANY (names) AND t.reltuples * coalesce(most_common_freqs[1], 1 / nullif(greatest(n_distinct, -n_distinct * t.reltuples), 0)) <= 500))" \
	" HAVING sum(pg_relation_size(relid)) > 10 * 8192"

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

		/* A char(n) and a numeric have keys in several spellings. */
		if (!is_exact && ((rule->template->padded | rule->template->decimal) &(1U << i)) == 0)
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
mlc_remote_is_indexed(MlcLogin *conn, const char *query, const char *table, const char *columns)
{
	List	   *row = linitial(mlc_login_ask(conn, psprintf("SET LOCAL enable_seqscan = off; EXPLAIN (FORMAT JSON) %s", query)));
	const char *plan = linitial(row);
	const char *indexes = quote_literal_cstr(plan_nodes(plan, USED_INDEXES));

	if (strcmp(plan_nodes(plan, WHOLE_SCAN), "[]") != 0)
		return false;
	return mlc_login_ask(conn, psprintf(WASTEFUL_SCANS, quote_literal_cstr(table), columns, indexes)) == NIL;
}
