/*-------------------------------------------------------------------------
 *
 * record/scan.h
 *	  Names what a scan reads by its own conditions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_SCAN_H
#define MLC_RECORD_SCAN_H

#include "postgres.h"

#include "record/naming.h"

typedef struct MlcReadScan
{
	MlcScanned	table;
	List	   *conditions;		/* the most selective first */
	const char *why;			/* why the table is named if there are none */
	bool		covered;		/* the other side of a join names its rows */
} MlcReadScan;

/* Analyzes a scan of a table.  "consumer" and "side": see mlc_columns_read(). */
extern MlcReadScan *mlc_scan_create(ScanState * node, Plan *consumer, int side, MlcMemo *memo);

/*
 * The estimated share of its table that the scan names.  It is 0 if a join must
 * not name the rows instead, since mlc_scan_name() could not take over later.
 */
extern double mlc_scan_share(MlcReadScan *scan);

/*
 * Names the rows of the present pass, after the scan has first returned in it.
 * "found": it returned a row.  Returns whether a rescan may read other rows.
 */
extern bool mlc_scan_name(MlcReadScan *scan, bool found);

#endif							/* MLC_RECORD_SCAN_H */
