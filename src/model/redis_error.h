/*-------------------------------------------------------------------------
 *
 * model/redis_error.h
 *	  The kinds of failure of a Redis.  Code goes by these, never by a message.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_REDIS_ERROR_H
#define MLC_MODEL_REDIS_ERROR_H

#include "postgres.h"

/* Three groups, whose order matters.  redis/reply.c has the wordings. */
typedef enum MlcRedisError
{
	MLC_REDIS_NO_ERROR,

	/* Replies with a code of their own */
	MLC_REDIS_OTHER_CODE,
	MLC_REDIS_OOM,
	MLC_REDIS_MISCONF,
	MLC_REDIS_NOAUTH,
	MLC_REDIS_NOPERM,
	MLC_REDIS_READONLY,
	MLC_REDIS_MOVED,
	MLC_REDIS_ASK,
	MLC_REDIS_TRYAGAIN,
	MLC_REDIS_CLUSTERDOWN,
	MLC_REDIS_MLCARG,
	MLC_REDIS_MLCNONCE,

	/* Replies with the code ERR */
	MLC_REDIS_ERR,
	MLC_REDIS_UNKNOWN_COMMAND,
	MLC_REDIS_TOO_OLD,			/* that command is FCALL */
	MLC_REDIS_NO_FUNCTION,
	MLC_REDIS_LIBRARY_EXISTS,
	MLC_REDIS_NO_CLUSTER,
	MLC_REDIS_PROTOCOL,			/* Redis hangs up after these three */
	MLC_REDIS_TOO_LONG,
	MLC_REDIS_LIMIT,
	MLC_REDIS_SCRIPT_NOPERM,	/* as above, but met inside a function */
	MLC_REDIS_SCRIPT_NOT_LOCAL,
	MLC_REDIS_SCRIPT_CLUSTERDOWN,

	/* The connection could not be made, or is lost */
	MLC_REDIS_NO_CONNECTION,
	MLC_REDIS_HUNG_UP,
	MLC_REDIS_FULL,				/* maxclients */
	MLC_REDIS_OTHER_CLUSTER,	/* see redis/members.c */
	MLC_REDIS_PASSWORD_MISSING,
	MLC_REDIS_PASSWORD_WRONG,
	MLC_REDIS_PASSWORD_UNWANTED,
	MLC_REDIS_SENTINEL_PASSWORD,
	MLC_REDIS_TLS_FILE,			/* one of ours cannot be used */
	MLC_REDIS_TLS_NAME,			/* the certificate is for another host */
	MLC_REDIS_TLS_UNTRUSTED,
	MLC_REDIS_TLS_EXPIRED,		/* that of Redis, or of its authority */
	MLC_REDIS_TLS_REFUSED,		/* Redis does not take ours */
	MLC_REDIS_TLS_NOT_SPOKEN
} MlcRedisError;

#endif							/* MLC_MODEL_REDIS_ERROR_H */
