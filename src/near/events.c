/*-------------------------------------------------------------------------
 *
 * near/events.c
 *	  A standby removes from L1 what the stream mlc:events names.
 *
 * The relay adds an event after it has changed the entry in Redis.  So a session
 * that has read the old entry took its ticket before the event, which voids it.
 *
 * Each page is followed by a look at the stream's oldest entry.  If that is later
 * than where the page was to begin, events may have been trimmed, and L1 is emptied.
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
#include "shm/grants.h"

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

static MlcStreamId
id_of(MlcReply *entry)
{
	MlcStreamId id;
	char	   *rest;

	id.ms = strtoull(mlc_near_read_word(entry, 0), &rest, 10);
	id.sequence = *rest == '-' ? strtoull(rest + 1, NULL, 10) : 0;
	return id;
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
	size_t		widest = 1;

	events->before = events->last;
	events->at_end = length < events->count;
	for (size_t i = 0; i < length; i++)
	{
		take_entry(entries->elements[i], relay);
		events->last = id_of(entries->elements[i]);
		widest = Max(widest, size_of(entries->elements[i]));
	}
	events->count = Min(Max(FIRST_PAGE, 4 * length), Min(MAX_PAGE, 2 + PAGE_BYTES / widest));
}

static void
take_oldest(MlcEvents *events, MlcReply *entries, MlcRelayShared *relay)
{
	MlcStreamId oldest = entries ? id_of(entries->elements[0]) : events->before;

	if (oldest.ms > events->before.ms ||
		(oldest.ms == events->before.ms && oldest.sequence > events->before.sequence))
		mlc_l1_drop(relay, NULL, 0);
	if (events->at_end)
		events->current_at = mlc_clock_ms();
}

static void
ask_for_more(MlcEvents *events)
{
	char	   *last = psprintf(UINT64_FORMAT "-" UINT64_FORMAT, events->last.ms,
								events->last.sequence);
	char	   *count = psprintf("%zu", events->count);
	const char *page[] = {"XREAD", "COUNT", count, "BLOCK", "250", "STREAMS", "mlc:events", last};
	const char *oldest[] = {"XREAD", "COUNT", "1", "STREAMS", "mlc:events", "0"};

	mlc_conn_append(events->conn, lengthof(page), page, NULL);
	mlc_conn_append(events->conn, lengthof(oldest), oldest, NULL);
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

		if (reply == NULL || reply->type == MLC_REPLY_ERROR)
			return reply ? reply->str : mlc_conn_error(conn);
		if (mlc_conn_pending(conn) > 0)
			take_page(events, entries_of(reply), relay);
		else
			take_oldest(events, entries_of(reply), relay);
	}
	if (mlc_conn_pending(conn) == 0)
		ask_for_more(events);
	return mlc_conn_send(conn) ? NULL : mlc_conn_error(conn);
}
