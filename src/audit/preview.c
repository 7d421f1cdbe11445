/*-------------------------------------------------------------------------
 *
 * audit/preview.c
 *	  Samples a Redis for the keys that a template would take.
 *
 * It makes connections of its own, since it selects other databases, and needs neither
 * the function library nor a relay.  SCAN goes by hash, so its first pages are a fair sample.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/preview.h"
#include "audit/rows.h"
#include "base/catalog.h"
#include "base/clock.h"
#include "base/dry_run.h"
#include "base/list.h"
#include "base/strings.h"
#include "base/subxact.h"
#include "base/timelimit.h"
#include "ddl/document.h"
#include "ddl/ready.h"
#include "executor/spi.h"
#include "foreign/foreign.h"
#include "mb/pg_wchar.h"
#include "model/keytype.h"
#include "redis/cursor.h"
#include "redis/server.h"
#include "rule/access.h"
#include "rule/unconfirmed.h"
#include "rule/match.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"

#define NEAREST 5				/* keys that are kept */
#define NEAR_LEN 200			/* bytes of a key that may be among them */
#define NEAR_RUN 3				/* bytes that it must share with the template */

/* The state of the scans of one server. */
typedef struct PreviewScan
{
	MlcPreview *preview;
	MlcServer  *server;
	MlcConn    *conn;
	List	   *keys;
	int			wanted;			/* so many keys end a scan */
} PreviewScan;

/* Connections to a server, or to the masters of a cluster.  They end with the context. */
static List *
connect_all(MlcServer *server)
{
	List	   *conns = NIL;

	foreach_ptr(MlcRedisOptions, options, mlc_ready_nodes(server))
		conns = lappend(conns, mlc_ready_connect(server, options));
	return conns;
}

static void
fail(const PreviewScan *scan, const MlcReply *reply)
{
	ereport(ERROR,
			(errcode(ERRCODE_CONNECTION_FAILURE),
			 errmsg("could not read from Redis server \"%s\"", scan->server->name),
			 errdetail("%s", reply ? reply->str : mlc_conn_error(scan->conn))));
}

/* Visits the names that match the glob and are text, for one page at least.  True: all. */
static bool
visit_names(PreviewScan *scan, const char *glob, int timeout,
			void (*visit) (PreviewScan *scan, const char *name))
{
	int64		deadline = mlc_clock_ms() + timeout;
	MlcScan		walk = {0};
	bool		go_on = true;

	while (mlc_cursor_loop(&walk, go_on))
	{
		MlcCall    *call = mlc_cursor_scan(&walk.cursor, glob, MLC_SCAN_COUNT);
		MlcReply   *reply = mlc_call_ask(scan->conn, call);
		MlcReply   *names;

		if (reply == NULL || reply->type == MLC_REPLY_ERROR)
			fail(scan, reply);
		names = mlc_cursor_advance(&walk.cursor, reply);
		MemoryContextSwitchTo(walk.caller);
		for (size_t i = 0; i < names->nelements; i++)
		{
			if (pg_verifymbstr(names->elements[i]->str, (int) names->elements[i]->len, true))
				visit(scan, names->elements[i]->str);
		}
		MemoryContextSwitchTo(walk.context);
		go_on = mlc_clock_ms() < deadline && list_length(scan->keys) < scan->wanted;
	}
	return walk.cursor.done;
}

/* ---- matches ---- */

static void
keep_match(PreviewScan *scan, const char *name)
{
	if (mlc_key_gives(scan->preview->rule->template, name, strlen(name)))
		scan->keys = lappend(scan->keys, pstrdup(name));
}

static bool
find_matches(PreviewScan *scan, int timeout, int wanted)
{
	StringInfo	glob = makeStringInfo();

	scan->keys = NIL;
	scan->wanted = wanted;
	mlc_key_glob(scan->preview->rule->template, glob);
	return visit_names(scan, glob->data, timeout, keep_match);
}

