/*-------------------------------------------------------------------------
 *
 * commit/strong.c
 *	  What a commit under strong rules does beside WAL: quarantine before,
 *	  release after.
 *
 * Before the commit can become visible, every key of the dirty set gets this
 * transaction's mark, in L1 of this server and on every Redis of its rule: the
 * entry goes, no lease is given, no fill is accepted.  Once the commit is
 * visible (or the transaction aborted) the marks end.  So nobody can hit, or
 * fill with, the old row after the commit, nor the new one before it.  Where
 * the rule says `update`, the release brings the new row for an entry that the
 * quarantine has removed.
 *
 * Marks have no deadline: a slow commit never outlives its own.  One that its
 * owner could not end is swept by the relay, which asks whether the
 * transaction that the owner's name tells is still in progress.  Until then
 * its key is read from the row.
 *
 * The release may neither wait nor fail, since the transaction has ended: its
 * commands are laid out beforehand, and only their version is filled in.  The
 * replies are read by whoever uses the connection next.
 *
 * Commits of one moment share both calls where they can (commit/convoy.c).
 *
 * Locks: L1's, one at a time.  Must not: throw, palloc or wait in a release.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "base/clock.h"
#include "base/fault.h"
#include "commit/concern.h"
#include "commit/convoy.h"
#include "commit/marks.h"
#include "commit/strong.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "redis/calls_across.h"
#include "redis/calls_strong.h"
#include "redis/script.h"
#include "rule/disabled.h"
#include "session/refusal.h"
#include "session/standing.h"
#include "shm/commits.h"
#include "shm/stats.h"
#include "utils/memutils.h"

#define MAX_HOPS 5				/* redirections that a key is followed through */

/* Of the transaction at hand, in TopTransactionContext; NULL: none. */
static MlcStrongCommit *commit = NULL;

/* ---- talking to a server ---- */

static void
want_sweep(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay)
	{
		pg_atomic_fetch_add_u64(&relay->sweeps, 1);
		mlc_segment_wake(relay);
	}
}

static bool
is_good(MlcReply *reply)
{
	return reply->type == MLC_REPLY_INTEGER || reply->type == MLC_REPLY_STATUS;
}

/*
 * Reads what the connection still owes: answers to releases, and to reads
 * that were interrupted.  False: the connection is lost.
 */
static bool
take_old_replies(MlcLink *link, int n)
{
	for (int i = 0; i < n; i++)
	{
		MlcReply   *reply = mlc_conn_reply(link->conn);

		if (reply == NULL)
			return false;
		if (reply->type == MLC_REPLY_ERROR)
			want_sweep();
	}
	return true;
}

/* Notices that Redis has closed the connection, before anything is sent. */
static void
check_idle(MlcLink *link)
{
	bool		owed = mlc_conn_pending(link->conn) > 0;

	if (mlc_conn_check_closed(link->conn) && owed)
		want_sweep();			/* a release may be lost */
}

/* Allocates nothing, so that a release may use it. */
static void
append_call(MlcStrongServer *server, MlcCommand *cmd)
{
	const char *asking = "ASKING";

	if (server->asking)
		mlc_conn_append(server->link->conn, 1, &asking, NULL);
	mlc_command_append(cmd, server->link->conn);
}

/* Sends all calls of this server, without waiting; false: it is away. */
static bool
ask(MlcStrongServer *server)
{
	MlcLink    *link = server->link;

	if (mlc_conn_is_open(link->conn))
		check_idle(link);
	server->used = mlc_link_is_used(link);
	if (!mlc_link_insist(link))
		return false;
	server->asked = true;
	for (int i = 0; i < server->ncalls; i++)
		append_call(server, &server->quarantines[i]);

	/* A failure shows when the answers are taken. */
	(void) mlc_conn_send(link->conn);
	return true;
}

/* A key that is elsewhere, or on its way: see redirect_keys(). */
static void
remember_redirect(MlcStrongServer *server, int k, const MlcReply *answer)
{
	if (server->redirected == NULL)
		server->redirected = palloc0(sizeof(MlcReply *) * server->nkeys);
	server->redirected[k] = answer;
	server->nredirected++;
}

