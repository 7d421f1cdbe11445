/*-------------------------------------------------------------------------
 *
 * refill/reload.c
 *	  Loads the keys that the relay has removed and wants back.
 *
 * All servers are asked for leases, as by any reader, so that a change in between
 * wins.  Then each key is loaded once for all servers, and filled.
 *
 * A key is left to its readers when the loader fails or takes longer than
 * mlcache.refresh_timeout.  The same holds when another has its lease or a server is out
 * of reach, except for replicated rows, which the relay posts again.  It does so too
 * while their table is locked, a barrier stands, or a server is being caught up.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/process.h"
#include "base/subxact.h"
#include "miscadmin.h"
#include "read/fill.h"
#include "read/load.h"
#include "read/rewrite.h"
#include "redis/calls_state.h"
#include "redis/size.h"
#include "refill/reload.h"
#include "refill/round.h"
#include "session/standing.h"
#include "shm/durable.h"
#include "shm/uncached.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"

#define ROUND_TIME 100			/* ms after which no more keys are loaded */
#define ROUND_BYTES (4 * 1024 * 1024)	/* and bytes */
#define ANSWER_WAIT 500			/* ms that others wait for a silent server */
#define CONNECT_WAIT 2000		/* and for a new connection */
#define LEASE_MARGIN 4000		/* ms that a lease outlasts the loader's
								 * timeout */
#define AGAIN_PAUSE 100			/* ms after a round that got no key done */
#define LOCK_WAIT "20ms"		/* before a replicated row is put off */
#define WARN_PAUSE 60000		/* ms */

typedef struct ReloadLease
{
	MlcLink    *node;
	bool		held;
	bool		unarmed;		/* that was the answer */
	bool		asked;			/* a reply is owed */
	MlcVersion	lo;
} ReloadLease;

typedef struct Reload
{
	MlcReloadKey *posted;
	const char *key;
	uint32		keylen;
	List	   *leases;			/* one for each server */
	bool		missed;			/* a lock or a server has left it unsettled */
	bool		tried;
	MlcFillIntent intent;
	MlcLoad		found;
	char	   *payload;
	uint32		payloadlen;
	int64		ttl;
	MlcVersion	hi;
} Reload;

typedef struct ReloadRound
{
	MlcReloads *mailbox;
	Reload	   *reloads;
	List	   *open;			/* MlcLink of each master that is asked */
	List	   *down;			/* and of each that is out of reach */
} ReloadRound;

/*
 * It stays the same, so that a lease which was given back can be taken again at once.  But
 * a fill that was not answered may still arrive, and must not find a later lease.
 */
static char token[NAMEDATALEN];
static bool token_is_spent = true;

/* ---- Redis ---- */

static bool
is_listed(const MlcReloads *mailbox, Oid serverid)
{
	for (int i = 0; i < mailbox->nservers; i++)
		if (mailbox->servers[i] == serverid)
			return true;
	return false;
}

static void
connect_node(void *arg)
{
	MlcLink    *node = arg;

	if (mlc_conn_is_open(node->conn))
		(void) mlc_conn_check_closed(node->conn);
	if (!mlc_standing_open(node) || !mlc_link_drain(node))
		mlc_conn_close(node->conn);
	mlc_process_stop_timer();
}

/* Each master is opened and drained once, before any is asked. */
static bool
open_node(ReloadRound *round, MlcLink *node)
{
	if (node == NULL || list_member_ptr(round->down, node))
		return false;
	if (list_member_ptr(round->open, node))
		return true;
	if (round->mailbox->nservers > 1 || mlc_link_is_cluster(node))
		enable_timeout_after(STATEMENT_TIMEOUT, CONNECT_WAIT);
	if (mlc_subxact_catch(connect_node, node) != NULL)
	{
		mlc_process_stop_timer();
		mlc_link_fail(node);
	}
	if (mlc_conn_is_open(node->conn))
		round->open = lappend(round->open, node);
	else
		round->down = lappend(round->down, node);
	return mlc_conn_is_open(node->conn);
}

