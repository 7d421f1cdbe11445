/*-------------------------------------------------------------------------
 *
 * audit/compare/remote.c
 *	  What a Redis has for the keys of a rule, read without leaving a trace.
 *
 * Entry and guard of a key are read by one command, so that no write comes
 * between the two.  Questions are pipelined; the caller reads the answers in
 * the same order, and does other work before it does.
 *
 * A server that is lost may be waited for.  It serves again when the relay has
 * armed it again: a Redis may come back with what it knew a while ago, and what
 * is said of it in shared memory holds no sooner.
 *
 * The connection is the link's own, and may be another one after any loader has
 * run: one that reads through mlcache makes it anew when somebody has altered
 * the server.  What had been asked over the old one is then lost, as when the
 * server is.  So nothing here holds on to a connection.
 *
 * Must not: write to Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/remote.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/process.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "session/standing.h"
#include "utils/timestamp.h"

#define KEYS_A_CALL 128			/* of one MGET; in a cluster, one */
#define LOOK_AGAIN 50			/* ms between two tries to connect */

/* Keys of one command must share a slot in a cluster. */
static int
keys_a_call(const MlcRemote *remote)
{
	return mlc_link_is_cluster(remote->link) ? 1 : KEYS_A_CALL;
}

/* The reason is a sentence without its end, or empty. */
static void
fail(MlcRemote *remote, int sqlstate, const char *reason)
{
	char	   *waited = "";

	if (remote->outages > 0)
		waited = psprintf("; it did not recover within %d ms",
						  remote->patience);
	ereport(ERROR,
			(errcode(sqlstate ? sqlstate : ERRCODE_CONNECTION_FAILURE),
			 errmsg("could not read from Redis server \"%s\"", remote->server),
			 errdetail("%s%s; " INT64_FORMAT " keys had been compared.",
					   reason[0] ? reason : "It cannot be reached", waited,
					   remote->compared),
			 errhint("Call the function again when the server answers; see mlcache.check_setup().")));
}

static void
unexpected(MlcRemote *remote, const MlcReply *reply)
{
	char	   *said = reply->type == MLC_REPLY_ERROR ? pstrdup(reply->str) : NULL;

	mlc_conn_close(remote->link->conn);
	ereport(ERROR,
			(errcode(said ? ERRCODE_SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION :
					 ERRCODE_PROTOCOL_VIOLATION),
			 errmsg("unexpected reply from Redis server \"%s\"", remote->server),
			 said ? errdetail("%s; " INT64_FORMAT " keys had been compared.", said,
							  remote->compared) :
			 errdetail(INT64_FORMAT " keys had been compared.", remote->compared)));
}

/* NULL: lost. */
static MlcReply *
receive_array(MlcRemote *remote, size_t n)
{
	MlcReply   *reply = mlc_conn_reply(remote->link->conn);

	if (reply && (reply->type != MLC_REPLY_ARRAY || reply->nelements != n))
		unexpected(remote, reply);
	return reply;
}

/* ---- questions ---- */

static void
append_page(MlcRemote *remote, MlcQuestion *question)
{
	if (remote->cursor_is_old)
		memset(&question->cursor, 0, sizeof(question->cursor));
	remote->cursor_is_old = false;
	mlc_call_append(remote->link->conn, mlc_cursor_scan(&question->cursor, question->pattern, question->n));
}

/* MGET of entries and guards, or EXISTS of guards. */
static void
append_names(MlcRemote *remote, const MlcQuestion *question)
{
	bool		copies = question->kind == MLC_ASK_COPIES;
	int			most = keys_a_call(remote);
	MlcCommand	cmd;

	mlc_command_init(&cmd);
	for (int i = 0; i < question->n; i++)
	{
		MlcCopy    *copy = &question->copies[i];

		if (i % most == 0)
			mlc_command_add_cstr(&cmd, copies ? "MGET" : "EXISTS");
		if (copies)
			mlc_command_add(&cmd, copy->key, copy->keylen);
		mlc_command_add(&cmd, copy->guard_name, copy->guard_namelen);
		if (i % most == most - 1 || i == question->n - 1)
		{
			mlc_command_append(&cmd, remote->link->conn);
			mlc_command_reset(&cmd);
		}
	}
}

