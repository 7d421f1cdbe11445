/*-------------------------------------------------------------------------
 *
 * read/standing.c
 *	  What a session must make sure of before it relies on a Redis.
 *
 * That a namespace is armed does not say for whom: a base backup has the namespace
 * of its original.  The relay keeps the answer in shared memory, and a session
 * asks Redis only where that has expired.
 *
 * Marks on a master that serves are enough, since no two serve a key at one time
 * (deliver/term.c).  If it does not serve, another one may: the one it has replaced,
 * or the one that has replaced it.
 *
 * Locks: that of shm/grants.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "read/standing.h"
#include "shm/grants.h"
#include "storage/latch.h"

#define LOOK_AGAIN 10			/* ms */

MlcHolding
mlc_standing_holder(MlcLink *link)
{
	uint64		place = mlc_link_whole(link)->place;

	if (likely(mlc_claim_is_ours(link->conn, place)) || MLC_FAULT_SKIP("claim-session"))
		return MLC_HELD_BY_US;
	return mlc_link_drain(link) ? mlc_claim_ask(link->conn, place, link->ns) :
		MLC_HELD_BY_NOBODY;
}

/* If the question loses the connection, the caller's own exchange finds out. */
bool
mlc_standing_open(MlcLink *link)
{
	return mlc_link_open(link) && mlc_standing_holder(link) != MLC_HELD_BY_OTHER;
}

void
mlc_standing_outwait_others(MlcLink *link)
{
	MlcLink    *whole = mlc_link_whole(link);
	uint64		node = mlc_server_node(whole->place, link->conn);
	bool		current;

	/* so long the relay may take to hear of this master, too */
	int64		patience = mlc_grants_now() + whole->term;

	if (whole->term == 0 || MLC_FAULT_SKIP("strong-outwait"))
		return;
	while (mlc_grants_others_serve(whole->serverid, node, mlc_grants_now() >= patience,
								   &current) > 0)
	{
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
						 LOOK_AGAIN, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
	}
	if (!current)
		mlc_link_moved(link);
}
