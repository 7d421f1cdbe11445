/*-------------------------------------------------------------------------
 *
 * redis/hosts.h
 *	  The address that each host name had last, for all processes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_HOSTS_H
#define MLC_REDIS_HOSTS_H

#include "postgres.h"

#define MLC_ADDRESS_LEN 64		/* an IPv6 address with its zone, as text */

/* The first addresses of a name are kept in one text, each followed by a blank. */
#define MLC_MAX_ADDRESSES 4
#define MLC_ADDRESSES_LEN (MLC_MAX_ADDRESSES * MLC_ADDRESS_LEN + 1)

/* From _PG_init only. */
extern void mlc_hosts_init(void);

/*
 * Records the addresses of a name.  An empty text forgets the name.  A process may take its answer late,
 * so that of a lookup which began later, by mlc_clock_us(), stays.
 */
extern void mlc_hosts_remember(const char *host, const char *address, int64 began);

/* Copies the last addresses of a name.  Returns false if none is known. */
extern bool mlc_hosts_recall(const char *host, char *address);

#endif							/* MLC_REDIS_HOSTS_H */
