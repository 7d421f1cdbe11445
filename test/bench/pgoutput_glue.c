/*-------------------------------------------------------------------------
 *
 * test/bench/pgoutput_glue.c
 *	  The strongest peer of the relay: it reads pgoutput, and sends UNLINK.
 *
 *	  pgoutput_glue CONNINFO SLOT PUBLICATION SOCKET PREFIX
 *
 * A row's key is PREFIX and its first column.  Keys share commands, and commands are pipelined.
 * A position is confirmed once Redis has answered all that lies before it.  A lone commit is
 * sent at once.  Under load it reads every 4 ms, like the relay.
 *
 * It does not wait until a commit is visible, and knows nothing of TRUNCATE, of DDL, or of a
 * Redis that comes back with old data.
 *
 *-------------------------------------------------------------------------
 */
#include <endian.h>
#include <hiredis.h>
#include <libpq-fe.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define KEYS_IN_COMMAND 256
#define MAX_KEY 128
#define COMMANDS_IN_FLIGHT 16
#define BATCH_US 4000			/* between two reads under load */
#define BACKLOG_US 200			/* and in a backlog, lest each message wake us */
#define BUSY_COMMITS 8			/* so many within BATCH_US count as load */
#define CONFIRM_US 1000000
#define POSTGRES_EPOCH_US 946684800000000LL

/* Offsets in the messages of streaming replication and of pgoutput. */
#define KEEPALIVE_END 1
#define KEEPALIVE_WANTS_REPLY 17
#define DATA_PAYLOAD 25
#define BEGIN_COMMIT_TIME 9
#define COMMIT_END 10
#define CHANGE_ROWS 5

static PGconn *postgres;
static redisContext *redis;
static const char *prefix;
static size_t prefix_len;

/* The command that is being filled. */
static char keys[KEYS_IN_COMMAND][MAX_KEY];
static const char *words[1 + KEYS_IN_COMMAND] = {"UNLINK"};
static size_t word_lens[1 + KEYS_IN_COMMAND] = {sizeof("UNLINK") - 1};
static int	nkeys;
static int	unanswered;

static uint64_t decoded;		/* the end of the last commit that was read */
static uint64_t applied;		/* Redis has answered all before it */
static int64_t committed_at;	/* the time of the last commit that was begun */
static int	recent_commits;
static bool has_changes;		/* in the current read */

static _Noreturn void
die(const char *message)
{
	(void) fprintf(stderr, "pgoutput_glue: %s\n", message);
	exit(1);
}

/* On the clock of the commits' times. */
static int64_t
now_us(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return now.tv_sec * 1000000LL + now.tv_nsec / 1000 - POSTGRES_EPOCH_US;
}

static uint64_t
big_endian(const char *bytes, int size)
{
	uint64_t	value = 0;

	for (int i = 0; i < size; i++)
		value = value << 8 | (uint8_t) bytes[i];
	return value;
}

/* ---- Redis ---- */

static void
take_reply(void)
{
	redisReply *reply;

	if (redisGetReply(redis, (void **) &reply) != REDIS_OK)
		die(redis->errstr);
	if (reply->type != REDIS_REPLY_INTEGER)
		die("UNLINK has failed");
	freeReplyObject(reply);
	unanswered--;
}

static void
send_keys(void)
{
	int			is_sent = 0;

	if (nkeys == 0)
		return;
	if (unanswered == COMMANDS_IN_FLIGHT)
		take_reply();
	if (redisAppendCommandArgv(redis, 1 + nkeys, words, word_lens) != REDIS_OK)
		die(redis->errstr);
	while (!is_sent)
	{
		if (redisBufferWrite(redis, &is_sent) != REDIS_OK)
			die(redis->errstr);
	}
	unanswered++;
	nkeys = 0;
}

static void
add_key(const char *value, size_t len)
{
	char	   *key = keys[nkeys++];

	if (prefix_len + len > MAX_KEY)
		die("a key is too long");
	memcpy(key, prefix, prefix_len);
	memcpy(key + prefix_len, value, len);
	words[nkeys] = key;
	word_lens[nkeys] = prefix_len + len;
	if (nkeys == KEYS_IN_COMMAND)
		send_keys();
}

/* ---- PostgreSQL ---- */

