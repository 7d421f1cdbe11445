/*-------------------------------------------------------------------------
 *
 * relay/refresh.c
 *	  Reloads derived documents after the relay has invalidated them.
 *
 * The invalidation is what correctness rests on, and it is ordered and
 * acknowledged; a reload only warms.  So it may be dropped: when its target is
 * away, when another reader holds the lease, when the loader fails or takes
 * longer than mlcache.refresh_timeout (a warning a minute), and when more wait
 * than the queue holds.
 *
 * A few keys at a time are taken from the queue.  All servers are asked for
 * leases, the keys are loaded, once for all servers, and filled; nothing waits
 * for an answer, so that a server which gives none holds up no other.  And
 * deliveries come first: with WAL to decode a turn ends after BUDGET, be it in
 * the middle of what was taken.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/fault.h"
#include "base/grow.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/wal.h"
#include "common/hashfn.h"
#include "decode/catalogs.h"
#include "decode/plugin.h"
#include "decode/slot.h"
#include "deliver/dialect.h"
#include "deliver/pipeline.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "read/load.h"
#include "read/rewrite.h"
#include "redis/calls.h"
#include "redis/size.h"
#include "shm/uncached.h"
#include "relay/refresh.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"

#define QUEUE_MAX 65536
#define TAKE_MAX 64				/* keys out of the queue at a time */
#define TAKE_MORE 20			/* ms that they took, up to which more are */
#define TAKE_LESS 100			/* or less, so that leases do not grow old */
#define BUDGET 3				/* ms a turn while WAL waits */
#define ANSWER_WAIT 500			/* ms that others wait for a server */
#define LEASE_MS 5000
#define WARN_PAUSE 60000		/* ms */

typedef struct Wish
{
	uint64		hash;			/* hash key: one wish a key */
	dlist_node	node;			/* of the queue, until it is taken */
	int32		rule;
	uint64		mask;
	bool		replica;		/* of a rule that keeps every row cached */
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
static int	nreplicas = 0;		/* wishes for replicas, taken or not */

/* The end of WAL when replicas were last loaded: any, and by hash of the key. */
static XLogRecPtr last_reload = InvalidXLogRecPtr;
static XLogRecPtr reloads[4096];

/* Out of the queue, and not done with. */
static Wish taken[TAKE_MAX];
static int	ntaken = 0;
static int	nloaded = 0;		/* so many of them are */
static int	take_next = 1;		/* how many to take */
static int64 loading;			/* us that was spent on them */
static TimestampTz asked_at;	/* when leases for them were asked for */

/* What one server says of one of them. */
typedef struct Lease
{
	MlcTarget  *target;			/* NULL: its connection is gone */
	uint64		connection;		/* as the target had it when it was asked */
	int			wish;			/* in taken */
	bool		waiting;		/* for the answer to a question or a fill */
	MlcKeyAnswer answer;		/* only its kind and versions last */
} Lease;

static Lease *leases = NULL;
static int	nleases = 0;
static int	leases_size = 0;
static int	nwaiting = 0;
static TimestampTz sent_at;		/* of the last question or fill */
static bool asking = false;		/* what is waited for is leases */
static uint32 first_number = 0; /* of leases[0], among all there ever were */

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
		return event->suspect && !MLC_FAULT_SKIP("relay-suspect");
	return event->op == MLC_OP_REFRESH || meets_reload(event);
}

/* Nobody else would bring a replica back, so they get more room. */
static bool
is_full_for(const MlcBatchEvent *event)
{
	Size		n = hash_get_num_entries(wishes);

	return n >= QUEUE_MAX &&
		(!event->rule->replicate ||
		 n * (sizeof(Wish) + event->keylen) >= (Size) mlc_relay_work_mem * 1024);
}

/* The targets that a rule goes to, a bit for each number. */
static uint64
targets_of(const MlcRelayRule *rule)
{
	uint64		mask = 0;

	foreach_ptr(MlcTarget, target, mlc_targets)
		mask |= (uint64) mlc_rulebook_names(rule, target->server->name) << target->number;
	return mask;
}

