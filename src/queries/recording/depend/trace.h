/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/trace.h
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
	Oid			root;			/* the table, or a partition's root */
	AttrNumber	attnum;			/* in the root; 0: the whole table */
	char	   *expression;		/* the expression that has the value, or NULL;
								 * attnum is then past all columns */
	bool		own;			/* the value stands in the caller's query or
								 * parameters */
	char	   *value;			/* NULL for the whole table, or if it is
								 * hidden */
	Bitmapset  *read;			/* attnums of the root, offset by
								 * FirstLowInvalidHeapAttributeNumber */
	const char *why;			/* why "value" is NULL */
} MlcTraceLine;

/* The trace under way, or NULL. */
extern MlcTrace *mlc_trace;

/*
 * Makes a trace for the current role and its query, in the current context.  The
 * caller puts it into mlc_trace, and takes it out again, also after an error.
 */
extern MlcTrace *mlc_trace_create(const char *query);

/* Returns the MlcTraceLines that the trace's role may see, sorted by table, column and value. */
extern List *mlc_trace_lines(MlcTrace *trace);

/* Notes whether a statement that is about to run reads more than the role may.  Needs mlc_trace. */
extern void mlc_trace_statement(const QueryDesc *query);

/*
 * Returns a line for a value, in the current context.  "given" says that the value is a constant
 * or a parameter of the scan's statement.  Needs mlc_trace.
 */
extern MlcTraceLine *mlc_trace_value(const ScanState *scan, AttrNumber attnum, Expr *expression,
									 Datum value, Oid type, bool given);

/*
 * Enters a tag with a line from mlc_trace_value(), or with one that has only "why".  "read" has
 * attnums of the scanned table.  Needs mlc_trace.
 */
extern void mlc_trace_tag(const ScanState *scan, uint64 tag, const Bitmapset *read,
						  MlcTraceLine line);

#endif							/* MLC_DEPEND_TRACE_H */