/* Does the reply say that the keys of a whole call are to be marked at another node? */
static bool
is_redirect(const MlcStrongServer *server, const MlcReply *reply)
{
	if (mlc_marks_go_across(server))
		return mlc_call_across_is_misdirected(reply);
	return mlc_cluster_is_redirect(reply) || (mlc_cluster_has_moved(reply) && !server->by_guard);
}

/*
 * Remembers which keys a master has not marked with this call.  Returns its answer
 * for the others, or NULL if it has refused them all.
 */
static MlcReply *
take_redirects(MlcStrongServer *server, int call, MlcReply *reply)
{
	static const MlcReply elsewhere = {.type = MLC_REPLY_ERROR,.error = MLC_REDIS_SCRIPT_NOT_LOCAL,.str = ""};
	int			from = call * mlc_marks_keys_a_call(server);
	int			n = Min(mlc_marks_keys_a_call(server), server->nkeys - from);

	if (n <= 0)
		return reply;			/* it is to the close */
	if (is_redirect(server, reply))
	{
		for (int k = from; k < from + n; k++)
			remember_redirect(server, k, reply);
		return NULL;
	}
	if (reply->type != MLC_REPLY_ARRAY || reply->nelements == 0)
		return reply;
	for (size_t i = 1; i < reply->nelements && !MLC_FAULT_SKIP("strong-elsewhere"); i++)
	{
		int64		number = reply->elements[i]->integer;

		if (number < 1 || number > n)
			return reply;
		remember_redirect(server, from + (int) number - 1, &elsewhere);
	}
	return reply->elements[0];
}

/* NULL, or what is wrong. */
static const char *
take_answers(MlcStrongServer *server, MlcRedisError *kind)
{
	MlcLink    *link = server->link;
	const char *wrong = NULL;

	*kind = MLC_REDIS_NO_ERROR;
	server->serves = true;
	if (!take_old_replies(link, mlc_conn_pending(link->conn) -
						  server->ncalls * (server->asking ? 2 : 1)))
		return mlc_conn_error(link->conn);
	for (int i = 0; i < server->ncalls; i++)
	{
		MlcReply   *reply = mlc_conn_reply(link->conn);

		if (reply && server->asking)
			reply = mlc_conn_reply(link->conn);
		if (reply == NULL)
			return mlc_conn_error(link->conn);
		if (mlc_link_is_cluster(link) && (reply = take_redirects(server, i, reply)) == NULL)
			continue;
		mlc_recall_note(&server->recall, reply);
		server->serves &= reply->type == MLC_REPLY_INTEGER && reply->integer == 1;
		if (is_good(reply) || wrong)
			continue;
		wrong = reply->type == MLC_REPLY_ERROR ? reply->str : "unexpected reply";
		*kind = reply->error;
	}
	return wrong;
}

/* A Redis that has just started empty has no function library yet. */
static const char *
ask_again(MlcStrongServer *server)
{
	char	   *error;
	MlcRedisError kind;

	if (!mlc_script_ensure(server->link->conn, &error))
		return error;
	if (!ask(server))
		return mlc_link_error(server->link);
	return take_answers(server, &kind);
}

static void
report(MlcStrongServer *server, const char *wrong)
{
	int			sqlstate = mlc_conn_is_open(server->link->conn) ?
	ERRCODE_PROTOCOL_VIOLATION : mlc_link_sqlstate(server->link);

	mlc_concern_note(MLC_CONCERN_RELAY);
	if (server->degrade)
		ereport(WARNING,
				(errcode(sqlstate),
				 errmsg("cached copies may be stale for a while"),
				 errdetail("%s", wrong)));
	else
		ereport(ERROR,
				(errcode(sqlstate),
				 errmsg("could not put changed keys under quarantine"),
				 errdetail("%s", wrong),
				 errhint("Under a strong rule, a commit must first invalidate its keys in Redis. To go on without the cache: SELECT mlcache.disable();")));
}

/*
 * Takes the answers of a server.  A connection from earlier that turns out to
 * be lost, or to lead to a replica, is replaced once; to set a mark twice does
 * no harm.  Returns NULL, or what is wrong.
 */