static void
append(MlcRemote *remote, MlcQuestion *question)
{
	if (question->kind == MLC_ASK_PAGE)
		append_page(remote, question);
	else
		append_names(remote, question);
}

/*
 * A loader may have read over this connection since we did, and not have waited
 * for the last answer.
 */
static void
begin_asking(MlcRemote *remote)
{
	if (remote->nasked == 0 && !MLC_FAULT_SKIP("audit-drain"))
		(void) mlc_link_drain(remote->link);	/* if it is lost, that shows */
}

static void
ask(MlcRemote *remote, MlcQuestion question)
{
	Assert(remote->nasked < MLC_REMOTE_ASKED);
	begin_asking(remote);
	remote->asked[remote->nasked] = question;
	append(remote, &remote->asked[remote->nasked++]);
}

/* The oldest question is answered. */
static void
answered(MlcRemote *remote)
{
	remote->nasked--;
	memmove(&remote->asked[0], &remote->asked[1],
			sizeof(MlcQuestion) * remote->nasked);
}

/* ---- connecting ---- */

/* Does the relay say that this process may serve, and which one is it? */
static bool
ask_nonce(MlcRemote *remote, char *nonce, size_t size)
{
	MlcReply   *reply = mlc_call_ask(remote->link->conn, mlc_call_armed(remote->link->ns));

	nonce[0] = '\0';
	if (reply == NULL)
		mlc_link_fail(remote->link);
	else if (reply->type == MLC_REPLY_STRING)
		strlcpy(nonce, reply->str, size);
	return nonce[0] != '\0';
}

/* Sleeps until the next try to connect.  False: the time is up. */
static bool
pause_until(TimestampTz end)
{
	CHECK_FOR_INTERRUPTS();
	if (GetCurrentTimestamp() >= end)
		return false;
	mlc_process_nap(LOOK_AGAIN);
	return true;
}

/* Is it back, and armed? */
static bool
is_back(MlcRemote *remote)
{
	char		nonce[sizeof(remote->nonce)];

	/* the pauses between tries are for readers, who have something else to do */
	remote->link->retry_at = 0;
	if (!mlc_link_open(remote->link) ||
		(!ask_nonce(remote, nonce, sizeof(nonce)) &&
		 !MLC_FAULT_SKIP("audit-armed")))
		return false;
	mlc_link_good(remote->link);
	if (strcmp(nonce, remote->nonce) != 0)
	{
		remote->restarts++;
		remote->cursor_is_old = true;
	}
	strlcpy(remote->nonce, nonce, sizeof(remote->nonce));
	return true;
}

/* The connection is lost: waits for another one, and asks all again. */
static void
reconnect(MlcRemote *remote)
{
	int			sqlstate = mlc_conn_sqlstate(remote->link->conn);
	char	   *reason = pstrdup(mlc_conn_error(remote->link->conn));
	TimestampTz end = TimestampTzPlusMilliseconds(GetCurrentTimestamp(),
												  remote->patience);

	mlc_link_fail(remote->link);
	if (remote->patience == 0)
		fail(remote, sqlstate, reason);
	remote->outages++;
	while (!is_back(remote))
	{
		if (!pause_until(end))
			fail(remote, sqlstate, reason);
	}
	for (int i = 0; i < remote->nasked; i++)
		append(remote, &remote->asked[i]);
}

/* Connects, and notes which process it is.  False: the server does not answer. */
static bool
greet(MlcRemote *remote)
{
	if (!mlc_link_open(remote->link) || !mlc_link_drain(remote->link))
		return false;
	if (remote->patience > 0)
		(void) ask_nonce(remote, remote->nonce, sizeof(remote->nonce));
	return mlc_conn_is_open(remote->link->conn);
}

