/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/explain.h
 *	  Runs a statement as the result cache would load it, and stores nothing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_EXPLAIN_H
#define MLC_RESULTS_EXPLAIN_H

#include "postgres.h"

#include "base/reason.h"
#include "queries/recording/depend/trace.h"

typedef struct MlcExplained
{
	const MlcReason *refusal;	/* why the result is not cached, or NULL */
	List	   *lines;			/* if cached: sentences about the entry */
	bool		is_watched;		/* all tables of the query are watched */
} MlcExplained;

/*
 * Runs the statement, and fills the zeroed answer and the trace.  Returns
 * false and runs nothing if the database has no result cache, or the text is
 * not one SELECT.
 */
extern bool mlc_explain_statement(MlcExplained *answer, const char *source, int nparams,
								  char **params, MlcTrace *trace);

#endif							/* MLC_RESULTS_EXPLAIN_H */
