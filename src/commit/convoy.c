/*-------------------------------------------------------------------------
 *
 * commit/convoy.c
 *	  Strong commits of one moment share their calls to Redis.
 *
 * Commits with the same servers meet in a lane (shm/lanes.c).  Their leader
 * sends all their quarantines in one call, behind one call with the releases
 * that earlier commits have posted.
 *
 * A convoy has only one thing to tell a commit: its keys are marked, on servers
 * that serve, and no near cache holds them.  In every other case the commit goes
 * alone afterwards, so errors, warnings and waits are always its own.
 *
 * A release never overtakes its quarantine, because the marks of a call belong
 * to its leader until he hands them over with the answer.  Those that he cannot
 * hand over he ends himself, on the connection that carried them.  A commit that
 * goes on alone takes a new name first, so that this does not end its new marks.
 *
 * Locks: a lane's.  Must not: throw, palloc or wait outside the quarantine.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "commit/convoy.h"
#include "common/hashfn.h"
#include "redis/server.h"

/*
 * A follower may have to send releases, and would not notice if his idle
 * connection swallowed them.  So it must have answered this recently, in ns.
 */
#define PROVEN_FOR UINT64CONST(1000000000)

/* For so long a session that a convoy has not served goes alone, in ns. */
#define SHY_FOR UINT64CONST(100000000)

static MlcConvoy convoy;
static bool unanswered = false; /* this session leads the convoy */
static MlcLoad releases;
static uint64 refused_at = 0;

static bool
have_same_marks(MlcStrongServer *a, MlcStrongServer *b)
{
	if (a->nkeys != b->nkeys || a->tell != b->tell)
		return false;
	for (int k = 0; k < a->nkeys && a != b; k++)
		if (a->keys[k].key != b->keys[k].key || a->keys[k].payload != b->keys[k].payload)
			return false;
	return true;
}

/* 0 if the commit cannot share calls.  In a cluster a call is for one slot. */
static uint64
route_of(MlcStrongCommit *commit)
{
	uint64		route = 0;

	if (!mlc_group_commit || commit->nservers > MLC_LANES_SERVERS ||
		(commit->start - refused_at < SHY_FOR && !MLC_FAULT_SKIP("convoy-admission")))
		return 0;
	for (int i = 0; i < commit->nservers; i++)
	{
		MlcStrongServer *server = &commit->servers[i];
		MlcLink    *link = server->link;

		if (mlc_link_is_cluster(link) || server->close || server->prefixes != NIL ||
			!have_same_marks(server, &commit->servers[0]) ||
			!mlc_conn_is_open(link->conn) || !mlc_conn_is_current(link->conn) ||
			(commit->start - link->served_at > PROVEN_FOR && !MLC_FAULT_SKIP("convoy-admission")))
			return 0;
		route = hash_combine64(route, link->identity);
		route = hash_combine64(route, mlc_server_node(link->place, link->conn));
	}
	return route;
}

/* The commit's marks, with payloads once it has a version.  False: too large. */
static bool
pack(MlcStrongCommit *commit, MlcLoad *load, Size limit)
{
	MlcStrongServer *server = &commit->servers[0];

	load->len = 0;
	for (int k = 0; k < server->nkeys; k++)
	{
		MlcStrongKey *key = &server->keys[k];
		MlcMark    *mark = (MlcMark *) (load->data + load->len);
		uint32		payloadlen = key->payload && commit->version[0] ? key->payloadlen : 0;

		load->len += MLC_MARK_SIZE(key->len + payloadlen);
		if (load->len > limit)
			return false;
		mark->keylen = key->len;
		mark->payloadlen = payloadlen;
		mark->writes = key->payload != NULL;
		mark->tell = server->tell;
		memcpy(mark->owner, commit->owner, sizeof(mark->owner));
		memcpy(mark->version, commit->version, sizeof(mark->version));
		pg_lltoa(key->ttl, mark->ttl);
		memcpy(mark->data, key->key, key->len);
		if (payloadlen > 0)
			memcpy(mark->data + key->len, key->payload, payloadlen);
	}
	return true;
}

static void
send_releases(MlcStrongCommit *commit)
{
	for (int i = 0; i < commit->nservers && releases.len > 0; i++)
	{
		MlcLink    *link = commit->servers[i].link;

		if (!mlc_conn_is_open(link->conn) || mlc_conn_check_closed(link->conn))
		{
			commit->untidy = true;
			continue;
		}
		mlc_call_release_many(link->conn, link->ns, &releases);
		if (!mlc_link_send_whole(link))
			commit->untidy = true;
	}
}

