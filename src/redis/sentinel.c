/*-------------------------------------------------------------------------
 *
 * redis/sentinel.c
 *	  Redis Sentinel: which server is the master just now.
 *
 * A sentinel is asked whenever a connection is made, and the server it names
 * must say of itself that it is a master (redis/connect.c) before it is used.
 *
 * During a failover SENTINEL MASTER tells the new epoch with the old address, so
 * the address is asked for by itself.  It is asked for second, and thus is never
 * older than the epoch.
 *
 * That is not enough for a connection that stays open: a master that was away
 * for a while and has been replaced says that it is one until Sentinel gets at
 * it.  So the epoch of the failover that made a master, which Sentinel counts
 * up, is kept in shared memory: as soon as one process hears of a newer one,
 * no process uses a connection of an older one any more.  A sentinel that has
 * not heard of it yet is not believed.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "redis/connect.h"
#include "redis/sentinel.h"
#include "redis/wire.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

bool
mlc_sentinel_raise_epoch(pg_atomic_uint64 *epoch, uint64 heard)
{
	uint64		known = epoch ? pg_atomic_read_u64(epoch) : heard;

	while (known < heard)
		if (pg_atomic_compare_exchange_u64(epoch, &known, heard))
			return true;
	return known == heard;
}

MlcConn *
mlc_sentinel_create(MemoryContext context, const MlcRedisOptions *options, int number)
{
	MlcRedisOptions own = *options;

	own.sentinel = NULL;
	own.host = own.sentinels[number].host;
	own.port = own.sentinels[number].port;
	own.database = 0;
	own.login = NULL;
	own.username = own.sentinel_username;
	own.password = own.sentinel_password;
	return mlc_conn_create(context, &own);
}

/* Begins with the next sentinel, if one is left. */
static void
try_next(MlcSearch *search)
{
	if (search->conn)
		mlc_conn_close(search->conn);
	search->conn = NULL;
	search->asked = false;
	if (++search->number < search->options->nsentinels)
		search->conn = mlc_sentinel_create(search->context, search->options, search->number);
}

void
mlc_sentinel_begin(MlcConn *conn)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext,
												  "mlcache sentinel",
												  ALLOCSET_SMALL_SIZES);
	MlcSearch  *search = MemoryContextAllocZero(context, sizeof(MlcSearch));

	search->context = context;
	search->options = &conn->options;
	search->number = -1;
	search->error_kind = MLC_REDIS_NO_CONNECTION;
	snprintf(search->error, sizeof(search->error), "there are none");
	try_next(search);
	conn->search = search;
	conn->phase = MLC_PHASE_SEARCH;
	conn->since = mlc_clock_us();
}

/* The answer to SENTINEL MASTER.  False, with the reason in error: it is none. */
static bool
understand(MlcSearch *search, const MlcReply *reply, MlcSentinelAnswer *heard)
{
	const MlcSeed *seed = &search->options->sentinels[search->number];

	if (reply->type == MLC_REPLY_ERROR)
	{
		snprintf(search->error, sizeof(search->error), "%s:%d: %s", seed->host,
				 seed->port, reply->str);
		return false;
	}
	if (!mlc_reply_field(reply, "ip") ||
		!mlc_reply_field(reply, "port") || !mlc_reply_field(reply, "config-epoch"))
	{
		snprintf(search->error, sizeof(search->error), "%s:%d is no sentinel",
				 seed->host, seed->port);
		return false;
	}
	heard->host = MemoryContextStrdup(search->context, mlc_reply_field(reply, "ip"));
	heard->port = atoi(mlc_reply_field(reply, "port"));
	heard->epoch = strtoull(mlc_reply_field(reply, "config-epoch"), NULL, 10);
	return true;
}

/* Takes the second answer.  If the sentinel's ACL refuses it, the first stands. */
static void
correct_address(MlcSearch *search, const MlcReply *reply, MlcSentinelAnswer *heard)
{
	if (reply->type != MLC_REPLY_ARRAY || reply->nelements != 2 ||
		reply->elements[0]->str == NULL || reply->elements[1]->str == NULL)
		return;
	heard->host = MemoryContextStrdup(search->context, reply->elements[0]->str);
	heard->port = atoi(reply->elements[1]->str);
}

