/*-------------------------------------------------------------------------
 *
 * redis/sentinel.h
 *	  Redis Sentinel: which server is the master just now.  For redis/open.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_SENTINEL_H
#define MLC_REDIS_SENTINEL_H

#include "port/atomics.h"
#include "redis/conn.h"

/*
 * Begins to ask the sentinels of a closed connection.  The first that answers is
 * moved to the front of options.sentinels.  Closing the connection ends the search.
 */
extern void mlc_sentinel_begin(MlcConn *conn);

/*
 * Goes on as far as it can without waiting.  With the answer the search ends, and
 * connecting to the master begins.  Returns false on failure.
 */
extern bool mlc_sentinel_go_on(MlcConn *conn);

/* A closed connection to the sentinel of this number in a master's options. */
extern MlcConn *mlc_sentinel_create(MemoryContext context, const MlcRedisOptions *options, int number);

/* Raises the epoch, which may be NULL.  False: somebody has heard of a newer one. */
extern bool mlc_sentinel_raise_epoch(pg_atomic_uint64 *epoch, uint64 heard);

#endif							/* MLC_REDIS_SENTINEL_H */
