/*-------------------------------------------------------------------------
 *
 * delivery/remote/lookup.c
 *	  Reads the rows of keys from the primary behind a foreign table, for compare().
 *
 * postgres_fdw keeps one snapshot for the whole call, so a second look would see the old rows again.
 * Here each page of keys is a read-only transaction of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "base/clock.h"
#include "base/deadline.h"
#include "base/list.h"
#include "base/process.h"
#include "base/subxact.h"
#include "delivery/remote/condition.h"
#include "delivery/remote/lookup.h"
#include "foreign/foreign.h"
#include "utils/builtins.h"
#include "utils/rel.h"

/* A standby may have received half a record, whose rest an idle primary flushes within 15 s. */
#define REPLAY_PATIENCE 20000	/* ms */
#define TRIES 5
#define RECONNECT_PATIENCE 30000	/* ms */
#define RECONNECT_PAUSE 500		/* ms */
#define REPLAY_PAUSE 50			/* ms */

#define TABLE_FACTS \
	"SELECT relkind IN ('r', 'p', 'm') AND has_table_privilege(c.oid, 'SELECT'), row_security_active(c.oid), EXISTS (" \
	"  SELECT FROM pg_index WHERE indrelid = c.oid AND indisunique AND indisvalid AND indpred IS NULL AND (indkey::int2[])[:indnkeyatts - 1]" \
	"  <@ ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = c.oid AND attname = ANY (ARRAY[%s]::name[])))" \
	" FROM pg_class c WHERE oid = %s::regclass"
#define COLUMN_FACTS \
	"SELECT attname, has_column_privilege(attrelid, attnum, 'SELECT'), EXISTS (" \
	"  SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary AND attnum = ANY ((indkey::int2[])[:indnkeyatts - 1]))" \
	" FROM pg_attribute WHERE attrelid = %s::regclass AND attnum > 0 AND NOT attisdropped"
/*
 * Gives a row if the table, with its partitions and children, may be read whole for each page of keys.  The work
 * grows with the rows times the bytes, so both are limited.  What a view or a foreign table reads is unknown.
 */
#define IS_SMALL \
	"WITH RECURSIVE tree(oid) AS (SELECT %s::regclass::oid UNION SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = oid)" \
	" SELECT FROM tree JOIN pg_class USING (oid) WHERE relkind <> 'p'" \
	" HAVING bool_and(relkind IN ('r', 'm')) AND sum(reltuples) <= 10000 AND sum(pg_relation_size(oid)) <= 16 * 1024 * 1024"
#define RECEIVED \
	"SELECT pg_last_wal_receive_lsn(), EXISTS (SELECT FROM pg_stat_wal_receiver) WHERE pg_is_in_recovery()"

struct MlcRemoteLookup
{
	MlcRemoteTable *table;
	MlcFollowed *followed;
	char	   *from;			/* FROM and WHERE for the rows r of a key k */
	char	   *select;			/* of those rows */
	bool		is_indexed;
};

/* The keys from..to-1 of a page. */
typedef struct LookupPage
{
	MlcRemoteLookup *lookup;
	const List *keys;
	MlcRemoteRow *rows;
	int			from;
	int			to;
} LookupPage;

static bool
is_true(const char *value)
{
	return strcmp(value, "t") == 0;
}

typedef struct LookupQuery
{
	const MlcRemoteTable *table;
	const char *text;
	List	   *rows;
} LookupQuery;

static void
run_query(void *arg)
{
	LookupQuery *query = arg;

	mlc_login_send(query->table->conn, query->text);
	if (!query->table->is_restrained)
		(void) mlc_login_await(query->table->conn, -1);
	query->rows = mlc_login_rows(query->table->conn);
}

static bool
may_pass(const ErrorData *error)
{
	int			class = ERRCODE_TO_CATEGORY(error->sqlerrcode);

	return class == ERRCODE_TRANSACTION_ROLLBACK || class == ERRCODE_CONNECTION_EXCEPTION;
}

static void
try_reconnect(void *conn)
{
	mlc_login_reconnect(conn);
}

/* A restart or a failover takes some seconds. */
static void
reconnect(MlcLogin *conn)
{
	int64		deadline = mlc_clock_ms() + RECONNECT_PATIENCE;
	ErrorData  *error;

	while ((error = mlc_subxact_try_pure(try_reconnect, conn)) != NULL)
	{
		if (!may_pass(error) || mlc_clock_ms() >= deadline)
			ReThrowError(error);
		mlc_process_nap(RECONNECT_PAUSE);
	}
}

