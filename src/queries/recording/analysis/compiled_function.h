/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/compiled_function.h
 *	  Tells whether a compiled function of PL/pgSQL is what a new session would get.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_COMPILED_FUNCTION_H
#define MLC_ANALYSIS_COMPILED_FUNCTION_H

#include "postgres.h"

#include "plpgsql.h"

/*
 * Would the function get its present variables and options if the current role
 * compiled it now?  Also false if compiling fails.  Needs a transaction.
 */
extern bool mlc_compiled_is_current(const PLpgSQL_function *function);

/* May the function declare a variable with %TYPE?  Goes by the text; errs towards true. */
extern bool mlc_compiled_copies_types(Oid function);

/* The declared type of a variable; InvalidOid for a list of them, or for a field. */
extern Oid	mlc_compiled_type(const PLpgSQL_datum *variable);

#endif							/* MLC_ANALYSIS_COMPILED_FUNCTION_H */