/* Hands the marks over, and ends those that nobody takes. */
static void
disband(MlcStrongCommit *commit)
{
	mlc_lanes_answer(&convoy);
	unanswered = false;
	releases.len = 0;
	for (int i = 0; i < convoy.n; i++)
	{
		Size		from = i == 0 ? 0 : convoy.ends[i - 1];

		if (convoy.marked[i] || MLC_FAULT_SKIP("convoy-take-back"))
			continue;
		memcpy(releases.data + releases.len, convoy.requests.data + from, convoy.ends[i] - from);
		releases.len += convoy.ends[i] - from;
	}
	send_releases(commit);
}

/* The last reply that is owed, or NULL.  Those before it are to releases. */
static MlcReply *
last_reply(MlcStrongCommit *commit, MlcConn *conn)
{
	for (;;)
	{
		MlcReply   *reply = mlc_conn_reply(conn);

		if (reply == NULL || reply->type == MLC_REPLY_ERROR)
			commit->untidy = true;
		if (reply == NULL || mlc_conn_pending(conn) == 0)
			return reply;
	}
}

static void
lead(MlcStrongCommit *commit)
{
	unanswered = true;
	MLC_FAULT("convoy-before-call");
	for (int i = 0; i < commit->nservers; i++)
	{
		MlcLink    *link = commit->servers[i].link;

		if (releases.len > 0)
			mlc_call_release_many(link->conn, link->ns, &releases);
		mlc_call_quarantine_many(link->conn, link->ns, &convoy.requests);

		/* A failure shows when the answer is taken. */
		(void) mlc_conn_send(link->conn);
	}
	MLC_FAULT("convoy-after-call");
	memset(convoy.marked, true, sizeof(convoy.marked));
	for (int i = 0; i < commit->nservers; i++)
		convoy.directories[i] =
			mlc_call_quarantine_many_answer(last_reply(commit, commit->servers[i].link->conn), &convoy);
	disband(commit);
	commit->shared = convoy.marked[0];
	for (int i = 0; i < commit->nservers && commit->shared; i++)
		commit->servers[i].link->served_at = commit->start;
}

void
mlc_convoy_quarantine(MlcStrongCommit *commit)
{
	uint64		route = route_of(commit);
	MlcLaneRole role;

	if (route == 0 || !pack(commit, &convoy.requests, MLC_LANES_REQUEST))
		return;
	role = mlc_lanes_join(route, &convoy.requests);
	if (role == MLC_LANE_ALONE)
		return;
	if (role == MLC_LANE_LEADER)
	{
		MLC_FAULT("convoy-before-collect");
		mlc_lanes_collect(&convoy, &releases);

		/* A leader of nobody makes the usual call, and stays in the lane. */
		if (convoy.n == 1 && releases.len == 0)
			return;
		lead(commit);
	}
	else
		MLC_FAULT("convoy-followed");
	mlc_convoy_leave(commit);
	for (int i = 0; i < commit->nservers && commit->shared; i++)
		mlc_recall_note_unheld(&commit->servers[i].recall, convoy.directories[i]);
	if (commit->shared)
		return;
	refused_at = commit->start;
	if (!MLC_FAULT_SKIP("convoy-rename"))
		mlc_marks_rename_owner(commit);
}

void
mlc_convoy_leave(MlcStrongCommit *commit)
{
	if (unanswered)
	{
		/* Nobody may ever read what became of the releases that he carried. */
		commit->untidy = true;
		memset(convoy.marked, false, sizeof(convoy.marked));
		disband(commit);
	}
	commit->shared |= mlc_lanes_leave(&convoy, &releases);
	send_releases(commit);
	for (int i = 0; i < commit->nservers && commit->shared; i++)
		commit->servers[i].asked = commit->servers[i].serves = true;
}

bool
mlc_convoy_release(MlcStrongCommit *commit)
{
	uint64		route = commit->untidy ? 0 : route_of(commit);

	/* Only a quarantine that has been answered cannot be overtaken. */
	for (int i = 0; i < commit->nservers; i++)
		if (!commit->servers[i].answered || commit->servers[i].guest)
			return false;
	return route != 0 && pack(commit, &releases, MLC_LANES_LOAD) &&
		mlc_lanes_post(route, &releases);
}
