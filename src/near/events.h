/*-------------------------------------------------------------------------
 *
 * near/events.h
 *	  A standby removes from L1 what the stream mlc:events names.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_NEAR_EVENTS_H
#define MLC_NEAR_EVENTS_H

#include "postgres.h"

#include "redis/conn.h"
#include "shm/segment.h"

#define MLC_STREAM_ID_SIZE 42	/* two numbers of 64 bits and a dash */

/* All zero at first, but for the connection. */
typedef struct MlcEvents
{
	MlcConn    *conn;
	char		last[MLC_STREAM_ID_SIZE];	/* the last entry that was handled */
	int64		read;			/* entries that were ever added up to there */
	int64		read_before;	/* what that was before the last page */
	char		end[MLC_STREAM_ID_SIZE];	/* the last id, by XINFO STREAM */
	int64		added;			/* entries that were ever added up to there */
	bool		is_counted;		/* no entry is known to have been missed */
	bool		at_end;			/* the last page was not full */
	size_t		count;			/* of entries that a page is asked to have */
	int64		heard_at;		/* the last answer, by mlc_clock_ms() */
	int64		current_at;		/* when nothing was missing */
} MlcEvents;

/* Handles what has arrived and asks for more.  Never waits.  NULL, or an error. */
extern const char *mlc_events_follow(MlcEvents *events, MlcRelayShared *relay);

#endif							/* MLC_NEAR_EVENTS_H */