/* Is it the key of an older rule, which has passed its own check on this server? */
static bool
is_of_other_rule(const PreviewScan *scan, const char *key)
{
	MlcRule    *other = mlc_match_key(key, strlen(key));

	return other && other->id != scan->preview->rule->id && mlc_key_gives(other->template, key, strlen(key)) &&
		mlc_rule_names(other->servers, other->nservers, scan->server->name) &&
		!mlc_unconfirmed_on(other->id, scan->server->name);
}

/* The keys found that have no guard, and that no other rule gives. */
static List *
foreign_keys(PreviewScan *scan)
{
	List	   *foreign = NIL;

	foreach_ptr(char, key, scan->keys)
	{
		MlcCall    *call = mlc_call_plain("EXISTS", "i");
		MlcCopy		copy;

		mlc_copy_key(&copy, key, strlen(key));
		mlc_command_add(&call->cmd, copy.guard_name, copy.guard_namelen);
		mlc_call_append(scan->conn, call);
	}
	foreach_ptr(char, key, scan->keys)
	{
		MlcReply   *reply = mlc_conn_reply(scan->conn);

		if (reply == NULL)
			fail(scan, reply);
		else if (reply->type == MLC_REPLY_INTEGER && reply->integer > 0)
			continue;
		if (!is_of_other_rule(scan, key))
			foreign = lappend(foreign, key);
	}
	return foreign;
}

/* Does a result hold only what aggregates give for no rows: nulls, zeros, false and empty lists? */
static bool
is_blank(const char *result)
{
	static const char *const filler = "[]{},:. 0";

	for (const char *at = result + strspn(result, filler); *at != '\0'; at += strspn(at, filler))
	{
		const char *quote = *at == '"' ? strchr(at + 1, '"') : NULL;
		char	   *word = pnstrdup(at, strcspn(at, filler));

		if (quote && quote[1 + strspn(quote + 1, " ")] == ':')
			at = quote + 1;
		else if (strcmp(word, "null") == 0 || strcmp(word, "false") == 0 || strcmp(word, "f") == 0)
			at += strlen(word);
		else
			return false;
	}
	return true;
}

/* Returns a copy for each key, with its row under this rule. */
static MlcCopy *
probe(MlcRule *rule, List *keys)
{
	MlcCopy    *copies = palloc(sizeof(MlcCopy) * list_length(keys));
	MlcRows    *rows = mlc_rows_open_probe(rule);
	int			n = 0;

	foreach_ptr(char, key, keys)
		mlc_copy_key(&copies[n++], key, strlen(key));
	PushActiveSnapshot(GetLatestSnapshot());
	mlc_rows_load(rows, copies, n);
	PopActiveSnapshot();
	for (int i = 0; i < n; i++)
	{
		if (copies[i].row.state == MLC_ROW_FOUND)
			copies[i].row.payload = pnstrdup(copies[i].row.payload, copies[i].row.len);
	}
	mlc_rows_close(rows);
	return copies;
}

/* A key that is not known to be a row's may be a login. */
static bool
has_row(const MlcCopy *copy)
{
	return copy->row.state == MLC_ROW_FOUND || copy->row.state == MLC_ROW_MANY;
}

/* The search for the rows that the key of a query is about. */
typedef struct InputSearch
{
	const MlcRule *rule;
	List	   *sources;		/* of MlcSource: those whose rows give
								 * parameters */
	Bitmapset  *given;			/* by all of them together */
	char	   *sql;
	bool		found;
} InputSearch;

static void
run_input_query(void *arg)
{
	InputSearch *search = arg;
	MlcDisguise disguise;

	mlc_access_put_on(&disguise, search->rule);
	mlc_source_pin_names();
	PushActiveSnapshot(GetLatestSnapshot());
	SPI_connect();
	search->found = SPI_execute(search->sql, true, 1) == SPI_OK_SELECT && SPI_processed > 0;
	SPI_finish();
	PopActiveSnapshot();
	mlc_disguise_take_off(&disguise);
}

