/*-------------------------------------------------------------------------
 *
 * redis/conn.c
 *	  One connection to one Redis server: its life, its commands and its replies.
 *
 * A reply is parsed only once it is complete (redis/reply.c), straight into
 * the caller's memory context.  So an interrupt that is thrown out of a wait
 * leaves no half-built reply behind: the connection stays in step, with the
 * replies it still owes counted in "pending", and the caller may go on
 * writing (the release of an aborted transaction does).
 *
 * Commands are laid out here, in malloc()ed memory.  Nothing throws for
 * trouble with the network or with that memory: the first error is kept as
 * text, the socket goes.  So append and push may be called in a commit
 * callback.
 *
 * Locks: none.  Must not: touch catalogs, need a transaction, or block
 * anywhere but in mlc_wire_wait() and mlc_conn_wait().
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fault.h"
#include "base/utf8.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "redis/conn.h"
#include "redis/tls.h"
#include "redis/wire.h"
#include "shm/segment.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

/* An output buffer larger than this is not kept once it is empty. */
#define KEEP_SIZE (1024 * 1024)

#define JUST_MADE 1000			/* ms */

void
mlc_conn_close(MlcConn *conn)
{
	mlc_wire_forget_waits(conn);
	if (conn->phase == MLC_PHASE_RESOLVE)
		close(conn->resolver);
	mlc_tls_free(conn->tls);
	if (conn->redis != NULL)
	{
		redisFree(conn->redis);
		ReleaseExternalFD();
	}
	if (conn->search != NULL)
		MemoryContextDelete(conn->search->context);
	conn->redis = NULL;
	conn->search = NULL;
	conn->tls = NULL;
	conn->phase = MLC_PHASE_CLOSED;
	conn->awaits = 0;
	free(conn->out);
	conn->out = NULL;
	conn->out_size = conn->out_start = conn->out_end = 0;
	conn->dead = false;
	conn->pending = 0;
	mlc_reply_scan_begin(&conn->scan);
}

static void
close_on_reset(void *arg)
{
	mlc_conn_close(arg);
}

/* A name for the slot in shared memory: all that tells one master from others. */
static uint64
name_of(const MlcRedisOptions *options)
{
	uint64		sum = 0;
	uint64		hash;

	/* in any order: redis/sentinel.c moves them about */
	for (int i = 0; i < options->nsentinels; i++)
	{
		MlcSeed    *seed = &options->sentinels[i];

		sum += hash_bytes_extended((unsigned char *) seed->host,
								   strlen(seed->host), seed->port);
	}
	hash = hash_bytes_extended((unsigned char *) options->sentinel,
							   strlen(options->sentinel), sum);
	return hash != 0 ? hash : 1;
}

/*
 * The highest epoch that any process has heard of for these sentinels and this name,
 * or NULL if there is no room.  Slots are claimed by compare-and-set and never freed.
 */
static pg_atomic_uint64 *
sentinel_epoch(const MlcRedisOptions *options)
{
	uint64		name = name_of(options);

	for (int i = 0; i < MLC_MAX_SENTINELS; i++)
	{
		MlcSentinelEpoch *slot = &mlc_shared->sentinels[i];
		uint64		expected = 0;

		if (pg_atomic_compare_exchange_u64(&slot->name, &expected, name) ||
			expected == name)
			return &slot->epoch;
	}
	return NULL;
}

/* See redis/endpoint.c. */
static void
follow_address(MlcConn *conn)
{
	const char *place = conn->options.path ? conn->options.path : conn->options.host;

	conn->address = hash_bytes_extended((const unsigned char *) place, strlen(place), conn->options.port) | 1;
	conn->epoch_now = &mlc_shared->endpoint_epochs[conn->address / 2 % MLC_ENDPOINT_EPOCHS];
}

