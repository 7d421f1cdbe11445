/*-------------------------------------------------------------------------
 *
 * lock/remote.c
 *	  Locks as Redis has them: the calls of lua/lock.lua.
 *
 * Each call goes to the lock server, whose answer counts, and to the others
 * (lock/servers.c), which can only say that a program has the lock there.  The connections
 * are those that reads use.  A server that lacks the function library is given it.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/list.h"
#include "base/strings.h"
#include "lock/owner.h"
#include "lock/remote.h"
#include "lock/servers.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "redis/calls_lock.h"
#include "redis/cluster.h"
#include "redis/script.h"
#include "redis/switchover.h"
#include "shm/delivery.h"
#include "utils/memutils.h"

#define TRIES 3					/* the locks may be with another master, and
								 * that may lack the library */

/* What the keeper knows of the speed of a server that gets copies. */
typedef struct LockPace
{
	Oid			serverid;
	int			trip;			/* ms that its last answer took; 0: none came */
	int64		asked_at;		/* mlc_clock_us() of the oldest call that it
								 * has yet to answer */
} LockPace;

/* Where this session's wait was entered. */
static List *waiting_links = NIL;
static char waiting_ns[2 * NAMEDATALEN];

/* The last failure of a live server other than the lock server. */
static int	failure_code;
static char failure_detail[NAMEDATALEN + MLC_ERROR_LEN];

/* ---------- calls ---------- */

/* The replies to the calls, or NIL if the connection fails or the patience ends.  pace may be NULL. */
static List *
send_once(MlcLink *link, List *calls, int patience, LockPace *pace)
{
	int64		start = pace ? mlc_clock_us() : 0;
	List	   *replies = NIL;

	if (pace)
	{
		pace->trip = 0;
		if (mlc_conn_pending(link->conn) == 0)
			pace->asked_at = start;
	}
	foreach_ptr(MlcCall, call, calls)
		mlc_command_append(&call->cmd, link->conn);

	/* Replies to earlier commands may still be on their way. */
	for (int left = Max(mlc_conn_pending(link->conn), list_length(calls)); left > 0; left--)
	{
		MlcReply   *reply = mlc_link_reply_within(link, patience);

		if (reply == NULL)
			return NIL;
		if (left <= list_length(calls))
			replies = lappend(replies, reply);
		else if (pace)
		{
			/* A late reply shows that the server is slow, and not silent. */
			int			late = mlc_clock_ms_since(pace->asked_at);

			patience = Max(patience, late);
		}
	}
	if (pace)
		pace->trip = mlc_clock_ms_since(start);
	return replies;
}

/* Removes the cause of an error among the replies.  True: the calls are worth repeating. */
static bool
recover(MlcLink *link, List *replies)
{
	foreach_ptr(MlcReply, reply, replies)
	{
		char	   *error;

		/* A call without a key is not redirected by a demoted master. */
		bool		is_demoted = mlc_link_is_cluster(link) && reply->error == MLC_REDIS_READONLY;

		if (is_demoted || mlc_cluster_is_redirect(reply) || mlc_cluster_has_moved(reply))
		{
			mlc_link_moved(link);
			return true;
		}
		if (reply->error != MLC_REDIS_NO_FUNCTION)
			continue;
		if (mlc_script_ensure(link->conn, &error))
			return true;
		reply->str = error;
		return false;
	}

	/* A demoted master answers, and ends the connection by that. */
	return !mlc_conn_is_open(link->conn);
}

/* NULL for the lock server and in a session, which wait for the server's whole timeout. */
static LockPace *
find_pace(const MlcLockServers *servers, MlcLink *link)
{
	static List *paces = NIL;
	LockPace   *pace;
	MemoryContext old;

	if (link == servers->own || MyBackendType != B_BG_WORKER || mlc_registry_keeper()->pid != MyProcPid)
		return NULL;
	foreach_ptr(LockPace, known, paces)
	{
		if (known->serverid == link->serverid)
			return known;
	}
	old = MemoryContextSwitchTo(TopMemoryContext);
	pace = palloc0(sizeof(LockPace));
	pace->serverid = link->serverid;
	paces = lappend(paces, pace);
	MemoryContextSwitchTo(old);
	return pace;
}

