/*-------------------------------------------------------------------------
 *
 * read/fill.h
 *	  Loads what no cache had, and fills under the leases.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_FILL_H
#define MLC_READ_FILL_H

#include "postgres.h"

#include "read/read.h"

/*
 * Pushes the snapshot of a load, and returns the most that it can have seen.  Under a lease
 * it must be the latest.  The other sees our own writes, those of the calling statement too.
 */
extern MlcVersion mlc_fill_push_snapshot(bool latest);

/* How long a row, or its absence, may be cached, in ms; 0: no limit. */
extern int64 mlc_fill_ttl(const MlcRule *rule, bool found);

/* Does this reply to mlc_call_fill() say that the value is stored? */
extern bool mlc_fill_was_taken(const MlcReply *reply);

/*
 * Loads the reads that are neither done nor busy, and fills Redis where there is a lease.  Returns how many
 * it has got through.  It stops long before the leases run out, and the rest is then to be asked for again.
 */
extern int	mlc_fill_reads(MlcRead *reads, int total, const char *token, bool own_snapshot);

/* Fills L1 with what Redis has given or accepted. */
extern void mlc_fill_l1(MlcRead *read);

/* Has the key passed to another rule, or to none, since the read found its rule? */
extern bool mlc_fill_rule_is_lost(const MlcRead *read);

/* Loads one row with the active snapshot. */
extern void mlc_fill_load(MlcRead *read);

/* Where there is no Redis server, takes a ticket of L1 for a lease.  False: none was given. */
extern bool mlc_fill_alone(MlcRead *read);

#endif							/* MLC_READ_FILL_H */
