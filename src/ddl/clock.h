/*-------------------------------------------------------------------------
 *
 * ddl/clock.h
 *	  Keeps literals such as 'now' from freezing in a stored query.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_CLOCK_H
#define MLC_DDL_CLOCK_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* A copy of the query just parsed from sql, in which such literals are converted at each run. */
extern Query *mlc_clock_unfreeze(Query *query, const char *sql);

#endif							/* MLC_DDL_CLOCK_H */
