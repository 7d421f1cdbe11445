/*-------------------------------------------------------------------------
 *
 * redis/calls.h
 *	  Calls of the function library: how one is made, and those of readers.
 *
 * mlc_call_x() lays out the call of the Lua function mlc_x, whose comment says
 * what the arguments mean.  Only the files redis/calls* name these functions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_H
#define MLC_REDIS_CALLS_H

#include "model/version.h"
#include "nodes/pg_list.h"
#include "redis/command.h"

/* A list of keys or other arguments is built like a command. */
typedef MlcCommand MlcArgs;

typedef struct MlcCall
{
	MlcCommand	cmd;
	const char *function;
	const char *answer;			/* its shape, as for mlc_call_fits() */
	char		texts[8][MLC_VERSION_LEN + 1];	/* of numbers and versions */
} MlcCall;

/*
 * Lays out a call in the current context.  Strings are referenced, not copied.
 * The format has a letter for each parameter; those before a ';' are keys:
 *
 *	 s  a C string; NULL is left out     b  bytes, and their length as uint32
 *	 d  an int or a bool                 l  an int64
 *	 v  an MlcVersion                    L  a List of C strings
 *	 A  an MlcArgs, or NULL              Z  two MlcArgs, which take turns
 */
extern MlcCall *mlc_call(const char *function, const char *answer, const char *format,...);

/* Begins a command of Redis itself.  The caller adds its arguments to cmd. */
extern MlcCall *mlc_call_plain(const char *command, const char *answer);

/* A whole such command.  Its arguments are strings, and end with NULL. */
extern MlcCall *mlc_call_simple(const char *answer, const char *command,...);

/* A new list: empty if first is NULL. */
extern MlcArgs *mlc_call_args(const char *first, size_t len);

/* Appends the call to what the connection is to send, and frees it. */
extern void mlc_call_append(MlcConn *conn, MlcCall *call);

/*
 * Makes one round trip and frees the call.  Returns NULL if the connection is
 * lost.  An answer of the wrong shape comes back as an error reply.
 */
extern MlcReply *mlc_call_ask(MlcConn *conn, MlcCall *call);

/*
 * Has the reply this shape?  s is a string, + a status, i an integer and S an
 * array of strings.  '[' is an array that begins with the letters that follow.
 */
extern bool mlc_call_fits(const MlcReply *reply, const char *shape);

/* ---- reading and filling ---- */

/* What mlc_get, mlc_get_tagged and mlc_peek say of a key; mlc_mget, of each. */
typedef struct MlcKeyAnswer
{
	enum
	{
		MLC_ANSWER_NONE, MLC_ANSWER_HIT, MLC_ANSWER_ABSENT, MLC_ANSWER_LEASE, MLC_ANSWER_BUSY
	}			kind;
	MlcReply   *payload;		/* of a hit; when busy, a stale copy or NULL */
	MlcReply   *tags;			/* of a hit, where they were asked for */
	MlcVersion	lo;				/* what is cached is no older */
	MlcVersion	applied;
	MlcVersion	applying;		/* with a lease */
	int64		busy;			/* ms */
} MlcKeyAnswer;

extern MlcKeyAnswer mlc_call_read_key(const MlcReply *reply);

/* For several keys this is mlc_mget. */
static inline MlcCall *
mlc_call_get(const MlcArgs *keys, const char *token, int lease, const char *ns, bool stale)
{
	return mlc_call(keys->argc == 1 ? "mlc_get" : "mlc_mget", "[", "A;sdss", keys, token,
					lease, ns, stale ? "1" : NULL);
}

/* A payload of NULL says that there is no such row. */
static inline MlcCall *
mlc_call_fill(const char *key, uint32 keylen, const char *token, const char *payload,
			  uint32 len, int64 ttl, MlcVersion lo, MlcVersion hi, const char *ns)
{
	return mlc_call("mlc_fill", "s", "b;sblvvds", key, keylen, token, payload ? payload : "",
					payload ? len : 0, ttl, lo, hi, payload == NULL, ns);
}

static inline MlcCall *
mlc_call_get_tagged(const MlcArgs *key_and_indexes, const char *token, int lease,
					const char *ns, int64 ttl)
{
	return mlc_call("mlc_get_tagged", "[s", "A;sdsl", key_and_indexes, token, lease, ns,
					ttl);
}

static inline MlcCall *
mlc_call_peek(const char *key, uint32 keylen, const char *ns, bool with_tags)
{
	return mlc_call("mlc_peek", "[s", "b;sd", key, keylen, ns, with_tags);
}

/* With tags, and past the barrier of a lock. */
static inline MlcCall *
mlc_call_peek_past(const char *key, uint32 keylen, const char *ns)
{
	return mlc_call("mlc_peek", "[s", "b;sds", key, keylen, ns, true, "past");
}

static inline MlcCall *
mlc_call_armed(const char *ns)
{
	return mlc_call("mlc_armed", "s", "s", ns);
}

static inline MlcCall *
mlc_call_policy(const char *policy, int ms)
{
	return mlc_call("mlc_policy", "+", "sd", policy, ms);
}

/* ---- removing ---- */

static inline MlcCall *
mlc_call_give_back(const char *key, uint32 keylen, const char *token)
{
	return mlc_call("mlc_give_back", "i", "b;s", key, keylen, token);
}

/* Set, skipped and deleted; then the numbers of keys that are elsewhere. */
#define MLC_CALL_COUNTS "[iii"

static inline MlcCall *
mlc_call_invalidate(const MlcArgs *keys, const char *ns, const char *owner,
					const MlcArgs *versions)
{
	return mlc_call("mlc_invalidate", "i", "A;ssA", keys, ns, owner, versions);
}

static inline MlcCall *
mlc_call_remove(const MlcArgs *keys, const char *ns, const char *owner)
{
	return mlc_call("mlc_remove", MLC_CALL_COUNTS, "ssA", ns, owner, keys);
}

/* The only call that a replica takes, too. */
static inline MlcReply *
mlc_call_version(MlcConn *conn)
{
	return mlc_command_simple(conn, "FCALL_RO", "mlc_version", "0", NULL);
}

#endif							/* MLC_REDIS_CALLS_H */