/* In this reading of a key, does each parameter that a table can give occur in some row? */
static bool
has_input(const char *const *values, const size_t *lens, void *arg)
{
	InputSearch *search = arg;
	Bitmapset  *missing = bms_copy(search->given);

	foreach_ptr(MlcSource, source, search->sources)
	{
		ErrorData  *error;

		if (!bms_overlap(source->given, missing))
			continue;
		search->sql = psprintf("SELECT FROM (%s) given WHERE true", source->given_query);
		for (int i = bms_next_member(source->given, -1); i >= 0; i = bms_next_member(source->given, i))
		{
			if (!pg_verifymbstr(values[i], (int) lens[i], true))
				return false;
			search->sql = psprintf("%s AND %s = %s", search->sql, quote_identifier(search->rule->template->columns[i]),
								   quote_literal_cstr(pnstrdup(values[i], lens[i])));
		}

		/* A text that the column's type cannot read is in no row. */
		error = mlc_subxact_try(run_input_query, search);
		if (error && ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_DATA_EXCEPTION)
			ReThrowError(error);
		if (error == NULL && search->found)
			missing = bms_del_members(missing, source->given);
	}
	return bms_is_empty(missing);
}

/*
 * An aggregate has a result for any key.  So the key of a query that deletes is looked up in
 * the tables that give its parameters, and only where there is none does the result decide.
 */
static void
look_for_rows(void *arg)
{
	MlcPreview *preview = arg;
	MlcRule    *rule = preview->rule;
	MlcCopy    *copies = probe(rule, preview->matches);
	InputSearch search = {.rule = rule};
	bool		by_input = rule->document && rule->template->verbatim;

	foreach_ptr(MlcSource, source, by_input ? mlc_source_all(mlc_document_read(rule), rule->template, false) : NIL)
	{
		if (source->given)
			search.sources = lappend(search.sources, source);
		search.given = bms_add_members(search.given, source->given);
	}
	for (int i = 0; i < list_length(preview->matches); i++)
	{
		MlcRow	   *row = &copies[i].row;
		char	   *key = list_nth(preview->matches, i);
		bool		found = has_row(&copies[i]);

		if (search.sources != NIL)
			found = mlc_key_any_reading(rule->template, key, strlen(key), has_input, &search);
		else if (by_input && mlc_keytype_has_text(rule->template))
			found = false;		/* it may have a result for any text */
		else if (found && row->state == MLC_ROW_FOUND)
			found = !is_blank(row->payload);
		if (found)
			preview->with_row = lappend(preview->with_row, key);
		else
		{
			preview->without_row = lappend(preview->without_row, key);
			preview->doubtful += has_row(&copies[i]) || row->misspelled;
		}
	}
}

/* Only a stored document can be loaded, so the caller rolls this back. */
static void
look_in_time(void *arg)
{
	MlcPreview *preview = arg;

	if (preview->declaration)
		preview->rule = mlc_document_rehearse(preview->declaration);
	if (mlc_access_hides_rows(preview->rule, mlc_catalog_owner(preview->rule->relid)))
		return;
	if (!mlc_timelimit_run(look_for_rows, preview, preview->lookup_timeout))
		preview->complete = false;
}

void
mlc_preview_sample(MlcPreview *preview, Oid serverid)
{
	PreviewScan scan = {.preview = preview,.server = mlc_server_load(serverid)};
	MlcRedisOptions *options = &scan.server->options;
	MlcRule    *rule = preview->rule;
	List	   *conns;
	List	   *keys = NIL;

	if (preview->patience > 0)
	{
		options->connect_timeout = Min(options->connect_timeout, preview->patience);
		options->timeout = Min(options->timeout, preview->patience);
	}
	conns = connect_all(scan.server);
	preview->complete = true;
	preview->seen = 0;
	foreach_ptr(MlcConn, conn, conns)
	{
		scan.conn = conn;
		preview->complete &= find_matches(&scan, preview->timeout / list_length(conns),
										  preview->most / list_length(conns));
		preview->seen += list_length(scan.keys);
		keys = list_concat(keys, preview->foreign_only ? list_truncate(foreign_keys(&scan), scan.wanted) : scan.keys);
		mlc_conn_close(conn);
	}
	if (keys == NIL)
		return;

	/* SCAN may return a key twice. */
	preview->matches = mlc_strings_sort_distinct(keys);
	mlc_dry_run(look_in_time, preview);
	preview->rule = rule;
}