MlcConn *
mlc_conn_create(MemoryContext context, const MlcRedisOptions *options)
{
	MlcConn    *conn = MemoryContextAllocZero(context, sizeof(MlcConn));
	MlcRedisOptions *copy = &conn->options;
	char	  **strings[] = {
		&copy->host, &copy->path, &copy->username, &copy->password, &copy->ca_file,
		&copy->cert_file, &copy->key_file, &copy->server_name, &copy->sentinel,
		&copy->sentinel_username, &copy->sentinel_password
	};

	Assert((options->host == NULL) != (options->path == NULL));
	conn->context = context;
	*copy = *options;
	if (options->login != NULL)
		copy->username = copy->password = NULL;
	copy->nseeds = 0;
	copy->seeds = NULL;
	for (size_t i = 0; i < lengthof(strings); i++)
		if (*strings[i] != NULL)
			*strings[i] = MemoryContextStrdup(context, *strings[i]);
	if (options->sentinel != NULL)
	{
		copy->sentinels = MemoryContextAlloc(context, options->nsentinels * sizeof(MlcSeed));
		for (int i = 0; i < options->nsentinels; i++)
		{
			copy->sentinels[i].host = MemoryContextStrdup(context, options->sentinels[i].host);
			copy->sentinels[i].port = options->sentinels[i].port;
		}
		conn->epoch_now = mlc_shared ? sentinel_epoch(copy) : NULL;
	}
	else if (mlc_shared != NULL)
		follow_address(conn);
	mlc_wire_set_where(conn);
	mlc_reply_scan_begin(&conn->scan);
	conn->on_reset.func = close_on_reset;
	conn->on_reset.arg = conn;
	MemoryContextRegisterResetCallback(context, &conn->on_reset);
	return conn;
}

void
mlc_conn_set_role(MlcConn *conn, const char *role)
{
	conn->role = role;
}

bool
mlc_conn_is_open(MlcConn *conn)
{
	return conn->phase == MLC_PHASE_OPEN && !conn->dead;
}

bool
mlc_conn_is_current(MlcConn *conn)
{
	return conn->epoch_now == NULL || conn->stays ||
		pg_atomic_read_u64(conn->epoch_now) == conn->epoch ||
		MLC_FAULT_SKIP("conn-current");
}

const char *
mlc_conn_host(MlcConn *conn)
{
	return conn->options.host;
}

int
mlc_conn_port(MlcConn *conn)
{
	return conn->options.port;
}

int
mlc_conn_database(MlcConn *conn)
{
	return conn->options.database;
}

pgsocket
mlc_conn_socket(MlcConn *conn)
{
	return mlc_wire_socket(conn);
}

const char *
mlc_conn_error(MlcConn *conn)
{
	return conn->error;
}

MlcRedisError
mlc_conn_error_kind(MlcConn *conn)
{
	return conn->error_kind;
}

int
mlc_conn_sqlstate(MlcConn *conn)
{
	return conn->sqlstate != 0 ? conn->sqlstate : ERRCODE_CONNECTION_FAILURE;
}

bool
mlc_conn_check_closed(MlcConn *conn)
{
	bool		owed = conn->pending > 0;
	char		byte;
	ssize_t		rc;

	if (conn->redis == NULL)
		return true;
	do
	{
		rc = owed ? 1 : recv(conn->redis->fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT);
	} while (rc < 0 && errno == EINTR);

	if (!mlc_conn_is_current(conn))
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_CONNECTION_FAILURE,
						   "Redis at %s is not the master any more", conn->where);
	else if (rc == 0)
		mlc_wire_set_error(conn, MLC_REDIS_HUNG_UP, ERRCODE_CONNECTION_FAILURE,
						   "could not read from Redis at %s: server closed the connection",
						   conn->where);
	else if (rc < 0 && errno != EAGAIN && errno != EWOULDBLOCK)
		mlc_wire_set_error(conn, MLC_REDIS_HUNG_UP, ERRCODE_CONNECTION_FAILURE,
						   "could not read from Redis at %s: %s", conn->where,
						   strerror(errno));
	else if ((conn->tls || owed) && rc > 0 && !conn->dead && !mlc_wire_read(conn))
		;						/* mlc_wire_read() has said why */
	else if (conn->pending == 0 &&
			 ((rc > 0 && !conn->tls) || conn->redis->reader->len > conn->redis->reader->pos))
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_PROTOCOL_VIOLATION,
						   "Redis at %s sent what nobody asked for", conn->where);
	else if (!conn->dead)
		return false;
	mlc_conn_close(conn);
	return true;
}

/* Once all output is written, begins its buffer anew, or frees a large one. */
static void
recycle_output(MlcConn *conn)
{
	if (conn->out_start < conn->out_end)
		return;
	conn->out_start = conn->out_end = 0;
	if (conn->out_size > KEEP_SIZE)
	{
		free(conn->out);
		conn->out = NULL;
		conn->out_size = 0;
	}
}

