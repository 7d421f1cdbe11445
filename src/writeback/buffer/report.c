/*-------------------------------------------------------------------------
 *
 * writeback/buffer/report.c
 *	  What health() and stat_writers are told about the buffers in Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "writeback/buffer/report.h"
#include "writeback/buffer/taken.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/table.h"
#include "miscadmin.h"
#include "redis/claim.h"
#include "shm/trouble.h"

#define NEARLY_FULL 80			/* percent */
#define DURABLE_ADVICE "To prevent another loss, write with mlcache.merge(), or: redis-cli CONFIG SET appendonly yes"

/* What happens once is logged each time, since a restart makes health() forget. */
static void
tell(MlcFindingKind kind, const char *writer, const char *detail, const char *advice)
{
	(void) mlc_trouble_report(MyDatabaseId, kind, writer, detail, advice);
	ereport(WARNING,
			(errmsg("mlcache writer \"%s\": %s", writer, mlc_findings[kind].name),
			 errdetail_internal("%s", detail)));
}

void
mlc_buffer_report(const MlcBufferState *state)
{
	(void) mlc_taken_raise(state->id, state->total + state->open);
	mlc_flush_report(state->writer, state->keys, state->oldest);
	if (state->percent >= NEARLY_FULL)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_BUFFER_FULL, state->writer,
								  psprintf("The buffer in Redis was %d%% full, with changes of %lld keys. Changes that it refuses must be written through mlcache.merge().",
										   (int) state->percent, (long long) state->keys),
								  "Look at mlcache.stat_writers; raise mlcache.buffer_keys or mlcache.buffer_size.");
	if (state->evicts)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_WRITE_BACK_REFUSED, state->writer,
								  "An allkeys-* policy could evict pending changes, so mlc_merge answers \"unarmed\".",
								  "Only if your own keys expire, since a full Redis then refuses writes: redis-cli CONFIG SET maxmemory-policy volatile-lru");
	else
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_WRITE_BACK_REFUSED, state->writer);
}

void
mlc_buffer_look(MlcConn *conn, const MlcServer *server)
{
	MlcReply   *reply;
	MlcBufferState state;

	if (mlc_merge_tables() == NIL)
		return;
	reply = mlc_call_ask(conn, mlc_call_buffer_state(server->ns, mlc_claim_holder()));
	if (mlc_call_read_buffer(reply, &state))
		mlc_buffer_report(&state);
}

void
mlc_buffer_report_lost(const char *writer, int64 changes)
{
	tell(MLC_FINDING_CHANGES_LOST, writer,
		 psprintf("Redis has lost %lld write-back changes that had not reached their tables yet. mlcache.stat_writers has the total.",
				  (long long) changes), DURABLE_ADVICE);
}

void
mlc_buffer_report_replaced(const char *writer, TimestampTz seen_at)
{
	tell(MLC_FINDING_CHANGES_MAY_BE_LOST, writer,
		 psprintf("Redis was restarted or replaced. It may have lost write-back changes that it accepted after %s, and mlcache cannot count them."
				  " An upgrade of mlcache in another numbered database of this Redis looks the same, but loses nothing.",
				  seen_at ? timestamptz_to_str(seen_at) : "the last flush"), DURABLE_ADVICE);
}

void
mlc_buffer_report_stuck(const char *writer, const char *why)
{
	if (why)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_BUFFER_NOT_FLUSHED, writer,
								  psprintf("This Redis may hold write-back changes, which cannot be written to their tables: %s.", why),
								  "Bring the server back (see mlcache.stat_servers). Only if it is gone for good, give up those changes with DROP SERVER.");
	else
	{
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_BUFFER_NOT_FLUSHED, writer);
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_BUFFER_LEFT_BEHIND, writer);
	}
}

void
mlc_buffer_report_left(const char *writer)
{
	mlc_flush_report(writer, 0, 0);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_BUFFER_NOT_FLUSHED, writer);
	tell(MLC_FINDING_BUFFER_LEFT_BEHIND, writer,
		 "No server points to this write-back buffer in Redis any more, and mlcache could not flush it first. Any changes that it holds stay there.",
		 "Create a server with the former url and namespace, and call mlcache.flush().");
}
