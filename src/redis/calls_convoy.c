/*-------------------------------------------------------------------------
 *
 * redis/calls_convoy.c
 *	  The calls that set and end the marks of several commits at once.
 *
 * Releases are sent where a transaction has ended, so the arguments are laid out
 * in static memory.  The functions are in lua/writer.lua.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "redis/calls_convoy.h"

#define MAX_MARKS (MLC_LANES_LOAD / sizeof(MlcMark))
#define MAX_ARGS (5 + 5 * MAX_MARKS)

static int	argc;
static const char *argv[MAX_ARGS];
static size_t argvlen[MAX_ARGS];

static void
add(const char *arg, size_t len)
{
	argv[argc] = arg;
	argvlen[argc++] = len;
}

static void
add_text(const char *arg)
{
	add(arg, strlen(arg));
}

/* The mark at *offset, which moves on to the next. */
static const MlcMark *
next_mark(const MlcLoad *load, Size *offset)
{
	const MlcMark *mark = (const MlcMark *) (load->data + *offset);

	*offset += MLC_MARK_SIZE(mark->keylen + mark->payloadlen);
	return mark;
}

static void
append_call(MlcConn *conn, const char *ns, const MlcLoad *load, bool release)
{
	static char count[MAXINT8LEN + 1];
	static char kinds[MAX_MARKS];
	const MlcMark *marks[MAX_MARKS];
	int			n = 0;

	for (Size offset = 0; offset < load->len;)
		marks[n++] = next_mark(load, &offset);
	argc = 0;
	add_text("FCALL");
	add_text(release ? "mlc_release_many" : "mlc_quarantine_many");
	add(count, pg_ltoa(n, count));
	for (int i = 0; i < n; i++)
		add(marks[i]->data, marks[i]->keylen);
	add_text(ns);
	add(kinds, n);
	for (int i = 0; i < n; i++)
	{
		const MlcMark *mark = marks[i];
		bool		writes = mark->writes && (!release || mark->version[0] != '\0');

		kinds[i] = '0' + mark->tell + 2 * writes;
		add_text(mark->owner);
	}
	for (int i = 0; i < n && release; i++)
		add_text(marks[i]->version);
	for (int i = 0; i < n && release; i++)
	{
		if (kinds[i] < '2')
			continue;
		add_text(marks[i]->ttl);
		add(marks[i]->data + marks[i]->keylen, marks[i]->payloadlen);
	}
	mlc_conn_append(conn, argc, argv, argvlen);
}

void
mlc_call_quarantine_many(MlcConn *conn, const char *ns, const MlcLoad *marks)
{
	append_call(conn, ns, marks, false);
}

void
mlc_call_release_many(MlcConn *conn, const char *ns, const MlcLoad *marks)
{
	append_call(conn, ns, marks, true);
}

int64
mlc_call_quarantine_many_answer(const MlcReply *reply, MlcConvoy *convoy)
{
	size_t		answers = reply && reply->type == MLC_REPLY_STRING ? reply->len : 0;
	size_t		key = 0;
	Size		offset = 0;

	for (int i = 0; i < convoy->n; i++)
		for (; offset < convoy->ends[i]; key++)
		{
			(void) next_mark(&convoy->requests, &offset);
			if (key >= answers || reply->str[key] != '1')
				convoy->marked[i] = false;
		}
	return key < answers ? strtoll(reply->str + key, NULL, 10) : 0;
}
