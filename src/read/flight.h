/*-------------------------------------------------------------------------
 *
 * read/flight.h
 *	  The loads that are in flight on this server, and how long earlier ones took.
 *
 * Keys and kinds are hashes that include the database.  A kind is a rule or a query.
 *
 * A round is a load, together with those that join it once it is overdue.  It ends with the first
 * of them, or when a change lets another load begin.  A reader waits for two rounds at most.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_FLIGHT_H
#define MLC_READ_FLIGHT_H

#include "postgres.h"

#include "datatype/timestamp.h"

#define MLC_FLIGHT_UNKNOWN (-1) /* in place of a duration */

/* What is known of the loads of one key. */
typedef struct MlcFlight
{
	uint64		key;
	uint64		ticket;			/* of L1, under which the load runs */
	int64		since;			/* ms; when it got its lease */
	int64		due;			/* ms; when another reader may join it */
	TimestampTz stored_at;		/* when a load last cached the key */
	struct PGPROC *loader;		/* the latest; NULL: none is in flight */
	uint64		round;			/* counts from 1 */
	int32		stored_by;		/* the pid of who cached the key */
	int32		took;			/* ms that recent loads took, or unknown */
	bool		is_parked;		/* is the loader busy with another key? */
} MlcFlight;

/* What Redis has said to a loader. */
typedef enum MlcFlightLease
{
	MLC_FLIGHT_NO_REDIS,
	MLC_FLIGHT_NEW_LEASE,
	MLC_FLIGHT_JOINED_LEASE
} MlcFlightLease;

typedef enum MlcFlightEnd
{
	MLC_FLIGHT_NOT_RUN,
	MLC_FLIGHT_STORED,
	MLC_FLIGHT_UNSTORED
} MlcFlightEnd;

/* From _PG_init only. */
extern void mlc_flight_init(void);

/*
 * Makes this process the loader of the key for length ms, unless the table has no room, and sets
 * *round.  Without Redis, it does nothing and returns false while another load under the same
 * ticket is not yet due, or if another process has cached the key after missed_at.
 */
extern bool mlc_flight_begin(uint64 key, uint64 ticket, MlcFlightLease lease, int length, TimestampTz missed_at,
							 uint64 *round);

extern void mlc_flight_park(uint64 key, bool is_parked);

/* Never throws.  took may be MLC_FLIGHT_UNKNOWN. */
extern void mlc_flight_end(uint64 key, uint64 round, MlcFlightEnd end, int32 took);

extern MlcFlight mlc_flight_of(uint64 key);

/* Notes that a load of this kind took so many ms, and tells what recent ones took. */
extern void mlc_flight_note_kind(uint64 kind, int32 took);
extern int32 mlc_flight_kind_took(uint64 kind);

#endif							/* MLC_READ_FLIGHT_H */
