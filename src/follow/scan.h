/*-------------------------------------------------------------------------
 *
 * follow/scan.h
 *	  Names what a scan reads by its own conditions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_SCAN_H
#define MLC_FOLLOW_SCAN_H

#include "postgres.h"

#include "follow/tagging.h"

/* The most values of a join or a subplan that are collected for a recheck. */
#define MLC_SCAN_VALUES 30000

/* Unless the names are lost, a row that matters has one of them. */
typedef struct MlcScanValues
{
	const MlcTagSet *names;
	List	   *columns;		/* attnos of the scanned table */
	const Expr *qual;			/* if that holds only for the rows that pass
								 * this subplan */
} MlcScanValues;

typedef struct MlcReadScan
{
	MlcScanned	table;
	List	   *conditions;		/* the most selective first */
	const char *why;			/* why the table is named if there are none */
	const MlcTagSet *covered;	/* by the other side of a join, or NULL */
	AttrNumber	covered_column;
	MlcTagSet	names;			/* by the best condition of each pass */
	bool		varies;			/* a rescan may add to these */
	bool		mixed;			/* not all are by the first condition */
	List	   *joined;			/* MlcScanValues from other nodes */
	List	   *bounds;			/* see follow/sort_bounds.h */
	bool		ran;
	bool		found;			/* it has returned a row */
} MlcReadScan;

/* Analyzes a scan of a table.  "consumer" and "side": see mlc_columns_read(). */
extern MlcReadScan *mlc_scan_create(ScanState * node, Plan *consumer, int side, MlcMemo *memo);

/* The estimated share of its table that the scan names; 0 if its values come from other nodes. */
extern double mlc_scan_share(MlcReadScan *scan);

/* Does each value of its best condition stand for one row? */
extern bool mlc_scan_is_by_key(MlcReadScan *scan);

/* May it drop rows that its best condition names? */
extern bool mlc_scan_filters(MlcReadScan *scan);

/*
 * Names the rows of the present pass, after the scan has first returned in it.
 * "found": it returned a row.  Returns whether a rescan may read other rows.
 */
extern bool mlc_scan_tag_pass(MlcReadScan *scan, bool found);

/* Drops those names, and names all passes of a scan that workers may have run. */
extern void mlc_scan_tag_parallel(MlcReadScan *scan);

/* The names of a scan that has run: with 0 the best, and then those of each fallback.  NULL after the last. */
extern const MlcTagSet *mlc_scan_tags(MlcReadScan *scan, int fallback);

/* All that the scan's rows are known to pass, in the order in which it is tested. */
extern List *mlc_scan_quals(PlanState *node);

/* Its MlcScanValues, with those of its parameters, in the current context. */
extern List *mlc_scan_values(const MlcReadScan *scan);

#endif							/* MLC_FOLLOW_SCAN_H */
