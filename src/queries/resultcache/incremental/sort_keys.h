/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/sort_keys.h
 *	  What the ORDER BY of a query level lacks to rule out ties.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_SORT_KEYS_H
#define MLC_INCREMENTAL_SORT_KEYS_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* May two different rows of the level tie under its ORDER BY? */
extern bool mlc_sort_keys_allow_ties(const Query *level);

/*
 * Gives a level that only passes on the rows of a sorted subquery the same ORDER BY.  Does
 * nothing for any other level, or if the subquery does not select all that it sorts by.
 */
extern void mlc_sort_keys_inherit(Query *level);

/*
 * For advice: names the columns that would break the ties through which a client's query may
 * cut.  The text is in the current context.  The query's tables must be locked.
 */
extern const char *mlc_sort_keys_advice(Query *query);

#endif							/* MLC_INCREMENTAL_SORT_KEYS_H */
