/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/scan.h
 *	  Derives tags for what a scan reads from its own quals.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_SCAN_H
#define MLC_FOLLOW_SCAN_H

#include "postgres.h"

#include "queries/recording/follow/tagging.h"

/* The most values of a join or a subplan that are collected for a recheck. */
#define MLC_SCAN_VALUES 30000

/* Unless the set is lost, each row that matters has one of these values. */
typedef struct MlcScanValues
{
	const MlcTagSet *tags;		/* of the values */
	List	   *columns;		/* attnos, any of which may have the value */
	const Expr *qual;			/* NULL, or the SubPlan qual that the values
								 * stand for */
} MlcScanValues;

/* A scan of a table under a recording, in its executor's memory. */
typedef struct MlcReadScan
{
	MlcScanned	table;
	List	   *conditions;		/* quals that give tags, most selective first */
	const char *why;			/* the reason to show if there are none */
	const MlcTagSet *covered;	/* tags from a join's other side, or NULL */
	AttrNumber	covered_column; /* the column that this join compares */
	MlcTagSet	tags;			/* from the best condition of each pass */
	bool		varies;			/* a rescan may add to "tags" */
	bool		mixed;			/* not all tags are from the first condition */
	List	   *joined;			/* MlcScanValues from other nodes */
	List	   *bounds;			/* see queries/recording/follow/sort_bounds.h */
	bool		ran;			/* some pass has been tagged */
	bool		found;			/* a tagged pass has returned a row */
} MlcReadScan;

/*
 * Analyzes a scan of a table, in the current context.  Needs an open
 * recording.  For "consumer" and "side", see mlc_columns_read().  "memo" may
 * be NULL.
 */
extern MlcReadScan *mlc_scan_create(ScanState *node, Plan *consumer, int side, MlcMemo *memo);

/*
 * Estimates the share of the table that the scan's own tags stand for.
 * Returns 0 if their values come from other nodes.
 */
extern double mlc_scan_share(MlcReadScan *scan);

/* Does each value of the scan's best condition stand for one row? */
extern bool mlc_scan_is_by_key(MlcReadScan *scan);

/* May the scan drop rows that pass its best condition? */
extern bool mlc_scan_filters(MlcReadScan *scan);

/*
 * Collects the tags of the present pass.  Call when the scan first returns in it.
 * "found": the scan returned a row.  Returns whether a rescan may read other rows.
 */
extern bool mlc_scan_tag_pass(MlcReadScan *scan, bool found);

/*
 * Replaces the tags of a scan that workers may have run by tags that hold for
 * every pass in every process.
 */
extern void mlc_scan_tag_parallel(MlcReadScan *scan);

/*
 * Returns a tag set of a scan that has run: the best for 0, then that of each
 * fallback, and NULL after the last.  A set may be lost.
 */
extern const MlcTagSet *mlc_scan_tags(MlcReadScan *scan, int fallback);

/* Lists all quals that a scan's rows are known to pass, in the order tested. */
extern List *mlc_scan_quals(PlanState *node);

/*
 * Lists the MlcScanValues that the scan has from joins, subplans and executor
 * parameters, in the current context.
 */
extern List *mlc_scan_values(const MlcReadScan *scan);

#endif							/* MLC_FOLLOW_SCAN_H */
