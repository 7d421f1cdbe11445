/*-------------------------------------------------------------------------
 *
 * redis/calls_near.h
 *	  The calls and the messages of lua/near.lua.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CALLS_NEAR_H
#define MLC_REDIS_CALLS_NEAR_H

#include "postgres.h"

#include "redis/calls.h"

/* ---- channels ---- */

/* Does its last failure say that the ACL lacks something, and what to do then. */
extern bool mlc_near_is_forbidden(MlcConn *conn);

#define MLC_NEAR_RIGHTS \
	"Add to the Redis user of the user mapping: &mlc:near:* +subscribe +publish +xread +xinfo|stream"

/* Subscribes the connection to the channel of a cache or a directory. */
extern void mlc_near_subscribe(MlcConn *conn, const char *name);

/* The text of the next message that has been received, or NULL.  Never waits. */
extern char *mlc_near_message(MlcConn *conn);

/* Cuts the next word off a message.  At its end the word is empty. */
extern char *mlc_near_word(char **rest);
extern int64 mlc_near_number(char **rest);

/* ---- strong commits ---- */

typedef struct MlcHolder
{
	int64		seat;
	int64		message;		/* that it has to acknowledge */
	int64		until;			/* for the caller to fill in */
} MlcHolder;

/*
 * Returns the directory that an answer names, or 0.  If there is one, its holders
 * are appended, *longest is raised, and the reply becomes a plain integer.
 */
extern int64 mlc_near_read_holders(MlcReply *reply, int64 *longest, List **holders);

/* ---- the granter ---- */

typedef struct MlcNearFigures
{
	int64		caches;
	int64		bytes;
	int64		told;
	int64		acked;
} MlcNearFigures;

static inline MlcCall *
mlc_call_near_open(const char *ns, int64 directory, const char *holder)
{
	return mlc_call("mlc_near_open", "i", "sls", ns, directory, holder);
}

static inline MlcCall *
mlc_call_near_rules(const char *ns, int64 directory, const MlcArgs *rules)
{
	return mlc_call("mlc_near_rules", "i", "slA", ns, directory, rules);
}

static inline MlcCall *
mlc_call_near_grant(const char *ns, int64 directory, const char *id, int64 seat,
					const char *question, int length, MlcVersion version)
{
	return mlc_call("mlc_near_grant", "i", "slslsdv", ns, directory, id, seat, question,
					length, version);
}

static inline MlcCall *
mlc_call_near_tend(const char *ns, int64 directory, int64 budget, const MlcArgs *lapsed)
{
	return mlc_call("mlc_near_tend", "[", "sllA", ns, directory, budget, lapsed);
}

/* Reads its answer.  False: the directory is gone. */
extern bool mlc_near_read_figures(const MlcReply *reply, MlcNearFigures *figures);

static inline MlcCall *
mlc_call_near_close(const char *ns, int64 directory)
{
	return mlc_call("mlc_near_close", "i", "sl", ns, directory);
}

/* ---- caches ---- */

/* A question that begins with this asks for the primary's end of WAL as well. */
#define MLC_NEAR_WITH_VERSION '_'

static inline MlcCall *
mlc_call_near_ask(const char *ns, const char *id, int64 handled, const char *question,
				  const char *name)
{
	return mlc_call("mlc_near_ask", "[s", "sslss", ns, id, handled, question, name);
}

static inline MlcCall *
mlc_call_near_ack(const char *ns, const char *id, int64 handled)
{
	return mlc_call("mlc_near_ack", "i", "ssl", ns, id, handled);
}

static inline MlcCall *
mlc_call_near_leave(const char *ns, const char *id)
{
	return mlc_call("mlc_near_leave", "i", "ss", ns, id);
}

static inline MlcCall *
mlc_call_near_enter(const MlcArgs *keys, const char *ns, const char *id)
{
	return mlc_call("mlc_near_enter", "S", "A;ss", keys, ns, id);
}

static inline MlcCall *
mlc_call_lines(const char *key, uint32 keylen, const char *ns)
{
	return mlc_call("mlc_lines", "S", "b;s", key, keylen, ns);
}

/* The word at a place of an answer that is an array; "" if there is none. */
extern const char *mlc_near_read_word(const MlcReply *reply, size_t i);

#endif							/* MLC_REDIS_CALLS_NEAR_H */