void
mlc_refresh_queue(MlcBatch *batch, bool answered)
{
	for (int i = 0; i < batch->nevents; i++)
	{
		MlcBatchEvent *event = &batch->events[i];
		uint64		hash;
		Wish	   *wish;
		bool		found;

		if (event->dead || !needs_reload(event, answered))
			continue;
		if (wishes == NULL)
		{
			HASHCTL		ctl;

			context = AllocSetContextCreate(TopMemoryContext, "mlcache refresh",
											ALLOCSET_DEFAULT_SIZES);
			memset(&ctl, 0, sizeof(ctl));
			ctl.keysize = sizeof(uint64);
			ctl.entrysize = sizeof(Wish);
			ctl.hcxt = context;
			wishes = hash_create("mlcache refresh", 256, &ctl,
								 HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
		}
		hash = hash_key(event->key, event->keylen);
		if (is_full_for(event) && hash_search(wishes, &hash, HASH_FIND, NULL) == NULL)
		{
			if (event->rule->replicate)
				mlc_uncached_report(event->key, event->keylen,
									"More rows wait to be loaded from their tables than mlcache.relay_work_mem holds.",
									"SELECT mlcache.warm(relation) FROM mlcache.rules WHERE action = 'replicate';");
			continue;
		}
		wish = hash_search(wishes, &hash, HASH_ENTER, &found);
		if (found)
		{
			wish->mask |= targets_of(event->rule);
			if (event->rule->replicate && !wish->replica)
			{
				wish->replica = true;
				nreplicas++;
				dlist_delete(&wish->node);
				dlist_push_tail(&replicas, &wish->node);
			}
			continue;
		}
		wish->rule = event->rule->id;
		wish->mask = targets_of(event->rule);
		wish->replica = event->rule->replicate;
		nreplicas += wish->replica;
		dlist_push_tail(wish->replica ? &replicas : &others, &wish->node);
		wish->keylen = event->keylen;
		wish->key = MemoryContextAlloc(context, event->keylen + 1);
		memcpy(wish->key, event->key, event->keylen + 1);
	}
	tell();
}

int
mlc_refresh_pending(void)
{
	return wishes ? (int) hash_get_num_entries(wishes) + ntaken : 0;
}

/* ---- answers ---- */

static void
stop_waiting(Lease *lease)
{
	nwaiting -= lease->waiting;
	lease->waiting = false;
}

/* Any answer will do, since a reload only warms.  That to a fill reads as no lease. */
static bool
read_answer(MlcTarget *target, MlcReply *reply, void *number)
{
	uint32		at = (uint32) (uintptr_t) number - first_number;

	/* The others may not have waited for it. */
	if (at < (uint32) nleases && leases[at].waiting && leases[at].target == target)
	{
		stop_waiting(&leases[at]);
		leases[at].answer = mlc_call_read_key(reply);
	}
	return true;
}

/* Forgets what was asked over connections that are gone, and their targets may be. */
static void
forget_closed(void)
{
	for (int i = 0; i < nleases; i++)
		if (!list_member_ptr(mlc_targets, leases[i].target) ||
			leases[i].target->connection != leases[i].connection)
		{
			stop_waiting(&leases[i]);
			leases[i].target = NULL;
		}
}

/* Nobody waits for a server that is set aside or late, be it for leases or for fills. */
static void
forgo_late_answers(void)
{
	bool		late = nwaiting > 0 && TimestampDifferenceExceeds(sent_at, GetCurrentTimestamp(), ANSWER_WAIT);

	for (int i = 0; i < nleases; i++)
		if (leases[i].waiting && (late || leases[i].target->aside))
			stop_waiting(&leases[i]);
}

/* ---- questions and fills ---- */

static const char *
token(void)
{
	return psprintf("relay-%d", MyProcPid);
}

static void
send_call(Lease *lease, MlcCall *call)
{
	uintptr_t	number = first_number + (lease - leases);

	call->answer = NULL;
	mlc_pipeline_ask(lease->target, call, read_answer, (void *) number);
	lease->waiting = true;
	nwaiting++;
	sent_at = GetCurrentTimestamp();
}

static Lease *
new_lease(MlcTarget *target, int wish)
{
	Lease	   *lease;

	leases = mlc_grow(context, leases, nleases, &leases_size, sizeof(Lease));
	lease = &leases[nleases++];
	lease->target = target;
	lease->connection = target->connection;
	lease->wish = wish;
	lease->waiting = false;
	lease->answer.kind = MLC_ANSWER_NONE;
	return lease;
}

static void
push(MlcTarget *target)
{
	if (mlc_target_is_live(target) && mlc_conn_unsent(target->conn) > 0 &&
		!mlc_conn_push(target->conn))
		mlc_target_fail(target, mlc_conn_error(target->conn));
}

/* Asks a server for leases of what it is to have. */
static void
ask_target(MlcTarget *target)
{
	if (target->state != MLC_TARGET_ARMED || target->aside)
		return;
	for (int i = 0; i < ntaken; i++)
	{
		Wish	   *wish = &taken[i];

		if ((wish->mask & (UINT64CONST(1) << target->number)) == 0 ||
			!target->dialect->holds(target, wish->key, wish->keylen))
			continue;
		send_call(new_lease(target, i),
				  mlc_call_get(mlc_call_args(wish->key, wish->keylen), token(), LEASE_MS,
							   target->server->ns, false));
	}
	push(target);
}

static void
ask(void)
{
	asking = true;
	asked_at = GetCurrentTimestamp();
	foreach_ptr(MlcTarget, target, mlc_targets)
		ask_target(target);
}

static void
fill(Lease *lease, MlcRule *rule, MlcLoad found, const char *payload,
	 uint32 payloadlen, MlcVersion hi)
{
	Wish	   *wish = &taken[lease->wish];
	bool		absent = found == MLC_LOAD_ABSENT;
	int64		ttl = !absent ? rule->ttl : rule->negative_ttl ? rule->negative_ttl : mlc_negative_ttl;

	mlc_size_sent(lease->target->conn, wish->key, wish->keylen, payloadlen);
	send_call(lease,
			  mlc_call_fill(wish->key, wish->keylen, token(), absent ? NULL : payload,
							payloadlen, ttl, lease->answer.applied, hi, lease->target->server->ns));
}

/* Readers need not wait for a lease that we have no use for. */
static void
give_back(Lease *lease)
{
	Wish	   *wish = &taken[lease->wish];

	if (MLC_FAULT_SKIP("relay-refresh-give-back"))
		return;
	send_call(lease,
			  mlc_call_invalidate(mlc_call_args(wish->key, wish->keylen), lease->target->server->ns,
								  "", NULL));
}

/* ---- loading ---- */

/*
 * Loads with a new snapshot; hi is the insert position read after it.  WAL is
 * flushed up to there: a commit that nobody has flushed may yet be lost in a
 * crash.
 */
static MlcLoad
load(MlcRule *rule, Wish *wish, char **payload, uint32 *payloadlen,
	 MlcVersion *hi)
{
	MlcVersion	version;
	MlcLoad		found;

	MLC_FAULT("relay-before-reload");
	PushActiveSnapshot(GetLatestSnapshot());
	version.lsn = mlc_wal_insert_end();
	version.tli = mlc_decode_timeline(version.lsn);
	*hi = version;
	if (wish->replica)
		last_reload = reloads[wish->hash % lengthof(reloads)] = version.lsn;
	MLC_FAULT("relay-reload");
	found = mlc_load_key(rule, wish->key, wish->keylen, payload, payloadlen);
	PopActiveSnapshot();
	if (found != MLC_LOAD_FOREIGN)
		XLogFlush(version.lsn);
	return found;
}

static void
warn(int32 rule, const char *message)
{
	static TimestampTz last = 0;
	TimestampTz now = GetCurrentTimestamp();

	if (!TimestampDifferenceExceeds(last, now, WARN_PAUSE))
		return;
	last = now;
	ereport(WARNING,
			(errcode(ERRCODE_EXTERNAL_ROUTINE_EXCEPTION),
			 errmsg("mlcache: the loader of rule %d failed", rule),
			 errdetail("%s", message)));
}

/* What goes wrong is the loader's fault: a warning, and FOREIGN. */
static MlcLoad
try_load(Wish *wish, MlcRule *rule, char **payload, uint32 *payloadlen, MlcVersion *hi)
{
	MemoryContext caller = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	volatile MlcLoad found = MLC_LOAD_FOREIGN;

	StartTransactionCommand();
	XactReadOnly = true;		/* a loader has no business to write */
	MemoryContextSwitchTo(caller);
	PG_TRY();
	{
		MlcRule    *current = mlc_rule_by_id(wish->rule);

		if (current)
		{
			MlcRewriteWatch watch;

			*rule = *current;
			enable_timeout_after(STATEMENT_TIMEOUT, mlc_refresh_timeout);
			mlc_rewrite_watch(&watch);
			do
				found = load(rule, wish, payload, payloadlen, hi);
			while (mlc_rewrite_missed(&watch));
			disable_timeout(STATEMENT_TIMEOUT, false);
		}
		CommitTransactionCommand();
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(caller);
		error = CopyErrorData();
		FlushErrorState();
		disable_timeout(STATEMENT_TIMEOUT, false);
		AbortCurrentTransaction();
		MemoryContextSwitchTo(caller);

		/* shutdown and cancel are not the loader's fault */
		if (error->elevel >= FATAL ||
			error->sqlerrcode == ERRCODE_ADMIN_SHUTDOWN)
			ReThrowError(error);
		warn(wish->rule, error->message);
		mlc_uncached_report(wish->key, wish->keylen, mlc_uncached_explain(error), NULL);
		found = MLC_LOAD_FOREIGN;
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller);
	CurrentResourceOwner = owner;
	return found;
}

static bool
has_lease(Lease *lease, int wish)
{
	return lease->wish == wish && lease->answer.kind == MLC_ANSWER_LEASE &&
		lease->target != NULL && !lease->target->aside;
}

/* Loads what was taken at this place, and fills all who have given a lease. */
static void
reload(int at)
{
	char	   *payload = NULL;
	uint32		payloadlen = 0;
	MlcVersion	hi;
	MlcLoad		found;
	MlcRule		rule;
	bool		any = false;

	for (int i = 0; i < nleases && !any; i++)
		any = has_lease(&leases[i], at);
	if (!any)
		return;
	found = try_load(&taken[at], &rule, &payload, &payloadlen, &hi);
	for (int i = 0; i < nleases; i++)
	{
		if (!has_lease(&leases[i], at))
			continue;
		if (found == MLC_LOAD_FOREIGN ||
			!mlc_size_fits(leases[i].target->conn, taken[at].key, taken[at].keylen,
						   payload, payloadlen))
			give_back(&leases[i]);
		else
			fill(&leases[i], &rule, found, payload, payloadlen, hi);
	}
	if (payload)
		pfree(payload);
}

/* ---- a round: take, ask, load, fill ---- */

static void
take(void)
{
	int			n = MLC_FAULT_SKIP("relay-refresh-budget") ? TAKE_MAX : take_next;

	n = Min(n, (int) hash_get_num_entries(wishes));
	for (int i = 0; i < n; i++)
	{
		dlist_head *queue = dlist_is_empty(&replicas) ? &others : &replicas;
		Wish	   *wish = dlist_container(Wish, node, dlist_pop_head_node(queue));

		taken[i] = *wish;
		hash_search(wishes, &wish->hash, HASH_REMOVE, NULL);
	}
	ntaken = n;
	loading = 0;
}

/* Takes leave of those that are loaded. */
static void
drop_loaded(void)
{
	for (int i = 0; i < nloaded; i++)
	{
		nreplicas -= taken[i].replica;
		pfree(taken[i].key);
	}
	ntaken -= nloaded;
	memmove(taken, taken + nloaded, sizeof(Wish) * ntaken);
	nloaded = 0;

	/* answers that are still to come are nobody's */
	first_number += nleases;
	nleases = nwaiting = 0;
	tell();
}

/* As many next time as can be loaded in a moment. */
static void
finish(void)
{
	if (loading < TAKE_MORE * 1000)
		take_next = Min(2 * take_next, TAKE_MAX);
	else if (loading > TAKE_LESS * 1000)
		take_next = Max(take_next / 2, 1);
	drop_loaded();
}

/* May they run out while the next one is loaded?  The first is tried anyway. */
static bool
leases_are_old(void)
{
	int			limit = LEASE_MS - (nloaded > 0 ? mlc_refresh_timeout : 0);

	return TimestampDifferenceExceeds(asked_at, GetCurrentTimestamp(), limit) &&
		!MLC_FAULT_SKIP("relay-refresh-old");
}

/* Loads until all that was taken is, or a turn is over. */
static void
load_some(void)
{
	TimestampTz began = GetCurrentTimestamp();
	TimestampTz now = began;

	mlc_catalogs_forget();
	while (nloaded < ntaken && !leases_are_old())
	{
		reload(nloaded++);
		now = GetCurrentTimestamp();
		if (mlc_slot_has_more() && !MLC_FAULT_SKIP("relay-refresh-budget") &&
			TimestampDifferenceExceeds(began, now, BUDGET))
			break;
	}
	loading += now - began;
	mlc_catalogs_forget();
}

/* A server that is being caught up gives no leases yet, but needs its replicas. */
static bool
awaits_arming(void)
{
	return ntaken == 0 && nreplicas > 0 &&
		!mlc_target_any(MLC_TARGET_ARMED) && mlc_target_any(MLC_TARGET_CATCHUP);
}

bool
mlc_refresh_is_waiting(void)
{
	forget_closed();
	return (nwaiting > 0 && (asking || nloaded == ntaken)) || awaits_arming();
}

void
mlc_refresh_run(void)
{
	forget_closed();
	forgo_late_answers();
	if (ntaken == 0 && mlc_refresh_pending() > 0 && !awaits_arming())
	{
		take();
		ask();
	}
	if (ntaken == 0 || mlc_refresh_is_waiting())
		return;
	asking = false;
	if (nloaded < ntaken)
	{
		load_some();
		foreach_ptr(MlcTarget, target, mlc_targets)
			push(target);
	}
	if (nloaded == ntaken && nwaiting == 0)
		finish();
	else if (nloaded < ntaken && leases_are_old())
	{
		drop_loaded();
		ask();
	}
}
