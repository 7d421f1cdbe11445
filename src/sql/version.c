/*-------------------------------------------------------------------------
 *
 * sql/version.c
 *	  SQL: last_commit_version, wait_applied, fault_lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "base/fault.h"
#include "base/interval.h"
#include "base/wal.h"
#include "commit/xact.h"
#include "delivery/decode/plugin.h"
#include "fmgr.h"
#include "funcapi.h"
#include "launch/scout.h"
#include "miscadmin.h"
#include "model/version.h"
#include "pgstat.h"
#include "queries/resultcache/invalidate/config.h"
#include "read/publisher.h"
#include "redis/server.h"
#include "shm/delivery.h"
#include "shm/durable.h"
#include "shm/segment.h"
#include "sql/arguments.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/timestamp.h"

#define LOOK_AGAIN 100			/* ms, since no failure of a server is
								 * announced */

/* What the relay has yet to do before reads are cached. */
typedef enum PendingArming
{
	ARMING_NONE,				/* nothing, or it is not up to the relay */
	ARMING_AGAIN,
	ARMING_FIRST
} PendingArming;

PG_FUNCTION_INFO_V1(mlc_last_commit_version);
PG_FUNCTION_INFO_V1(mlc_fill_version);
PG_FUNCTION_INFO_V1(mlc_wait_applied);
PG_FUNCTION_INFO_V1(mlc_fault_lock);

/* mlcache.last_commit_version(): 24 hex digits, or NULL. */
Datum
mlc_last_commit_version(PG_FUNCTION_ARGS)
{
	MlcVersion	version;
	char		text[MLC_VERSION_LEN + 1];

	version.lsn = mlc_xact_last_commit();
	if (XLogRecPtrIsInvalid(version.lsn))
		PG_RETURN_NULL();

	/* A reader with this min_version gets no hit until it is applied. */
	mlc_delivery_request(mlc_segment_my_relay(), version.lsn);
	version.tli = mlc_decode_timeline(version.lsn);
	mlc_version_print(version, text);
	PG_RETURN_TEXT_P(cstring_to_text(text));
}

/* The end of a flushed record that no visible commit lies behind. */
static XLogRecPtr
durable_record_end(void)
{
	XLogRecPtr	end = mlc_wal_insert_end();
	XLogRecPtr	durable = mlc_durable_flush(end);

	if (durable % XLOG_BLCKSZ != 0)
		return durable;

	/*
	 * A flush of whole pages may have cut a record.  Callers wait for this
	 * version, and neither the relay nor a standby could reach it.
	 */
	XLogFlush(end);
	return end;
}

/*
 * mlcache.fill_version(): the upper bound of what a snapshot taken before can
 * have seen, for mlc_fill.  WAL is flushed up to it, so that what was loaded
 * cannot be undone by a crash.  On a standby its replay position.
 */
Datum
mlc_fill_version(PG_FUNCTION_ARGS)
{
	MlcVersion	version;
	char		text[MLC_VERSION_LEN + 1];

	if (RecoveryInProgress())
		version.lsn = GetXLogReplayRecPtr(NULL);
	else
		version.lsn = durable_record_end();
	version.tli = mlc_decode_timeline(version.lsn);
	mlc_version_print(version, text);
	PG_RETURN_TEXT_P(cstring_to_text(text));
}

/*
 * Is it applied?  What an earlier timeline had beyond the switch is nowhere
 * any more, since caches are purged when the timeline changes: that is applied.
 */
static bool
is_applied(MlcRelayShared *relay, MlcVersion version)
{
	MlcVersion	applied;

	applied.lsn = pg_atomic_read_u64(&relay->applied_lsn);
	if (applied.lsn == InvalidXLogRecPtr)
		return false;
	applied.tli = mlc_decode_timeline(applied.lsn);
	return mlc_version_compare(applied, version) >= 0;
}

/* A relay that runs or is to run; ERROR if there will be none. */
static void
require_relay(MlcRelayShared *relay)
{
	bool		wanted = false;

	if (relay)
	{
		LWLockAcquire(mlc_shared->lock, LW_SHARED);
		wanted = relay->wanted;
		LWLockRelease(mlc_shared->lock);
	}
	if (!wanted)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("no relay runs in this database"),
				 errdetail("The relay, which delivers changes, runs only in a database with a cache rule or a watched table.")));
}

/* closings is the relay's count of them when the wait began. */
static PendingArming
pending_for(const MlcTargetStat *stat, uint64 closings)
{
	if (stat->state == MLC_TARGET_DOWN)
		return !stat->served && stat->error[0] == '\0' ? ARMING_FIRST : ARMING_NONE;
	if (stat->obstructed)
		return ARMING_NONE;
	if (stat->state == MLC_TARGET_CATCHUP)
		return stat->served ? ARMING_AGAIN : ARMING_FIRST;
	return stat->state == MLC_TARGET_ARMED && stat->closings < closings ? ARMING_AGAIN : ARMING_NONE;
}

