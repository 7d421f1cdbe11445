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

typedef struct MlcStreamId
{
	uint64		ms;
	uint64		sequence;
} MlcStreamId;

/* All zero at first, but for the connection. */
typedef struct MlcEvents
{
	MlcConn    *conn;
	MlcStreamId last;			/* the last entry that was handled */
	MlcStreamId before;			/* what that was before the last page */
	bool		at_end;			/* that page was not full */
	size_t		count;			/* of entries that a page is asked to have */
	int64		heard_at;		/* the last answer, by mlc_clock_ms() */
	int64		current_at;		/* when nothing was missing */
} MlcEvents;

/* Handles what has arrived and asks for more.  Never waits.  NULL, or an error. */
extern const char *mlc_events_follow(MlcEvents *events, MlcRelayShared *relay);

#endif							/* MLC_NEAR_EVENTS_H */