/*
 * The keeper must not spend on a silent server the time in which it has to renew locks.  But it
 * must wait for a distant one, or one short lock would cost all others their copies.  In ms.
 */
static int
patience_with(const MlcLockServers *servers, const LockPace *pace)
{
	int			spare = (int) (mlc_registry_shortest_ttl() / 8 / list_length(servers->others)) + 1;

	return Max(spare, pace->trip + pace->trip / 2);
}

/* May replies that the keeper has stopped waiting for still come over this connection? */
static bool
may_answer_late(MlcLink *link, const LockPace *pace)
{
	return pace && mlc_conn_is_open(link->conn) && mlc_clock_ms_since(pace->asked_at) < mlc_link_whole(link)->timeout;
}

/*
 * Sends calls that may safely arrive twice, in one pipeline.
 * Returns their replies, or NIL if the server is out of reach.
 */
static List *
exchange(const MlcLockServers *servers, MlcLink *link, List *calls)
{
	LockPace   *pace = find_pace(servers, link);
	int			patience = pace ? Min(patience_with(servers, pace), servers->patience) : servers->patience;
	List	   *replies = NIL;

	mlc_switchover_check(link->conn);
	for (int tries = 0; tries < TRIES && calls != NIL; tries++)
	{
		bool		was_used = mlc_link_is_used(link);
		bool		open = mlc_link_insist_within(link, patience);

		replies = open ? send_once(link, calls, patience, pace) : NIL;
		if (replies != NIL)
		{
			mlc_link_good(link);
			if (!recover(link, replies))
				break;
		}
		else if (may_answer_late(link, pace))
			break;
		else
		{
			if (open)
				mlc_link_fail(link);

			/*
			 * An old connection may have been lost unnoticed, and a master
			 * replaced.
			 */
			if (tries > 0 || !((open && was_used) || mlc_link_is_cluster(link)))
				break;
			mlc_link_moved(link);
		}
		link = mlc_servers_node(link, servers->ns);
	}
	return replies;
}

/* The lock server comes last, so that a wait for another takes nothing of a lock's ttl there. */
static List *
all_links(const MlcLockServers *servers)
{
	return lappend(list_copy(servers->others), servers->own);
}

static MlcLockServers
need_servers(void)
{
	MlcLockServers servers = mlc_servers_find();

	if (servers.own == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("locks need a Redis server"),
				 errdetail("Locks are kept in Redis, so that they also exclude programs outside PostgreSQL."),
				 errhint("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url 'redis://...');")));
	return servers;
}

char *
mlc_remote_namespace(void)
{
	return pstrdup(need_servers().ns);
}

void
mlc_remote_need(MlcLink *link, const MlcReply *reply)
{
	if (reply == NULL)
		ereport(ERROR,
				(errcode(mlc_link_sqlstate(link)),
				 errmsg("could not ask Redis for a lock"),
				 errdetail("%s.", mlc_link_error(link))));
	if (reply->type == MLC_REPLY_ERROR)
		ereport(ERROR,
				(errcode(ERRCODE_SYSTEM_ERROR),
				 errmsg("Redis refused a lock function"),
				 errdetail("%s", reply->str)));
}

static void
wrong_reply(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_PROTOCOL_VIOLATION),
			 errmsg("unexpected reply from a lock function in Redis")));
}

static void
note_failure(MlcLink *link, const MlcReply *reply)
{
	failure_code = reply ? ERRCODE_SYSTEM_ERROR : mlc_link_sqlstate(link);
	snprintf(failure_detail, sizeof(failure_detail), "Server \"%s\": %s", link->label,
			 reply == NULL ? mlc_link_error(link) : reply->type == MLC_REPLY_ERROR ? reply->str : "unexpected answer");
}

