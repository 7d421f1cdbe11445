/*-------------------------------------------------------------------------
 *
 * session/standing.c
 *	  What a session must make sure of before it relies on a Redis.
 *
 * That a namespace is armed does not say for whom: a base backup has the namespace
 * of its original.  The relay keeps the answer in shared memory, and a session
 * asks Redis only where that has expired.
 *
 * Marks on a master that serves are enough, since no two serve a key at one time
 * (delivery/deliver/term.c).  If it does not serve, another one may: the one it has replaced,
 * or the one that has replaced it.  Behind one address only the processes tell the
 * two apart (redis/endpoint.c).
 *
 * Locks: that of shm/grants, and MlcShared.lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/process.h"
#include "redis/endpoint.h"
#include "rule/succession.h"
#include "session/standing.h"
#include "shm/delivery.h"
#include "shm/grants.h"

#define LOOK_AGAIN 10			/* ms */
#define DISARM_WAIT 3000		/* ms that the relay is given for an old
								 * master */

MlcHolding
mlc_standing_holder(MlcLink *link)
{
	uint64		place = mlc_link_whole(link)->place;

	if (likely(mlc_claim_is_ours(link->conn, place)) || MLC_FAULT_SKIP("claim-session"))
		return MLC_HELD_BY_US;
	return mlc_link_drain(link) ? mlc_claim_ask(link->conn, place, link->ns) :
		MLC_HELD_BY_NOBODY;
}

/*
 * No relay tells the sessions of a standby that their master was replaced.  But the
 * one that the primary's relay has left is nobody's.
 */
static void
leave_unfed_master(MlcLink *link)
{
	TimestampTz now = GetCurrentTimestamp();

	if (!mlc_conn_is_open(link->conn) || !TimestampDifferenceExceeds(link->checked_at, now, MLC_CLAIM_TRUST))
		return;
	link->checked_at = now;
	if (mlc_link_drain(link) && mlc_claim_ask(link->conn, link->place, link->ns) == MLC_HELD_BY_NOBODY)
		mlc_conn_close(link->conn);
}

/* If the question loses the connection, the caller's own exchange finds out. */
bool
mlc_standing_open(MlcLink *link)
{
	if (link->plain && unlikely(RecoveryInProgress()))
		leave_unfed_master(link);
	return mlc_link_open(link) && mlc_standing_holder(link) != MLC_HELD_BY_OTHER;
}

/* The relay has had the server live, and has applied the commit that made the rule. */
static bool
is_settled(const MlcRule *rule, Oid serverid)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay == NULL)
		return false;
	if (pg_atomic_read_u64(&relay->safe_lsn) == InvalidXLogRecPtr &&
		mlc_delivery_progress(relay, serverid).passed_lsn == InvalidXLogRecPtr)
		return false;
	return rule == NULL || !mlc_succession_is_pending(rule, serverid);
}

bool
mlc_standing_is_stranger(MlcLink *link, int32 id)
{
	MlcRule    *rule = mlc_rule_by_id(id);
	MlcServer  *server;
	MlcClaims  *claims;
	char	   *error;

	if (likely(is_settled(rule, link->serverid)) || MLC_FAULT_SKIP("strong-stranger"))
		return false;
	if (mlc_link_is_whole(link))
		link = mlc_link_node(link, "", 0);
	if (link == NULL || !mlc_link_open(link) || !mlc_link_drain(link) ||
		(server = mlc_server_find(link->serverid)) == NULL)
		return false;
	claims = mlc_claim_list(link->conn, server, &error);
	return claims && mlc_claim_stranger(claims, server, rule ? list_make1(rule->key) : NIL);
}

/* Does the relay deliver to another process than this, or is it about to arm one? */
static bool
relay_feeds_other(MlcRelayShared *relay, Oid serverid, uint64 process)
{
	bool		other = false;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		MlcTargetStat *stat = &relay->targets[i];

		other |= stat->serverid == serverid && stat->process != process &&
			(stat->state == MLC_TARGET_ARMED || stat->state == MLC_TARGET_CATCHUP);
	}
	LWLockRelease(mlc_shared->lock);
	return other;
}

/*
 * Returns the process of a plain server, or 0.  If it is a new one, all sessions leave
 * the old one, and the relay is given time to disarm that.
 */
static uint64
announce_process(MlcLink *link)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	MlcReply   *reply = mlc_link_drain(link) ? mlc_call_ask(link->conn, mlc_endpoint_question()) : NULL;
	uint64		process = reply && reply->type != MLC_REPLY_ERROR ? mlc_endpoint_answer(reply) : 0;
	TimestampTz changed_at;

	if (process == 0)
		return 0;
	changed_at = mlc_endpoint_saw(link->conn, process);
	while (relay && relay_feeds_other(relay, link->serverid, process) &&
		   !TimestampDifferenceExceeds(changed_at, GetCurrentTimestamp(), DISARM_WAIT))
	{
		mlc_segment_wake(relay);
		mlc_process_nap(LOOK_AGAIN);
	}
	return process;
}

void
mlc_standing_outwait_others(MlcLink *link)
{
	MlcLink    *whole = mlc_link_whole(link);
	uint64		node = mlc_server_node(whole->place, link->conn);
	bool		current;

	/* so long the relay may take to hear of this master, too */
	int64		patience = mlc_clock_ms() + whole->term;

	if (MLC_FAULT_SKIP("strong-outwait"))
		return;
	if (link->plain)
		node += announce_process(link);
	if (whole->term == 0)
		return;
	while (mlc_grants_others_serve(whole->serverid, node, mlc_clock_ms() >= patience, &current) > 0 ||
		   mlc_grants_forgotten_may_serve(whole->term))
		mlc_process_nap(LOOK_AGAIN);
	if (!current)
		mlc_link_moved(link);
}
