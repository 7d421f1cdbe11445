/*-------------------------------------------------------------------------
 *
 * follow/returned_rows.h
 *	  Names the rows that a scan has returned, each by its key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_RETURNED_ROWS_H
#define MLC_FOLLOW_RETURNED_ROWS_H

#include "postgres.h"

#include "follow/scan.h"

typedef struct MlcReadRows
{
	MlcReadScan *scan;
	PlanState  *exit;			/* where they are seen: the scan, or "limit" */
	LimitState *limit;			/* above the scan, or NULL */
	MlcTagger	key;
	bool		primary;		/* it is in the primary key */
	AttrNumber	position;		/* of the key in the exit's output; 0: take
								 * the table's row */
	Bitmapset  *deciding;		/* the columns that matter in other rows too */
	Bitmapset  *read;			/* those that matter in these */
	int			seen;
	MlcTagSet	names;
} MlcReadRows;

/*
 * "above" has the PlanStates that take the scan's rows, the nearest first.  "unseen": workers may
 * run the scan.  Returns NULL if naming its rows can gain nothing.
 */
extern MlcReadRows *mlc_rows_create(MlcReadScan *scan, List *above, bool unseen);

/* Takes a row of the exit.  False if it needs no more. */
extern bool mlc_rows_tag_row(MlcReadRows *rows, TupleTableSlot *slot);

/* Are all rows so far named, and much fewer than those that these names stand for?  NULL stands for the table. */
extern bool mlc_rows_pay(const MlcReadRows *rows, const MlcTagSet *names);

#endif							/* MLC_FOLLOW_RETURNED_ROWS_H */
