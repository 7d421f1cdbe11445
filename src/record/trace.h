/*-------------------------------------------------------------------------
 *
 * record/trace.h
 *	  Keeps the tags of a recording in readable form, for explain_reads().
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_TRACE_H
#define MLC_RECORD_TRACE_H

#include "postgres.h"

#include "executor/execdesc.h"

typedef struct MlcTrace MlcTrace;

/* One row of explain_reads(). */
typedef struct MlcTraceLine
{
	Oid			root;
	AttrNumber	attnum;			/* in the root; 0: the whole table */
	char	   *value;			/* NULL for the whole table, or if it is
								 * hidden */
	Bitmapset  *read;			/* attnums of the root, offset by
								 * FirstLowInvalidHeapAttributeNumber */
	const char *why;			/* there is no value */
} MlcTraceLine;

/* The trace under way, or NULL. */
extern MlcTrace *mlc_trace;

/*
 * Makes a trace for the current role and its query, in the current context.  The
 * caller puts it into mlc_trace, and takes it out again, also after an error.
 */
extern MlcTrace *mlc_trace_create(const char *query);

/* Its MlcTraceLines, as far as its role may see them, by table and column. */
extern List *mlc_trace_lines(MlcTrace *trace);

/* The rest is called only while mlc_trace is set.  This one before a statement runs. */
extern void mlc_trace_statement(const QueryDesc *query);

extern void mlc_trace_table(const ScanState * scan, const Bitmapset *read, const char *why);

/* "given": the value is a constant or a parameter of the scan's statement. */
extern void mlc_trace_value(const ScanState * scan, const Bitmapset *read, AttrNumber attno,
							uint64 name, Datum value, Oid type, bool given);

#endif							/* MLC_RECORD_TRACE_H */