static void
confirm_applied(void)
{
	/* Written, flushed, applied, and the time. */
	uint64_t	fields[] = {htobe64(applied), htobe64(applied), htobe64(applied), htobe64(now_us())};
	char		message[1 + sizeof(fields) + 1] = {'r'};

	memcpy(message + 1, fields, sizeof(fields));
	if (PQputCopyData(postgres, message, sizeof(message)) != 1 || PQflush(postgres) != 0)
		die(PQerrorMessage(postgres));
}

/* Adds the row's key, and returns what follows the row. */
static const char *
read_row(const char *at)
{
	uint64_t	ncolumns = big_endian(at, 2);

	at += 2;
	for (uint64_t column = 0; column < ncolumns; column++)
	{
		size_t		len;

		/* A null or an unchanged value has no text. */
		if (*at++ != 't')
			continue;
		len = big_endian(at, 4);
		if (column == 0)
			add_key(at + 4, len);
		at += 4 + len;
	}
	return at;
}

static void
read_payload(const char *at, const char *end)
{
	switch (*at)
	{
		case 'B':
			committed_at = (int64_t) big_endian(at + BEGIN_COMMIT_TIME, 8);
			break;
		case 'C':
			decoded = big_endian(at + COMMIT_END, 8);
			recent_commits++;
			break;
		case 'I':
		case 'U':
		case 'D':
			/* The old key if it has changed, and the new row. */
			has_changes = true;
			at += CHANGE_ROWS;
			while (at < end)
				at = read_row(at + 1);
			break;
		default:
			break;
	}
}

static void
read_keepalive(const char *message)
{
	uint64_t	end = big_endian(message + KEEPALIVE_END, 8);

	if (end > decoded)
		decoded = end;
	if (message[KEEPALIVE_WANTS_REPLY])
		confirm_applied();
}

/* Reads the messages that libpq has received.  Returns whether there were any. */
static bool
read_received(void)
{
	bool		found = false;
	char	   *message;
	int			len;

	if (!PQconsumeInput(postgres))
		die(PQerrorMessage(postgres));
	while ((len = PQgetCopyData(postgres, &message, true)) > 0)
	{
		if (message[0] == 'k')
			read_keepalive(message);
		else
			read_payload(message + DATA_PAYLOAD, message + len);
		PQfreemem(message);
		found = true;
	}
	if (len < 0)
		die("the stream has ended");
	return found;
}

static void
start_stream(const char *conninfo, const char *slot, const char *publication)
{
	const char *const keywords[] = {"dbname", "replication", NULL};
	const char *const values[] = {conninfo, "database", NULL};
	char		command[512];
	PGresult   *result;

	postgres = PQconnectdbParams(keywords, values, true);
	(void) snprintf(command, sizeof(command),
					"START_REPLICATION SLOT %s LOGICAL 0/0 (proto_version '1', publication_names '%s')",
					slot, publication);
	result = PQexec(postgres, command);
	if (PQresultStatus(result) != PGRES_COPY_BOTH)
		die(PQerrorMessage(postgres));
	PQclear(result);
}

/* Lets further changes gather, unless commits are rare and we have caught up. */
static void
pause_under_load(void)
{
	bool		is_behind = now_us() - committed_at > BATCH_US;

	if (has_changes && is_behind)
		usleep(BACKLOG_US);
	else if (recent_commits >= BUSY_COMMITS)
		usleep(BATCH_US);
}

int
main(int argc, char **argv)
{
	int64_t		confirmed_at = 0;
	int64_t		counted_from = 0;

	if (argc != 6)
		die("usage: pgoutput_glue CONNINFO SLOT PUBLICATION SOCKET PREFIX");
	prefix = argv[5];
	prefix_len = strlen(prefix);
	redis = redisConnectUnix(argv[4]);
	if (redis == NULL || redis->err)
		die("cannot connect to Redis");
	start_stream(argv[1], argv[2], argv[3]);

	for (;;)
	{
		struct pollfd stream = {PQsocket(postgres), POLLIN, 0};
		int64_t		now;

		(void) poll(&stream, 1, CONFIRM_US / 1000);
		now = now_us();
		if (now - counted_from > BATCH_US)
		{
			counted_from = now;
			recent_commits = 0;
		}
		has_changes = false;
		while (read_received())
			continue;
		send_keys();
		pause_under_load();
		while (unanswered > 0)
			take_reply();
		applied = decoded;
		if (now - confirmed_at >= CONFIRM_US)
		{
			confirm_applied();
			confirmed_at = now;
		}
	}
}
