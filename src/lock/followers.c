/*-------------------------------------------------------------------------
 *
 * lock/followers.c
 *	  Makes a session's lock wait for the near caches that follow the stream.
 *
 * A client knows of its own locks, but not of those that its program takes in SQL.  So it
 * tells Redis how far it has read the stream, and serves its copies for a second from
 * then: a read lease.  The lock waits until each has caught up, has stopped serving, or
 * has let its lease run out.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/atomic.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/process.h"
#include "lock/followers.h"
#include "lock/registry.h"
#include "lock/servers.h"
#include "redis/calls_state.h"
#include "session/link.h"
#include "shm/segment.h"

#define LEASE 1000				/* ms, as in lua/stream.lua */
#define POLL_MAX 16				/* ms */

/* False if the server does not tell, which does not fail the lock. */
static bool
await_server(MlcLink *link, int64 until)
{
	int64		time = 0;

	if (link != mlc_servers_own())
		mlc_link_expect_silence(link);
	for (int pause = 1; mlc_clock_ms() <= until; pause = Min(2 * pause, POLL_MAX))
	{
		MlcReply   *reply = mlc_link_open(link) ? mlc_link_call(link, &mlc_call_lagging(link->ns, time)->cmd) : NULL;

		if (reply == NULL || reply->type != MLC_REPLY_INTEGER)
			return false;
		time = reply->integer;
		if (time == 0)
			break;
		mlc_process_nap(pause);
	}
	return true;
}

void
mlc_followers_await(XLogRecPtr lsn)
{
	MlcKeeper  *keeper = mlc_registry_keeper();
	MlcRelayShared *relay = mlc_segment_my_relay();
	XLogRecPtr	passed;
	int64		until;

	if (lsn <= pg_atomic_read_u64(&keeper->followed))
		return;
	passed = relay ? pg_atomic_read_u64(&relay->passed_lsn) : InvalidXLogRecPtr;
	until = mlc_clock_ms() + LEASE;
	foreach_ptr(MlcLink, link, mlc_link_all(0, NULL))
	{
		/* Clients keep no near cache beside a cluster. */
		if (link->streams && !mlc_link_is_cluster(link) && !await_server(link, until))
			passed = InvalidXLogRecPtr;
	}
	mlc_atomic_raise(&keeper->followed, passed);
}
