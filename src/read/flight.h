/*-------------------------------------------------------------------------
 *
 * read/flight.h
 *	  The loads that are in flight on this server, and how long earlier ones took.
 *
 * Keys and kinds are hashes that include the database.  A kind is a rule or a query.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_FLIGHT_H
#define MLC_READ_FLIGHT_H

#include "postgres.h"

#include "datatype/timestamp.h"

#define MLC_FLIGHT_UNKNOWN (-1) /* in place of a duration */

/* What is known of the loads of one key.  All zeros: nothing. */
typedef struct MlcFlight
{
	uint64		key;
	uint64		ticket;			/* of L1, under which the load runs */
	int64		since;			/* ms; when it began, or the last one ended */
	TimestampTz stored_at;		/* when a load last cached the key */
	int32		stored_by;		/* the pid of that loader */
	int32		pid;			/* of the loader; 0: none is in flight */
	int32		took;			/* ms that recent loads took */
	int32		unstored;		/* loads in a row that have cached nothing */
} MlcFlight;

typedef enum MlcFlightEnd
{
	MLC_FLIGHT_NOT_RUN,
	MLC_FLIGHT_STORED,
	MLC_FLIGHT_UNSTORED
} MlcFlightEnd;

/* From _PG_init only. */
extern void mlc_flight_init(void);

/*
 * Makes this process the loader of the key, unless the table has no room.  If yields is set, it does
 * nothing and returns false while another load is in flight under the same ticket, or if another
 * process has cached the key after missed_at.
 */
extern bool mlc_flight_begin(uint64 key, uint64 ticket, bool yields, TimestampTz missed_at);

/* Never throws.  took may be MLC_FLIGHT_UNKNOWN. */
extern void mlc_flight_end(uint64 key, MlcFlightEnd end, int32 took);

extern MlcFlight mlc_flight_of(uint64 key);

/* Notes that a load of this kind took so many ms, and tells what recent ones took. */
extern void mlc_flight_note_kind(uint64 kind, int32 took);
extern int32 mlc_flight_kind_took(uint64 kind);

#endif							/* MLC_READ_FLIGHT_H */