void
mlc_remote_need_answer(MlcRemoteAnswer answer)
{
	if (answer == MLC_REMOTE_UNKNOWN)
		ereport(ERROR,
				(errcode(failure_code),
				 errmsg("could not ask every Redis server whether another client holds the lock"),
				 errdetail("%s.", failure_detail),
				 errhint("Try again, or SELECT * FROM mlcache.health();")));
	if (answer == MLC_REMOTE_MOVING)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("the hash slot of the locks is moving to another master of the Redis Cluster"),
				 errhint("Try again. If the migration was interrupted, finish it with redis-cli --cluster fix.")));
}

/* Has the lock server refused the last call because the locks are on their way to another master? */
static bool
is_moving(const MlcLockServers *servers, MlcLink *link, List *replies)
{
	return replies != NIL && mlc_cluster_is_redirect(llast(replies)) && link == servers->own && mlc_link_is_cluster(link);
}

/* The answer to the last call.  Without one, the lock server raises an error, and another gives NULL. */
static MlcReply *
last_answer(const MlcLockServers *servers, MlcLink *link, List *replies, const char *shape)
{
	MlcReply   *reply = replies != NIL ? llast(replies) : NULL;

	if (reply && mlc_call_fits(reply, shape))
		return reply;
	if (is_moving(servers, link, replies))
		mlc_remote_need_answer(MLC_REMOTE_MOVING);
	if (link == servers->own)
	{
		mlc_remote_need(link, reply);
		wrong_reply();
	}
	note_failure(link, reply);
	return NULL;
}

/* ---------- taking a lock ---------- */

static const char *
mode_of(bool shared)
{
	return shared ? "S" : "X";
}

/* Redis must know which locks of a waiter have ended, or it would find cycles through them. */
static List *
releases_before_wait(const char *ns)
{
	List	   *calls = NIL;

	foreach_ptr(MlcLockErrand, errand, mlc_registry_ended(false))
		calls = lappend(calls, mlc_call_unlock(ns, errand->name, errand->owner, errand->serial));
	return calls;
}

static void
note_wait(MlcLink *link, const char *ns)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	waiting_links = list_append_unique_ptr(waiting_links, link);
	strlcpy(waiting_ns, ns, sizeof(waiting_ns));
	MemoryContextSwitchTo(old);
}

static MlcRemoteAnswer
read_answer(MlcReply *reply)
{
	const char *word = reply->elements[0]->str;

	if (strcmp(word, "ok") == 0)
	{
		/* Shared memory has forgotten the programs from before a restart. */
		if (reply->nelements > 1)
			mlc_registry_keeper()->has_programs = true;
		return MLC_REMOTE_OK;
	}
	if (strcmp(word, "deadlock") == 0 && mlc_call_fits(reply, "[ss"))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_DEADLOCK_DETECTED),
				 errmsg("deadlock detected"),
				 errdetail("%s", reply->elements[1]->str),
				 errhint("An owner whose name begins with \"pg-\" is a PostgreSQL session, and the first number in that name is its process ID. Take locks in the same order everywhere.")));
	if (strcmp(word, "busy") != 0)
		wrong_reply();
	return reply->nelements > 2 ? MLC_REMOTE_STEP_BACK : MLC_REMOTE_BUSY;
}

/* Another server has been silent, or has answered a request with an error. */
static MlcRemoteAnswer
answer_after_failure(const MlcLockServers *servers, MlcLink *link, MlcLockCell *cell, bool was_silent)
{
	/* A Redis that is full still takes a copy. */
	MlcCall    *copy = mlc_call_lock_copy(servers->ns, cell->name, cell->owner, mode_of(cell->shared), cell->ttl + MLC_LOCK_COPY_GRACE, cell->serial);
	MlcReply   *reply = was_silent ? NULL : last_answer(servers, link, exchange(servers, link, list_make1(copy)), "i");

	if (reply)
		return reply->integer == 1 ? MLC_REMOTE_OK : MLC_REMOTE_BUSY;

	/*
	 * It may have given the lock to a program, unless the relay finds it
	 * down.
	 */
	return mlc_servers_is_live(link->serverid) ? MLC_REMOTE_UNKNOWN : MLC_REMOTE_OK;
}