static void
find_nodes(ReloadRound *round, Reload *reload)
{
	MlcRule    *rule = mlc_rule_by_id(reload->posted->rule);
	List	   *links = rule ? mlc_link_all(rule->nservers, rule->servers) : NIL;

	foreach_ptr(MlcLink, link, links)
	{
		ReloadLease *lease;

		if (!is_listed(round->mailbox, link->serverid))
			continue;
		lease = palloc0(sizeof(ReloadLease));
		lease->node = mlc_link_node(link, reload->key, reload->keylen);
		if (open_node(round, lease->node))
			reload->leases = lappend(reload->leases, lease);
		else
			reload->missed = true;
	}
}

static void
find_all_nodes(void *arg)
{
	ReloadRound *round = arg;
	MemoryContext context = CurrentMemoryContext;

	StartTransactionCommand();
	MemoryContextSwitchTo(context);
	for (int i = 0; i < round->mailbox->nkeys; i++)
		find_nodes(round, &round->reloads[i]);
	CommitTransactionCommand();
}

static void
ask(ReloadLease *lease, MlcCall *call)
{
	lease->asked = true;
	if (mlc_conn_is_open(lease->node->conn))
		mlc_call_append(lease->node->conn, call);
}

static void
ask_for_lease(Reload *reload, ReloadLease *lease, int ms)
{
	ask(lease, mlc_call_get(mlc_call_args(reload->key, reload->keylen), token, ms, lease->node->ns, false));
}

/* NULL: the connection is closed.  Only a server that is alone gets all of its timeout. */
static MlcReply *
next_reply(ReloadRound *round, MlcLink *node)
{
	int64		deadline = mlc_clock_ms() + ANSWER_WAIT;
	MlcReply   *reply;

	if (!mlc_conn_is_open(node->conn))
		return NULL;
	while (list_length(round->open) > 1 && !mlc_conn_ready(node->conn))
	{
		size_t		unsent = mlc_conn_unsent(node->conn);

		if (!mlc_conn_push(node->conn) || mlc_conn_ready(node->conn))
			break;
		if (mlc_conn_unsent(node->conn) < unsent)
			deadline = mlc_clock_ms() + ANSWER_WAIT;
		if (mlc_clock_ms() >= deadline)
		{
			mlc_link_fail(node);
			return NULL;
		}
		(void) mlc_conn_wait_for(node->conn, ANSWER_WAIT / 10);
		CHECK_FOR_INTERRUPTS();
	}
	reply = mlc_conn_reply(node->conn);
	return mlc_size_was_refused(node->conn, reply) ? NULL : reply;
}

/* The reply to a fill reads as no lease. */
static void
read_reply(ReloadRound *round, Reload *reload, ReloadLease *lease)
{
	MlcReply   *reply = next_reply(round, lease->node);
	MlcKeyAnswer answer;

	lease->asked = lease->held = false;
	if (reply == NULL)
		reload->missed = token_is_spent = true;
	else if (reply->error == MLC_REDIS_MOVED || reply->error == MLC_REDIS_ASK ||
			 reply->error == MLC_REDIS_TRYAGAIN)
	{
		mlc_link_moved(lease->node);
		reload->missed = true;
	}
	else
	{
		answer = mlc_call_read_key(reply);
		lease->held = answer.kind == MLC_ANSWER_LEASE;
		lease->lo = answer.applied;
		lease->unarmed = mlc_call_fits(reply, "[s") && strcmp(reply->elements[0]->str, "unarmed") == 0;
		reload->missed |= answer.kind == MLC_ANSWER_BUSY;
		mlc_link_good(lease->node);
	}
}

/* Sends to all servers before it waits for any. */
static void
exchange(ReloadRound *round)
{
	foreach_ptr(MlcLink, node, round->open)
	{
		if (mlc_conn_is_open(node->conn))
			(void) mlc_conn_send(node->conn);
	}
	for (int i = 0; i < round->mailbox->nkeys; i++)
	{
		foreach_ptr(ReloadLease, lease, round->reloads[i].leases)
		{
			if (lease->asked)
				read_reply(round, &round->reloads[i], lease);
		}
	}
}

