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

#include "redis/command.h"

/*
 * Sets *bytes to the size of the keys with a ttl in the connection's database.  It looks
 * at as many keys as it takes to reach enough, up to a limit, and those stand for the
 * rest.  Returns false if Redis does not tell.  Allocates in the current context.
 */
extern bool mlc_evictable_measure(MlcConn *conn, double enough, double *bytes);

#endif							/* MLC_REFILL_EVICTABLE_H */