MlcRemoteAnswer
mlc_remote_lock(MlcLockCell *cell, int64 wait)
{
	static Oid	last_server = InvalidOid;
	MlcLockServers servers = need_servers();
	List	   *releases = wait > 0 ? releases_before_wait(servers.ns) : NIL;
	uint64		former = pg_atomic_read_u64(&cell->deadline);

	pg_atomic_write_u64(&cell->copied_until,
						TimestampTzPlusMilliseconds(GetCurrentTimestamp(), cell->ttl + MLC_LOCK_COPY_GRACE));
	cell->serverid = servers.own->serverid;
	if (unlikely(cell->serverid != last_server))
		mlc_registry_keeper()->serverid = last_server = cell->serverid;
	foreach_ptr(MlcLink, link, all_links(&servers))
	{
		int64		ttl = cell->ttl + (link == servers.own ? 0 : MLC_LOCK_COPY_GRACE);
		MlcCall    *call = mlc_call_lock(servers.ns, cell->name, cell->owner, mode_of(cell->shared), ttl, wait, cell->serial);
		List	   *replies;
		MlcReply   *reply;
		MlcRemoteAnswer answer;

		if (wait > 0)
			note_wait(link, servers.ns);
		pg_atomic_write_u64(&cell->deadline, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), cell->ttl));
		replies = exchange(&servers, link, lappend(list_copy(releases), call));

		/*
		 * The deadline stays, since a try whose reply was lost may have got
		 * the lock.
		 */
		if (is_moving(&servers, link, replies))
			return MLC_REMOTE_MOVING;
		reply = last_answer(&servers, link, replies, "[s");
		answer = reply ? read_answer(reply) : answer_after_failure(&servers, link, cell, replies == NIL);
		if (answer != MLC_REMOTE_OK)
		{
			if (servers.others == NIL)
				pg_atomic_write_u64(&cell->deadline, former);
			return answer;
		}
		waiting_links = list_delete_ptr(waiting_links, link);
	}
	return MLC_REMOTE_OK;
}

MlcRemoteAnswer
mlc_remote_wait(MlcLockCell *cell, int64 wait)
{
	MlcLockServers servers = need_servers();
	List	   *calls = lappend(releases_before_wait(servers.ns),
								mlc_call_lock_wait(servers.ns, cell->name, cell->owner, mode_of(cell->shared), wait));

	foreach_ptr(MlcLink, link, all_links(&servers))
	{
		List	   *replies;
		MlcReply   *reply;

		note_wait(link, servers.ns);
		replies = exchange(&servers, link, calls);
		if (is_moving(&servers, link, replies))
			return MLC_REMOTE_MOVING;
		reply = last_answer(&servers, link, replies, "[s");
		if (reply)
			(void) read_answer(reply);
	}
	return MLC_REMOTE_OK;
}

void
mlc_remote_forget_wait(const char *owner, bool await)
{
	while (waiting_links != NIL)
	{
		MlcLink    *link = llast(waiting_links);

		waiting_links = list_delete_last(waiting_links);
		if (link->conn == NULL || !mlc_conn_is_open(link->conn))
			continue;
		mlc_call_append(link->conn, mlc_call_lock_nowait(waiting_ns, owner));
		if (mlc_conn_push(link->conn) && await)
			(void) mlc_link_drain(link);
	}
}

/* ---------- renewing and releasing ---------- */

static MlcCall *
call_for(const MlcLockErrand *errand, const char *ns, bool own)
{
	if (errand->ttl == 0)
		return mlc_call_unlock(ns, errand->name, errand->owner, errand->serial);
	if (own)
		return mlc_call_renew(ns, errand->name, errand->owner, errand->ttl, errand->serial);
	return mlc_call_lock_copy(ns, errand->name, errand->owner, mode_of(errand->shared),
							  errand->ttl + MLC_LOCK_COPY_GRACE, errand->serial);
}

