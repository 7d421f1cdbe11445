/*-------------------------------------------------------------------------
 *
 * lock/remote.c
 *	  Locks as Redis has them: the calls of lua/lock.lua.
 *
 * All locks of a database are in one Redis, the first by name: a lock in two
 * places would be two locks.  In a Redis Cluster their namespace is a hash tag,
 * so that they are in one slot.  The connection is the one that reads use.  A
 * server that lacks the function library is given it.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lock/remote.h"
#include "mb/pg_wchar.h"
#include "redis/calls_lock.h"
#include "redis/cluster.h"
#include "redis/script.h"
#include "session/link.h"

static MlcLink *waiting = NULL; /* where this session's wait was entered */

/* Of a server, or of a cluster the master that has the slot of the locks. */
static MlcLink *
place_of_locks(void)
{
	MlcLink    *whole = mlc_link_default();
	MlcLink    *link;

	if (whole == NULL)
		return NULL;
	link = mlc_link_node(whole, whole->ns, strlen(whole->ns));
	return link ? link : whole;
}

static const char *
namespace_of(MlcLink *link)
{
	return mlc_link_is_cluster(link) ? psprintf("{%s}", link->ns) : link->ns;
}

static MlcLink *
find_link(void)
{
	MlcLink    *link = place_of_locks();

	if (link == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("locks need a Redis server"),
				 errdetail("Programs outside PostgreSQL see locks there."),
				 errhint("CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url 'redis://...');")));
	return link;
}

char *
mlc_remote_namespace(void)
{
	return pstrdup(namespace_of(find_link()));
}

static void
give_up(MlcLink *link)
{
	ereport(ERROR,
			(errcode(mlc_link_sqlstate(link)),
			 errmsg("could not ask Redis for a lock"),
			 errdetail("%s.", mlc_link_error(link))));
}

/* Is it connected?  Replies to earlier commands may still be on their way. */
static bool
make_ready(MlcLink *link)
{
	if (mlc_conn_is_open(link->conn))
		(void) mlc_conn_check_closed(link->conn);
	return mlc_link_insist(link);
}

static MlcReply *
call_or_load(MlcLink *link, MlcCommand *cmd, char **error)
{
	MlcReply   *reply = mlc_link_call(link, cmd);

	*error = NULL;
	if (mlc_link_is_cluster(link) &&
		(reply == NULL || mlc_cluster_is_redirect(reply) || mlc_cluster_has_moved(reply)))
	{
		/* another master has the slot, or has taken this one's place */
		mlc_link_moved(link);
		link = place_of_locks();
		reply = mlc_link_call(link, cmd);
	}
	if (reply && reply->error == MLC_REDIS_NO_FUNCTION && mlc_script_ensure(link->conn, error))
		reply = mlc_link_call(link, cmd);
	return reply;
}

/* The answer of a call; no error reply. */
static MlcReply *
call(MlcLink *link, MlcCall *what)
{
	char	   *error;
	MlcReply   *reply = call_or_load(link, &what->cmd, &error);

	if (reply == NULL)
		give_up(link);
	if (reply->type == MLC_REPLY_ERROR)
		ereport(ERROR,
				(errcode(ERRCODE_SYSTEM_ERROR),
				 errmsg("Redis refused a lock function"),
				 errdetail("%s", error ? error : reply->str)));
	return reply;
}

static void
wrong_reply(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_PROTOCOL_VIOLATION),
			 errmsg("unexpected answer of a lock function of Redis")));
}

/* 'ok', 'busy' or 'deadlock'. */
static MlcRemoteAnswer
take_answer(MlcReply *reply, char **detail)
{
	MlcReply  **element = reply->elements;

	if (!mlc_call_fits(reply, "[s"))
		wrong_reply();
	if (strcmp(element[0]->str, "ok") == 0)
		return MLC_REMOTE_OK;
	if (strcmp(element[0]->str, "busy") == 0)
		return MLC_REMOTE_BUSY;
	if (strcmp(element[0]->str, "deadlock") != 0 || !mlc_call_fits(reply, "[ss"))
		wrong_reply();
	*detail = element[1]->str;
	return MLC_REMOTE_DEADLOCK;
}

static bool
take_boolean(MlcReply *reply)
{
	if (reply->type != MLC_REPLY_INTEGER)
		wrong_reply();
	return reply->integer == 1;
}

MlcRemoteAnswer
mlc_remote_lock(const char *name, const char *owner, bool shared, int64 ttl,
				int64 wait, int64 serial, char **detail)
{
	MlcLink    *link = find_link();
	MlcCall    *lock = mlc_call_lock(namespace_of(link), name, owner, shared ? "S" : "X",
									 ttl, wait, serial);

	if (wait > 0)
		waiting = link;
	return take_answer(call(link, lock), detail);
}

/* mlc_unlock, or mlc_renew where there is a ttl. */
static MlcCall *
keep_or_release(MlcLink *link, const char *name, const char *owner, int64 ttl, int64 serial)
{
	return ttl > 0 ? mlc_call_renew(namespace_of(link), name, owner, ttl, serial) :
		mlc_call_unlock(namespace_of(link), name, owner, serial);
}

bool
mlc_remote_unlock(const char *name, const char *owner, int64 serial)
{
	MlcLink    *link = find_link();

	return take_boolean(call(link, keep_or_release(link, name, owner, 0, serial)));
}

bool
mlc_remote_renew(const char *name, const char *owner, int64 ttl, int64 serial)
{
	MlcLink    *link = find_link();

	return take_boolean(call(link, keep_or_release(link, name, owner, ttl, serial)));
}

