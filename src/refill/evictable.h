/*-------------------------------------------------------------------------
 *
 * refill/evictable.h
 *	  Measures the memory of the keys that a volatile-* policy can evict.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REFILL_EVICTABLE_H
#define MLC_REFILL_EVICTABLE_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "redis/command.h"

/* Counts those of the keys (StringInfos) that exist and have a ttl.  -1: Redis does not tell. */
extern int	mlc_evictable_count(MlcConn *conn, List *keys);

/*
 * Is it certain that the keys with a ttl in the connection's database take less than enough
 * bytes?  If so, sets *bytes to their size.  That takes a look at every key, so it is false where
 * *budget, a number of commands, is below the number of keys.  Deducts what it uses.
 */
extern bool mlc_evictable_is_short(MlcConn *conn, double enough, int64 *budget, double *bytes);

#endif							/* MLC_REFILL_EVICTABLE_H */