/*
 * Behind the barrier of a lock an armed server answers "unarmed", and the relay does not
 * know.  Only its state tells it from a server that may never give us leases.
 */
static void
notice_barrier(ReloadRound *round, MlcLink *node)
{
	List	   *refused = NIL;
	MlcReply   *state;

	for (int i = 0; i < round->mailbox->nkeys; i++)
	{
		foreach_ptr(ReloadLease, lease, round->reloads[i].leases)
		{
			if (lease->node == node && lease->unarmed && round->reloads[i].posted->replica)
				refused = lappend(refused, &round->reloads[i]);
		}
	}
	if (refused == NIL)
		return;
	mlc_call_append(node->conn, mlc_call_state(node->ns));
	state = next_reply(round, node);
	if (state && mlc_call_fits(state, "[ssssi") && !mlc_call_read_state(state)->armed)
		return;
	foreach_ptr(Reload, reload, refused)
		reload->missed = true;
}

/*
 * Readers need not wait for a lease that is of no use.  It is shortened, since a removal
 * could hit an entry that the relay has set since.
 */
static void
fill_or_give_back(Reload *reload, ReloadLease *lease)
{
	MlcConn    *conn = lease->node->conn;

	if (reload->found != MLC_LOAD_FOREIGN &&
		mlc_size_fits(conn, reload->key, reload->keylen, reload->payload, reload->payloadlen))
	{
		mlc_size_sent(conn, reload->key, reload->keylen, reload->payloadlen);
		ask(lease, mlc_call_fill(reload->key, reload->keylen, token, reload->payload, reload->payloadlen,
								 reload->ttl, lease->lo, reload->hi, lease->node->ns));
	}
	else if (!MLC_FAULT_SKIP("reload-give-back"))
		ask_for_lease(reload, lease, 1);
}

/* ---- loading ---- */

static void
load_once(MlcRule *rule, Reload *reload)
{
	reload->payload = NULL;
	reload->payloadlen = 0;
	mlc_extras_intend_fill(&reload->intent);
	reload->hi = mlc_fill_push_snapshot(true);
	MLC_FAULT("reload-snapshot");

	/* Tell a locked table from a slow row, which is not tried again. */
	if (reload->posted->replica)
		(void) set_config_option("lock_timeout", LOCK_WAIT, PGC_SUSET, PGC_S_SESSION,
								 GUC_ACTION_LOCAL, true, 0, false);
	reload->found = mlc_load_key(rule, reload->key, reload->keylen, &reload->intent, &reload->payload, &reload->payloadlen);
	PopActiveSnapshot();
	reload->ttl = mlc_fill_ttl(rule, reload->found == MLC_LOAD_FOUND);
}

static void
load_in_transaction(void *arg)
{
	Reload	   *reload = arg;
	MemoryContext context = CurrentMemoryContext;
	MlcRewriteWatch watch;
	MlcRule    *rule;

	StartTransactionCommand();
	XactReadOnly = true;		/* a loader has no business to write */
	MemoryContextSwitchTo(context);
	MLC_FAULT("reload-leased");

	/* The purge of a rule that was detached may have come before the leases. */
	if ((rule = mlc_rule_read(reload->posted->rule)) != NULL)
	{
		enable_timeout_after(STATEMENT_TIMEOUT, mlc_refresh_timeout);
		mlc_rewrite_watch(&watch);
		do
			load_once(rule, reload);
		while (mlc_rewrite_missed(&watch));
		mlc_process_stop_timer();
	}
	CommitTransactionCommand();
}

static void
warn(int32 rule, const ErrorData *error)
{
	static int64 quiet_until = 0;

	if (mlc_clock_ms() < quiet_until)
		return;
	quiet_until = mlc_clock_ms() + WARN_PAUSE;
	ereport(WARNING,
			(errcode(ERRCODE_EXTERNAL_ROUTINE_EXCEPTION),
			 errmsg("mlcache: the loader of rule %d failed", rule),
			 errdetail("%s", mlc_uncached_explain(error))));
}

