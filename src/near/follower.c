/*-------------------------------------------------------------------------
 *
 * near/follower.c
 *	  The worker that makes the L1 of a standby a near cache.
 *
 * It asks for holds, removes the lines that it is told of, and acknowledges.  For
 * eventual and weak rules it follows the stream.  Their lines are served under the
 * hold as well, which ends them when Redis is lost, replaced or purged.
 *
 * One follower is one cache to Redis.  Whatever goes wrong, it ends, and the next
 * read starts another.
 *
 * Locks: L1's, and that of near/standby.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/process.h"
#include "common/pg_prng.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "near/events.h"
#include "near/standby.h"
#include "pgstat.h"
#include "postmaster/postmaster.h"
#include "redis/calls_near.h"
#include "redis/endpoint.h"
#include "redis/server.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#define TICK 100				/* ms of sleep, and between questions without
								 * a hold */
#define LOOK_AGAIN 1000			/* ms between two looks at the server's
								 * options */
#define STREAM_LAG 1000			/* ms that it may be behind the stream */
#define SILENCE 10000			/* ms after which a connection counts as lost */
#define AFTER_FAILURE 1000		/* ms until the next may start */
#define AFTER_REFUSAL 60000

extern PGDLLEXPORT void mlc_follower_main(Datum arg);

static MlcRelayShared *relay;
static MlcStandby *standby;
static MlcServer *server;
static MlcConn *calls;
static MlcConn *inbox;
static MlcEvents events;
static char id[MLC_STANDBY_ID_LEN + 1];
static int64 handled = 0;		/* the last message */
static int64 held_until = 0;	/* by mlc_clock_boot_ms() */
static int64 passed_on = 0;		/* wishes for a position that Redis has heard
								 * of */
static int	hold_length = 0;
static int	pause_after = AFTER_FAILURE;

/* ---- beginning and end ---- */

static void
leave(int code, Datum arg)
{
	int64		now = mlc_clock_ms();

	mlc_l1_hold(relay, 0);
	SpinLockAcquire(&standby->mutex);
	standby->state.latch = NULL;
	standby->state.streams = false;
	standby->state.retry_at = now + pause_after;
	if (pause_after == AFTER_REFUSAL)
		standby->state.hope_until = 0;
	SpinLockRelease(&standby->mutex);
	if (calls && mlc_conn_is_open(calls))
	{
		mlc_call_append(calls, mlc_call_near_leave(server->ns, id));
		(void) mlc_conn_send(calls);
	}
}

static void
take_office(void)
{
	bool		vacant;

	snprintf(id, sizeof(id), "standby-%016llx",
			 (unsigned long long) pg_prng_uint64(&pg_global_prng_state));
	SpinLockAcquire(&standby->mutex);
	vacant = standby->state.latch == NULL;
	if (vacant)
	{
		standby->state.latch = MyLatch;
		memcpy(standby->state.id, id, sizeof(id));
	}
	SpinLockRelease(&standby->mutex);
	if (!vacant)
		proc_exit(0);
	before_shmem_exit(leave, (Datum) 0);
}

static void
give_up(MlcConn *conn, const char *why)
{
	if (conn && mlc_near_is_forbidden(conn))
		pause_after = AFTER_REFUSAL;
	ereport(LOG,
			(errmsg("mlcache: this standby has no permission from server \"%s\" to keep keys of strong rules", server->name),
			 errdetail("%s", why),
			 pause_after == AFTER_REFUSAL ? errhint(MLC_NEAR_RIGHTS) : 0));
	proc_exit(0);
}

/* The next follower begins empty, under a new id. */
static void
start_over(void)
{
	pause_after = 0;
	proc_exit(0);
}

static MlcReply *
checked(MlcConn *conn, MlcReply *reply)
{
	if (reply == NULL || reply->type == MLC_REPLY_ERROR)
		give_up(conn, reply ? reply->str : mlc_conn_error(conn));
	return reply;
}

