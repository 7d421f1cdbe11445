/*-------------------------------------------------------------------------
 *
 * analysis/plancache.h
 *	  Has the plan cache make the plans of functions again, and leaves the client's statements alone.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_PLANCACHE_H
#define MLC_ANALYSIS_PLANCACHE_H

#include "postgres.h"

/* Drops the SELECTs of all functions, if DDL or a change of roles may have given them another meaning. */
extern void mlc_plancache_catch_up(void);

/* Drops the plans of the SELECTs with this text. */
extern void mlc_plancache_drop(const char *text);

#endif							/* MLC_ANALYSIS_PLANCACHE_H */
