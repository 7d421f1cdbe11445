/*-------------------------------------------------------------------------
 *
 * redis/maxmemory.h
 *	  Reads a Redis' maxmemory and its eviction policy.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_MAXMEMORY_H
#define MLC_REDIS_MAXMEMORY_H

#include "postgres.h"

#include "redis/calls.h"

/* In the order in which they are tried. */
typedef enum MlcMaxmemorySource
{
	MLC_MAXMEMORY_INFO,
	MLC_MAXMEMORY_CONFIG,
	MLC_MAXMEMORY_UNTOLD
} MlcMaxmemorySource;

typedef struct MlcMaxmemory
{
	MlcMaxmemorySource source;	/* which has told the bytes */
	int64		bytes;			/* 0: no limit is known */
	char		policy[24];		/* "": not known */
} MlcMaxmemory;

/* Tries the sources until both values are known.  Waits.  False: the connection is lost. */
extern bool mlc_maxmemory_ask(MlcConn *conn, MlcMaxmemory *maxmemory);

/* For a caller that cannot wait: the command that asks one source. */
extern MlcCall *mlc_maxmemory_question(MlcMaxmemorySource source);

/* Takes in what the reply to that tells, and leaves the rest as it is.  Has it told the bytes? */
extern bool mlc_maxmemory_read(const MlcReply *reply, MlcMaxmemory *maxmemory);

#endif							/* MLC_REDIS_MAXMEMORY_H */
