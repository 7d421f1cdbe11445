/*-------------------------------------------------------------------------
 *
 * redis/cursor.h
 *	  Walks over the keyspace or an index, by SCAN or by a function that answers like it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CURSOR_H
#define MLC_REDIS_CURSOR_H

#include "redis/calls.h"

#define MLC_SCAN_COUNT 1000

/* Where a scan stands.  All zero is the start.  A step after the last one starts again. */
typedef struct MlcCursor
{
	char		text[32];
	bool		done;			/* the last step has ended the scan */
} MlcCursor;

/* The cursor as an argument of a call. */
static inline const char *
mlc_cursor_text(const MlcCursor *cursor)
{
	return cursor->text[0] != '\0' ? cursor->text : "0";
}

/* A step of SCAN.  The cursor must stay until the call is appended. */
extern MlcCall *mlc_cursor_scan(const MlcCursor *cursor, const char *glob, int count);

/*
 * Moves the cursor by the answer to a step, whose shape has been checked.  Returns the
 * second element, which for SCAN is the array of names.
 */
extern MlcReply *mlc_cursor_advance(MlcCursor *cursor, const MlcReply *reply);

/* A scan whose caller waits for each step.  All zero is the start. */
typedef struct MlcScan
{
	MlcCursor	cursor;
	MemoryContext context;		/* of one step */
	MemoryContext caller;
} MlcScan;

/*
 * The condition of such a scan's loop, which must have no other exit.  Returns false,
 * in the caller's memory context, once the cursor is done or go_on is false.  Otherwise
 * checks for interrupts and switches to an empty context for the next step.
 */
extern bool mlc_cursor_loop(MlcScan *scan, bool go_on);

#endif							/* MLC_REDIS_CURSOR_H */
