/*-------------------------------------------------------------------------
 *
 * writeback/buffer/drain.c
 *	  One buffer in Redis: adopting it, and bringing its batches into the tables.
 *
 * A batch is applied in the transaction that raises its writer's number, and Redis
 * is told afterwards.  If either side dies in between, Redis offers the batch again
 * and the number says that it is done.
 *
 * Redis keeps a running total of the changes that it has taken, and PostgreSQL one
 * of those that it has applied.  A gap between them is what was lost.
 *
 * Locks: none.  Must not: wait for Redis inside a transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/fault.h"
#include "base/wal.h"
#include "writeback/buffer/batch.h"
#include "writeback/buffer/drain.h"
#include "writeback/buffer/registry.h"
#include "writeback/buffer/report.h"
#include "writeback/buffer/taken.h"
#include "writeback/merge/ledger.h"
#include "writeback/merge/reorder.h"
#include "writeback/merge/transaction.h"
#include "redis/claim.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define OPEN_PATIENCE 50		/* ms that a silent server holds up the others */
#define KEYS_A_CALL 1000
#define STANDBYS_INTERVAL 500	/* ms between two looks at them */

/* See pays_to_wait(). */
#define FEW_KEYS 100
#define LEAST_REPEAT 1.25		/* changes for each key */
#define ENOUGH_REPEAT 10
#define MOST_PERCENT 25			/* of the buffer's room */

/* Redis must not hear of a commit that a crash can undo. */
void
mlc_drain_commit(void)
{
	MemoryContext context = CurrentMemoryContext;

	PopActiveSnapshot();
	ForceSyncCommit();
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
}

/* ---- talking to Redis ---- */

static bool
fail(MlcBuffer *buffer, const char *why)
{
	strlcpy(buffer->error, why, sizeof(buffer->error));
	return false;
}

/* After an error the server may be a replica, so the next try connects anew. */
static bool
is_good(MlcBuffer *buffer, MlcReply *reply)
{
	if (reply == NULL)
		return fail(buffer, mlc_conn_error(buffer->conn));
	if (reply->type != MLC_REPLY_ERROR)
		return true;
	if (reply->error == MLC_REDIS_MLCNONCE)
		return fail(buffer, "the relay of this database has not declared it safe to use");
	mlc_conn_close(buffer->conn);
	return fail(buffer, reply->str);
}

static bool
reach(MlcBuffer *buffer)
{
	MlcConnOpening opening;

	if (mlc_conn_is_open(buffer->conn) && mlc_conn_pending(buffer->conn) > 0)
		mlc_conn_close(buffer->conn);
	if (mlc_conn_is_open(buffer->conn) && !mlc_conn_check_closed(buffer->conn))
		return true;
	opening = mlc_conn_open_within(buffer->conn, OPEN_PATIENCE);
	return opening == MLC_CONN_OPENED ||
		fail(buffer, opening == MLC_CONN_FAILED ? mlc_conn_error(buffer->conn) : "Redis does not answer");
}

static char *
head_of(MlcBuffer *buffer)
{
	return mlc_call_buffer_head(buffer->server->ns, buffer->slot);
}

static MlcVersion
version_at(XLogRecPtr lsn)
{
	MlcVersion	version = {GetWALInsertionTimeLine(), lsn};

	return version;
}

static XLogRecPtr
standbys_have(void)
{
	static TimestampTz asked_at = 0;
	static XLogRecPtr position;
	TimestampTz now = GetCurrentTimestamp();

	if (now < asked_at || TimestampDifferenceExceeds(asked_at, now, STANDBYS_INTERVAL))
	{
		mlc_transaction_begin();
		position = mlc_registry_standbys();
		mlc_drain_commit();
		asked_at = now;
	}
	return position;
}

