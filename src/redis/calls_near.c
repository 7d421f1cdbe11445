/*-------------------------------------------------------------------------
 *
 * redis/calls_near.c
 *	  The calls and the messages of lua/near.lua.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "redis/calls_near.h"

const char *
mlc_near_read_word(const MlcReply *reply, size_t i)
{
	return reply->type == MLC_REPLY_ARRAY && i < reply->nelements &&
		reply->elements[i]->type == MLC_REPLY_STRING ? reply->elements[i]->str : "";
}

/* ---- channels ---- */

bool
mlc_near_is_forbidden(MlcConn *conn)
{
	return mlc_conn_error_kind(conn) == MLC_REDIS_NOPERM || mlc_conn_error_kind(conn) == MLC_REDIS_SCRIPT_NOPERM;
}

void
mlc_near_subscribe(MlcConn *conn, const char *name)
{
	const char *argv[] = {"SUBSCRIBE", psprintf("mlc:near:%s", name)};

	mlc_conn_append(conn, lengthof(argv), argv, NULL);
}

char *
mlc_near_message(MlcConn *conn)
{
	MlcReply   *reply;

	mlc_conn_listen(conn);
	reply = mlc_conn_ready(conn) ? mlc_conn_reply(conn) : NULL;
	return reply ? pstrdup(mlc_near_read_word(reply, 2)) : NULL;
}

char *
mlc_near_word(char **rest)
{
	char	   *word = *rest;

	*rest += strcspn(word, " ");
	if (**rest == ' ')
		*(*rest)++ = '\0';
	return word;
}

int64
mlc_near_number(char **rest)
{
	return strtoll(mlc_near_word(rest), NULL, 10);
}

/* ---- strong commits ---- */

int64
mlc_near_read_holders(MlcReply *reply, int64 *longest, List **holders)
{
	char	   *rest;
	int64		directory;
	int64		left;

	if (reply->type != MLC_REPLY_STATUS || strncmp(reply->str, "HELD ", 5) != 0)
		return 0;
	rest = reply->str + 5;
	reply->type = MLC_REPLY_INTEGER;
	reply->integer = mlc_near_number(&rest);
	directory = mlc_near_number(&rest);
	left = mlc_near_number(&rest);
	*longest = Max(*longest, left);
	while (*rest != '\0')
	{
		MlcHolder  *holder = palloc0(sizeof(MlcHolder));

		holder->seat = mlc_near_number(&rest);
		holder->message = mlc_near_number(&rest);
		*holders = lappend(*holders, holder);
	}
	return directory;
}

/* ---- the granter ---- */

bool
mlc_near_read_figures(const MlcReply *reply, MlcNearFigures *figures)
{
	if (!mlc_call_fits(reply, "[iiii"))
		return false;
	figures->caches = reply->elements[0]->integer;
	figures->bytes = reply->elements[1]->integer;
	figures->told = reply->elements[2]->integer;
	figures->acked = reply->elements[3]->integer;
	return true;
}