/* Makes room for more bytes at the end of the output.	False: no memory. */
static bool
reserve(MlcConn *conn, size_t more)
{
	size_t		used;
	size_t		size;
	char	   *bigger;

	Assert(more > 0);
	recycle_output(conn);
	used = conn->out_end - conn->out_start;
	size = Max(conn->out_size, 4096);
	if (conn->out_end + more <= conn->out_size)
		return true;
	if (conn->out_start >= conn->out_size / 2 && used > 0)
	{
		/* at least as much has been sent as is moved now */
		memmove(conn->out, conn->out + conn->out_start, used);
		conn->out_start = 0;
		conn->out_end = used;
	}
	while (size < conn->out_end + more)
		size *= 2;
	if (size == conn->out_size)
		return true;
	bigger = realloc(conn->out, size);
	if (bigger == NULL)
		return false;
	conn->out = bigger;
	conn->out_size = size;
	return true;
}

/* "*3\r\n" or "$5\r\n"; room is reserved. */
static void
put_header(MlcConn *conn, char type, size_t number)
{
	char	   *out = conn->out + conn->out_end;
	int			len;

	out[0] = type;
	len = 1 + pg_ulltoa_n(number, out + 1);
	out[len++] = '\r';
	out[len++] = '\n';
	conn->out_end += len;
}

/* In a commit callback, too: never throws, never allocates with palloc. */
void
mlc_conn_append(MlcConn *conn, int argc, const char *const *argv,
				const size_t *argvlen)
{
	const size_t header = 1 + MAXINT8LEN + 2;
	size_t		size = header;

	/* A password is bytes, and is sent as it is stored. */
	bool		convert = mlc_utf8_converts && conn->phase == MLC_PHASE_OPEN;

	if (conn->phase < MLC_PHASE_LOGIN || conn->dead)
		return;
	for (int i = 0; i < argc; i++)
	{
		size_t		len = argvlen ? argvlen[i] : strlen(argv[i]);

		size += header + (convert ? mlc_utf8_length(argv[i], len) : len) + 2;
	}
	if (!reserve(conn, size))
	{
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_OUT_OF_MEMORY,
						   "could not send to Redis at %s: out of memory",
						   conn->where);
		conn->dead = true;
		return;
	}

	put_header(conn, '*', argc);
	for (int i = 0; i < argc; i++)
	{
		size_t		len = argvlen ? argvlen[i] : strlen(argv[i]);

		put_header(conn, '$', convert ? mlc_utf8_length(argv[i], len) : len);
		if (unlikely(convert))
			len = mlc_utf8_encode(argv[i], len, conn->out + conn->out_end);
		else
			memcpy(conn->out + conn->out_end, argv[i], len);
		memcpy(conn->out + conn->out_end + len, "\r\n", 2);
		conn->out_end += len + 2;
	}
	conn->pending++;
}

void
mlc_conn_listen(MlcConn *conn)
{
	if (mlc_conn_is_open(conn))
		conn->pending = Max(conn->pending, 1);
}

size_t
mlc_conn_unsent(MlcConn *conn)
{
	return conn->out_end - conn->out_start;
}

int
mlc_conn_pending(MlcConn *conn)
{
	return conn->pending;
}

bool
mlc_conn_push(MlcConn *conn)
{
	if (conn->redis != NULL && !conn->dead)
		(void) mlc_wire_write(conn);
	recycle_output(conn);
	return mlc_conn_receive(conn);
}

bool
mlc_conn_send(MlcConn *conn)
{
	if (conn->redis != NULL && !conn->dead && mlc_wire_write(conn) &&
		mlc_conn_unsent(conn) == 0)
		return true;
	return mlc_conn_push(conn);
}

bool
mlc_conn_receive(MlcConn *conn)
{
	if (conn->redis == NULL)
		return false;
	if (conn->dead || !mlc_wire_read(conn))
	{
		mlc_conn_close(conn);
		return false;
	}
	return true;
}

/* Is the next reply in the input buffer?  Malformed input: dead. */
static bool
reply_complete(MlcConn *conn)
{
	switch (mlc_reply_scan(&conn->scan, conn->redis->reader))
	{
		case MLC_REPLY_PARTIAL:
			return false;
		case MLC_REPLY_COMPLETE:
			return true;
		case MLC_REPLY_MALFORMED:
			break;
	}
	mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_PROTOCOL_VIOLATION,
					   "what answers at %s does not speak the Redis protocol",
					   conn->where);
	conn->dead = true;
	return false;
}

/*
 * A master that has become a replica is not written to again, since the same
 * url may lead to its successor.  Without Sentinel, a connection that has just
 * been made is kept: another one would lead to the same replica.
 */
static void
look_for_demotion(MlcConn *conn, const MlcReply *reply)
{
	if (reply->error != MLC_REDIS_READONLY ||
		(!conn->options.sentinel && (uint32) mlc_clock_ms_since(conn->since) < JUST_MADE))
		return;
	mlc_wire_set_error(conn, MLC_REDIS_READONLY, ERRCODE_CONNECTION_FAILURE,
					   "Redis at %s is not the master any more", conn->where);
	conn->dead = true;
}

