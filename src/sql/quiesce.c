/*-------------------------------------------------------------------------
 *
 * sql/quiesce.c
 *	  The relay's part of the tests' barrier, which test/lib/quiesce.sql defines.
 *
 * The extension has no SQL object for it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "fmgr.h"
#include "launch/scout.h"
#include "miscadmin.h"
#include "shm/delivery.h"
#include "shm/segment.h"
#include "storage/ipc.h"

#define POLL 2000				/* microseconds */

PG_FUNCTION_INFO_V1(mlc_quiesce);

/* A Redis that knows of this position has answered after the call, so it has not just died. */
static XLogRecPtr
new_position(void)
{
	char		nothing = 0;
	XLogRecPtr	end;

	XLogBeginInsert();
	XLogRegisterData(&nothing, 1);
	end = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
	XLogFlush(end);
	return end;
}

static bool
await_position(MlcRelayShared *relay, XLogRecPtr position, TimestampTz deadline)
{
	mlc_delivery_request(relay, position);
	while (relay->wanted && pg_atomic_read_u64(&relay->quiet_lsn) < position)
	{
		if (GetCurrentTimestamp() > deadline)
			return false;
		pg_atomic_write_u32(&relay->quiescing, MyProcPid);
		mlc_segment_wake(relay);
		pg_usleep(POLL);
		CHECK_FOR_INTERRUPTS();
	}
	return true;
}

static void
end_wait(int code, Datum arg)
{
	MlcRelayShared *relay = (MlcRelayShared *) DatumGetPointer(arg);

	pg_atomic_write_u32(&relay->quiescing, 0);
	mlc_delivery_end_hurry(code, arg);
}

/* Waits until no work is left for the commits so far.  Returns false if the deadline comes first. */
Datum
mlc_quiesce(PG_FUNCTION_ARGS)
{
	MlcRelayShared *relay;
	bool		is_quiet;

	/* Just after a start, the relay may not have been asked for yet. */
	mlc_scout_here();
	relay = mlc_segment_my_relay();
	if (relay == NULL)
		PG_RETURN_BOOL(true);
	pg_atomic_fetch_add_u32(&relay->hurry, 1);
	PG_ENSURE_ERROR_CLEANUP(end_wait, PointerGetDatum(relay));
	{
		is_quiet = await_position(relay, new_position(), PG_GETARG_TIMESTAMPTZ(0));
	}
	PG_END_ENSURE_ERROR_CLEANUP(end_wait, PointerGetDatum(relay));
	end_wait(0, PointerGetDatum(relay));
	PG_RETURN_BOOL(is_quiet);
}