/* Takes the errands to one server, and returns its replies. */
static List *
run_at(const MlcLockServers *servers, MlcLink *link, MlcLockErrand *errands, int n)
{
	bool		own = link == servers->own;
	List	   *sent = NIL;
	List	   *calls = NIL;
	List	   *replies;

	for (MlcLockErrand *errand = errands; errand < errands + n; errand++)
	{
		if (errand->ttl > 0 && errand->answer == 0)
			continue;
		sent = lappend(sent, errand);
		calls = lappend(calls, call_for(errand, servers->ns, own));
	}
	replies = exchange(servers, link, calls);
	for (int i = 0; i < list_length(sent); i++)
	{
		MlcLockErrand *errand = list_nth(sent, i);
		MlcReply   *reply = replies != NIL ? list_nth(replies, i) : NULL;
		bool		failed = reply == NULL || reply->type != MLC_REPLY_INTEGER;

		if (failed && !own)
		{
			errand->missed |= mlc_servers_catching_up(link->serverid);
			errand->lacks_copy |= mlc_delivery_is_armed(link->serverid);
		}
		if (failed || errand->answer == 0)
			continue;
		if (own || (errand->ttl > 0 && reply->integer == 0))
			errand->answer = reply->integer == 1;
	}
	return replies;
}

/* Returns the replies of the lock server. */
static List *
run(const MlcLockServers *servers, MlcLockErrand *errands, int n)
{
	List	   *replies;

	/* A lock ends with its server's term as the lock server. */
	for (int i = 0; i < n; i++)
		if (servers->own == NULL || (errands[i].cell && errands[i].serverid != servers->own->serverid))
			errands[i].answer = 0;
	if (servers->own == NULL)
		return NIL;
	replies = run_at(servers, servers->own, errands, n);
	foreach_ptr(MlcLink, link, servers->others)
		(void) run_at(servers, link, errands, n);
	return replies;
}

void
mlc_remote_run(MlcLockErrand *errands, int n)
{
	mlc_remote_run_within(errands, n, INT_MAX);
}

void
mlc_remote_run_within(MlcLockErrand *errands, int n, int patience)
{
	MlcLockServers servers = mlc_servers_find();

	servers.patience = patience;
	(void) run(&servers, errands, n);
}

bool
mlc_remote_tell(MlcLockCell *cell, int64 ttl)
{
	MlcLockServers servers = mlc_servers_find();
	TimestampTz sent = GetCurrentTimestamp();
	MlcLockErrand errand;
	List	   *replies;

	mlc_registry_errand(cell, ttl, &errand);
	replies = run(&servers, &errand, 1);
	errand.lacks_copy |= errand.missed != 0;
	if (ttl > 0 && errand.answer > 0)
		(void) mlc_registry_note_copies(&errand, sent);
	if (errand.answer < 0)
		(void) last_answer(&servers, servers.own, replies, "i");
	if (ttl == 0 && !errand.lacks_copy)
		pg_atomic_write_u64(&cell->deadline, 0);
	return errand.answer > 0;
}

bool
mlc_remote_provide(void)
{
	static bool failed = false;
	MlcLockServers servers = mlc_servers_find();
	MlcLink    *link = servers.own;
	char	   *error;

	if (link == NULL)
		return false;
	mlc_link_moved(link);		/* nothing else would tell of a new master */
	link = mlc_servers_node(link, servers.ns);
	if (mlc_conn_is_open(link->conn))
		(void) mlc_conn_check_closed(link->conn);
	if (!mlc_link_insist(link))
		return true;
	if (mlc_script_ensure(link->conn, &error))
	{
		mlc_link_good(link);
		failed = false;
		if (mlc_call_ask(link->conn, mlc_call_lock_sweep(servers.ns)) == NULL)
			mlc_link_fail(link);
	}
	else if (!failed)
	{
		ereport(LOG,
				(errmsg("mlcache: Redis may lack the lock functions: %s", error)));
		failed = true;
	}
	return true;
}

/* ---------- who holds what ---------- */

