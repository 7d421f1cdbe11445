/*-------------------------------------------------------------------------
 *
 * audit/compare/decoder.c
 *	  Has a program of the application turn its cached values into JSON.
 *
 * "mlcache-sidecar compare" starts the program.  A question and its answer are one line of JSON each,
 * as docs/reference/sidecar.md describes them.  An answer holds values, so it goes into no message.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "audit/compare/decoder.h"
#include "audit/compare/nested.h"
#include "audit/compare/remote.h"
#include "base/list.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "utils/json.h"

#define ANSWER "{\"copies\":"	/* Applications log to their output too. */
#define CHUNK 65536

static void
fail(const char *what)
{
	ereport(ERROR,
			(errcode(ERRCODE_CONNECTION_FAILURE),
			 errmsg("the decoder %s", what),
			 errhint("Run the decoder's command in a shell. If it works, it waits for input instead of exiting.")));
}

/* Appends what the program has printed so far. */
static void
receive(const MlcDecoder *decoder, StringInfo received)
{
	ssize_t		len;

	enlargeStringInfo(received, CHUNK);
	len = read(decoder->output, received->data + received->len, CHUNK);
	if (len == 0 || (len < 0 && errno != EAGAIN && errno != EINTR))
		fail("has ended");
	received->len += (int) Max(len, 0);
	received->data[received->len] = '\0';
}

/* Returns the length of the answer, which then begins the buffer, or 0.  Other lines are dropped. */
static int
find_answer(StringInfo received)
{
	char	   *end;

	while ((end = memchr(received->data + received->cursor, '\n', received->len - received->cursor)) != NULL)
	{
		int			len = (int) (end + 1 - received->data);

		if (strncmp(received->data, ANSWER, strlen(ANSWER)) == 0)
			return len;
		received->len -= len;
		received->cursor = 0;
		memmove(received->data, end + 1, received->len + 1);
	}
	received->cursor = received->len;
	return 0;
}

/* It writes and reads in turn, since the program may print before it reads. */
static Jsonb *
ask(const MlcDecoder *decoder, StringInfo question)
{
	StringInfo	received = makeStringInfo();
	Jsonb	   *answer;
	int			len;

	if (fcntl(decoder->input, F_SETFL, O_NONBLOCK) < 0 || fcntl(decoder->output, F_SETFL, O_NONBLOCK) < 0)
		fail("could not be connected by pipes");
	while ((len = find_answer(received)) == 0)
	{
		ssize_t		sent = write(decoder->input, question->data + question->cursor, question->len - question->cursor);

		if (sent < 0 && errno != EAGAIN && errno != EINTR)
			fail("has ended");
		question->cursor += (int) Max(sent, 0);
		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, decoder->output,
								 question->cursor < question->len ? 10 : 1000, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		receive(decoder, received);
	}
	answer = mlc_nested_parse(received->data, len);
	if (answer == NULL)
		fail("has given an answer that is not JSON in UTF-8");
	return answer;
}

static bool
needs_decoder(const MlcCopy *copy)
{
	return copy->entry != NULL && strcmp(copy->type, "string") == 0 && mlc_nested_parse(copy->entry, copy->entrylen) == NULL;
}

static StringInfo
question_about(const MlcDecoder *decoder, const List *copies)
{
	StringInfo	question = makeStringInfo();

	appendStringInfoString(question, "{\"table\":");
	escape_json(question, decoder->table);
	appendStringInfoString(question, ",\"template\":");
	escape_json(question, decoder->template);
	appendStringInfoString(question, ",\"keys\":[");
	for (int i = 0; i < list_length(copies); i++)
	{
		const MlcCopy *copy = list_nth(copies, i);

		appendStringInfoString(question, i > 0 ? "," : "");
		escape_json(question, pnstrdup(copy->key, copy->keylen));
	}
	appendStringInfoString(question, "]}\n");
	return question;
}

static void
decode(const MlcDecoder *decoder, List *encoded)
{
	JsonbValue *values;

	values = getKeyJsonValueFromContainer(&ask(decoder, question_about(decoder, encoded))->root, "copies", strlen("copies"), NULL);
	if (values->type != jbvBinary || !JsonContainerIsObject(values->val.binary.data))
		fail("has given an answer whose \"copies\" is not an object");
	foreach_ptr(MlcCopy, copy, encoded)
	{
		copy->decoded = getKeyJsonValueFromContainer(values->val.binary.data, copy->key, (int) copy->keylen, NULL);
		if (copy->decoded == NULL)
			copy->type = "none";
	}
}

/* The program may fetch all values of a question at once, so a question is limited like our own pipelines. */
void
mlc_decoder_run(const MlcDecoder *decoder, MlcCopy *copies, int n)
{
	List	   *encoded = NIL;
	size_t		bytes = 0;

	for (int i = 0; i < n; i++)
	{
		if (needs_decoder(&copies[i]))
		{
			encoded = lappend(encoded, &copies[i]);
			bytes += copies[i].entrylen;
		}
		if (encoded != NIL && (bytes >= MLC_REMOTE_PORTION_BYTES || i == n - 1))
		{
			decode(decoder, encoded);
			encoded = NIL;
			bytes = 0;
		}
	}
}