/* The same for all servers, those that the relay has yet to hear of included. */
static PendingArming
pending_arming(MlcRelayShared *relay, uint64 closings)
{
	PendingArming pending = ARMING_NONE;
	List	   *unknown = NIL;
	bool		has_room = false;
	bool		ready;

	/* A transaction that has written may see a server that the relay cannot. */
	AcceptInvalidationMessages();
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		unknown = mlc_server_all();
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	ready = relay->ready;
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		MlcTargetStat *stat = &relay->targets[i];

		pending = Max(pending, pending_for(stat, closings));
		has_room |= stat->state == MLC_TARGET_UNUSED;
		unknown = list_delete_oid(unknown, stat->serverid);
	}
	LWLockRelease(mlc_shared->lock);
	if (unknown != NIL && has_room)
		pending = ARMING_FIRST;
	list_free(unknown);
	return ready ? pending : ARMING_NONE;
}

/*
 * Waits until end, or for 0 without a limit.  Returns the answer of wait_applied().
 * It is not inlined, which keeps its variables out of the caller's PG_TRY.
 */
static pg_noinline bool
await_version(MlcRelayShared *relay, MlcVersion version, TimestampTz end)
{
	uint64		closings = pg_atomic_read_u64(&relay->closings);

	for (;;)
	{
		bool		applied = is_applied(relay, version);
		PendingArming pending = applied ? pending_arming(relay, closings) : ARMING_NONE;
		long		left = LOOK_AGAIN;

		if (applied ? pending == ARMING_NONE : mlc_config_watches_alone())
			return true;
		if (!applied)
			require_relay(relay);
		if (end != 0)
			left = Min(left, TimestampDifferenceMilliseconds(GetCurrentTimestamp(), end));
		if (left <= 0)
			return applied && pending != ARMING_FIRST;
		(void) ConditionVariableTimedSleep(&relay->progress, left, PG_WAIT_EXTENSION);
	}
}

/*
 * mlcache.wait_applied(version, timeout): true once every server has applied
 * all commits up to version; false when the timeout (NULL: none) has passed.
 * It also waits for servers that are about to be armed, so that the next read is
 * cached.  Only a first arming that is missing makes the answer false.
 * ERROR 22P02 for what is no version, 55000 without a relay.
 */
Datum
mlc_wait_applied(PG_FUNCTION_ARGS)
{
	MlcRelayShared *relay;
	MlcVersion	version;
	XLogRecPtr	position = InvalidXLogRecPtr;
	volatile TimestampTz end = 0;
	char	   *input;
	bool		reached;

	if (PG_ARGISNULL(0))
		PG_RETURN_NULL();
	input = text_to_cstring(PG_GETARG_TEXT_PP(0));
	if (!mlc_publisher_parse(input, &position) && !mlc_version_parse(input, strlen(input), &version))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TEXT_REPRESENTATION),
				 errmsg("invalid version \"%s\"", input),
				 errdetail("A version has 24 lower-case hex digits."),
				 errhint("Take it from mlcache.last_commit_version(), or leave it out and name the other argument: timeout => '1 min'.")));
	mlc_segment_require();
	mlc_scout_here();
	if (!PG_ARGISNULL(1))
		end = GetCurrentTimestamp() +
			mlc_interval_ms(PG_GETARG_INTERVAL_P(1)) * 1000;
	if (mlc_config_watches_alone())
		PG_RETURN_BOOL(position == InvalidXLogRecPtr || mlc_publisher_await(position, end));
	relay = mlc_segment_my_relay();
	if (relay == NULL)
		require_relay(relay);
	if (position != InvalidXLogRecPtr)
	{
		if (!mlc_publisher_await(position, end))
			PG_RETURN_BOOL(false);

		/* It is 0 if nothing has been committed since the server's start. */
		version.lsn = pg_atomic_read_u64(&relay->want_lsn);
		if (version.lsn == InvalidXLogRecPtr)
			version.lsn = GetFlushRecPtr(NULL);
		version.tli = GetWALInsertionTimeLine();
	}

	pg_atomic_fetch_add_u32(&relay->hurry, 1);
	PG_ENSURE_ERROR_CLEANUP(mlc_delivery_end_hurry, PointerGetDatum(relay));
	{
		mlc_delivery_request(relay, version.lsn);
		mlc_segment_wake(relay);
		ConditionVariablePrepareToSleep(&relay->progress);
		reached = await_version(relay, version, end);
		ConditionVariableCancelSleep();
	}
	PG_END_ENSURE_ERROR_CLEANUP(mlc_delivery_end_hurry, PointerGetDatum(relay));
	mlc_delivery_end_hurry(0, PointerGetDatum(relay));
	PG_RETURN_BOOL(reached);
}

/* mlcache.fault_lock(point): arguments for pg_advisory_lock(int, int). */
Datum
mlc_fault_lock(PG_FUNCTION_ARGS)
{
	Datum		values[2];
	bool		nulls[2] = {false, false};
	uint32		key1,
				key2;

	mlc_fault_lock_key(text_to_cstring(PG_GETARG_TEXT_PP(0)), &key1, &key2);
	values[0] = Int32GetDatum((int32) key1);
	values[1] = Int32GetDatum((int32) key2);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(mlc_result_row(fcinfo), values, nulls)));
}