/* A standby cancels queries that are in the way of its replay, and a proxy may drop an idle connection. */
static List *
ask(const MlcRemoteTable *table, const char *text)
{
	LookupQuery query = {.table = table,.text = text};
	int64		deadline = mlc_clock_ms() + RECONNECT_PATIENCE;
	ErrorData  *error;

	for (int tries = 1; (error = mlc_subxact_try_pure(run_query, &query)) != NULL; tries++)
	{
		int			class = ERRCODE_TO_CATEGORY(error->sqlerrcode);

		/* A standby that lags may cancel a query many times in a row. */
		bool		is_early_conflict = class == ERRCODE_TRANSACTION_ROLLBACK && mlc_clock_ms() < deadline;

		/* Functions in a policy may count on the role's search_path. */
		if (table->hides_rows && class == ERRCODE_SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION)
			error->hint = pstrdup("A policy of row security may be the cause. Use a role with BYPASSRLS.");
		if ((tries >= TRIES && !is_early_conflict) || !may_pass(error))
			ReThrowError(error);
		reconnect(table->conn);
	}
	return query.rows;
}

/* ---- the table ---- */

/* The foreign table's column that has this name on the primary, or InvalidAttrNumber. */
static AttrNumber
local_column(Relation relation, const char *name)
{
	for (int i = 0; i < RelationGetNumberOfAttributes(relation); i++)
	{
		Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(relation), i);

		if (!attribute->attisdropped && strcmp(mlc_followed_column(RelationGetRelid(relation), NameStr(attribute->attname)), name) == 0)
			return attribute->attnum;
	}
	return InvalidAttrNumber;
}

static void
read_columns(MlcRemoteTable *table, Oid relid, const char *name)
{
	Relation	relation = relation_open(relid, NoLock);
	bool		lacks_key = false;

	foreach_ptr(List, column, ask(table, psprintf(COLUMN_FACTS, name)))
	{
		AttrNumber	attnum = local_column(relation, linitial(column));

		if (attnum == InvalidAttrNumber)
		{
			lacks_key |= is_true(lthird(column));
			continue;
		}
		if (is_true(lsecond(column)))
			table->readable = bms_add_member(table->readable, attnum);
		if (is_true(lthird(column)))
			table->key = bms_add_member(table->key, attnum - FirstLowInvalidHeapAttributeNumber);
	}
	if (lacks_key)
		table->key = NULL;
	relation_close(relation, NoLock);
}

static char *
key_columns(const MlcFollowed *followed)
{
	StringInfo	columns = makeStringInfo();

	for (int i = 0; i < followed->rule->template->ncolumns; i++)
		appendStringInfo(columns, "%s%s", i > 0 ? ", " : "", quote_literal_cstr(followed->columns[i]));
	return columns->data;
}

MlcRemoteTable *
mlc_remote_table_open(const MlcRule *rule, bool is_restrained)
{
	MlcRemoteTable *table = palloc0(sizeof(MlcRemoteTable));
	MlcFollowed *followed = mlc_followed_make(rule);
	char	   *name = quote_literal_cstr(mlc_followed_table(followed));
	List	   *facts;

	table->conn = mlc_login_connect_as_caller(GetForeignTable(rule->relid)->serverid);
	if (table->conn == NULL)
		return NULL;
	facts = linitial(ask(table, psprintf(TABLE_FACTS, key_columns(followed), name)));
	table->is_restrained = is_restrained;
	table->has_xmin = is_true(linitial(facts));
	table->hides_rows = is_true(lsecond(facts));
	table->is_key_unique = is_true(lthird(facts));
	read_columns(table, rule->relid, name);
	return table;
}

bool
mlc_remote_table_await_replay(MlcRemoteTable *table)
{
	int64		deadline = mlc_clock_ms() + REPLAY_PATIENCE;

	foreach_ptr(List, standby, ask(table, RECEIVED))
	{
		const char *received = linitial(standby);
		char	   *is_behind = psprintf("SELECT WHERE pg_last_wal_replay_lsn() < %s", quote_literal_cstr(received));

		if (received[0] == '\0' || !is_true(lsecond(standby)))
			return false;
		while (ask(table, is_behind) != NIL)
		{
			if (mlc_deadline_passed("standby-replay", deadline))
				return false;
			mlc_process_nap(REPLAY_PAUSE);
		}
	}
	return true;
}

/* ---- its rows ---- */

/* The planner must not see the key's values, or it would plan for those alone. */
static bool
is_indexed(const MlcRemoteLookup *lookup)
{
	StringInfo	query = makeStringInfo();

	appendStringInfoString(query, "SELECT FROM (SELECT 0");
	for (int i = 0; i < lookup->followed->rule->template->ncolumns; i++)
		appendStringInfo(query, ", NULL::text AS column%d", i + 2);
	appendStringInfo(query, " OFFSET 0) k, LATERAL (%s OFFSET 0) found", lookup->select);
	return mlc_remote_is_indexed(lookup->table->conn, query->data, mlc_followed_table(lookup->followed), key_columns(lookup->followed));
}