/* ---- where nothing matches ---- */

/* How many runs of bytes in the template's literals does the name have, in any case? */
static int
nearness(const MlcTemplate *template, const char *name)
{
	int			shared = 0;

	for (int i = 0; i < template->nparts; i++)
	{
		const MlcKeyPart *part = &template->parts[i];
		int			run = i == 0 ? Min(part->len, NEAR_RUN) : NEAR_RUN;

		for (int from = 0; !part->is_column && from + run <= part->len; from++)
		{
			const char *at = name;

			while (*at != '\0' && pg_strncasecmp(at, part->text + from, run) != 0)
				at++;
			shared += *at != '\0';
		}
	}
	return shared;
}

static void
keep_nearest(PreviewScan *scan, const char *name)
{
	MlcPreview *preview = scan->preview;
	const MlcTemplate *template = preview->rule->template;
	int			place = list_length(preview->nearest);
	int			score;

	if (strlen(name) > NEAR_LEN || strncmp(name, "mlc:", strlen("mlc:")) == 0)
		return;
	score = nearness(template, name);
	if (score == 0)
		return;
	while (place > 0 && nearness(template, list_nth(preview->nearest, place - 1)) < score)
		place--;
	if (place < NEAREST)
		preview->nearest = list_truncate(list_insert_nth(preview->nearest, place, pstrdup(name)), NEAREST);
}

/* The other databases that have keys, as far as our user may know. */
static List *
other_databases(PreviewScan *scan)
{
	MlcReply   *info = mlc_command_simple(scan->conn, "INFO", "keyspace", NULL);
	List	   *numbers = NIL;

	if (info == NULL || info->type != MLC_REPLY_STRING)
		return NIL;
	for (const char *line = strstr(info->str, "\ndb"); line; line = strstr(line + 1, "\ndb"))
		numbers = lappend_int(numbers, (int) strtol(line + strlen("\ndb"), NULL, 10));
	return list_delete_int(numbers, scan->server->options.database);
}

static void
search_databases(PreviewScan *scan, int timeout)
{
	List	   *numbers = other_databases(scan);

	for (int i = 0; i < list_length(numbers); i++)
	{
		int			number = list_nth_int(numbers, i);
		MlcReply   *reply = mlc_command_simple(scan->conn, "SELECT", psprintf("%d", number), NULL);

		if (reply && reply->type == MLC_REPLY_ERROR)
			continue;			/* our user may not go there */
		(void) find_matches(scan, timeout / list_length(numbers), 1);
		if (scan->keys != NIL)
			scan->preview->databases = list_append_unique_int(scan->preview->databases, number);
	}
}

void
mlc_preview_look_around(MlcPreview *preview, Oid serverid)
{
	MlcServer  *server = mlc_server_load(serverid);
	List	   *conns = connect_all(server);

	foreach_ptr(MlcConn, conn, conns)
	{
		PreviewScan scan = {.preview = preview,.server = server,.conn = conn,.wanted = PG_INT32_MAX};
		int			share = preview->timeout / list_length(conns) / 2;

		(void) visit_names(&scan, "*", share, keep_nearest);
		search_databases(&scan, share);
		mlc_conn_close(conn);
	}
}

List *
mlc_preview_servers(const MlcAttach *attach)
{
	List	   *all = mlc_server_all();
	List	   *servers = NIL;

	for (int i = 0; i < list_length(all); i++)
	{
		ForeignServer *server = GetForeignServer(list_nth_oid(all, i));

		if (mlc_rule_names(attach->servers, attach->nservers, server->servername))
			servers = lappend(servers, server);
	}
	return servers;
}