void
mlc_remote_open(MlcRemote *remote, MlcLink *link, int patience)
{
	memset(remote, 0, sizeof(*remote));
	remote->link = link;
	remote->serverid = link->serverid;
	remote->server = GetForeignServer(link->serverid)->servername;
	remote->patience = patience;
	if (!greet(remote))
		reconnect(remote);
	mlc_link_good(link);
	if (mlc_standing_holder(link) == MLC_HELD_BY_OTHER)
		fail(remote, ERRCODE_OBJECT_IN_USE, "Its namespace belongs to another database.");
}

List *
mlc_remote_nodes(MlcLink *server, int patience)
{
	TimestampTz end = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), patience);
	List	   *nodes;

	if (!mlc_link_is_cluster(server))
		return list_make1(server);
	do
		nodes = mlc_link_nodes(server);
	while (nodes == NIL && pause_until(end));
	if (nodes == NIL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not reach the Redis Cluster \"%s\"",
						GetForeignServer(server->serverid)->servername),
				 errdetail("No node has said which masters the cluster has: %s", mlc_link_error(server)),
				 errhint("Check the address and the password. In a cluster, the Redis user also needs the ACL permissions +cluster|slots and +cluster|info.")));
	return nodes;
}

void
mlc_remote_flush(MlcRemote *remote)
{
	while (!mlc_conn_push(remote->link->conn))
		reconnect(remote);
}

int64
mlc_remote_size(MlcRemote *remote)
{
	MlcReply   *reply;

	begin_asking(remote);
	while ((reply = mlc_command_simple(remote->link->conn, "DBSIZE", NULL)) == NULL)
		reconnect(remote);
	if (reply->type != MLC_REPLY_INTEGER)
		unexpected(remote, reply);
	return reply->integer;
}

/* ---- scanning ---- */

void
mlc_remote_ask_page(MlcRemote *remote, const MlcCursor *cursor,
					const char *pattern, int count)
{
	MlcQuestion question = {
		.kind = MLC_ASK_PAGE,
		.cursor = *cursor,
		.pattern = pattern,
		.n = count
	};

	ask(remote, question);
}

void
mlc_remote_page(MlcRemote *remote, MlcCursor *cursor, MlcRemotePage *page)
{
	MlcReply   *reply;
	MlcReply   *names;

	while ((reply = receive_array(remote, 2)) == NULL)
		reconnect(remote);
	answered(remote);
	if (!mlc_call_fits(reply, "[sS"))
		unexpected(remote, reply);
	names = mlc_cursor_advance(cursor, reply);
	page->n = names->nelements;
	page->names = names->elements;
}

/* ---- copies ---- */

/*
 * Redis counts unsent replies towards maxmemory, so a large pipeline makes a full Redis evict keys.
 * A value's size is often unknown, so we expect at least the mean size so far.  The mean begins with
 * one imaginary value that fills a portion.  So the first portions are small, and double each time.
 */
int
mlc_remote_portion(const MlcRemote *remote, const MlcCopy *copies, int n)
{
	size_t		mean = (remote->value_bytes + MLC_REMOTE_PORTION_BYTES) / (remote->nvalues + 1);
	size_t		bytes = 0;

	for (int i = 0; i < n; i++)
	{
		bytes += Max(copies[i].expected_len, mean);
		if (bytes > MLC_REMOTE_PORTION_BYTES)
			return Max(i, 1);
	}
	return n;
}

void
mlc_remote_note_sizes(MlcRemote *remote, const MlcCopy *copies, int n)
{
	remote->nvalues += n;
	for (int i = 0; i < n; i++)
		remote->value_bytes += (int64) copies[i].entrylen;
}

void
mlc_remote_forget_sizes(MlcRemote *remote)
{
	remote->nvalues = remote->value_bytes = 0;
}

