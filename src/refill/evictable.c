/*-------------------------------------------------------------------------
 *
 * refill/evictable.c
 *	  Measures the memory of the keys that a volatile-* policy can evict.
 *
 * A sample would not do: one key among a million may hold half of the memory.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "nodes/pg_list.h"
#include "redis/calls_state.h"
#include "redis/cursor.h"
#include "refill/evictable.h"

#define MOST_KEYS 1000000		/* changed rows wait to be loaded during a
								 * scan */

/* None of these counts as a use of the key. */
typedef enum KeyQuestion
{
	ASK_TTL,
	ASK_ROUGH_SIZE,				/* by a few of its elements */
	ASK_SIZE
} KeyQuestion;

/* Returns false on a failure.  Otherwise advances the cursor, and lists the keys as StringInfos. */
static bool
scan_page(MlcConn *conn, MlcCursor *cursor, List **keys)
{
	MlcReply   *reply = mlc_call_ask(conn, mlc_cursor_scan(cursor, "*", MLC_SCAN_COUNT));
	MlcReply   *names;

	if (reply == NULL || reply->type == MLC_REPLY_ERROR)
		return false;
	names = mlc_cursor_advance(cursor, reply);
	for (size_t i = 0; i < names->nelements; i++)
	{
		MlcReply   *name = names->elements[i];
		StringInfo	key = palloc(sizeof(StringInfoData));

		*key = (StringInfoData)
		{
			.data = palloc(name->len),.len = (int) name->len
		};
		memcpy(key->data, name->str, name->len);
		*keys = lappend(*keys, key);
	}
	return true;
}

/*
 * Sends a question for each key, keeps the keys whose answer is a positive
 * number, and returns the sum of those, or -1 if Redis does not tell.
 */
static double
ask_each(MlcConn *conn, KeyQuestion question, List **keys)
{
	MlcCommand	cmd;
	ListCell   *lc;
	List	   *kept = NIL;
	double		sum = 0;
	bool		is_refused = false;

	mlc_command_init(&cmd);
	foreach(lc, *keys)
	{
		StringInfo	key = lfirst(lc);

		mlc_command_reset(&cmd);
		mlc_command_add_cstr(&cmd, question == ASK_TTL ? "PTTL" : "MEMORY");
		if (question != ASK_TTL)
			mlc_command_add_cstr(&cmd, "USAGE");
		mlc_command_add(&cmd, key->data, key->len);
		if (question == ASK_SIZE)
		{
			mlc_command_add_cstr(&cmd, "SAMPLES");
			mlc_command_add_cstr(&cmd, "0");
		}
		mlc_command_append(&cmd, conn);
	}
	foreach(lc, *keys)
	{
		MlcReply   *reply = mlc_conn_reply(conn);

		if (reply == NULL)
			return -1;
		if (reply->type == MLC_REPLY_ERROR)
			is_refused = true;
		else if (reply->type == MLC_REPLY_INTEGER && reply->integer > 0)
		{
			sum += (double) reply->integer;
			kept = lappend(kept, lfirst(lc));
		}
	}
	*keys = kept;
	return is_refused ? -1 : sum;
}

int
mlc_evictable_count(MlcConn *conn, List *keys)
{
	return ask_each(conn, ASK_TTL, &keys) < 0 ? -1 : list_length(keys);
}

/* The size of the keys with a ttl on the next page, or -1.  A size of enough or more is rough. */
static double
measure_page(MlcConn *conn, MlcCursor *cursor, double enough, int64 *budget)
{
	List	   *keys = NIL;
	double		bytes;

	if (!scan_page(conn, cursor, &keys))
		return -1;
	*budget -= list_length(keys);
	if (ask_each(conn, ASK_TTL, &keys) < 0)
		return -1;
	*budget -= list_length(keys);

	/* Redis would block while it goes through a large collection. */
	bytes = ask_each(conn, ASK_ROUGH_SIZE, &keys);
	if (bytes < 0 || bytes >= enough)
		return bytes;
	*budget -= list_length(keys);
	return ask_each(conn, ASK_SIZE, &keys);
}

/* How many keys Redis has evicted so far, or -1. */
static int64
count_evictions(MlcConn *conn)
{
	MlcReply   *info = mlc_command_simple(conn, "INFO", "stats", NULL);
	const char *line = NULL;

	if (info != NULL && info->type == MLC_REPLY_STRING)
		line = strstr(info->str, "\nevicted_keys:");
	return line ? strtoi64(line + strlen("\nevicted_keys:"), NULL, 10) : -1;
}

bool
mlc_evictable_is_short(MlcConn *conn, double enough, int64 *budget, double *bytes)
{
	MlcReply   *reply = mlc_call_ask(conn, mlc_call_may_measure());
	MlcScan		scan = {0};
	int64		evictions;
	bool		is_short = true;

	/* Redis would log each command that its ACL refuses. */
	if (reply == NULL || reply->type != MLC_REPLY_INTEGER || reply->integer == 0)
		return false;
	reply = mlc_command_simple(conn, "DBSIZE", NULL);
	if (reply == NULL || reply->type != MLC_REPLY_INTEGER || reply->integer > Min(*budget, MOST_KEYS))
		return false;
	evictions = count_evictions(conn);

	*bytes = 0;
	while (mlc_cursor_loop(&scan, is_short))
	{
		double		more = measure_page(conn, &scan.cursor, enough - *bytes, budget);

		*bytes += more;
		is_short = more >= 0 && *bytes < enough;
	}

	/* A key that took the place of an evicted one may lie behind the cursor. */
	return is_short && count_evictions(conn) == evictions;
}
