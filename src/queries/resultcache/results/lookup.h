/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/lookup.h
 *	  Looks up a client's statement, and decides between a hit, a load and a run.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_LOOKUP_H
#define MLC_RESULTS_LOOKUP_H

#include "postgres.h"

#include "queries/resultcache/results/verify.h"
#include "queries/resultcache/stats/shapes.h"

/*
 * Returns the entry to serve.  With NULL a load may have begun, or *withheld has
 * been set.  prepared() gives the query of a lookup that lacks one.
 */
extern MlcEntry *mlc_lookup(MlcShape *shape, MlcLookup *lookup, Query *(*prepared) (void),
							MlcWithheld *withheld);

#endif							/* MLC_RESULTS_LOOKUP_H */
