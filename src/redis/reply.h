/*-------------------------------------------------------------------------
 *
 * redis/reply.h
 *	  A reply of Redis, and how a connection gets one out of hiredis' reader.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_REPLY_H
#define MLC_REDIS_REPLY_H

#include "postgres.h"

#include "model/redis_error.h"

typedef enum MlcReplyType
{
	MLC_REPLY_STRING,
	MLC_REPLY_STATUS,
	MLC_REPLY_ERROR,
	MLC_REPLY_INTEGER,
	MLC_REPLY_NIL,
	MLC_REPLY_ARRAY
} MlcReplyType;

typedef struct MlcReply
{
	MlcReplyType type;
	MlcRedisError error;
	int64		integer;
	char	   *str;			/* string, status, error; NUL-terminated */
	size_t		len;
	size_t		nelements;
	struct MlcReply **elements;
} MlcReply;

/* A string as a text, in the reply's own memory: valid as long as that is. */
static inline text *
mlc_reply_text(const MlcReply *reply)
{
	return (text *) (reply->str - VARHDRSZ);
}

/* The kind of the text of an error reply. */
extern MlcRedisError mlc_reply_classify(const char *text);

/* The value of a field in a flat list of names and values, or NULL. */
extern const char *mlc_reply_field(const MlcReply *reply, const char *name);

struct redisReader;

/* How far the next reply is known to be complete, and what it will take. */
typedef struct MlcReplyScan
{
	size_t		pos;			/* bytes seen, from the start of the reply */
	int64		missing;		/* values still to come; 1 at the start */
	size_t		memory;			/* bytes of what has been seen, once built */
} MlcReplyScan;

typedef enum MlcReplyState
{
	MLC_REPLY_PARTIAL,
	MLC_REPLY_COMPLETE,
	MLC_REPLY_MALFORMED
} MlcReplyState;

/* From now on reader builds MlcReply trees, by mlc_reply_take() only. */
extern void mlc_reply_install(struct redisReader *reader);

extern void mlc_reply_scan_begin(MlcReplyScan *scan);
extern MlcReplyState mlc_reply_scan(MlcReplyScan *scan,
									const struct redisReader *reader);

/*
 * Takes the complete reply out of reader: a tree in one piece of memory, in the
 * current context.  NULL: reader->err says why, or there is no memory.
 */
extern MlcReply *mlc_reply_take(const MlcReplyScan *scan, struct redisReader *reader);

#endif							/* MLC_REDIS_REPLY_H */
