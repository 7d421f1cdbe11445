/*-------------------------------------------------------------------------
 *
 * analysis/compiled_function.h
 *	  What a function in PL/pgSQL holds since this session has compiled it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_COMPILED_FUNCTION_H
#define MLC_ANALYSIS_COMPILED_FUNCTION_H

#include "postgres.h"

#include "plpgsql.h"

/* Would it be the same if it were compiled now, by the current role? */
extern bool mlc_compiled_is_current(const PLpgSQL_function * function);

/* May it have a variable with %TYPE?  Nothing tells of which column. */
extern bool mlc_compiled_copies_types(Oid function);

/* The declared type of a variable; InvalidOid for a list of them, or for a field. */
extern Oid	mlc_compiled_type(const PLpgSQL_datum * variable);

#endif							/* MLC_ANALYSIS_COMPILED_FUNCTION_H */