static MlcConn *
new_connection(void)
{
	MlcConn    *conn = mlc_conn_create(TopMemoryContext, &server->options);

	if (!mlc_conn_open(conn))
		give_up(conn, mlc_conn_error(conn));
	return conn;
}

/* Returns the server as it is now, in the current context. */
static MlcServer *
read_server(void)
{
	MemoryContext context = CurrentMemoryContext;
	MlcServer  *now;

	StartTransactionCommand();
	MemoryContextSwitchTo(context);
	now = mlc_server_find(standby->state.serverid);
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	if (now == NULL || (server && strcmp(now->fingerprint, server->fingerprint) != 0))
		start_over();
	return now;
}

/* The process that the connection leads to, or 0. */
static uint64
process_of(MlcConn *conn)
{
	return mlc_endpoint_answer(mlc_call_ask(conn, mlc_endpoint_question()));
}

/* May our master have been replaced?  It would go on answering, but never give a hold. */
static bool
may_be_replaced(void)
{
	MlcConn    *probe;
	uint64		process;

	if (server->options.sentinel)
		return mlc_clock_ms() > standby->state.hope_until;
	if (mlc_clock_boot_ms() < held_until)
		return false;
	probe = mlc_conn_create(CurrentMemoryContext, &server->options);
	mlc_conn_set_role(probe, "probe");
	process = mlc_conn_open(probe) ? process_of(probe) : 0;
	mlc_conn_close(probe);
	return process != 0 && process != process_of(calls);
}

static WaitEventSet *
new_wait_set(void)
{
	WaitEventSet *set = mlc_create_wait_event_set(4);

	AddWaitEventToSet(set, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, NULL);
	AddWaitEventToSet(set, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, NULL, NULL);
	AddWaitEventToSet(set, WL_SOCKET_READABLE, mlc_conn_socket(inbox), NULL, NULL);
	if (events.conn)
		AddWaitEventToSet(set, WL_SOCKET_READABLE, mlc_conn_socket(events.conn), NULL, NULL);
	return set;
}

/* ---- holds ---- */

/* A question is "[_]<when it was put>-<positions wanted by then>". */
static void
ask_if_due(const char *name)
{
	static int64 asked_at = 0;
	int64		now = mlc_clock_boot_ms();
	MlcFollowing state;
	char	   *question;
	MlcReply   *reply;

	SpinLockAcquire(&standby->mutex);
	state = standby->state;
	SpinLockRelease(&standby->mutex);
	if (state.asked == passed_on &&
		now - asked_at < (now < held_until && state.answered == state.asked ? hold_length / 3 : TICK))
		return;
	asked_at = now;
	passed_on = state.asked;
	question = psprintf("%c" INT64_FORMAT "-" INT64_FORMAT,
						state.answered < state.asked ? MLC_NEAR_WITH_VERSION : '0', now, state.asked);
	reply = checked(calls, mlc_call_ask(calls, mlc_call_near_ask(server->ns, id, handled,
																 question, name)));
	if (strcmp(mlc_near_read_word(reply, 0), "over") == 0)
		start_over();
}

static void
take_hold(char *rest)
{
	char	   *question = mlc_near_word(&rest);
	int64		now = mlc_clock_ms();
	long long	asked_at;
	long long	wanted;
	char	   *printed;
	MlcVersion	position;

	hold_length = mlc_near_number(&rest);
	printed = mlc_near_word(&rest);
	if (sscanf(question, "%*c%lld-%lld", &asked_at, &wanted) != 2 ||
		!mlc_version_parse(printed, strlen(printed), &position))
		give_up(NULL, "A hold is malformed.");
	held_until = asked_at + hold_length;
	mlc_l1_hold(relay, held_until);
	SpinLockAcquire(&standby->mutex);
	standby->state.hope_until = now + hold_length + MLC_STANDBY_HOPE;
	if (question[0] == MLC_NEAR_WITH_VERSION)
	{
		standby->state.answered = wanted;
		standby->state.position = position;
	}
	SpinLockRelease(&standby->mutex);
	ConditionVariableBroadcast(&standby->answer);
}

