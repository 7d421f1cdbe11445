/*-------------------------------------------------------------------------
 *
 * redis/script.c
 *	  Brings the function library "mlcache" onto a server.
 *
 * The text is mlc_script_text, which script_text.c joins from lua/; its
 * version stands in it, once, as "local VERSION = 1000".  Thousands count
 * what is incompatible; below them, anything goes.
 *
 * Loading over a library wipes its memory and so disarms every namespace, so
 * a first load never replaces: of two processes that both find nothing, the
 * second one's load fails and it looks again.
 *
 * Locks: none.  Must not: throw for what the server answers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "redis/calls_buffer.h"
#include "redis/calls_state.h"
#include "redis/script.h"
#include "redis/wire.h"

#define MLC_SCRIPT_VERSION_MARK "local VERSION = "
#define ANY_NAMESPACE "any"		/* mlc_claims wants one, and lists all others
								 * too */

static int
own_version(void)
{
	const char *mark = strstr(mlc_script_text, MLC_SCRIPT_VERSION_MARK);

	if (mark == NULL)
		elog(ERROR, "the mlcache function library does not tell its version");
	return atoi(mark + strlen(MLC_SCRIPT_VERSION_MARK));
}

/*
 * What the server runs: its version, 0 for nothing.  False with *error when
 * it cannot tell.
 */
static bool
loaded_version(MlcConn *conn, int64 *version, char **error)
{
	MlcReply   *reply;

	reply = mlc_call_version(conn);
	if (reply == NULL)
	{
		*error = pstrdup(mlc_conn_error(conn));
		return false;
	}
	if (reply->type == MLC_REPLY_INTEGER)
	{
		*version = reply->integer;
		return true;
	}
	if (reply->type != MLC_REPLY_ERROR)
		*error = pstrdup("the function library's version is not a number");
	else if (reply->error == MLC_REDIS_NO_FUNCTION)
	{
		*version = 0;
		return true;
	}
	else if (reply->error == MLC_REDIS_UNKNOWN_COMMAND)
	{
		conn->error_kind = MLC_REDIS_TOO_OLD;
		*error = pstrdup("the server has no functions: it must be Redis 7.0 or later");
	}
	else
		*error = psprintf("could not ask for the function library's version: %s",
						  reply->str);
	return false;
}

static bool
load(MlcConn *conn, bool replace, char **error)
{
	MlcReply   *reply;

	if (replace)
		reply = mlc_command_simple(conn, "FUNCTION", "LOAD", "REPLACE",
								   mlc_script_text, NULL);
	else
		reply = mlc_command_simple(conn, "FUNCTION", "LOAD",
								   mlc_script_text, NULL);
	if (reply == NULL)
	{
		*error = pstrdup(mlc_conn_error(conn));
		return false;
	}
	if (reply->error == MLC_REDIS_UNKNOWN_COMMAND)
	{
		*error = pstrdup("the server takes no functions: it has no command FUNCTION LOAD");
		return false;
	}
	if (reply->type == MLC_REPLY_ERROR &&
		(replace || reply->error != MLC_REDIS_LIBRARY_EXISTS))
	{
		*error = psprintf("could not load the function library: %s",
						  reply->str);
		return false;
	}
	return true;
}

/* The intact write-back buffers that the loaded library has in this numbered database, as MlcBufferState. */
static List *
remembered_buffers(MlcConn *conn)
{
	MlcReply   *claims = mlc_call_ask(conn, mlc_call_claims(ANY_NAMESPACE, conn->options.database));
	List	   *buffers = NIL;

	if (claims == NULL || claims->type == MLC_REPLY_ERROR)
		return NIL;
	for (size_t i = 3; i < claims->nelements && mlc_call_fits(claims->elements[i], "[ss"); i++)
	{
		MlcReply  **claim = claims->elements[i]->elements;
		MlcReply   *reply = mlc_call_ask(conn, mlc_call_buffer_state(claim[0]->str, claim[1]->str));
		MlcBufferState *state = palloc(sizeof(MlcBufferState));

		if (reply == NULL)
			return NIL;
		if (mlc_call_read_buffer(reply, state))
			buffers = lappend(buffers, state);
	}
	return buffers;
}

/*
 * A flusher takes a library that does not know its buffer for a restart of Redis, and reports that
 * changes may be lost.  So the new library is told what the old one knew.  If that fails, the report comes.
 */
static bool
upgrade(MlcConn *conn, int64 old_version, char **error)
{
	List	   *buffers = remembered_buffers(conn);
	int64		version;

	if (!loaded_version(conn, &version, error))
		return false;

	/*
	 * Another process has replaced it meanwhile, and we may have asked the
	 * new one.
	 */
	if (version != old_version)
		return true;
	if (!load(conn, true, error))
		return false;
	foreach_ptr(MlcBufferState, buffer, buffers)
	{
		if (mlc_call_ask(conn, mlc_call_buffer_hand_over(buffer->id, buffer->total + buffer->open)) == NULL)
			break;
	}
	return true;
}

bool
mlc_script_ensure(MlcConn *conn, char **error)
{
	int			own = own_version();

	*error = NULL;
	/* again after a load: somebody else's may have come first */
	for (int attempt = 0; attempt < 3; attempt++)
	{
		int64		loaded;

		if (!loaded_version(conn, &loaded, error))
			return false;
		if (loaded >= own && loaded / 1000 == own / 1000)
			return true;
		if (loaded > own)
		{
			*error = psprintf("the server runs version %lld of the mlcache function library, which this mlcache (library version %d) does not understand",
							  (long long) loaded, own);
			return false;
		}
		if (!(loaded > 0 ? upgrade(conn, loaded, error) : load(conn, false, error)))
			return false;
	}
	*error = pstrdup("the function library was replaced while it was being loaded");
	return false;
}