static const char *
await_server(MlcStrongServer *server)
{
	MlcLink    *link = server->link;
	MlcRedisError kind;
	const char *wrong = take_answers(server, &kind);

	if (wrong && server->used &&
		(!mlc_conn_is_open(link->conn) || kind == MLC_REDIS_READONLY))
	{
		/* What was sent may still arrive, even after the release. */
		commit->untidy = true;
		mlc_conn_close(link->conn);
		if (!ask(server))
			return mlc_link_error(link);
		wrong = take_answers(server, &kind);
	}
	if (kind == MLC_REDIS_NO_FUNCTION)
		wrong = ask_again(server);
	if (wrong == NULL)
	{
		mlc_link_good(link);
		link->served_at = server->serves ? commit->start : 0;
	}
	else if (!mlc_conn_is_open(link->conn))
		mlc_link_fail(link);
	for (int i = 0; i < commit->nrules; i++)
		mlc_refusal_quarantined(link->label, commit->rules[i].id, wrong);
	return wrong;
}

/* Reports a failure, unless another master may have taken this one's place. */
static void
fail_server(MlcStrongServer *server, const char *wrong)
{
	static const MlcReply lost = {.type = MLC_REPLY_ERROR,.error = MLC_REDIS_NO_CONNECTION,.str = ""};

	if (mlc_link_is_cluster(server->link) && !mlc_conn_is_open(server->link->conn) &&
		!server->close && server->prefixes == NIL && !server->by_guard)
		for (int k = 0; k < server->nkeys; k++)
			remember_redirect(server, k, &lost);
	else
		report(server, wrong);
}

/* Asks these servers, all at once.  Those of clusters may redirect us. */
static void
ask_servers(int from, int to)
{
	for (int i = from; i < to; i++)
	{
		MlcStrongServer *server = &commit->servers[i];

		server->sent = ask(server);
		if (!server->sent)
			fail_server(server, mlc_link_error(server->link));
	}
}

static void
await_servers(int from, int to)
{
	for (int i = from; i < to; i++)
	{
		MlcStrongServer *server = &commit->servers[i];
		const char *wrong = server->sent ? await_server(server) : NULL;

		if (wrong)
			fail_server(server, wrong);
		else if (server->sent || commit->shared)
		{
			MlcHolding	holder = mlc_standing_holder(server->link);

			server->answered = true;
			server->guest = holder != MLC_HELD_BY_US;
			server->taken = holder == MLC_HELD_BY_OTHER;
			if (!server->serves)
				mlc_standing_outwait_others(server->link);
		}
	}
}

/* ---- clusters whose slots move ---- */

static bool
any_redirected(int from)
{
	for (int i = from; i < commit->nservers; i++)
		if (commit->servers[i].nredirected > 0)
			return true;
	return false;
}

/*
 * Hands a redirected key on to a server of the next hop, which begin at next.
 * Only an ASK for the guard itself allows a mark on the node that imports the
 * slot: any other may concern the entry, while the guard has yet to move.
 */
static void
pass_on(MlcStrongServer *server, int k, int next)
{
	MlcStrongServer *now = NULL;
	MlcStrongKey key = server->keys[k];
	MlcLink    *whole = mlc_link_whole(server->link);
	MlcLink    *node = server->by_guard ? mlc_link_ask(server->link, server->redirected[k]) : NULL;
	bool		asking = node != NULL;
	bool		degrade = server->degrade;

	if (node == NULL)
		node = mlc_link_node(whole, key.key, key.len);
	if (node == NULL)
		node = whole;
	for (int j = next; j < commit->nservers; j++)
		if (commit->servers[j].link == node && commit->servers[j].asking == asking)
			now = &commit->servers[j];
	if (now == NULL)
		now = mlc_marks_new_server(commit, node);
	now->by_guard = true;
	now->asking = asking;
	now->degrade &= degrade;
	key.payload = NULL;			/* its entry may have been on either side */
	mlc_marks_add_key(commit, now, &key);
}

/* Follows what the servers from this one on have redirected, by one hop. */
static void
ask_where_they_are(int from)
{
	int			next = commit->nservers;

	for (int i = from; i < next; i++)
		for (int k = 0; k < commit->servers[i].nkeys && commit->servers[i].redirected; k++)
		{
			const MlcReply *answer = commit->servers[i].redirected[k];

			if (answer && answer->error != MLC_REDIS_ASK)
				mlc_link_moved(commit->servers[i].link);
		}
	for (int i = from; i < next; i++)
		for (int k = 0; k < commit->servers[i].nkeys && commit->servers[i].redirected; k++)
			if (commit->servers[i].redirected[k])
				pass_on(&commit->servers[i], k, next);

	/* One after the other, since two of them may share a connection. */
	for (int i = next; i < commit->nservers; i++)
	{
		mlc_marks_lay_out(commit, &commit->servers[i]);
		ask_servers(i, i + 1);
		await_servers(i, i + 1);
	}

	/* A guard may move on before the release reaches it. */
	commit->untidy = true;
}