static void
drop_keys(const char *keys)
{
	while (*keys != '\0')
	{
		size_t		len = strcspn(keys, "\n");

		mlc_l1_drop(relay, keys, len);
		keys += len + (keys[len] == '\n');
	}
}

static void
take_messages(void)
{
	bool		owed = false;
	char	   *rest;

	if (!mlc_conn_receive(inbox))
		give_up(inbox, mlc_conn_error(inbox));
	while ((rest = mlc_near_message(inbox)) != NULL)
	{
		const char *word = mlc_near_number(&rest) == ++handled ? mlc_near_word(&rest) : "over";

		if (strcmp(word, "hold") == 0)
			take_hold(rest);
		else if (strcmp(word, "drop") == 0)
			drop_keys(rest);
		else if (strcmp(word, "all") == 0)
			mlc_l1_drop(relay, NULL, 0);
		else
			start_over();
		owed |= strcmp(word, "hold") != 0;
	}
	if (owed)
		(void) checked(calls, mlc_call_ask(calls, mlc_call_near_ack(server->ns, id, handled)));
}

/* ---- the stream ---- */

static bool
wants_stream(void)
{
	return server->stream > 0 && mlc_standby_l1_eventual;
}

static void
follow_stream(void)
{
	const char *error = mlc_events_follow(&events, relay);
	int64		now = mlc_clock_ms();
	bool		streams = events.current_at != 0 && now - events.current_at < Max(STREAM_LAG, hold_length);

	if (error || now - events.heard_at > SILENCE)
		give_up(events.conn, error ? error : "The stream does not answer.");
	if (streams == standby->state.streams)
		return;
	SpinLockAcquire(&standby->mutex);
	standby->state.streams = streams;
	SpinLockRelease(&standby->mutex);
	if (!streams)
		mlc_l1_drop(relay, NULL, 0);
}

/* A session may have set the latch while we waited for Redis, which resets it. */
static long
time_to_sleep(void)
{
	bool		wanted;

	SpinLockAcquire(&standby->mutex);
	wanted = standby->state.asked != passed_on;
	SpinLockRelease(&standby->mutex);
	if (wanted)
		return 0;
	return hold_length > 0 ? Min(TICK, hold_length / 6 + 1) : TICK;
}

void
mlc_follower_main(Datum arg)
{
	char		host[48] = "";
	char	   *name;
	int64		looked_at = mlc_clock_ms();
	WaitEventSet *set;
	WaitEvent	event;

	mlc_process_connect(DatumGetObjectId(arg));
	MemoryContextSwitchTo(TopMemoryContext);
	relay = mlc_segment_relay(MyDatabaseId, true);
	standby = mlc_standby_of(relay);
	take_office();
	(void) gethostname(host, sizeof(host) - 1);
	name = psprintf("standby %s:%d", host, PostPortNumber);
	server = read_server();
	inbox = new_connection();
	mlc_near_subscribe(inbox, id);
	(void) checked(inbox, mlc_conn_reply(inbox));
	calls = new_connection();
	events.conn = wants_stream() ? new_connection() : NULL;
	set = new_wait_set();

	(void) mlc_process_next_turn();
	while (RecoveryInProgress() && mlc_standby_l1)
	{
		MLC_FAULT("follower-turn");
		take_messages();
		ask_if_due(name);
		if (events.conn)
			follow_stream();
		if (mlc_clock_ms() - looked_at > LOOK_AGAIN)
		{
			looked_at = mlc_clock_ms();
			(void) read_server();
			if (wants_stream() != (events.conn != NULL) || may_be_replaced())
				start_over();
		}
		(void) WaitEventSetWait(set, time_to_sleep(), &event, 1, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		(void) mlc_process_next_turn();
	}
}
