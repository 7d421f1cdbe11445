/*-------------------------------------------------------------------------
 *
 * shm/reloads.c
 *	  The mailbox in which a relay hands keys to its refiller, to be loaded again.
 *
 * It outlives both processes, so a new refiller goes on with what the last one had.
 *
 * Locks: none.  "posted" says whose it is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "shm/reloads.h"

static MlcReloads *mailboxes = NULL;

void
mlc_reloads_init(void)
{
	static const MlcArea area = {.name = "mlcache reloads",.on_demand = sizeof(MlcReloads) * MLC_MAX_RELAYS,.memory = (void **) &mailboxes};

	mlc_area_want(&area);
}

MlcReloads *
mlc_reloads_of(const MlcRelayShared *relay)
{
	return &mailboxes[relay - mlc_shared->relays];
}

bool
mlc_reloads_are_posted(const MlcRelayShared *relay)
{
	bool		posted = pg_atomic_read_u32(&mlc_reloads_of(relay)->posted);

	pg_memory_barrier();
	return posted;
}

void
mlc_reloads_post(MlcRelayShared *relay)
{
	MlcReloads *mailbox = mlc_reloads_of(relay);
	Latch	   *refiller;

	(void) pg_atomic_fetch_add_u64(&mailbox->posts, 1);
	(void) pg_atomic_exchange_u32(&mailbox->posted, true);
	refiller = *(Latch *volatile *) &mailbox->refiller;

	/* The launcher also looks whenever a refiller has ended. */
	if (refiller)
		SetLatch(refiller);
	else
		mlc_segment_wake_launcher();
}

void
mlc_reloads_return(MlcRelayShared *relay)
{
	(void) pg_atomic_exchange_u32(&mlc_reloads_of(relay)->posted, false);
	mlc_segment_wake(relay);
}
