/*-------------------------------------------------------------------------
 *
 * test/bench/application.c
 *	  Writers that update one row in each commit, by a prepared statement.
 *
 *	  application CONNINFO TABLE ROWS WRITERS [SOCKET PREFIX [delete]]
 *
 * The rows come in the order of bench_write(), so none is written twice before all have been.
 * With "delete", a writer sends DEL for PREFIX and the id after each commit, and waits for it.
 *
 * It prints a line when its sessions are warm, and one for each order on its standard input:
 *
 *	  COMMITS 0		All writers commit at full speed.  Prints the seconds.
 *	  COMMITS RATE	One writer commits at random times, so many a second.  With SOCKET, prints
 *					for each commit the microseconds from sending its UPDATE until Redis
 *					notifies a subscriber of the deletion.
 *
 *-------------------------------------------------------------------------
 */
#include <hiredis.h>
#include <libpq-fe.h>
#include <math.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define MAX_WRITERS 64
#define PATIENCE_S 60
#define RUNS_FOR_GENERIC_PLAN 7
#define ROW_STRIDE 611953		/* as in bench_write() */
#define NO_ROW 0

typedef struct Writer
{
	pthread_t	thread;
	PGconn	   *postgres;
	redisContext *redis;		/* NULL unless it deletes its keys */
} Writer;

static Writer writers[MAX_WRITERS];
static int	nwriters;
static int	rows;
static const char *redis_socket;
static const char *prefix;

/* Commits are numbered through all orders. */
static int	first_commit;
static int	end_commit;
static atomic_int next_commit;

static int64_t *deleted_at;		/* by id */

static _Noreturn void
die(const char *message)
{
	(void) fprintf(stderr, "application: %s\n", message);
	exit(1);
}