/* Closes a master, and removes what it has of the keys.  False: it is away. */
static bool
close_node(MlcLink *node, MlcStrongServer *server)
{
	MlcReply   *reply;

	if (!mlc_link_open(node) || !mlc_link_drain(node))
		return false;
	reply = mlc_call_ask(node->conn, mlc_call_close(node->ns, commit->owner));
	if (reply == NULL || !is_good(reply))
		return false;
	for (int k = 0; k < server->nkeys; k++)
	{
		MlcStrongKey *key = &server->keys[k];

		if (!server->redirected[k])
			continue;
		mlc_command_append(mlc_call_args("ASKING", 6), node->conn);
		mlc_call_append(node->conn, mlc_call_remove(mlc_call_args(key->key, key->len), node->ns, ""));
	}
	while (mlc_conn_pending(node->conn) > 0)
	{
		reply = mlc_conn_reply(node->conn);
		if (reply == NULL || reply->type == MLC_REPLY_ERROR)
			return false;
	}
	return true;
}

/*
 * No node takes the mark of a key, as when a move was set up on one side only.
 * So the masters serve nobody, and the relay arms them again once this commit
 * is over.  Twice, since a key may go from one to the other in between.
 */
static void
close_cluster(MlcStrongServer *server)
{
	MlcLink    *whole = mlc_link_whole(server->link);
	List	   *nodes = mlc_link_nodes(whole);
	ListCell   *lc;

	for (int round = 0; round < 2; round++)
		foreach(lc, nodes)
	{
		MlcLink    *node = lfirst(lc);

		if (close_node(node, server))
			continue;
		if (!mlc_conn_is_open(node->conn))
			mlc_link_fail(node);
		server->link = node;
		report(server, mlc_link_error(server->link));
		return;
	}
}

static void
redirect_keys(void)
{
	int			first = 0;

	for (int hop = 0; hop < MAX_HOPS && any_redirected(first) &&
		 !MLC_FAULT_SKIP("strong-follow"); hop++)
	{
		int			next = commit->nservers;

		ask_where_they_are(first);
		first = next;
	}
	for (int i = first; i < commit->nservers; i++)
		if (commit->servers[i].nredirected > 0 &&
			!MLC_FAULT_SKIP("strong-close-cluster"))
			close_cluster(&commit->servers[i]);
}

/* ---- L1 of this server ---- */

static void
close_l1(MlcStrongRule *rules, int nrules)
{
	int			n = 0;

	for (int i = 0; i < nrules; i++)
		n += rules[i].nkeys;
	commit->closed = palloc_extended(sizeof(uint32) * Max(n, 1), MCXT_ALLOC_HUGE);
	for (int i = 0; i < nrules; i++)
	{
		MlcStrongRule *rule = &rules[i];

		if (rule->all && !commit->closed_all)
			commit->closed_all = mlc_l1_writer_close_all();
		for (int k = 0; k < rule->nkeys && !rule->all; k++)
			mlc_l1_writer_close(rule->keys[k].key, rule->keys[k].len,
								&commit->closed[commit->nclosed++]);
	}
}

static void
open_l1(void)
{
	for (int i = 0; i < commit->nclosed; i++)
		mlc_l1_writer_open(commit->closed[i]);
	if (commit->closed_all)
		mlc_l1_writer_open_all();
}

/* ---- the commit ---- */

