/*-------------------------------------------------------------------------
 *
 * delivery/relay/refresh.c
 *	  The queue of keys that are to be loaded again after their removal.
 *
 * The removal is what correctness rests on, and a reload only warms.  So the relay
 * runs no loader.  It hands a few keys at a time to the refiller (refill/reload.c),
 * and drops keys when more wait than the queue holds.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/guc.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/wal.h"
#include "common/hashfn.h"
#include "delivery/decode/slot.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/destination.h"
#include "delivery/deliver/incomplete.h"
#include "lib/ilist.h"
#include "delivery/relay/refresh.h"
#include "shm/reloads.h"
#include "shm/uncached.h"
#include "utils/memutils.h"

#define QUEUE_MAX 65536

typedef struct Wish
{
	uint64		hash;			/* hash key: one wish a key */
	dlist_node	node;			/* in a queue, */
	bool		queued;			/* if this is set; it may be posted too */
	bool		postponed;		/* it is in the queue of that name */
	bool		replica;		/* of a rule that keeps every row cached */
	int32		rule;
	uint32		keylen;
	char	   *key;
} Wish;

static MemoryContext context = NULL;
static HTAB *wishes = NULL;

/*
 * First come, first served, so that keys which change all the time keep nobody
 * waiting for ever; and replicas before all others, which readers fill as well.
 */
static dlist_head replicas = DLIST_STATIC_INIT(replicas);
static dlist_head others = DLIST_STATIC_INIT(others);

/* Replicas that were loaded while some live target gave no leases, and wait for that one. */
static dlist_head postponed = DLIST_STATIC_INIT(postponed);
static int	nreplicas = 0;		/* wishes for replicas, posted or not */
static XLogRecPtr wished_after; /* no commit of theirs begins before this */

/* The end of WAL after replicas were last loaded: any, and by hash of the key. */
static XLogRecPtr last_reload = InvalidXLogRecPtr;
static XLogRecPtr reloads[4096];

static Wish *posted[MLC_RELOADS_MAX];
static int	nposted = 0;
static bool posted_to_all = true;	/* no live target was left out */
static int	post_next = 1;		/* how many to post */

/* Tells audits whether a replica that is missing may be on its way. */
static void
tell(void)
{
	pg_atomic_write_u32(&mlc_relay->reloads, nreplicas);
	if (nreplicas == 0)
		pg_atomic_fetch_add_u64(&mlc_relay->reloaded, 1);
}

static uint64
hash_key(const char *key, uint32 keylen)
{
	return hash_bytes_extended((const unsigned char *) key, keylen, 0);
}

static void
note_reload(const Wish *wish, XLogRecPtr end)
{
	if (wish->replica)
		last_reload = reloads[wish->hash % lengthof(reloads)] = end;
}

/*
 * A reload may have seen commits that are yet to be delivered.  Redis cannot
 * tell which is newer and removes the entry, so a replica is loaded once more.
 * A false alarm costs one look at Redis.
 */
static bool
meets_reload(const MlcBatchEvent *event)
{
	return event->op == MLC_OP_REPLICATE && event->version.lsn <= last_reload &&
		event->version.lsn <= reloads[hash_key(event->key, event->keylen) % lengthof(reloads)];
}

static bool
needs_reload(const MlcBatchEvent *event, bool answered)
{
	if (answered)
		return event->suspect;
	return event->op == MLC_OP_REFRESH || meets_reload(event);
}

/* Nobody else would bring a replica back, so they get more room. */
static bool
is_full_for(const MlcBatchEvent *event)
{
	Size		n = hash_get_num_entries(wishes);

	if (MLC_FAULT_SKIP("reload-room"))
		return true;
	return n >= QUEUE_MAX &&
		(!event->rule->replicate ||
		 n * (sizeof(Wish) + event->keylen) >= (Size) mlc_relay_work_mem * 1024);
}

static dlist_head *
queue_of(const Wish *wish)
{
	return wish->replica ? &replicas : &others;
}

static void
enqueue(Wish *wish, dlist_head *queue, bool first)
{
	if (wish->queued)
		dlist_delete(&wish->node);
	if (first)
		dlist_push_head(queue, &wish->node);
	else
		dlist_push_tail(queue, &wish->node);
	wish->queued = true;
	wish->postponed = queue == &postponed;
}

/* A position before the event's commit.  What is delivered again counts as applied already. */
static XLogRecPtr
position_before(const MlcBatchEvent *event)
{
	XLogRecPtr	applied = pg_atomic_read_u64(&mlc_relay->applied_lsn);

	return applied < event->version.lsn ? applied : mlc_slot_confirmed();
}

static void
add_wish(const MlcBatchEvent *event)
{
	uint64		hash = hash_key(event->key, event->keylen);
	bool		found;
	Wish	   *wish = hash_search(wishes, &hash, is_full_for(event) ? HASH_FIND : HASH_ENTER, &found);

	if (wish == NULL)
	{
		if (event->rule->replicate)
			mlc_uncached_report_unloaded(event->key, event->keylen);
		return;
	}
	if (!found)
	{
		wish->queued = wish->replica = false;
		wish->keylen = event->keylen;
		wish->key = MemoryContextAlloc(context, event->keylen + 1);
		memcpy(wish->key, event->key, event->keylen + 1);
	}
	if (event->rule->replicate || !wish->replica)
		wish->rule = event->rule->id;
	if (event->rule->replicate && !wish->replica)
	{
		wish->replica = true;
		if (nreplicas++ == 0)
			wished_after = position_before(event);
	}
	else if (wish->queued && !wish->postponed)
		return;
	enqueue(wish, queue_of(wish), false);
}

