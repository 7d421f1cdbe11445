/*-------------------------------------------------------------------------
 *
 * near/granter.c
 *	  The worker that grants holds for the relay and hears acknowledgements.
 *
 * The relay learns from its publications that a cache asks, and has one started
 * for that server.  It is a process of its own because commits wait for what it
 * hears, while the relay may be busy with a large transaction.  It grants only as
 * long as the relay runs and has the server armed.
 *
 * One granter serves one directory.  Whatever goes wrong, it ends, and the caches
 * that go on asking cause another to start.
 *
 * Locks: those of near/holds, near/grace and MlcShared, one at a time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/guc.h"
#include "base/process.h"
#include "base/wal.h"
#include "common/pg_prng.h"
#include "miscadmin.h"
#include "near/grace.h"
#include "near/granter.h"
#include "near/holds.h"
#include "redis/calls_near.h"
#include "redis/claim.h"
#include "rule/disabled.h"
#include "shm/commits.h"
#include "shm/delivery.h"
#include "shm/trouble.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

#define TICK 200				/* ms between two looks at catalogs and seats */
#define LOOK_AGAIN 10			/* ms, while it may not grant yet */
#define IDLE 5000				/* ms without a cache until it leaves */

static MlcDirectory *directory;
static MlcRelayShared *relay;
static MlcServer *server;
static int64 number;			/* of the directory that we open */
static MlcConn *calls;
static MlcConn *inbox;

/* ---- in the launcher ---- */

MlcWant
mlc_granter_wanted(MlcDemand *demand)
{
	MlcDirectory *entry = &mlc_holds->directories[demand->number];
	MlcRelayShared *asker = mlc_segment_relay(entry->dbid, false);
	bool		wanted;

	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	entry->wanted &= asker != NULL && asker->pid != 0;
	wanted = entry->wanted;
	demand->dbid = entry->dbid;
	LWLockRelease(mlc_holds->lock);
	return wanted ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

/* ---- beginning and end ---- */

static void
leave(int code, Datum arg)
{
	LWLockReleaseAll();
	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	directory->pid = 0;
	directory->bytes = directory->listens_until = 0;
	LWLockRelease(mlc_holds->lock);
	if (calls && mlc_conn_is_open(calls))
	{
		mlc_call_append(calls, mlc_call_near_close(server->ns, number));
		(void) mlc_conn_send(calls);
	}
}

static void
take_office(void)
{
	bool		vacant;

	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	vacant = directory->pid == 0 && directory->wanted;
	if (vacant)
		directory->pid = MyProcPid;
	directory->wanted = false;
	LWLockRelease(mlc_holds->lock);
	if (!vacant)
		proc_exit(0);
	before_shmem_exit(leave, (Datum) 0);
}

static void
give_up(MlcConn *conn, const char *why)
{
	if (mlc_trouble_report(MyDatabaseId, MLC_FINDING_NO_HOLDS, server->name, why,
						   mlc_near_is_forbidden(conn) ? MLC_NEAR_RIGHTS :
						   "SELECT * FROM mlcache.stat_servers;"))
		ereport(LOG,
				(errmsg("mlcache: near caches of server \"%s\" cannot keep keys of strong rules", server->name),
				 errdetail("%s", why)));
	proc_exit(0);
}

static MlcReply *
answer(MlcConn *conn)
{
	MlcReply   *reply = mlc_conn_reply(conn);

	if (reply == NULL || reply->type == MLC_REPLY_ERROR)
		give_up(conn, reply ? reply->str : mlc_conn_error(conn));
	return reply;
}

static MlcConn *
connect_to_server(void)
{
	MlcConn    *conn = mlc_conn_create(TopMemoryContext, &server->options);

	if (!mlc_conn_open(conn))
		give_up(conn, mlc_conn_error(conn));
	return conn;
}

/* Ends the process if it is not needed any more. */
static void
next_turn(void)
{
	if (mlc_process_next_turn())
		mlc_grace_record(mlc_hold_time);
	if (mlc_hold_time == 0 || !relay->wanted || relay->dropping ||
		(relay->pid == 0 && mlc_process_is_unwelcome(MyDatabaseId)))
		proc_exit(0);
}

static void
pause_briefly(void)
{
	mlc_process_nap(LOOK_AGAIN);
	next_turn();
}

static void
open_directory(void)
{
	MlcCommits *commits;

	number = pg_prng_uint64_range(&pg_global_prng_state, 1, UINT64CONST(1) << 46);
	calls = connect_to_server();
	inbox = connect_to_server();
	mlc_near_subscribe(inbox, psprintf(INT64_FORMAT, number));
	(void) answer(inbox);

	/* Holds of the last directory must be over, here and in Redis. */
	while (directory->until > mlc_clock_ms())
		pause_briefly();
	for (;;)
	{
		MlcReply   *reply;

		mlc_call_append(calls, mlc_call_near_open(server->ns, number, mlc_claim_holder()));
		reply = answer(calls);
		if (reply->type != MLC_REPLY_INTEGER || reply->integer < 0)
			proc_exit(0);
		if (reply->integer > 0)
			break;
		pause_briefly();
	}

	/* A commit that was answered before would take the directory for lost. */
	commits = mlc_commits_snapshot(TopMemoryContext, MyDatabaseId);
	while (!mlc_commits_are_over(commits))
		pause_briefly();
	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	directory->number = number;
	directory->revoked = false;
	LWLockRelease(mlc_holds->lock);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_NO_HOLDS, server->name);
}

/* ---- catalogs and seats ---- */

