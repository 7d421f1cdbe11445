/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/returned_rows.h
 *	  Tags the rows that a scan has returned, each by its key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_RETURNED_ROWS_H
#define MLC_FOLLOW_RETURNED_ROWS_H

#include "postgres.h"

#include "queries/recording/follow/scan.h"

/* The keys of the rows that a scan has contributed to the result. */
typedef struct MlcReadRows
{
	MlcReadScan *scan;
	PlanState  *exit;			/* where rows are seen: the scan, or "limit" */
	LimitState *limit;			/* above the scan, or NULL */
	MlcTagger	key;			/* for the column that identifies a row */
	bool		primary;		/* that column is in the primary key */
	AttrNumber	position;		/* of the key in the exit's output; 0: take
								 * the table's row */
	Bitmapset  *deciding;		/* columns that matter in other rows too */
	Bitmapset  *read;			/* columns that matter in the returned rows */
	int			seen;			/* rows so far, with duplicates */
	MlcTagSet	tags;			/* of the keys so far */
} MlcReadRows;

/*
 * Prepares to tag a scan's rows, in the current context.  "above" has the
 * PlanStates that take those rows, the nearest first.  "unseen": workers may
 * run the scan.  Returns NULL if tags for single rows can gain nothing.
 */
extern MlcReadRows *mlc_rows_create(MlcReadScan *scan, List *above, bool unseen);

/* Tags a row of the exit node.  Returns false if no more rows are wanted. */
extern bool mlc_rows_tag_row(MlcReadRows *rows, TupleTableSlot *slot);

/*
 * Do all returned rows have tags, and are they much fewer than the rows that
 * "tags" stands for?  NULL stands for the whole table.
 */
extern bool mlc_rows_pay(const MlcReadRows *rows, const MlcTagSet *tags);

#endif							/* MLC_FOLLOW_RETURNED_ROWS_H */