/* Appends the names that are held in one server.  False: it did not answer. */
static bool
add_names(const MlcLockServers *servers, MlcLink *link, List **names)
{
	List	   *replies = exchange(servers, link, list_make1(mlc_call_locked(servers->ns)));
	MlcReply   *reply = replies != NIL ? linitial(replies) : NULL;

	if (reply == NULL || !mlc_call_fits(reply, "S"))
		return false;
	for (size_t i = 0; i < reply->nelements; i++)
		if (pg_verifymbstr(reply->elements[i]->str, (int) reply->elements[i]->len, true))
			*names = lappend(*names, reply->elements[i]->str);
	return true;
}

bool
mlc_remote_names(List **names)
{
	MlcLockServers servers = mlc_servers_find();

	*names = NIL;
	foreach_ptr(MlcLink, link, servers.others)
		(void) add_names(&servers, link, names);
	return servers.own && add_names(&servers, servers.own, names);
}

/* Adds the sessions in a hash of holders, which lua/lock.lua describes. */
static List *
add_sessions(List *errands, const char *name, const MlcReply *hash)
{
	for (size_t i = 0; hash->type == MLC_REPLY_ARRAY && i + 1 < hash->nelements; i += 2)
	{
		MlcReply   *owner = hash->elements[i];
		MlcReply   *holder = hash->elements[i + 1];
		MlcLockErrand *errand;
		long long	serial;

		/* Only sessions have a serial. */
		if (owner->type != MLC_REPLY_STRING || holder->type != MLC_REPLY_STRING ||
			sscanf(holder->str, "%*c|%*[0-9]|%18lld", &serial) != 1)
			continue;
		errand = palloc0(sizeof(MlcLockErrand));
		strlcpy(errand->name, name, sizeof(errand->name));
		strlcpy(errand->owner, owner->str, sizeof(errand->owner));
		errand->serial = serial;
		errand->answer = -1;
		errands = lappend(errands, errand);
	}
	return errands;
}

static bool
scan_at(const MlcLockServers *servers, MlcLink *link, List **errands)
{
	List	   *held = NIL;
	List	   *names = NIL;
	List	   *calls = NIL;
	List	   *hashes;

	if (!add_names(servers, link, &held))
		return false;

	/* A name comes once for each of its holders. */
	mlc_strings_sort(held);
	foreach_ptr(char, name, held)
	{
		MlcCall    *call;

		if (names != NIL && strcmp(llast(names), name) == 0)
			continue;
		call = mlc_call_simple("S", "HGETALL", psprintf("mlc:lock:%s|%s", servers->ns, name), NULL);
		calls = lappend(calls, call);
		names = lappend(names, name);
	}
	hashes = exchange(servers, link, calls);
	for (int i = 0; i < list_length(hashes); i++)
		*errands = add_sessions(*errands, list_nth(names, i), list_nth(hashes, i));
	return list_length(hashes) == list_length(names);
}

bool
mlc_remote_scan(List **errands)
{
	MlcLockServers servers = mlc_servers_find();

	/* One that does not answer is scanned again when it is armed. */
	foreach_ptr(MlcLink, link, servers.others)
		(void) scan_at(&servers, link, errands);
	return servers.own == NULL || scan_at(&servers, servers.own, errands);
}

List *
mlc_remote_holders(const char *name)
{
	MlcLockServers servers = need_servers();
	List	   *calls = list_make1(mlc_call_holders(servers.ns, name));
	List	   *holders = NIL;

	foreach_ptr(MlcLink, link, all_links(&servers))
	{
		MlcReply   *reply = last_answer(&servers, link, exchange(&servers, link, calls), "[");

		if (reply == NULL && mlc_servers_is_live(link->serverid))
			mlc_remote_need_answer(MLC_REMOTE_UNKNOWN);
		for (size_t i = 0; reply && i < reply->nelements; i += 5)
		{
			MlcReply	rest = {.type = MLC_REPLY_ARRAY,.elements = reply->elements + i,.nelements = reply->nelements - i};

			if (!mlc_call_fits(&rest, "[sssis"))
				wrong_reply();

			/* What the others have of sessions are copies. */
			if (rest.elements[4]->str[0] != 'i' || (link == servers.own && !mlc_owner_is_stranger(rest.elements[0]->str)))
				holders = lappend(holders, rest.elements);
		}
	}
	return holders;
}