static int64
unix_time(void)
{
	return GetCurrentTimestamp() + (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * USECS_PER_DAY;
}

static bool
tell_keys(MlcBuffer *buffer, const char *token, List *keys)
{
	for (int i = 0; i < list_length(keys); i += KEYS_A_CALL)
	{
		List	   *some = NIL;

		for (int j = i; j < Min(list_length(keys), i + KEYS_A_CALL); j++)
			some = lappend(some, list_nth(keys, j));
		if (!is_good(buffer, mlc_call_ask(buffer->conn, mlc_call_buffer_waiting(head_of(buffer), token, some))))
			return false;
	}
	return true;
}

/* Tells Redis which keys have changes in the queue that it can no longer show. */
static bool
tell_waiting(MlcBuffer *buffer)
{
	bool		told = buffer->waiting == NULL ||
	(tell_keys(buffer, buffer->token, mlc_waiting_begun(buffer->waiting)) &&
	 tell_keys(buffer, "", mlc_waiting_ended(buffer->waiting)));

	buffer->adopted &= told;
	return told;
}

/* Tells Redis how far we are, and hears what it has.  takes: changes, from now on. */
static bool
step(MlcBuffer *buffer, const char *action, bool takes, MlcBufferState *state)
{
	MlcBufferStep told = {
		.action = action,
		.done = buffer->done,
		.done_at = version_at(buffer->done_at),
		.now = version_at(mlc_wal_insert_end()),
		.standbys = version_at(buffer->keeps ? standbys_have() : InvalidXLogRecPtr),
		.window = mlc_redelivery_window,
		.max_keys = takes ? mlc_buffer_keys : 0,
		.max_bytes = (int64) mlc_buffer_size * 1024,
		.skew = buffer->skew
	};
	int64		sent;
	int64		answered;
	MlcReply   *reply;

	if (takes && !tell_waiting(buffer))
		return false;
	sent = unix_time();
	reply = mlc_call_ask(buffer->conn, mlc_call_buffer_step(head_of(buffer), buffer->token, &told));
	answered = unix_time();
	if (!is_good(buffer, reply))
		return false;
	if (!mlc_call_read_buffer(reply, state))
	{
		buffer->adopted = false;
		return fail(buffer, "Redis no longer has the buffer that was being flushed");
	}

	/*
	 * Redis read its clock between our two readings, so only the rest is
	 * skew.
	 */
	buffer->skew = Min(Max(buffer->skew, sent - state->time), answered - state->time);
	buffer->seen_at = GetCurrentTimestamp();
	buffer->keeps = state->kept > 0;
	mlc_buffer_report(state);
	return true;
}

/* ---- adopting ---- */

static char *
new_id(void)
{
	uint64		bits;

	if (!pg_strong_random(&bits, sizeof(bits)))
		elog(ERROR, "could not generate a random id");
	return psprintf("%016llx", (unsigned long long) bits);
}

/*
 * Finds or makes the record of what mlc_buffer_find has found.  If our own lineage
 * made a buffer that has no record, a failover has undone all of its batches.  Those
 * that another lineage has committed are not ours to apply again.
 */
static MlcBufferRecord *
identify(MlcBuffer *buffer, MlcReply **head)
{
	const char *id = head[MLC_HEAD_ID]->str;
	MlcBufferRecord *record = id[0] ? mlc_registry_find(id) :
	mlc_registry_predecessor(buffer->server, buffer->slot);

	if (record)
		return record;
	if (head[MLC_HEAD_DONE]->integer == 0 ||
		strcmp(head[MLC_HEAD_LINEAGE]->str, mlc_registry_lineage()) == 0)
		return mlc_registry_add(id[0] ? id : new_id(), buffer->server, buffer->slot, 0);
	record = mlc_registry_add(id, buffer->server, buffer->slot, head[MLC_HEAD_DONE_TOTAL]->integer);
	(void) mlc_ledger_advance(record->writer, head[MLC_HEAD_DONE]->integer);
	return record;
}

/* Two buffers with one id would give different batches the same number. */
static bool
is_copy(MlcBuffer *buffer, const char *id, List *all)
{
	ListCell   *lc;

	foreach(lc, all)
	{
		MlcBuffer  *other = lfirst(lc);

		if (other != buffer && id[0] && strcmp(other->id, id) == 0)
			return true;
	}
	return false;
}

static bool
adopt(MlcBuffer *buffer, List *all)
{
	const char *ns = buffer->server->ns;
	MlcBufferAdoption adoption = {.holder = mlc_claim_holder(),.token = new_id(),.columns = buffer->columns};
	MlcReply   *head = mlc_call_ask(buffer->conn, mlc_call_buffer_find(head_of(buffer), ns, adoption.holder));
	MlcBufferRecord *record;

	if (!is_good(buffer, head))
		return false;
	if (is_copy(buffer, head->elements[MLC_HEAD_ID]->str, all))
		return fail(buffer, "it holds a copy of the buffer of another server");

	mlc_transaction_begin();
	record = identify(buffer, head->elements);
	mlc_registry_open(record->id, buffer->server);
	mlc_ledger_count(record->writer, 0, 0, 0);
	CommandCounterIncrement();
	UpdateActiveSnapshotCommandId();
	adoption.applied = mlc_ledger_applied(record->writer);
	adoption.lineage = mlc_registry_lineage();
	mlc_waiting_free(buffer->waiting);
	buffer->waiting = NULL;
	if (buffer->columns != NIL)
		buffer->waiting = mlc_waiting_recall(buffer->context);
	mlc_drain_commit();

	adoption.id = record->id;
	adoption.writer = record->writer;
	adoption.total = mlc_taken_raise(record->id, record->changes);
	adoption.now = version_at(XactLastCommitEnd);
	strlcpy(buffer->id, record->id, sizeof(buffer->id));
	strlcpy(buffer->writer, record->writer, sizeof(buffer->writer));
	strlcpy(buffer->token, adoption.token, sizeof(buffer->token));
	buffer->accounted = record->changes;
	buffer->done = 0;
	if (!tell_waiting(buffer) ||
		!is_good(buffer, mlc_call_ask(buffer->conn, mlc_call_buffer_adopt(head_of(buffer), ns, &adoption))))
		return false;
	if (record->open && buffer->columns && !head->elements[MLC_HEAD_REMEMBERED]->integer)
		mlc_buffer_report_replaced(buffer->writer, buffer->seen_at);
	buffer->adopted = true;
	return true;
}

/* ---- applying ---- */

/* Commits, having accounted for all changes up to total.  So many have arrived. */
static void
commit_up_to(MlcBuffer *buffer, int64 total, int64 arrived, MlcApplied applied)
{
	MlcBufferRecord *record = mlc_registry_find(buffer->id);
	int64		lost;

	if (record == NULL)
	{
		buffer->adopted = false;
		elog(ERROR, "the row of writer \"%s\" is missing from mlcache.buffer", buffer->writer);
	}
	lost = Max(0, total - arrived - record->changes);
	total = Max(total, record->changes);
	mlc_ledger_count(buffer->writer, applied.rows, applied.refused, lost);
	mlc_registry_account(buffer->id, total);
	MLC_FAULT("buffer-before-commit");
	mlc_drain_commit();
	buffer->accounted = total;
	if (lost > 0)
		mlc_buffer_report_lost(buffer->writer, lost);
}

/* No batch waits, so what is missing up to this total will not come. */
static void
count_lost(MlcBuffer *buffer, int64 total)
{
	MlcApplied	nothing = {0};

	if (total <= buffer->accounted)
		return;
	mlc_transaction_begin();
	commit_up_to(buffer, total, 0, nothing);
}

static MlcApplied
apply_changes(MlcBuffer *buffer, const MlcSealedBatch *batch)
{
	const char *writer = buffer->writer;
	MlcApplied	applied;
	ListCell   *lc;

	applied = mlc_reorder_first_try(writer, batch->changes, false);
	if (buffer->waiting)
		mlc_waiting_add(buffer->waiting, applied.deferred);
	foreach(lc, batch->unreadable)
	{
		MlcChange  *change = lfirst(lc);

		mlc_ledger_reject(mlc_merge_table_of_key(change->key, strlen(change->key)), writer, change);
		applied.refused++;
	}
	return applied;
}

static bool
apply_batch(MlcBuffer *buffer, const MlcBufferState *state)
{
	char	   *name = psprintf("%s/%lld", head_of(buffer), (long long) state->batch);
	MlcReply   *fields;
	MlcSealedBatch batch;

	MLC_FAULT("buffer-after-seal");
	fields = mlc_command_simple(buffer->conn, "HGETALL", name, NULL);
	if (!is_good(buffer, fields))
		return false;
	if (!mlc_call_fits(fields, "S"))
		return fail(buffer, "a batch is not a hash");
	batch = mlc_sealed_read(fields);

	mlc_transaction_begin();
	if (mlc_ledger_advance(buffer->writer, state->batch))
		commit_up_to(buffer, state->batch_total, batch.is_there ? state->batch_changes : 0,
					 apply_changes(buffer, &batch));
	else
		mlc_drain_commit();
	buffer->done = state->batch;
	buffer->done_at = XactLastCommitEnd;
	MLC_FAULT("buffer-after-commit");
	return true;
}

/* Applies what the buffer has taken up to now. */
static bool
drain(MlcBuffer *buffer, bool takes)
{
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext context = AllocSetContextCreate(outer, "mlcache batch", ALLOCSET_DEFAULT_SIZES);
	MlcBufferState state = {0};
	bool		good = step(buffer, "seal", takes, &state);
	int64		goal = state.total + state.open;

	MemoryContextSwitchTo(context);
	while (good && state.batch != 0)
	{
		MemoryContextReset(context);
		good = apply_batch(buffer, &state) &&
			step(buffer, state.total < goal ? "seal" : "look", takes, &state);
	}
	MemoryContextSwitchTo(outer);
	MemoryContextDelete(context);
	if (good)
		count_lost(buffer, state.total);
	return good;
}

/*
 * A batch costs one write for each of its keys, however many changes it holds.  So
 * it stays open while changes keep coming for many keys that it has already.  Most of
 * the buffer must remain free for what comes while it is applied.
 */
static bool
pays_to_wait(MlcBuffer *buffer, const MlcBufferState *state)
{
	int64		before = buffer->taken;

	buffer->taken = state->total + state->open;
	return buffer->taken > before && state->batch == 0 && state->keys > FEW_KEYS &&
		state->open >= LEAST_REPEAT * state->keys && state->open < ENOUGH_REPEAT * state->keys &&
		state->percent < MOST_PERCENT &&
		unix_time() - state->oldest < mlc_flush_interval_max * INT64CONST(1000);
}

static bool
tend_adopted(MlcBuffer *buffer, MlcDrainTask task)
{
	bool		takes = buffer->columns != NIL;
	MlcBufferState state;

	buffer->postponed = false;
	if (task == MLC_DRAIN_ALL)
		return drain(buffer, takes);
	if (!step(buffer, "look", takes, &state))
		return false;
	buffer->postponed = task == MLC_DRAIN_NONE || pays_to_wait(buffer, &state);
	if (buffer->postponed)
		return true;
	if (state.open > 0 || state.batch != 0)
		return drain(buffer, takes);
	count_lost(buffer, state.total);
	return true;
}

/*
 * A master that Sentinel has replaced may have changes that the new one lacks.  It
 * gets one try, before the new one is adopted and uses the same numbers.
 */
static void
drain_old_master(MlcBuffer *buffer)
{
	MlcRedisOptions options = buffer->server->options;
	MlcBuffer	old = *buffer;

	if (buffer->master_port == mlc_conn_port(buffer->conn) &&
		strcmp(buffer->master_host, mlc_conn_host(buffer->conn)) == 0)
		return;
	options.sentinel = NULL;
	options.nsentinels = 0;
	options.host = old.master_host;
	options.port = old.master_port;
	if (old.adopted)
	{
		old.conn = mlc_conn_create(CurrentMemoryContext, &options);
		if (mlc_conn_open(old.conn))
			(void) drain(&old, false);
	}
	strlcpy(buffer->master_host, mlc_conn_host(buffer->conn), sizeof(buffer->master_host));
	buffer->master_port = mlc_conn_port(buffer->conn);
	buffer->adopted = false;
}

bool
mlc_drain_tend(MlcBuffer *buffer, List *all, MlcDrainTask task)
{
	if (!reach(buffer))
		return false;
	if (buffer->server->options.sentinel)
		drain_old_master(buffer);
	if (buffer->adopted && tend_adopted(buffer, task))
		return true;
	return !buffer->adopted && adopt(buffer, all) && tend_adopted(buffer, task);
}

/* The farewell to a Redis removes a buffer that has nothing pending. */
static bool
is_gone(MlcBuffer *buffer)
{
	MlcReply   *reply = mlc_command_simple(buffer->conn, "EXISTS", head_of(buffer), NULL);

	return is_good(buffer, reply) && reply->type == MLC_REPLY_INTEGER && reply->integer == 0;
}

bool
mlc_drain_leave(MlcBuffer *buffer)
{
	MlcBufferState state;

	if (!reach(buffer))
		return false;
	if (!(drain(buffer, false) && step(buffer, "erase", false, &state)) &&
		!(mlc_conn_is_open(buffer->conn) && is_gone(buffer)))
		return false;
	count_lost(buffer, mlc_taken_raise(buffer->id, 0));
	mlc_transaction_begin();
	mlc_registry_close(buffer->id, true);
	mlc_drain_commit();
	return true;
}
