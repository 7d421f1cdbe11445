/*-------------------------------------------------------------------------
 *
 * redis/endpoint.c
 *	  Which Redis process answers at the address of a server without Sentinel or cluster.
 *
 * A service may replace the master behind one address or name.  New connections then
 * lead to the new master, while old ones stay with the old one, which does not know.
 * Whoever finds another process at an address raises the epoch of that address, and
 * everybody reconnects, as after a failover of Sentinel.  Addresses that share an epoch
 * cost each other a reconnection.
 *
 * Locks: MlcShared.lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/pg_prng.h"
#include "redis/calls_state.h"
#include "redis/endpoint.h"
#include "redis/wire.h"
#include "shm/segment.h"

static uint64
random_process(void)
{
	return pg_prng_uint64_range(&pg_global_prng_state, 1, PG_INT64_MAX);
}

MlcCall *
mlc_endpoint_question(void)
{
	return mlc_call_process((int64) random_process());
}

uint64
mlc_endpoint_answer(const MlcReply *reply)
{
	/* It has never been asked, so it is none that we know. */
	if (reply && reply->error == MLC_REDIS_NO_FUNCTION)
		return random_process();
	return reply && reply->type == MLC_REPLY_STRING ? strtou64(reply->str, NULL, 10) : 0;
}

/* The entry of an address, or else the one that is to make way for it. */
static MlcEndpoint *
find(uint64 address)
{
	MlcEndpoint *oldest = mlc_shared->endpoints;

	for (int i = 0; i < MLC_MAX_ENDPOINTS; i++)
	{
		MlcEndpoint *endpoint = &mlc_shared->endpoints[i];

		if (endpoint->address == address || endpoint->address == 0)
			return endpoint;
		if (endpoint->changed_at < oldest->changed_at)
			oldest = endpoint;
	}
	return oldest;
}

TimestampTz
mlc_endpoint_saw(MlcConn *conn, uint64 process)
{
	TimestampTz now = GetCurrentTimestamp();
	MlcEndpoint *endpoint;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	endpoint = find(conn->address);
	if (endpoint->address != conn->address)
	{
		endpoint->address = conn->address;
		endpoint->process = process;
		endpoint->changed_at = now;
	}
	else if (endpoint->process != process && conn->epoch == pg_atomic_read_u64(conn->epoch_now))
	{
		endpoint->process = process;
		endpoint->changed_at = now;
		conn->epoch = pg_atomic_add_fetch_u64(conn->epoch_now, 1);
	}
	now = endpoint->changed_at;
	LWLockRelease(mlc_shared->lock);
	return now;
}

void
mlc_endpoint_stay(MlcConn *conn)
{
	conn->stays = true;
}

bool
mlc_endpoint_is_replaced(MlcConn *conn, uint64 process)
{
	uint64		epoch = pg_atomic_read_u64(conn->epoch_now);
	MlcEndpoint *endpoint;
	bool		replaced;

	if (likely(epoch == conn->epoch))
		return false;
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	endpoint = find(conn->address);
	replaced = endpoint->address != conn->address || endpoint->process != process;
	LWLockRelease(mlc_shared->lock);
	if (!replaced)
		conn->epoch = epoch;
	return replaced;
}
