/*-------------------------------------------------------------------------
 *
 * redis/open.c
 *	  Opens a connection: asks Sentinel for the address if need be, then connects.
 *
 * Each step goes as far as it can without waiting, so that the relay can open many
 * connections at once.
 *
 * Locks: none.  Must not: touch catalogs, need a transaction, or block but in
 * mlc_conn_open() and mlc_conn_open_within().
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <limits.h>

#include "base/clock.h"
#include "redis/connect.h"
#include "redis/open.h"
#include "redis/sentinel.h"
#include "redis/wire.h"
#include "utils/memutils.h"

/* How long opening waits before its timeouts are looked at, in ms. */
#define WAIT_STEP 50

/* Begins to open what is not being opened yet. */
static bool
begin_opening(MlcConn *conn)
{
	if (conn->phase != MLC_PHASE_CLOSED && !conn->dead)
		return true;
	mlc_conn_close(conn);
	conn->error[0] = '\0';
	conn->sqlstate = 0;
	conn->error_kind = MLC_REDIS_NO_ERROR;
	if (conn->options.sentinel != NULL)
	{
		mlc_sentinel_begin(conn);
		return true;
	}
	if (conn->epoch_now != NULL)
		conn->epoch = pg_atomic_read_u64(conn->epoch_now);
	return mlc_connect_begin(conn);
}

MlcConnOpening
mlc_conn_open_nowait(MlcConn *conn)
{
	MemoryContext scratch;
	MemoryContext old;
	bool		ok;

	if (mlc_conn_is_open(conn))
		return MLC_CONN_OPENED;
	scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache login",
									ALLOCSET_SMALL_SIZES);
	old = MemoryContextSwitchTo(scratch);
	ok = begin_opening(conn);
	if (ok && conn->search != NULL)
		ok = mlc_sentinel_go_on(conn);
	if (ok && conn->search == NULL)
		ok = mlc_connect_go_on(conn);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(scratch);
	if (!ok)
	{
		mlc_conn_close(conn);
		return MLC_CONN_FAILED;
	}
	return conn->phase == MLC_PHASE_OPEN ? MLC_CONN_OPENED : MLC_CONN_OPENING;
}

/* Waits a step for what it awaits, but not past ms into the phase. */
static void
wait_opening(MlcConn *conn, int ms)
{
	MlcConn    *waiter = conn->search ? conn->search->conn : conn;
	int			step = mlc_clock_ms_since(conn->since) + WAIT_STEP;

	(void) mlc_wire_wait(waiter, conn->awaits, conn->since, Min(step, ms));
}

bool
mlc_conn_open(MlcConn *conn)
{
	if (mlc_conn_is_open(conn))
		return true;
	PG_TRY();
	{
		while (mlc_conn_open_nowait(conn) == MLC_CONN_OPENING)
			wait_opening(conn, conn->search ? INT_MAX : mlc_connect_timeout(conn));
	}
	PG_CATCH();
	{
		/* half logged in is not open */
		mlc_conn_close(conn);
		PG_RE_THROW();
	}
	PG_END_TRY();
	return conn->phase == MLC_PHASE_OPEN;
}

MlcConnOpening
mlc_conn_open_within(MlcConn *conn, int patience)
{
	MlcConnOpening opening;

	while ((opening = mlc_conn_open_nowait(conn)) == MLC_CONN_OPENING &&
		   mlc_clock_ms_since(conn->since) < patience)
		wait_opening(conn, patience);
	return opening;
}

uint32
mlc_conn_awaits(MlcConn *conn)
{
	return conn->awaits;
}
