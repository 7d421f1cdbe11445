/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/clock_search.h
 *	  Whether a query or an expression reads the transaction's time.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_CLOCK_SEARCH_H
#define MLC_ANALYSIS_CLOCK_SEARCH_H

#include "postgres.h"

#include "nodes/nodeFuncs.h"

/* Has the tree a keyword such as current_date, or a call that "is_clock" accepts? */
extern bool mlc_clock_search(Node *tree, check_function_callback is_clock);

#endif							/* MLC_ANALYSIS_CLOCK_SEARCH_H */
