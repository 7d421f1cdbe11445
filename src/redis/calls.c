/*-------------------------------------------------------------------------
 *
 * redis/calls.c
 *	  Lays out calls of the function library, and reads their answers.
 *
 * Locks: none.  Must not: throw for what the server answers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "redis/calls.h"
#include "utils/builtins.h"

#define FIRST_KEY 3				/* behind the command, the name and the count */

static void
add_args(MlcCommand *cmd, const MlcArgs *args, const MlcArgs *between)
{
	for (int i = 0; args && i < args->argc; i++)
	{
		mlc_command_add(cmd, args->argv[i], args->argvlen[i]);
		if (between)
			mlc_command_add(cmd, between->argv[i], between->argvlen[i]);
	}
}

MlcCall *
mlc_call(const char *function, const char *answer, const char *format,...)
{
	MlcCall    *call = mlc_call_plain("FCALL", answer);
	MlcCommand *cmd = &call->cmd;
	size_t		ntexts = 0;
	va_list		args;

	call->function = function;
	mlc_command_add_cstr(cmd, function);
	mlc_command_add_cstr(cmd, "0");
	va_start(args, format);
	for (; *format; format++)
	{
		const void *arg = NULL;
		char	   *text = NULL;
		ListCell   *lc;

		if (strchr(";dlv", *format) == NULL)
			arg = va_arg(args, const void *);
		else
			text = ntexts < lengthof(call->texts) ? call->texts[ntexts++] :
				palloc(sizeof(call->texts[0]));
		switch (*format)
		{
			case ';':
				cmd->argv[FIRST_KEY - 1] = text;
				cmd->argvlen[FIRST_KEY - 1] = pg_ltoa(cmd->argc - FIRST_KEY, text);
				break;
			case 'd':
				mlc_command_add(cmd, text, pg_ltoa(va_arg(args, int), text));
				break;
			case 'l':
				mlc_command_add(cmd, text, pg_lltoa(va_arg(args, int64), text));
				break;
			case 'v':
				mlc_version_print(va_arg(args, MlcVersion), text);
				mlc_command_add(cmd, text, MLC_VERSION_LEN);
				break;
			case 's':
				if (arg)
					mlc_command_add_cstr(cmd, arg);
				break;
			case 'b':
				mlc_command_add(cmd, arg, va_arg(args, uint32));
				break;
			case 'L':
				foreach(lc, (const List *) arg)
					mlc_command_add_cstr(cmd, lfirst(lc));
				break;
			case 'A':
			case 'Z':
				add_args(cmd, arg, *format == 'Z' ? va_arg(args, const MlcArgs *) : NULL);
				break;
			default:
				elog(ERROR, "unknown letter in the format of %s", function);
		}
	}
	va_end(args);
	return call;
}

MlcCall *
mlc_call_plain(const char *command, const char *answer)
{
	MlcCall    *call = palloc(sizeof(MlcCall));

	call->function = command;
	call->answer = answer;
	mlc_command_init(&call->cmd);
	mlc_command_add_cstr(&call->cmd, command);
	return call;
}

MlcCall *
mlc_call_simple(const char *answer, const char *command,...)
{
	MlcCall    *call = mlc_call_plain(command, answer);
	va_list		args;

	va_start(args, command);
	for (const char *arg = va_arg(args, const char *); arg != NULL; arg = va_arg(args, const char *))
		mlc_command_add_cstr(&call->cmd, arg);
	va_end(args);
	return call;
}

MlcArgs *
mlc_call_args(const char *first, size_t len)
{
	MlcArgs    *args = palloc(sizeof(MlcArgs));

	mlc_command_init(args);
	if (first)
		mlc_command_add(args, first, len);
	return args;
}

static void
free_call(MlcCall *call)
{
	pfree(call->cmd.argv);
	pfree(call->cmd.argvlen);
	pfree(call);
}

void
mlc_call_append(MlcConn *conn, MlcCall *call)
{
	mlc_command_append(&call->cmd, conn);
	free_call(call);
}

MlcReply *
mlc_call_ask(MlcConn *conn, MlcCall *call)
{
	MlcReply   *reply = mlc_command_call(&call->cmd, conn);
	char	   *wrong = "unexpected reply";

	if (reply && reply->type != MLC_REPLY_ERROR && !mlc_call_fits(reply, call->answer))
		*reply = (MlcReply)
	{
		.type = MLC_REPLY_ERROR,.str = wrong,.len = strlen(wrong)
	};
	free_call(call);
	return reply;
}

/* ---- answers ---- */

bool
mlc_call_fits(const MlcReply *reply, const char *shape)
{
	size_t		n = *shape == 'S' ? reply->nelements : strlen(shape + 1);

	if (*shape != '[' && *shape != 'S')
		return reply->type == (*shape == 's' ? MLC_REPLY_STRING :
							   *shape == 'i' ? MLC_REPLY_INTEGER : MLC_REPLY_STATUS);
	if (reply->type != MLC_REPLY_ARRAY || reply->nelements < n)
		return false;
	for (size_t i = 0; i < n; i++)
		if (!mlc_call_fits(reply->elements[i], *shape == 'S' ? "s" : shape + 1 + i))
			return false;
	return true;
}

/* Element i if it is a string, else NULL. */
static MlcReply *
string_at(const MlcReply *reply, size_t i)
{
	return i < reply->nelements && reply->elements[i]->type == MLC_REPLY_STRING ?
		reply->elements[i] : NULL;
}

static bool
version_at(const MlcReply *reply, size_t i, MlcVersion *version)
{
	MlcReply   *text = string_at(reply, i);

	return text && mlc_version_parse(text->str, text->len, version);
}

MlcKeyAnswer
mlc_call_read_key(const MlcReply *reply)
{
	MlcKeyAnswer answer = {.kind = MLC_ANSWER_NONE};
	const char *word = mlc_call_fits(reply, "[s") ? reply->elements[0]->str : "";
	bool		hit = strcmp(word, "hit") == 0 && (answer.payload = string_at(reply, 1));

	if ((hit || strcmp(word, "absent") == 0) && version_at(reply, 1 + hit, &answer.lo) &&
		version_at(reply, 3 + hit, &answer.applied))
	{
		answer.kind = hit ? MLC_ANSWER_HIT : MLC_ANSWER_ABSENT;
		answer.lo = mlc_version_later(answer.lo, answer.applied);
		answer.tags = string_at(reply, 5);
	}
	else if (strcmp(word, "lease") == 0 && version_at(reply, 1, &answer.applied) &&
			 version_at(reply, 2, &answer.applying))
		answer.kind = MLC_ANSWER_LEASE;
	else if (strcmp(word, "busy") == 0 && mlc_call_fits(reply, "[si"))
	{
		answer.kind = MLC_ANSWER_BUSY;
		answer.busy = reply->elements[1]->integer;
		answer.payload = string_at(reply, 2);
	}
	return answer;
}
