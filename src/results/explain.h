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

#include "record/trace.h"

/*
 * Fills the trace, and returns sentences about the verdict and the key.  Returns NIL and runs nothing
 * if the result cache is off, or the text is not one SELECT, or all its tables are watched.
 */
extern List *mlc_explain_statement(const char *source, int nparams, char **params, MlcTrace *trace);

#endif							/* MLC_RESULTS_EXPLAIN_H */