void
mlc_strong_quarantine(MlcStrongRule *rules, int nrules, bool prepare)
{
	MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);
	MlcStrongCommit *mine = palloc0(sizeof(MlcStrongCommit));
	MlcRelayShared *relay;
	ListCell   *lc;

	Assert(commit == NULL);
	mine->nrules = nrules;
	mine->rules = rules;
	mlc_marks_name_owner(mine->owner);
	relay = mlc_segment_my_relay();
	if (relay == NULL)
		relay = mlc_segment_relay(MyDatabaseId, true);
	mlc_commits_begin();
	commit = mine;				/* from here on there is something to end */

	/*
	 * Who ends a prepared transaction does not know the rows; and what a
	 * crash may undo must not be cached.
	 */
	mine->writes_through = !prepare &&
		(synchronous_commit != SYNCHRONOUS_COMMIT_OFF ||
		 MLC_FAULT_SKIP("strong-async"));
	if (prepare)
		pg_atomic_fetch_add_u64(&relay->prepared, 1);

	for (int i = 0; i < nrules; i++)
		foreach(lc, mlc_link_all(rules[i].nservers, rules[i].servers))
	{
		if (!mlc_standing_is_stranger(lfirst(lc), rules[i].id))
			mlc_marks_add_rule(commit, lfirst(lc), &rules[i]);
	}
	for (int i = 0; i < commit->nservers; i++)
		mlc_marks_lay_out(commit, &commit->servers[i]);
	MLC_FAULT("strong-before-quarantine");
	close_l1(rules, nrules);
	mine->start = mlc_clock_ns();
	if (!MLC_FAULT_SKIP("strong-quarantine"))
	{
		mlc_convoy_quarantine(commit);
		if (!commit->shared)
			ask_servers(0, commit->nservers);
	}
	MemoryContextSwitchTo(old);
}

void
mlc_strong_await(void)
{
	MemoryContext old;

	if (commit == NULL)
		return;
	old = MemoryContextSwitchTo(TopTransactionContext);
	if (!MLC_FAULT_SKIP("strong-quarantine"))
	{
		await_servers(0, commit->nservers);
		mlc_convoy_leave(commit);
		redirect_keys();
	}
	for (int i = 0; i < commit->nservers; i++)
		mlc_recall_await(commit->servers[i].link->serverid, &commit->servers[i].recall);
	mlc_stats_since(MLC_TIME_QUARANTINE, commit->start);
	MLC_FAULT("strong-after-quarantine");
	MemoryContextSwitchTo(old);
}

/* The release of one server; false: it could not be sent as a whole. */
static bool
release_server(MlcStrongServer *server, bool committed)
{
	MlcConn    *conn = server->link->conn;

	/* A follower has not just heard from his connection. */
	if (!mlc_conn_is_open(conn) || (commit->shared && mlc_conn_check_closed(conn)))
		return false;
	for (int i = 0; i < server->nreleases; i++)
		append_call(server, mlc_marks_release(server, i, committed && !server->guest));
	if ((!committed || server->taken) && server->prefixes != NIL)
		append_call(server, &server->reopen);
	return mlc_link_send_whole(server->link);
}

/* Leaves the rules that were closed to delivery/deliver/reopen.c; false if there are none. */
static bool
want_reopening(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	for (int i = 0; relay && i < commit->nservers; i++)
		if (commit->servers[i].asked && commit->servers[i].prefixes != NIL)
		{
			pg_atomic_fetch_add_u64(&relay->closings, 1);
			return true;
		}
	return false;
}

bool
mlc_strong_release(const MlcVersion *version)
{
	uint64		start;
	bool		released = true;
	bool		posted = false;

	if (commit == NULL)
		return false;
	start = mlc_clock_ns();
	if (version)
	{
		MLC_FAULT("strong-before-release");
		mlc_version_print(*version, commit->version);
		posted = !MLC_FAULT_SKIP("strong-release") && mlc_convoy_release(commit);
	}
	else
		mlc_convoy_leave(commit);
	for (int i = 0; i < commit->nservers && !posted; i++)
	{
		MlcStrongServer *server = &commit->servers[i];

		if (!server->asked || server->close || MLC_FAULT_SKIP("strong-release"))
			released = false;
		if (server->asked && !MLC_FAULT_SKIP("strong-release") &&
			!release_server(server, version != NULL))
		{
			released = false;
			want_sweep();
		}
	}
	if (want_reopening())
		released = false;
	if (commit->untidy)
		want_sweep();
	open_l1();
	mlc_commits_end();
	commit = NULL;
	mlc_stats_since(MLC_TIME_RELEASE, start);
	return released;
}

void
mlc_strong_prepared(void)
{
	if (commit == NULL)
		return;

	/* is_prepared() keeps readers from L1 */
	open_l1();
	(void) want_reopening();
	want_sweep();
	mlc_commits_end();
	commit = NULL;
}