/* The next reply is out of the buffer. */
static void
count_reply(MlcConn *conn)
{
	mlc_reply_scan_begin(&conn->scan);
	conn->pending--;
}

/* Takes the complete reply out of the buffer.  NULL: closed. */
static MlcReply *
take_reply(MlcConn *conn)
{
	MlcReply   *reply = mlc_reply_take(&conn->scan, conn->redis->reader);

	if (reply == NULL)
	{
		redisReader *reader = conn->redis->reader;

		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, reader->err == 0 ? ERRCODE_OUT_OF_MEMORY :
						   ERRCODE_PROTOCOL_VIOLATION,
						   "could not parse a reply of Redis at %s: %s",
						   conn->where,
						   reader->err == 0 ? "out of memory" : reader->errstr);
		mlc_conn_close(conn);
		return NULL;
	}
	count_reply(conn);
	if (conn->error[0] == '\0')
		conn->error_kind = reply->error;
	look_for_demotion(conn, reply);
	return reply;
}

/* Waits for the reply, as long as the server goes on sending it. */
static void
wait_reply(MlcConn *conn)
{
	int64		start;

	start = mlc_clock_us();
	while (!conn->dead && !reply_complete(conn))
	{
		size_t		unsent = mlc_conn_unsent(conn);
		size_t		received = conn->redis->reader->len;

		if (!mlc_wire_wait(conn,
						   WL_SOCKET_READABLE |
						   (unsent > 0 ? WL_SOCKET_WRITEABLE : 0),
						   start, conn->options.timeout))
		{
			mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_CONNECTION_FAILURE,
							   "Redis at %s did not answer within %d ms",
							   conn->where, conn->options.timeout);
			mlc_conn_close(conn);
			return;
		}
		(void) mlc_wire_write(conn);
		(void) mlc_wire_read(conn);
		if (mlc_conn_unsent(conn) < unsent ||
			conn->redis->reader->len != received)
			start = mlc_clock_us();
	}
}

/* Has the next reply arrived, now or after a wait?  False: closed. */
static bool
await_reply(MlcConn *conn)
{
	if (conn->redis == NULL)
	{
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_CONNECTION_DOES_NOT_EXIST,
						   "connection to Redis at %s is closed", conn->where);
		return false;
	}
	if (conn->pending <= 0)
	{
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_PROTOCOL_VIOLATION,
						   "no reply of Redis at %s is outstanding", conn->where);
		mlc_conn_close(conn);
		return false;
	}

	if (reply_complete(conn))
		return true;
	if (!conn->dead && !mlc_wire_write(conn))
		(void) mlc_wire_read(conn); /* it may have said why it hung up */
	if (!conn->dead)
		mlc_wire_look(conn);
	if (!conn->dead && !reply_complete(conn))
		wait_reply(conn);
	if (conn->redis != NULL && reply_complete(conn))
		return true;
	mlc_conn_close(conn);
	return false;
}

MlcReply *
mlc_conn_reply(MlcConn *conn)
{
	return await_reply(conn) ? take_reply(conn) : NULL;
}

bool
mlc_conn_skip(MlcConn *conn)
{
	redisReader *reader;

	if (!await_reply(conn))
		return false;
	reader = conn->redis->reader;

	/* an error may say something of the connection */
	if (reader->buf[reader->pos] == '-')
		return take_reply(conn) != NULL;
	reader->pos += conn->scan.pos;
	count_reply(conn);
	return true;
}

bool
mlc_conn_skip_many(MlcConn *conn, int count)
{
	for (int i = 0; i < count; i++)
	{
		if (!mlc_conn_skip(conn))
			return false;
	}
	return true;
}

bool
mlc_conn_ready(MlcConn *conn)
{
	return conn->redis != NULL && conn->pending > 0 && reply_complete(conn);
}

bool
mlc_conn_wait_for(MlcConn *conn, int timeout)
{
	uint32		events = WL_SOCKET_READABLE;

	if (!mlc_conn_is_open(conn))
		return false;
	if (mlc_conn_unsent(conn) > 0)
		events |= WL_SOCKET_WRITEABLE;
	if (mlc_wire_wait_once(conn, events, timeout) & WL_LATCH_SET)
		ResetLatch(MyLatch);
	CHECK_FOR_INTERRUPTS();
	return true;
}

bool
mlc_conn_wait(MlcConn *conn)
{
	return mlc_conn_wait_for(conn, conn->options.timeout);
}
