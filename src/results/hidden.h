/*-------------------------------------------------------------------------
 *
 * results/hidden.h
 *	  Whether a library in this session may remember old rows of its hidden table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_HIDDEN_H
#define MLC_RESULTS_HIDDEN_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Before a statement of a function is planned, whether or not the cache is on. */
extern void mlc_hidden_planning(const Query *query);

/* Has the table been written since this session's first read of it? */
extern bool mlc_hidden_is_old(void);

#endif							/* MLC_RESULTS_HIDDEN_H */
