/*-------------------------------------------------------------------------
 *
 * near/events.c
 *	  A standby removes from L1 what the stream mlc:events names.
 *
 * The relay adds an event after it has changed the entry in Redis.  So a session
 * that has read the old entry took its ticket before the event, which voids it.
 *
 * Redis trims the oldest events, and a consumer may delete any.  So we count what we read, and
 * compare that with XINFO STREAM after each page.  If an event is missing, L1 is emptied, and we
 * go on from the stream's end.
 *
 * Locks: L1's.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "l1/l1.h"
#include "near/events.h"
#include "redis/calls_near.h"

/* Redis evicts keys for a large reply, so pages grow only while they are full and their entries narrow. */
#define FIRST_PAGE 10			/* entries */
#define MAX_PAGE 256
#define PAGE_BYTES 1000000

/* The entries in an answer to XREAD, or NULL. */
static MlcReply *
entries_of(MlcReply *reply)
{
	if (reply->type != MLC_REPLY_ARRAY || reply->nelements != 1)
		return NULL;
	reply = reply->elements[0];
	if (reply->type != MLC_REPLY_ARRAY || reply->nelements != 2)
		return NULL;
	reply = reply->elements[1];
	return reply->type == MLC_REPLY_ARRAY && reply->nelements > 0 ? reply : NULL;
}

static MlcReply *
fields_of(MlcReply *entry)
{
	return entry->type == MLC_REPLY_ARRAY && entry->nelements == 2 ? entry->elements[1] : entry;
}

static size_t
size_of(MlcReply *entry)
{
	MlcReply   *fields = fields_of(entry);
	size_t		bytes = 0;

	for (size_t i = 0; i < fields->nelements; i++)
		bytes += fields->elements[i]->len;
	return bytes;
}

/* Tags do not concern the keys of rules.  What names no key may concern any. */
static void
take_entry(MlcReply *entry, MlcRelayShared *relay)
{
	MlcReply   *fields = fields_of(entry);
	const char *subject = mlc_near_read_word(fields, 2);
	const char *key = mlc_near_read_word(fields, 3);

	if (strcmp(subject, "tag") != 0)
		mlc_l1_drop(relay, strcmp(subject, "key") == 0 ? key : NULL, strlen(key));
}

static void
take_page(MlcEvents *events, MlcReply *entries, MlcRelayShared *relay)
{
	size_t		length = entries ? entries->nelements : 0;
	int64		due = events->added - events->read;
	size_t		widest = 1;

	/* If none is missing, the count leads to the entry that was the last. */
	events->at_end = length < events->count;
	if (events->at_end && due > 0)
		events->is_counted &= due <= (int64) length && strcmp(mlc_near_read_word(entries->elements[due - 1], 0), events->end) == 0;
	events->read_before = events->read;
	events->read += (int64) length;
	for (size_t i = 0; i < length; i++)
	{
		take_entry(entries->elements[i], relay);
		strlcpy(events->last, mlc_near_read_word(entries->elements[i], 0), sizeof(events->last));
		widest = Max(widest, size_of(entries->elements[i]));
	}
	events->count = Min(Max(FIRST_PAGE, 4 * length), Min(MAX_PAGE, 2 + PAGE_BYTES / widest));
}

/* A number in the answer to XINFO STREAM.  All are 0 if there is no stream. */
static int64
number_of(const MlcReply *info, const char *name)
{
	for (size_t i = 0; i + 1 < info->nelements; i += 2)
	{
		if (strcmp(mlc_near_read_word(info, i), name) == 0)
			return info->elements[i + 1]->integer;
	}
	return 0;
}

static void
take_info(MlcEvents *events, const MlcReply *info, MlcRelayShared *relay)
{
	const char *end = mlc_reply_field(info, "last-generated-id");

	strlcpy(events->end, end ? end : "0", sizeof(events->end));
	events->added = number_of(info, "entries-added");
	if (!events->is_counted || events->added < events->read || events->added - number_of(info, "length") > events->read_before)
	{
		mlc_l1_drop(relay, NULL, 0);
		strlcpy(events->last, events->end, sizeof(events->last));
		events->read = events->added;
		events->is_counted = true;
	}
	if (events->at_end)
		events->current_at = mlc_clock_ms();
}

static void
ask_for_more(MlcEvents *events)
{
	char	   *count = psprintf("%zu", events->count);
	const char *last = events->last[0] != '\0' ? events->last : "$";
	const char *page[] = {"XREAD", "COUNT", count, "BLOCK", "250", "STREAMS", "mlc:events", last};
	const char *info[] = {"XINFO", "STREAM", "mlc:events"};

	mlc_conn_append(events->conn, lengthof(page), page, NULL);
	mlc_conn_append(events->conn, lengthof(info), info, NULL);
	events->heard_at = mlc_clock_ms();
}

const char *
mlc_events_follow(MlcEvents *events, MlcRelayShared *relay)
{
	MlcConn    *conn = events->conn;

	if (events->count == 0)
		events->count = FIRST_PAGE;
	if (!mlc_conn_receive(conn))
		return mlc_conn_error(conn);
	while (mlc_conn_ready(conn))
	{
		MlcReply   *reply = mlc_conn_reply(conn);
		bool		is_info = mlc_conn_pending(conn) == 0;

		if (reply == NULL)
			return mlc_conn_error(conn);
		if (reply->type == MLC_REPLY_ERROR && strstr(reply->str, "no such key") == NULL)
			return reply->str;
		if (is_info)
			take_info(events, reply, relay);
		else
			take_page(events, entries_of(reply), relay);
	}
	if (mlc_conn_pending(conn) == 0)
		ask_for_more(events);
	return mlc_conn_send(conn) ? NULL : mlc_conn_error(conn);
}