static int64_t
now_us(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

static int
number_in(const char *text)
{
	return (int) strtol(text, NULL, 10);
}

static int
id_of(int commit)
{
	return (int) (1 + (int64_t) commit * ROW_STRIDE % rows);
}

static int64_t *
times_by_id(void)
{
	int64_t    *times = calloc(1 + rows, sizeof(int64_t));

	if (times == NULL)
		die("out of memory");
	return times;
}

static void
start_thread(pthread_t *thread, void *(*run) (void *), void *arg)
{
	if (pthread_create(thread, NULL, run, arg) != 0)
		die("cannot start a thread");
}

static redisContext *
open_redis(void)
{
	const struct timeval patience = {PATIENCE_S, 0};
	redisContext *redis = redisConnectUnix(redis_socket);

	if (redis == NULL || redis->err || redisSetTimeout(redis, patience) != REDIS_OK)
		die("cannot connect to Redis");
	return redis;
}

static void
check_reply(redisReply *reply)
{
	if (reply == NULL || reply->type == REDIS_REPLY_ERROR)
		die("a command to Redis has failed");
	freeReplyObject(reply);
}

static void
update_row(const Writer *writer, int id)
{
	char		text[16];
	const char *value = text;
	PGresult   *result;

	(void) snprintf(text, sizeof(text), "%d", id);
	result = PQexecPrepared(writer->postgres, "update", 1, &value, NULL, NULL, 0);
	if (PQresultStatus(result) != PGRES_COMMAND_OK)
		die(PQerrorMessage(writer->postgres));
	if (number_in(PQcmdTuples(result)) != (id != NO_ROW))
		die("a row is missing");
	PQclear(result);
	if (writer->redis != NULL)
		check_reply(redisCommand(writer->redis, "DEL %s%d", prefix, id));
}

static void
open_writer(Writer *writer, const char *conninfo, const char *table, bool deletes)
{
	char		statement[256];

	writer->postgres = PQconnectdb(conninfo);
	if (PQstatus(writer->postgres) != CONNECTION_OK)
		die(PQerrorMessage(writer->postgres));
	(void) snprintf(statement, sizeof(statement), "UPDATE %s SET v = v + 1 WHERE id = $1", table);
	PQclear(PQprepare(writer->postgres, "update", statement, 0, NULL));
	for (int i = 0; i < RUNS_FOR_GENERIC_PLAN; i++)
		update_row(writer, NO_ROW);
	if (deletes)
		writer->redis = open_redis();
}

/* ---- at full speed ---- */

static void *
run_writer(void *writer)
{
	for (int commit = next_commit++; commit < end_commit; commit = next_commit++)
		update_row(writer, id_of(commit));
	return NULL;
}

static void
write_at_full_speed(void)
{
	int64_t		began = now_us();

	next_commit = first_commit;
	for (int i = 0; i < nwriters; i++)
		start_thread(&writers[i].thread, run_writer, &writers[i]);
	for (int i = 0; i < nwriters; i++)
		pthread_join(writers[i].thread, NULL);
	printf("%f", (double) (now_us() - began) / 1e6);
}

/* ---- at random times ---- */

static void *
hear_deletions(void *subscriber)
{
	size_t		prefix_len = strlen(prefix);

	for (int missing = end_commit - first_commit; missing > 0;)
	{
		redisReply *message;
		const char *key;

		if (redisGetReply(subscriber, (void **) &message) != REDIS_OK)
			die("a deletion has not come");
		key = message->element[2]->str;
		if (strncmp(key, prefix, prefix_len) == 0)
		{
			int			id = number_in(key + prefix_len);

			if (id < 1 || id > rows)
				die("a key of no row has been deleted");
			deleted_at[id] = now_us();
			missing--;
		}
		freeReplyObject(message);
	}
	return NULL;
}

/* Returns, by id, when each UPDATE was sent. */
static int64_t *
write_at_rate(int rate)
{
	int64_t    *sent_at = times_by_id();
	int64_t		due = now_us();

	for (int commit = first_commit; commit < end_commit; commit++)
	{
		struct timespec until;

		due += (int64_t) (-log(1 - drand48()) * 1e6 / rate);
		until.tv_sec = due / 1000000;
		until.tv_nsec = due % 1000000 * 1000;
		clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
		sent_at[id_of(commit)] = now_us();
		update_row(&writers[0], id_of(commit));
	}
	return sent_at;
}

static void
time_deletions(int rate)
{
	redisContext *subscriber = open_redis();
	pthread_t	thread;
	int64_t    *sent_at;

	deleted_at = times_by_id();
	check_reply(redisCommand(subscriber, "SUBSCRIBE __keyevent@0__:del"));
	start_thread(&thread, hear_deletions, subscriber);
	sent_at = write_at_rate(rate);
	pthread_join(thread, NULL);
	for (int commit = first_commit; commit < end_commit; commit++)
		printf("%lld ", (long long) (deleted_at[id_of(commit)] - sent_at[id_of(commit)]));
	free(sent_at);
	free(deleted_at);
	redisFree(subscriber);
}

static void
end_line(void)
{
	if (puts("") == EOF || fflush(stdout) == EOF)
		die("cannot print");
}

int
main(int argc, char **argv)
{
	char		order[64];

	if (argc != 5 && argc != 7 && argc != 8)
		die("usage: application CONNINFO TABLE ROWS WRITERS [SOCKET PREFIX [delete]]");
	rows = number_in(argv[3]);
	nwriters = number_in(argv[4]);
	if (rows < 1 || nwriters < 1 || nwriters > MAX_WRITERS)
		die("ROWS or WRITERS is out of range");
	if (argc >= 7)
	{
		redis_socket = argv[5];
		prefix = argv[6];
	}
	for (int i = 0; i < nwriters; i++)
		open_writer(&writers[i], argv[1], argv[2], argc == 8);
	end_line();

	while (fgets(order, sizeof(order), stdin) != NULL)
	{
		char	   *rest;
		int			commits = (int) strtol(order, &rest, 10);
		int			rate = number_in(rest);

		first_commit = end_commit;
		end_commit += commits;
		if (rate == 0)
			write_at_full_speed();
		else if (redis_socket != NULL)
			time_deletions(rate);
		else
			free(write_at_rate(rate));
		end_line();
	}
	return 0;
}
