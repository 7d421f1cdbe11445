/*-------------------------------------------------------------------------
 *
 * delivery/remote/probe.c
 *	  Asks a primary which keys of a rule have rows.
 *
 * postgres_fdw sends no semijoin, so it would fetch every row of each key, and a key may stand
 * for a whole category.  Here the primary gets all keys in one query, and stops at a key's first row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/catalog.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "delivery/remote/probe.h"
#include "delivery/remote/tables.h"
#include "foreign/foreign.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

struct MlcRemoteProbe
{
	const MlcRule *rule;
	char	   *conninfo;
	char	   *condition;		/* on a row k with the texts of a key */
	MlcLogin   *conn;
	MemoryContextCallback closer;
};

static void
find_login(void *arg)
{
	MlcRemoteProbe *probe = arg;

	probe->conninfo = mlc_login_conninfo(GetForeignTable(probe->rule->relid)->serverid, mlc_catalog_owner(probe->rule->relid));
}

static void
close_probe(void *arg)
{
	mlc_login_close(((MlcRemoteProbe *) arg)->conn);
}

/* A text may stand for a type that only the primary has, so that is compared as text. */
static char *
make_condition(const MlcRule *rule, bool is_exact)
{
	MlcFollowed *followed = mlc_followed_make(rule);
	StringInfo	condition = makeStringInfo();

	appendStringInfo(condition, "EXISTS (SELECT FROM %s r WHERE true", mlc_followed_table(followed));
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		Oid			type = getBaseType(get_atttype(rule->relid, get_attnum(rule->relid, rule->template->columns[i])));
		const char *column = quote_identifier(followed->columns[i]);

		/* varchar has the operators of text, so its indexes serve too. */
		if (type == TEXTOID || type >= FirstGenbkiObjectId)
			appendStringInfo(condition, " AND r.%s::text = k.column%d", column, i + 2);
		else
			appendStringInfo(condition, " AND r.%s = k.column%d::%s", column, i + 2, format_type_with_typemod(type, -1));
		if (!is_exact)
			appendStringInfo(condition, " AND concat(r.%s) COLLATE \"C\" = k.column%d", column, i + 2);
	}
	appendStringInfoChar(condition, ')');
	return condition->data;
}

MlcRemoteProbe *
mlc_remote_probe_open(const MlcRule *rule, bool is_exact)
{
	MlcRemoteProbe *probe = palloc0(sizeof(MlcRemoteProbe));

	probe->rule = rule;
	if (mlc_subxact_try(find_login, probe) != NULL)
		return NULL;
	probe->condition = make_condition(rule, is_exact);
	probe->closer.func = close_probe;
	probe->closer.arg = probe;
	MemoryContextRegisterResetCallback(CurrentMemoryContext, &probe->closer);
	return probe;
}

List *
mlc_remote_probe_ask(MlcRemoteProbe *probe, const List *keys)
{
	StringInfo	query = makeStringInfo();
	List	   *found = NIL;

	if (probe->conn == NULL)
		probe->conn = mlc_login_connect(probe->conninfo, false, NULL);

	/*
	 * For a column with few values the planner expects a scan to find each at
	 * once, but a key may have no row.
	 */
	appendStringInfoString(query, "SET LOCAL enable_seqscan = off; SELECT column1 FROM (VALUES ");
	for (int n = 0; n < list_length(keys); n++)
	{
		char	  **texts = list_nth(keys, n);

		appendStringInfo(query, "%s(%d", n > 0 ? ", " : "", n);
		for (int i = 0; i < probe->rule->template->ncolumns; i++)
			appendStringInfo(query, ", %s", quote_literal_cstr(texts[i]));
		appendStringInfoChar(query, ')');
	}
	appendStringInfo(query, ") k WHERE %s", probe->condition);
	mlc_login_send(probe->conn, query->data);
	(void) mlc_login_await(probe->conn, -1);
	foreach_ptr(List, row, mlc_login_rows(probe->conn))
	{
		int			n = pg_strtoint32(linitial(row));

		if (n < 0 || n >= list_length(keys))
			ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("the primary names a key that was not asked for")));
		found = lappend_int(found, n);
	}
	return found;
}