static bool
is_small(const MlcRemoteLookup *lookup)
{
	return ask(lookup->table, psprintf(IS_SMALL, quote_literal_cstr(mlc_followed_table(lookup->followed)))) != NIL;
}

MlcRemoteLookup *
mlc_remote_lookup_open(MlcRemoteTable *table, const MlcRule *rule, const char *payload, bool is_exact)
{
	MlcRemoteLookup *lookup = palloc(sizeof(MlcRemoteLookup));

	lookup->table = table;
	lookup->followed = mlc_followed_make(rule);
	lookup->from = psprintf("FROM %s r WHERE %s", mlc_followed_table(lookup->followed),
							mlc_remote_condition(table->conn, lookup->followed, is_exact));
	lookup->select = psprintf("SELECT %s, %s %s", table->has_xmin ? "r.xmin" : "0", payload, lookup->from);
	lookup->is_indexed = rule->template->ncolumns == 0 || is_indexed(lookup);
	if (table->is_restrained && !lookup->is_indexed && !is_small(lookup))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("no index of %s finds the rows of a key", mlc_followed_table(lookup->followed)),
				 errdetail("Each page of keys would read the whole table, which is done only up to 10,000 rows and 16 MB."),
				 table->hides_rows ? errhint("Row security may be the cause. Use a role with BYPASSRLS.") :
				 errhint("Create an index that begins with the columns of the template. A virtual generated column must first be made STORED.")));
	return lookup;
}

/* Joins the keys with the rows that select finds.  With an index it stops at limit.  Without, one scan must serve all keys. */
static char *
join_keys(const MlcRemoteLookup *lookup, const char *targets, const char *keys, const char *select, int64 limit)
{
	return psprintf("SET TRANSACTION READ ONLY; SET LOCAL %s = off; SELECT column1, %s FROM %s, LATERAL (%s%s) found",
					lookup->is_indexed ? "enable_seqscan" : "enable_nestloop", targets, keys, select,
					lookup->is_indexed ? psprintf(" LIMIT " INT64_FORMAT, limit) : "");
}

static void
read_rows(void *arg)
{
	LookupPage *page = arg;
	MlcRemoteLookup *lookup = page->lookup;
	char	   *keys = mlc_remote_keys(lookup->followed, page->keys, page->from, page->to);
	char	   *query = join_keys(lookup, "found.*", keys, lookup->select, 2);

	foreach_ptr(List, found, ask(lookup->table, query))
	{
		MlcRemoteRow *row = &page->rows[mlc_remote_key_number(linitial(found), page->from, page->to)];

		row->count = row->count > 0 ? 2 : 1;
		row->xmin = (TransactionId) strtoul(lsecond(found), NULL, 10);
		row->payload = lthird(found);
	}
}

/* A key or a row that does not fit the other side's encoding costs only itself. */
static ErrorData *
try_rows(void *arg, int from, int to)
{
	LookupPage *page = arg;
	ErrorData  *error;

	page->from = from;
	page->to = to;
	error = mlc_subxact_try_pure(read_rows, page);
	if (error == NULL)
		return NULL;
	if (error->sqlerrcode != ERRCODE_UNTRANSLATABLE_CHARACTER && error->sqlerrcode != ERRCODE_CHARACTER_NOT_IN_REPERTOIRE)
		ReThrowError(error);

	/* The end of that answer is still to be read. */
	(void) mlc_login_rows(page->lookup->table->conn);
	if (to - from == 1)
		page->rows[from].count = -1;
	return error;
}

MlcRemoteRow *
mlc_remote_lookup_rows(MlcRemoteLookup *lookup, const List *keys)
{
	LookupPage	page = {.lookup = lookup,.keys = keys,.rows = palloc0(sizeof(MlcRemoteRow) * list_length(keys))};

	mlc_subxact_bisect(try_rows, &page, 0, list_length(keys));
	for (int i = 0; i < list_length(keys); i++)
	{
		if (lookup->table->hides_rows && page.rows[i].count == 0)
			page.rows[i].count = -1;
	}
	return page.rows;
}

void
mlc_remote_lookup_count(MlcRemoteLookup *lookup, const List *keys, int64 limit, int64 *counts)
{
	char	   *values = mlc_remote_keys(lookup->followed, keys, 0, list_length(keys));
	char	   *query = join_keys(lookup, "count(*)", values, psprintf("SELECT %s", lookup->from), limit);

	if (lookup->table->hides_rows)
		return;
	foreach_ptr(List, found, ask(lookup->table, psprintf("%s GROUP BY column1", query)))
		counts[mlc_remote_key_number(linitial(found), 0, list_length(keys))] = pg_strtoint64(lsecond(found));
}
