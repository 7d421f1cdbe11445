/*-------------------------------------------------------------------------
 *
 * delivery/deliver/term.c
 *	  Armings that run out, for servers whose masters replace each other.
 *
 * A master that has been replaced may not know, and goes on answering.  So its
 * arming is a lease (Gray and Cheriton, "Leases", 1989), here called a term: it
 * ends at a deadline that the relay keeps moving.  The relay notes each deadline
 * in shared memory before Redis hears of it.  A new master is not delivered to
 * before the old one has confirmed that it is disarmed or its term is over, and
 * strong commits wait for the same (session/standing.c).
 *
 * Any address may lead to another master one day.  But a term delays delivery after each
 * restart of Redis, so a plain server has one by default only while it has a strong rule.
 *
 * A deadline is a time on the clock of Redis, counted from a reading of that clock
 * that the relay has received.  The two clocks need not agree; they only have to
 * run at about the same rate.
 *
 * Terms are prolonged over a connection of their own, so that they do not queue
 * behind a batch.
 *
 * Locks: that of shm/grants.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/deadline.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/term.h"
#include "miscadmin.h"
#include "redis/calls_state.h"
#include "redis/calls_strong.h"
#include "redis/claim.h"
#include "redis/endpoint.h"
#include "shm/grants.h"
#include "shm/trouble.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

#define RENEWALS 6				/* in one term */
#define LOOK_AGAIN 50			/* ms, while a deposed master may serve */
#define DISMISS_AGAIN 1000		/* ms between attempts to tell it */
#define DISMISS_TIMEOUT 200		/* ms that it is given to answer */

/* Times are those of mlc_clock_ms(). */
struct MlcTerm
{
	MlcGrant   *grant;			/* NULL: it has no term, or no node yet */
	int64		dismiss_at;		/* when a deposed node is told again */
	MemoryContext context;		/* of conn */
	MlcConn    *conn;			/* to prolong it over; NULL: none */
	int64		offset;			/* the clock of Redis is at least so far ahead */
	int64		asked_at;
	int64		retry_at;
};

MlcTerm *
mlc_term_create(void)
{
	return palloc0(sizeof(MlcTerm));
}

void
mlc_term_choose(MlcServer *server, List *rules)
{
	foreach_ptr(MlcRule, rule, rules)
		server->has_strong |= rule->consistency == MLC_STRONG && mlc_rule_names(rule->servers, rule->nservers, server->name);
	if (!mlc_endpoint_is_plain(&server->options) || mlc_server_option(server->settings, "arming_timeout"))
		return;
	if (!server->has_strong || !mlc_deadline_applies("default-term"))
		server->term = 0;
}

static void
hang_up(MlcTarget *target)
{
	if (target->term->conn)
		MemoryContextDelete(target->term->context);
	target->term->conn = NULL;
}

/* ---- from one master to the next ---- */

static void
depose_all(int code, Datum arg)
{
	mlc_grants_depose(NULL);
}

void
mlc_term_depose(MlcTarget *target)
{
	hang_up(target);
	if (target->term->grant)
		mlc_grants_depose(target->term->grant);
	target->term->grant = NULL;
}

/* The target's grant is to be that of the node that its connection is for. */
static void
enter(MlcTarget *target)
{
	static bool registered = false;
	uint64		node = mlc_server_node(target->server->place, target->conn) + target->stat->process;
	bool		plain = mlc_endpoint_is_plain(&target->server->options);

	if (!registered)
		on_shmem_exit(depose_all, (Datum) 0);
	registered = true;
	if (target->term->grant && target->term->grant->node == node)
		return;
	mlc_term_depose(target);
	target->term->dismiss_at = 0;

	/*
	 * Once a plain server's master is deposed, its address leads to the next
	 * one.
	 */
	target->term->grant = mlc_grants_enter(target->server->serverid, node,
										   plain ? NULL : mlc_conn_host(target->conn),
										   mlc_conn_port(target->conn));
}

/* Options that lead to the node of a grant, whatever Sentinel says. */
static MlcRedisOptions
options_for(MlcTarget *target, MlcGrant *grant)
{
	MlcRedisOptions options = target->options;

	options.sentinel = NULL;
	if (grant->host[0] != '\0')
	{
		options.path = NULL;
		options.host = grant->host;
		options.port = grant->port;
	}
	return options;
}

/* In a planned failover the old master answers, which spares everybody the wait. */
static void
dismiss(MlcTarget *target, MlcGrant *deposed)
{
	MlcRedisOptions options = options_for(target, deposed);
	MlcConn    *conn;
	MlcReply   *reply = NULL;

	if (deposed->host[0] == '\0' || MLC_FAULT_SKIP("term-dismiss"))
		return;
	options.connect_timeout = options.timeout = DISMISS_TIMEOUT;
	conn = mlc_conn_create(CurrentMemoryContext, &options);
	if (mlc_conn_open(conn))
		reply = mlc_call_ask(conn, mlc_call_close(target->server->ns, "deposed"));

	/* A replica refuses that call, but would go on answering mlc_peek. */
	if (reply && reply->error == MLC_REDIS_READONLY)
		reply = mlc_call_ask(conn, mlc_call_suspend(target->server->ns, mlc_claim_holder(), NULL, false));
	mlc_conn_close(conn);
	if (reply && reply->type != MLC_REPLY_ERROR)
		mlc_grants_end(deposed);
}

void
mlc_term_dismissed(MlcTarget *target)
{
	if (target->term->grant)
		mlc_grants_end(target->term->grant);
	mlc_term_depose(target);
}