static void
load(Reload *reload)
{
	ErrorData  *error = mlc_subxact_try_outside(load_in_transaction, reload);

	if (error == NULL)
		return;
	mlc_process_stop_timer();
	reload->found = MLC_LOAD_FOREIGN;
	if (reload->posted->replica && error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE)
	{
		reload->missed = true;
		return;
	}
	warn(reload->posted->rule, error);
	mlc_uncached_report(reload->key, reload->keylen, mlc_uncached_explain(error), NULL);
}

static bool
is_leased(const Reload *reload)
{
	foreach_ptr(ReloadLease, lease, reload->leases)
	{
		if (lease->held)
			return true;
	}
	return false;
}

/* Outcomes are set beforehand, so that a loader which ends the process blocks no other. */
static void
load_some(ReloadRound *round)
{
	int64		deadline = mlc_clock_ms() + ROUND_TIME;
	Size		bytes = 0;

	for (int i = 0; i < round->mailbox->nkeys && bytes < ROUND_BYTES; i++)
	{
		Reload	   *reload = &round->reloads[i];

		reload->tried = true;
		reload->posted->outcome = reload->posted->replica ? MLC_RELOAD_AGAIN : MLC_RELOAD_DONE;
		if (!is_leased(reload))
			continue;
		load(reload);
		bytes += reload->payloadlen;
		if (mlc_clock_ms() >= deadline)
			break;
	}

	/* A commit that nobody has flushed may yet be lost in a crash. */
	for (int i = 0; i < round->mailbox->nkeys; i++)
		round->reloads[i].hi.lsn = mlc_durable_flush(round->reloads[i].hi.lsn);
}

void
mlc_reload_run(MlcReloads *mailbox)
{
	ReloadRound round = {.mailbox = mailbox};
	ErrorData  *error;
	bool		any_done = false;

	/* An earlier refiller has ended in the middle of these. */
	if (mailbox->keys[0].outcome != MLC_RELOAD_UNTRIED)
		return;
	if (token_is_spent)
		strlcpy(token, mlc_refill_new_token(), sizeof(token));
	token_is_spent = false;
	round.reloads = palloc0(sizeof(Reload) * mailbox->nkeys);
	for (int i = 0; i < mailbox->nkeys; i++)
	{
		round.reloads[i].posted = &mailbox->keys[i];
		round.reloads[i].key = mailbox->texts + mailbox->keys[i].offset;
		round.reloads[i].keylen = strlen(round.reloads[i].key);
		round.reloads[i].found = MLC_LOAD_FOREIGN;
	}
	if ((error = mlc_subxact_try_outside(find_all_nodes, &round)) != NULL)
		ReThrowError(error);
	for (int i = 0; i < mailbox->nkeys; i++)
	{
		foreach_ptr(ReloadLease, lease, round.reloads[i].leases)
			ask_for_lease(&round.reloads[i], lease, mlc_refresh_timeout + LEASE_MARGIN);
	}
	exchange(&round);
	foreach_ptr(MlcLink, node, round.open)
		notice_barrier(&round, node);
	load_some(&round);
	for (int i = 0; i < mailbox->nkeys; i++)
	{
		foreach_ptr(ReloadLease, lease, round.reloads[i].leases)
		{
			if (lease->held)
				fill_or_give_back(&round.reloads[i], lease);
		}
	}
	exchange(&round);
	for (int i = 0; i < mailbox->nkeys; i++)
	{
		/* Its read set is not registered, so the change will not ask for it. */
		if (round.reloads[i].intent.overtaken)
			mailbox->keys[i].outcome = MLC_RELOAD_AGAIN;
		else if (round.reloads[i].tried && !round.reloads[i].missed)
			mailbox->keys[i].outcome = MLC_RELOAD_DONE;
		any_done |= mailbox->keys[i].outcome == MLC_RELOAD_DONE;
	}
	if (!any_done)
		mlc_process_nap(AGAIN_PAUSE);
}