void
mlc_refresh_queue(MlcBatch *batch, bool answered)
{
	for (int i = 0; i < batch->nevents && mlc_destinations != NIL; i++)
	{
		if (batch->events[i].dead || !needs_reload(&batch->events[i], answered))
			continue;
		if (wishes == NULL)
		{
			context = AllocSetContextCreate(TopMemoryContext, "mlcache refresh", ALLOCSET_DEFAULT_SIZES);
			wishes = mlc_hash_create(context, "mlcache refresh", 256, sizeof(uint64), sizeof(Wish));
		}
		add_wish(&batch->events[i]);
	}
	tell();
}

XLogRecPtr
mlc_refresh_limit(XLogRecPtr lsn)
{
	if (nreplicas == 0 || mlc_incomplete_all_know_reloads())
		return lsn;
	return Min(lsn, wished_after);
}

/* ---- the mailbox ---- */

/* Next time it gets as many as it can load in a moment. */
static void
take_back(const MlcReloads *mailbox)
{
	XLogRecPtr	end = mlc_wal_insert_end();
	int			tried = 0;

	for (int i = nposted - 1; i >= 0; i--)
	{
		Wish	   *wish = posted[i];

		note_reload(wish, end);
		tried += mailbox->keys[i].outcome != MLC_RELOAD_UNTRIED;
		if (mailbox->keys[i].outcome == MLC_RELOAD_UNTRIED)
			enqueue(wish, queue_of(wish), true);
		else if (mailbox->keys[i].outcome == MLC_RELOAD_AGAIN)
			enqueue(wish, &others, false);
		else if (wish->replica && !wish->queued && !posted_to_all)
			enqueue(wish, &postponed, false);
		if (wish->queued)
			continue;
		nreplicas -= wish->replica;
		pfree(wish->key);
		(void) hash_search(wishes, &wish->hash, HASH_REMOVE, NULL);
	}
	post_next = tried < nposted ? Max(tried, 1) : Min(Max(post_next, 2 * tried), MLC_RELOADS_MAX);
	nposted = 0;
	tell();
}

static bool
all_give_leases(void)
{
	return !mlc_target_any(MLC_TARGET_CATCHUP) && !mlc_aside_any(mlc_targets);
}

static bool
may_resume(void)
{
	return !dlist_is_empty(&postponed) && all_give_leases();
}

static void
list_servers(MlcReloads *mailbox)
{
	mailbox->nservers = 0;
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		bool		answers = false;

		foreach_ptr(MlcTarget, target, destination->targets)
			answers |= target->state == MLC_TARGET_ARMED && !target->aside && !target->guest;
		if (answers)
			mailbox->servers[mailbox->nservers++] = destination->server->serverid;
	}
}

static void
post(MlcReloads *mailbox)
{
	uint32		used = 0;

	while (nposted < post_next && !(dlist_is_empty(&replicas) && dlist_is_empty(&others)))
	{
		Wish	   *wish = dlist_head_element(Wish, node, dlist_is_empty(&replicas) ? &others : &replicas);

		if (used + wish->keylen >= sizeof(mailbox->texts))
			break;
		dlist_delete(&wish->node);
		wish->queued = false;
		note_reload(wish, PG_UINT64_MAX);
		memcpy(mailbox->texts + used, wish->key, wish->keylen + 1);
		mailbox->keys[nposted] = (MlcReloadKey)
		{
			.rule = wish->rule,.offset = used,.replica = wish->replica,.outcome = MLC_RELOAD_UNTRIED
		};
		posted[nposted++] = wish;
		used += wish->keylen + 1;
	}
	mailbox->nkeys = nposted;
	list_servers(mailbox);
	posted_to_all = all_give_leases();
	mlc_reloads_post(mlc_relay);
}

/* A server that is being caught up gives no leases yet, but needs its replicas. */
static bool
has_keys_to_post(void)
{
	return !(dlist_is_empty(&replicas) && dlist_is_empty(&others)) &&
		!(nreplicas > 0 && !mlc_target_any(MLC_TARGET_ARMED) && mlc_target_any(MLC_TARGET_CATCHUP));
}

bool
mlc_refresh_is_due(void)
{
	return (nposted > 0 || has_keys_to_post() || may_resume()) && !mlc_reloads_are_posted(mlc_relay);
}

void
mlc_refresh_run(void)
{
	if (!mlc_refresh_is_due())
		return;
	if (nposted > 0)
		take_back(mlc_reloads_of(mlc_relay));
	while (may_resume())
		enqueue(dlist_head_element(Wish, node, &postponed), &others, false);
	if (has_keys_to_post())
		post(mlc_reloads_of(mlc_relay));
}