static void
move_to_front(MlcSearch *search)
{
	MlcSeed    *all = search->options->sentinels;
	MlcSeed		seed = all[search->number];

	memmove(&all[1], &all[0], search->number * sizeof(MlcSeed));
	all[0] = seed;
}

/* Asks one sentinel.  FAILED: error says why. */
static MlcConnOpening
ask(MlcSearch *search, MlcSentinelAnswer *heard)
{
	MlcConn    *conn = search->conn;
	bool		good = (conn->phase != MLC_PHASE_CLOSED || mlc_connect_begin(conn)) && mlc_connect_go_on(conn);

	if (good && !search->asked)
	{
		const char *argv[3] = {"SENTINEL", "MASTER", search->options->sentinel};

		if (conn->phase != MLC_PHASE_OPEN)
			return MLC_CONN_OPENING;
		mlc_conn_append(conn, lengthof(argv), argv, NULL);
		argv[1] = "GET-MASTER-ADDR-BY-NAME";
		mlc_conn_append(conn, lengthof(argv), argv, NULL);
		search->asked = true;
		search->asked_at = GetCurrentTimestamp();
	}
	if (!good || !mlc_conn_push(conn))
	{
		strlcpy(search->error, mlc_conn_error(conn), sizeof(search->error));
		return MLC_CONN_FAILED;
	}
	while (mlc_conn_ready(conn))
	{
		MlcReply   *reply = mlc_conn_reply(conn);

		if (reply && mlc_conn_pending(conn) == 0)
		{
			*heard = search->first;
			correct_address(search, reply, heard);
			return MLC_CONN_OPENED;
		}
		if (reply == NULL || !understand(search, reply, &search->first))
			return MLC_CONN_FAILED;
	}
	if (!TimestampDifferenceExceeds(search->asked_at, GetCurrentTimestamp(),
									search->options->timeout))
		return MLC_CONN_OPENING;
	snprintf(search->error, sizeof(search->error),
			 "a sentinel did not answer within %d ms", search->options->timeout);
	return MLC_CONN_FAILED;
}

/* What the failure of a sentinel means to the connection that looks for the master. */
static MlcRedisError
kind_for_master(MlcRedisError kind)
{
	if (kind == MLC_REDIS_PASSWORD_MISSING || kind == MLC_REDIS_PASSWORD_WRONG || kind == MLC_REDIS_PASSWORD_UNWANTED)
		return MLC_REDIS_SENTINEL_PASSWORD;
	return Max(kind, MLC_REDIS_NO_CONNECTION);
}

/* Ends the search, and begins to connect to the master. */
static bool
follow(MlcConn *conn, const MlcSentinelAnswer *master)
{
	conn->epoch = master->epoch;
	conn->options.port = master->port;
	pfree(conn->options.host);
	conn->options.host = MemoryContextStrdup(conn->context, master->host);
	mlc_wire_set_where(conn);
	MemoryContextDelete(conn->search->context);
	conn->search = NULL;
	return mlc_connect_begin(conn);
}

bool
mlc_sentinel_go_on(MlcConn *conn)
{
	MlcSearch  *search = conn->search;

	while (search->conn)
	{
		MlcSentinelAnswer heard;

		switch (ask(search, &heard))
		{
			case MLC_CONN_OPENING:
				conn->awaits = search->asked ? WL_SOCKET_READABLE : search->conn->awaits;
				return true;
			case MLC_CONN_OPENED:
				if (mlc_sentinel_raise_epoch(conn->epoch_now, heard.epoch))
				{
					move_to_front(search);
					return follow(conn, &heard);
				}
				if (search->best.host == NULL || heard.epoch > search->best.epoch)
					search->best = heard;
				break;
			case MLC_CONN_FAILED:
				search->error_kind = kind_for_master(mlc_conn_error_kind(search->conn));
				break;
		}
		try_next(search);
	}
	if (search->best.host == NULL)
	{
		mlc_wire_set_error(conn, search->error_kind, ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION,
						   "no sentinel tells where \"%s\" is: %s", conn->options.sentinel, search->error);
		return false;
	}

	/*
	 * All that answer are behind.  Either nobody who knows better can be
	 * asked just now, or they have been told to begin anew (SENTINEL REMOVE,
	 * then MONITOR), which sets their epoch back; the first is over when
	 * somebody answers again.
	 */
	pg_atomic_write_u64(conn->epoch_now, search->best.epoch);
	return follow(conn, &search->best);
}