/* Asks for the first portion.  mlc_remote_copies() asks for the others. */
void
mlc_remote_ask_copies(MlcRemote *remote, MlcCopy *copies, int n)
{
	MlcQuestion question = {.kind = MLC_ASK_COPIES,.copies = copies,.n = mlc_remote_portion(remote, copies, n)};

	if (n > 0)
		ask(remote, question);
}

/* False: lost. */
static bool
take_copies(MlcRemote *remote, MlcCopy *copies, int n)
{
	int			most = keys_a_call(remote);

	for (int first = 0; first < n; first += most)
	{
		int			count = Min(most, n - first);
		MlcReply   *reply = receive_array(remote, 2 * count);

		if (reply == NULL)
			return false;
		for (int i = 0; i < count; i++)
		{
			MlcCopy    *copy = &copies[first + i];
			MlcReply   *entry = reply->elements[2 * i];
			MlcReply   *guard = reply->elements[2 * i + 1];

			copy->entry = entry->type == MLC_REPLY_STRING ? entry->str : NULL;
			copy->entrylen = copy->entry ? entry->len : 0;
			copy->guard = guard->type == MLC_REPLY_STRING ? guard->str : NULL;
			copy->guardlen = copy->guard ? guard->len : 0;
		}
	}
	return true;
}

void
mlc_remote_copies(MlcRemote *remote, MlcCopy *copies, int n)
{
	MLC_FAULT("audit-before-copies");
	while (n > 0)
	{
		int			count = remote->asked[0].n;

		Assert(remote->nasked == 1 && remote->asked[0].copies == copies);
		while (!take_copies(remote, copies, count))
			reconnect(remote);
		answered(remote);
		mlc_remote_note_sizes(remote, copies, count);
		copies += count;
		n -= count;
		mlc_remote_ask_copies(remote, copies, n);
	}
}

void
mlc_remote_ask_guards(MlcRemote *remote, MlcCopy *copies, int n)
{
	MlcQuestion question = {.kind = MLC_ASK_GUARDS,.copies = copies,.n = n};

	if (n > 0)
		ask(remote, question);
}

/* -1: lost. */
static int64
take_guards(MlcRemote *remote, int n)
{
	int			most = keys_a_call(remote);
	int64		there = 0;

	for (int first = 0; first < n; first += most)
	{
		MlcReply   *reply = mlc_conn_reply(remote->link->conn);

		if (reply == NULL)
			return -1;
		if (reply->type != MLC_REPLY_INTEGER)
			unexpected(remote, reply);
		there += reply->integer;
	}
	return there;
}

int64
mlc_remote_guards(MlcRemote *remote, int n)
{
	int64		there;

	if (n == 0)
		return 0;
	while ((there = take_guards(remote, n)) < 0)
		reconnect(remote);
	answered(remote);
	return there;
}

void
mlc_remote_types(MlcRemote *remote, MlcCopy **copies, int n,
				 const char **types)
{
	List	   *commands = NIL;

	for (int i = 0; i < n; i++)
	{
		MlcCommand *cmd = mlc_call_args("TYPE", strlen("TYPE"));

		mlc_command_add(cmd, copies[i]->key, copies[i]->keylen);
		commands = lappend(commands, cmd);
	}
	foreach_ptr(MlcReply, reply, mlc_remote_commands(remote, commands))
	{
		if (reply->type != MLC_REPLY_STATUS)
			unexpected(remote, reply);
		*types++ = reply->str;
	}
}

List *
mlc_remote_commands(MlcRemote *remote, List *commands)
{
	for (;;)
	{
		List	   *replies = NIL;
		MlcReply   *reply;

		begin_asking(remote);
		foreach_ptr(MlcCommand, cmd, commands)
			mlc_command_append(cmd, remote->link->conn);
		while (list_length(replies) < list_length(commands) &&
			   (reply = mlc_conn_reply(remote->link->conn)) != NULL)
			replies = lappend(replies, reply);
		if (list_length(replies) == list_length(commands))
			return replies;
		reconnect(remote);
	}
}
