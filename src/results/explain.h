/*-------------------------------------------------------------------------
 *
 * results/explain.h
 *	  Runs a statement as the result cache would load it, and stores nothing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_EXPLAIN_H
#define MLC_RESULTS_EXPLAIN_H

#include "postgres.h"

#include "base/reason.h"
#include "depend/trace.h"

typedef struct MlcExplained
{
	const MlcReason *refusal;
	List	   *lines;			/* without one: sentences about its entry */
	bool		is_watched;		/* all tables that its text names are */
} MlcExplained;

/*
 * Fills the zeroed answer and the trace.  Returns false and runs nothing if the database has no
 * result cache, or the text is not one SELECT.
 */
extern bool mlc_explain_statement(MlcExplained *answer, const char *source, int nparams,
								  char **params, MlcTrace *trace);

#endif							/* MLC_RESULTS_EXPLAIN_H */
