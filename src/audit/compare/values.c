/*-------------------------------------------------------------------------
 *
 * audit/compare/values.c
 *	  Reads the strings and hashes that an application has stored.
 *
 * It asks for sizes first, so that a large value is never fetched.  An ACL may forbid that.  A
 * string is then dropped once it has come, and a hash is only asked for the names of the columns.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/values.h"
#include "mb/pg_wchar.h"
#include "utils/json.h"

#define MOST_HASH_FIELDS 2000

/* The next command for a key. */
typedef enum ValueStep
{
	/* These ask for a size. */
	STEP_STRLEN,
	STEP_HLEN,
	STEP_MEMORY,

	/* These fetch the value. */
	STEP_GET,
	STEP_HGETALL,
	STEP_HMGET,
	STEP_DONE
} ValueStep;

static MlcCommand *
command_for(ValueStep step, const MlcCopy *copy, const MlcRowColumns *columns)
{
	static const char *const names[] = {"STRLEN", "HLEN", "MEMORY", "GET", "HGETALL", "HMGET"};
	MlcCommand *cmd = mlc_call_args(names[step], strlen(names[step]));

	if (step == STEP_MEMORY)
		mlc_command_add_cstr(cmd, "USAGE");
	mlc_command_add(cmd, copy->key, copy->keylen);
	if (step == STEP_MEMORY)
	{
		mlc_command_add_cstr(cmd, "SAMPLES");
		mlc_command_add_cstr(cmd, "0");
	}
	for (int i = 0; step == STEP_HMGET && i < columns->count; i++)
		mlc_command_add_cstr(cmd, columns->sorted[i].name);
	return cmd;
}

static bool
is_text(const MlcReply *reply)
{
	return reply->type == MLC_REPLY_STRING && reply->len <= MLC_VALUE_MAX_BYTES && pg_verifymbstr(reply->str, (int) reply->len, true);
}

/* Returns false if the field is left out. */
static bool
add_field(StringInfo json, const char *name, const MlcReply *value)
{
	if (!is_text(value) || json->len > MLC_VALUE_MAX_BYTES)
		return false;
	if (json->len > 1)
		appendStringInfoChar(json, ',');
	escape_json(json, name);
	appendStringInfoChar(json, ':');
	escape_json(json, value->str);
	return true;
}

static void
take_hash(ValueStep step, MlcCopy *copy, const MlcRowColumns *columns, const MlcReply *reply)
{
	StringInfo	json = makeStringInfo();
	bool		is_whole = step == STEP_HGETALL;

	appendStringInfoChar(json, '{');
	for (size_t i = 0; i < reply->nelements; i++)
	{
		if (step == STEP_HMGET && i < (size_t) columns->count)
			(void) add_field(json, columns->sorted[i].name, reply->elements[i]);
		else if (step == STEP_HGETALL && i % 2 == 1)
			is_whole &= is_text(reply->elements[i - 1]) && add_field(json, reply->elements[i - 1]->str, reply->elements[i]);
	}

	/* This object stands for the unread fields, and is seen to be ignored. */
	if (!is_whole)
		appendStringInfo(json, "%s\"(unread)\":{}", json->len > 1 ? "," : "");
	appendStringInfoChar(json, '}');
	copy->entry = json->data;
	copy->entrylen = json->len;
}

static ValueStep
take_reply(ValueStep step, MlcCopy *copy, const MlcRowColumns *columns, const MlcReply *reply)
{
	bool		has_size = reply->type == MLC_REPLY_INTEGER;

	if (step == STEP_HLEN)
		return has_size && reply->integer <= MOST_HASH_FIELDS ? STEP_MEMORY : STEP_HMGET;
	if (has_size && reply->integer > MLC_VALUE_MAX_BYTES)
		return STEP_DONE;
	if (has_size)
		copy->expected_len = reply->integer;
	if (step == STEP_STRLEN)
		return STEP_GET;
	if (step == STEP_MEMORY)
		return has_size ? STEP_HGETALL : STEP_HMGET;
	if (reply->type == MLC_REPLY_ARRAY)
		take_hash(step, copy, columns, reply);
	else if (reply->type == MLC_REPLY_STRING)
	{
		copy->entry = reply->str;
		copy->entrylen = reply->len;
	}
	return STEP_DONE;
}

static MlcCommand *
no_touch(const char *state)
{
	MlcCommand *cmd = mlc_call_args("CLIENT", strlen("CLIENT"));

	mlc_command_add_cstr(cmd, "NO-TOUCH");
	mlc_command_add_cstr(cmd, state);
	return cmd;
}

/*
 * Keys that count as used make a full Redis evict others.  The session's own reads share the connection, so the
 * mode ends in the same pipeline.  A Redis before 7.2 refuses it, as may an ACL, and is then not asked again.
 */
static List *
send_untouching(MlcRemote *remote, List *commands)
{
	List	   *replies;

	if (remote->refuses_no_touch)
		return mlc_remote_commands(remote, commands);
	replies = mlc_remote_commands(remote, lappend(lcons(no_touch("ON"), commands), no_touch("OFF")));
	remote->refuses_no_touch = ((MlcReply *) linitial(replies))->type == MLC_REPLY_ERROR;
	return list_delete_last(list_delete_first(replies));
}

/* Takes the next step, if that comes before end, for all keys in one pipeline.  Returns false if none has one. */
static bool
advance(MlcRemote *remote, const MlcRowColumns *columns, MlcCopy *copies, ValueStep *steps, int n, ValueStep end)
{
	List	   *commands = NIL;
	List	   *replies;

	for (int i = 0; i < n; i++)
	{
		if (steps[i] < end)
			commands = lappend(commands, command_for(steps[i], &copies[i], columns));
	}
	if (commands == NIL)
		return false;
	replies = send_untouching(remote, commands);
	for (int i = 0, next = 0; i < n; i++)
	{
		if (steps[i] < end)
			steps[i] = take_reply(steps[i], &copies[i], columns, list_nth(replies, next++));
	}
	return true;
}

void
mlc_values_read(MlcRemote *remote, const MlcRowColumns *columns, MlcCopy *copies, int n)
{
	MlcCopy   **asked = palloc(sizeof(MlcCopy *) * n);
	const char **types = palloc(sizeof(char *) * n);
	ValueStep  *steps = palloc(sizeof(ValueStep) * n);

	for (int i = 0; i < n; i++)
		asked[i] = &copies[i];
	mlc_remote_types(remote, asked, n, types);
	for (int i = 0; i < n; i++)
	{
		copies[i].type = types[i];
		steps[i] = strcmp(types[i], "string") == 0 ? STEP_STRLEN : strcmp(types[i], "hash") == 0 ? STEP_HLEN : STEP_DONE;
	}
	while (advance(remote, columns, copies, steps, n, STEP_GET))
		continue;
	for (int from = 0, count; from < n; from += count)
	{
		count = mlc_remote_portion(remote, copies + from, n - from);
		(void) advance(remote, columns, copies + from, steps + from, count, STEP_DONE);
		mlc_remote_note_sizes(remote, copies + from, count);
	}
}