bool
mlc_term_may_connect(MlcTarget *target)
{
	MlcGrant	deposed;

	if (target->server->term == 0)
	{
		mlc_term_depose(target);
		return true;
	}
	foreach_ptr(MlcTarget, other, mlc_targets)
	{
		if (other->server == target->server)
			enter(other);
	}
	if (target->term->grant == NULL)
	{
		mlc_target_fail(target, "Too many Redis masters have the option arming_timeout, counting those of all databases.");
		return false;
	}
	while (mlc_grants_find_deposed(target->server->serverid, &deposed))
	{
		if (mlc_clock_ms() < target->term->dismiss_at)
		{
			mlc_target_put_off(target, LOOK_AGAIN, NULL);
			return false;
		}
		dismiss(target, &deposed);
		target->term->dismiss_at = mlc_clock_ms() + DISMISS_AGAIN;
	}
	return true;
}

bool
mlc_term_may_adopt(MlcTarget *target)
{
	return target->term->grant == NULL || !mlc_grants_is_revoked(target->term->grant);
}

bool
mlc_term_may_arm(MlcTarget *target)
{
	return !target->server->has_strong || !mlc_grants_forgotten_may_serve(target->server->term);
}

void
mlc_term_disarmed(MlcTarget *target)
{
	if (target->term->grant)
		mlc_grants_restore(target->term->grant);
}

/* ---- deadlines ---- */

/* Appends the call that gives a whole term from now.  False: it is revoked. */
static bool
append_prolong(MlcTarget *target, MlcConn *conn)
{
	MlcTerm    *term = target->term;
	int			length = target->server->term;
	int64		deadline = 0;

	term->asked_at = mlc_clock_ms();
	if (length > 0)
	{
		if (!mlc_grants_prolong(term->grant, term->asked_at + mlc_grants_with_drift(length)))
			return false;
		deadline = term->asked_at + term->offset + length;
	}
	mlc_call_append(conn, mlc_call_prolong(target->server->ns, target->frontier->nonce, deadline));
	return true;
}

bool
mlc_term_begin(MlcTarget *target)
{
	if (target->server->term > 0)
	{
		/* without the nonce it only tells the time */
		MlcReply   *reply = mlc_target_call(target, mlc_call_prolong(target->server->ns, "", 0));

		if (reply == NULL)
			return false;
		target->term->offset = reply->integer - mlc_clock_ms();
	}
	hang_up(target);
	if (append_prolong(target, target->conn))
		return mlc_target_good(target, mlc_conn_reply(target->conn), "term of arming");
	mlc_target_put_off(target, 0, NULL);
	return false;
}

bool
mlc_term_is_outdated(MlcTarget *target)
{
	return mlc_target_is_live(target) && (target->server->term > 0) != (target->term->grant != NULL);
}

void
mlc_term_update(MlcTarget *target)
{
	/* A term ends under a new nonce, or a late call could bring it back. */
	if (target->server->term == 0)
		mlc_target_put_off(target, 0, NULL);
	else if (mlc_term_may_connect(target))
		(void) mlc_term_begin(target);
}

/* Takes the answer to the last call, if it is there.  False: failed. */
static bool
take_answer(MlcTarget *target)
{
	MlcTerm    *term = target->term;
	MlcReply   *reply;

	if (!mlc_conn_push(term->conn))
		return false;
	if (!mlc_conn_ready(term->conn))
		return mlc_clock_ms() - term->asked_at < target->options.timeout;
	reply = mlc_conn_reply(term->conn);
	if (reply == NULL || reply->type != MLC_REPLY_INTEGER)
		return false;
	term->offset = mlc_clock_offset(term->offset, reply->integer, term->asked_at);
	return true;
}

/* Goes on as far as it can without waiting.  False: the connection failed. */
static bool
prolong(MlcTarget *target, int64 now)
{
	MlcTerm    *term = target->term;
	MlcConnOpening opening;

	if (term->conn == NULL)
	{
		MlcRedisOptions options = options_for(target, term->grant);

		term->context = AllocSetContextCreate(target->context, "mlcache term",
											  ALLOCSET_SMALL_SIZES);
		term->conn = mlc_conn_create(term->context, &options);
	}
	opening = mlc_conn_open_nowait(term->conn);
	if (opening != MLC_CONN_OPENED)
		return opening == MLC_CONN_OPENING;
	if (mlc_conn_pending(term->conn) > 0 && !take_answer(target))
		return false;
	if (mlc_conn_pending(term->conn) > 0 ||
		now - term->asked_at < target->server->term / RENEWALS)
		return true;
	return !append_prolong(target, term->conn) || mlc_conn_send(term->conn);
}

void
mlc_term_prolong(void)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		int64		now;

		if (!mlc_target_is_live(target))
			hang_up(target);
		if (target->term->grant == NULL || target->state != MLC_TARGET_ARMED ||
			!mlc_conn_is_current(target->conn))
			continue;
		now = mlc_clock_ms();
		if (now < target->term->retry_at || prolong(target, now))
			continue;
		if (now > target->term->grant->until)
			(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_ARMING_RAN_OUT, target->label,
									  psprintf("This Redis serves no hits, because the relay could not confirm within arming_timeout that it still delivers changes. %s",
											   mlc_conn_error(target->term->conn)),
									  "SELECT * FROM mlcache.check_setup();");
		hang_up(target);
		target->term->retry_at = now + target->server->term / RENEWALS;
	}
}
