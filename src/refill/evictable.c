/*-------------------------------------------------------------------------
 *
 * refill/evictable.c
 *	  Measures the memory of the keys that a volatile-* policy can evict.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "nodes/pg_list.h"
#include "redis/calls_state.h"
#include "redis/cursor.h"
#include "refill/evictable.h"

#define MOST_PAGES 50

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
 * Sends a command of one or two words for each key, keeps the keys whose answer is a positive
 * number, and returns the sum of those, or -1 if Redis does not tell.
 */
static double
ask_each(MlcConn *conn, const char *command, const char *subcommand, List **keys)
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
		mlc_command_add_cstr(&cmd, command);
		if (subcommand)
			mlc_command_add_cstr(&cmd, subcommand);
		mlc_command_add(&cmd, key->data, key->len);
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

bool
mlc_evictable_measure(MlcConn *conn, double enough, double *bytes)
{
	MlcReply   *reply = mlc_call_ask(conn, mlc_call_may_measure());
	MlcCursor	cursor = {0};
	double		all_keys;
	double		seen_keys = 0;
	double		seen_bytes = 0;

	/* Redis would log each command that its ACL refuses. */
	if (reply == NULL || reply->type != MLC_REPLY_INTEGER || reply->integer == 0)
		return false;
	reply = mlc_command_simple(conn, "DBSIZE", NULL);
	if (reply == NULL || reply->type != MLC_REPLY_INTEGER)
		return false;
	all_keys = (double) reply->integer;

	*bytes = 0;
	for (int page = 0; page < MOST_PAGES && *bytes < enough; page++)
	{
		List	   *keys = NIL;
		double		sum;

		if (!scan_page(conn, &cursor, &keys))
			return false;
		seen_keys += list_length(keys);

		/* Neither command counts as a use of the key. */
		if (ask_each(conn, "PTTL", NULL, &keys) < 0)
			return false;
		sum = ask_each(conn, "MEMORY", "USAGE", &keys);
		if (sum < 0)
			return false;
		seen_bytes += sum;
		if (cursor.done)
		{
			*bytes = seen_bytes;
			break;
		}
		*bytes = seen_bytes * all_keys / Max(seen_keys, 1);
	}
	return true;
}