static bool
is_served_here(MlcRule *rule)
{
	return mlc_rule_names(rule->servers, rule->nservers, server->name) && !mlc_disabled_rule(rule->id);
}

static void
append_rules(void)
{
	MlcArgs    *ids = mlc_call_args(NULL, 0);
	ListCell   *lc;

	foreach(lc, mlc_rule_every())
	{
		MlcRule    *rule = lfirst(lc);

		if (rule->consistency == MLC_STRONG && is_served_here(rule))
			mlc_command_add_int(ids, rule->id);
	}
	mlc_call_append(calls, mlc_call_near_rules(server->ns, number, ids));
}

static void
read_catalogs(void)
{
	MemoryContext turn = CurrentMemoryContext;
	static uint64 rules_seen = PG_UINT64_MAX;
	MlcServer  *now;

	StartTransactionCommand();
	now = mlc_server_find(server->serverid);
	if (now == NULL || strcmp(now->fingerprint, server->fingerprint) != 0 ||
		strcmp(now->name, server->name) != 0)
		proc_exit(0);
	if (rules_seen != mlc_rule_changes)
	{
		rules_seen = mlc_rule_changes;
		(void) mlc_disabled_refresh();
		append_rules();
	}
	CommitTransactionCommand();
	MemoryContextSwitchTo(turn);
}

/* That the directory is gone shows at the next tick. */
static void
take_answers(void)
{
	while (mlc_conn_pending(calls) > 0)
		(void) answer(calls);
}

/* Returns whether any cache is left. */
static bool
tick(void)
{
	static int64 seats[MLC_MAX_SEATS];
	MlcArgs    *lapsed = mlc_call_args(NULL, 0);
	MlcNearFigures figures;

	read_catalogs();
	take_answers();
	for (int n = mlc_holds_expire(directory, seats); n > 0; n--)
		mlc_command_add_int(lapsed, seats[n - 1]);
	mlc_call_append(calls, mlc_call_near_tend(server->ns, number,
											  (int64) mlc_near_directory_size * 1024, lapsed));
	if (!mlc_near_read_figures(answer(calls), &figures) || directory->revoked ||
		!mlc_conn_is_current(calls))
		proc_exit(0);
	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	directory->bytes = figures.bytes;
	directory->listens_until = mlc_clock_ms() + 3 * TICK;
	LWLockRelease(mlc_holds->lock);
	mlc_holds_count(directory, MLC_NEAR_INVALIDATIONS, figures.told);
	mlc_holds_count(directory, MLC_NEAR_ACKNOWLEDGEMENTS, figures.acked);
	return figures.caches > 0;
}

/* ---- messages ---- */

/* Without the relay, removals that leave no mark would reach no holder. */
static bool
relay_serves(void)
{
	return relay->pid != 0 && (mlc_delivery_states(relay, server->serverid) & MLC_IN_STATE(MLC_TARGET_ARMED)) != 0;
}

/* The rest of the message is the cache's id, its question and its name. */
static void
grant(int64 seat, char *rest)
{
	char	   *id = mlc_near_word(&rest);
	char	   *question = mlc_near_word(&rest);
	MlcVersion	end = {0, 0};

	/* An application can publish on our channel without going through Lua. */
	for (char *p = rest; *p; p++)
		if (*p < ' ' || *p > '~')
			*p = '?';
	if (question[0] == MLC_NEAR_WITH_VERSION)
	{
		end.tli = GetWALInsertionTimeLine();
		end.lsn = mlc_wal_insert_end();
		XLogFlush(end.lsn);		/* standbys are sent nothing else */
	}
	seat = relay_serves() ? mlc_holds_grant(directory, seat, rest, mlc_hold_time) : 0;
	mlc_call_append(calls, mlc_call_near_grant(server->ns, number, id, seat, question,
											   seat != 0 ? mlc_hold_time : 0, end));
}

static void
take_messages(void)
{
	char	   *rest;

	if (!mlc_conn_receive(inbox))
		give_up(inbox, mlc_conn_error(inbox));
	while ((rest = mlc_near_message(inbox)) != NULL)
	{
		char	   *word = mlc_near_word(&rest);
		int64		seat = mlc_near_number(&rest);

		if (strcmp(word, "ack") == 0)
			mlc_holds_acknowledge(directory, seat, mlc_near_number(&rest));
		else if (strcmp(word, "leave") == 0)
			mlc_holds_acknowledge(directory, seat, PG_INT64_MAX);
		else if (strcmp(word, "ask") == 0)
			grant(seat, rest);
	}
	ConditionVariableBroadcast(&directory->heard);
	take_answers();
}

void
mlc_granter_main(Datum arg)
{
	int64		tick_at = 0;
	int64		needed_at;

	directory = &mlc_holds->directories[DatumGetInt32(arg)];
	take_office();
	mlc_process_connect(directory->dbid);
	StartTransactionCommand();
	MemoryContextSwitchTo(TopMemoryContext);
	server = mlc_server_find(directory->serverid);
	CommitTransactionCommand();
	relay = mlc_segment_my_relay();
	if (server == NULL || relay == NULL)
		return;
	next_turn();
	mlc_grace_record(mlc_hold_time);
	open_directory();

	needed_at = mlc_clock_ms();
	for (;;)
	{
		int64		now = mlc_clock_ms();

		next_turn();
		if (now >= tick_at)
		{
			if (tick())
				needed_at = now;
			else if (now - needed_at > IDLE)
				return;
			tick_at = now + TICK;
		}
		take_messages();
		(void) mlc_conn_wait_for(inbox, tick_at - now);
	}
}
