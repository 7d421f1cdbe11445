/*-------------------------------------------------------------------------
 *
 * depend/trace.h
 *	  Keeps the tags of a recording in readable form, for explain_reads().
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_TRACE_H
#define MLC_DEPEND_TRACE_H

#include "postgres.h"

#include "executor/execdesc.h"

typedef struct MlcTrace MlcTrace;

/* One row of explain_reads(). */
typedef struct MlcTraceLine
{
	Oid			root;
	AttrNumber	attnum;			/* in the root; 0: the whole table */
	char	   *expression;		/* if the value is of one; attnum is past all
								 * then */
	bool		own;			/* the value stands in the caller's query or
								 * parameters */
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

/* Begins the line of a value, in the current context.  "given": it is a constant or a parameter of the scan's statement. */
extern MlcTraceLine *mlc_trace_value(const ScanState * scan, AttrNumber attnum, Expr *expression, Datum value, Oid type, bool given);

/* Enters a tag with such a line, or with one that has only "why".  "read" has attnums of the scanned table. */
extern void mlc_trace_tag(const ScanState * scan, uint64 name, const Bitmapset *read, MlcTraceLine line);

#endif							/* MLC_DEPEND_TRACE_H */