/* Sends the errands without an answer.  True: another try may get more. */
static bool
run_once(MlcLink *link, MlcLockErrand *errands, int n)
{
	bool		again = mlc_link_is_used(link) || mlc_link_is_cluster(link);
	bool		missing = false;
	bool		moved = false;
	char	   *error;
	int			unread;

	if (!make_ready(link))
		return again;
	unread = mlc_conn_pending(link->conn);
	for (MlcLockErrand *errand = errands; errand < errands + n; errand++)
		if (errand->answer < 0)
			mlc_call_append(link->conn, keep_or_release(link, errand->name, errand->owner,
														errand->ttl, errand->serial));

	/* A failure shows at the next reply. */
	(void) mlc_conn_skip_many(link->conn, unread);
	for (MlcLockErrand *errand = errands; errand < errands + n; errand++)
	{
		MlcReply   *reply;

		if (errand->answer >= 0)
			continue;
		reply = mlc_conn_reply(link->conn);
		if (reply == NULL)
		{
			mlc_link_fail(link);
			return again;
		}
		if (reply->type == MLC_REPLY_INTEGER)
			errand->answer = reply->integer == 1;
		missing |= reply->error == MLC_REDIS_NO_FUNCTION;
		moved |= mlc_cluster_is_redirect(reply);
	}
	mlc_link_good(link);
	if (moved)
		mlc_link_moved(link);
	return moved || (missing && mlc_script_ensure(link->conn, &error));
}

void
mlc_remote_run(MlcLockErrand *errands, int n)
{
	/* The locks may be with another master, and that may lack the library. */
	for (int tries = 0; tries < 3 && n > 0; tries++)
	{
		MlcLink    *link = place_of_locks();

		if (link == NULL || !run_once(link, errands, n))
			return;
	}
}

bool
mlc_remote_provide(void)
{
	static bool failed = false;
	MlcLink    *link = mlc_link_default();
	char	   *error;

	if (link == NULL)
		return false;
	mlc_link_moved(link);		/* nothing else would tell of a new master */
	link = place_of_locks();
	if (link == NULL || !make_ready(link))
		return true;
	if (mlc_script_ensure(link->conn, &error))
	{
		mlc_link_good(link);
		failed = false;
		if (mlc_call_ask(link->conn, mlc_call_lock_sweep(namespace_of(link))) == NULL)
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

bool
mlc_remote_names(List **names)
{
	MlcLink    *link = place_of_locks();
	MlcReply   *reply;

	*names = NIL;
	if (link == NULL || !make_ready(link))
		return false;
	reply = mlc_call_ask(link->conn, mlc_call_locked(namespace_of(link)));
	if (reply == NULL || reply->type != MLC_REPLY_ARRAY)
		return false;
	for (size_t i = 0; i < reply->nelements; i++)
		if (pg_verifymbstr(reply->elements[i]->str, (int) reply->elements[i]->len, true))
			*names = lappend(*names, pstrdup(reply->elements[i]->str));
	return true;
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

bool
mlc_remote_scan(MlcCursor *cursor, List **errands)
{
	MlcLink    *link = place_of_locks();
	MlcReply   *page;
	MlcReply   *keys;
	char	   *prefix;

	if (link == NULL)
	{
		*cursor = (MlcCursor)
		{
			.done = true
		};
		return true;
	}
	if (!make_ready(link))
		return false;
	prefix = psprintf("mlc:lock:%s|", namespace_of(link));
	page = mlc_call_ask(link->conn, mlc_cursor_scan(cursor, psprintf("%s*", prefix), 2000));
	if (page == NULL || page->type == MLC_REPLY_ERROR)
		return false;
	keys = mlc_cursor_advance(cursor, page);
	for (size_t i = 0; i < keys->nelements; i++)
	{
		const char *argv[] = {"HGETALL", keys->elements[i]->str};

		if (keys->elements[i]->len < strlen(prefix))
			return false;
		mlc_conn_append(link->conn, lengthof(argv), argv, NULL);
	}
	for (size_t i = 0; i < keys->nelements; i++)
	{
		MlcReply   *hash = mlc_conn_reply(link->conn);

		if (hash == NULL)
			return false;
		*errands = add_sessions(*errands, keys->elements[i]->str + strlen(prefix), hash);
	}
	return true;
}

bool
mlc_remote_wait(const char *name, const char *owner, bool shared, int64 wait,
				char **detail)
{
	MlcLink    *link = find_link();
	MlcCall    *enter = mlc_call_lock_wait(namespace_of(link), name, owner,
										   shared ? "S" : "X", wait);

	waiting = link;
	return take_answer(call(link, enter), detail) == MLC_REMOTE_DEADLOCK;
}

void
mlc_remote_forget_wait(const char *owner)
{
	MlcLink    *link = waiting;

	waiting = NULL;
	if (link == NULL || link->conn == NULL || !mlc_conn_is_open(link->conn))
		return;
	mlc_call_append(link->conn, mlc_call_lock_nowait(namespace_of(link), owner));
	(void) mlc_conn_push(link->conn);
}

MlcReply *
mlc_remote_holders(const char *name)
{
	MlcLink    *link = find_link();
	MlcReply   *reply = call(link, mlc_call_holders(namespace_of(link), name));

	if (reply->type != MLC_REPLY_ARRAY || reply->nelements % 5 != 0)
		wrong_reply();
	for (size_t i = 0; i < reply->nelements; i++)
		if (reply->elements[i]->type !=
			(i % 5 == 3 ? MLC_REPLY_INTEGER : MLC_REPLY_STRING))
			wrong_reply();
	return reply;
}
