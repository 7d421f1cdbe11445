/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/plancache.h
 *	  Invalidates chosen plans in PostgreSQL's plan cache.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_PLANCACHE_H
#define MLC_ANALYSIS_PLANCACHE_H

#include "postgres.h"

#include "nodes/plannodes.h"

/*
 * Invalidates the SELECTs of all functions, if DDL or a change of roles may have
 * given them another meaning since the last call.
 */
extern void mlc_plancache_catch_up(void);

/*
 * Invalidates the plans of the SELECTs with this text, or for NULL those of all
 * functions.
 */
extern void mlc_plancache_drop(const char *text);

/* Drops the chosen generic plans.  Their statements are not analyzed again. */
extern void mlc_plancache_drop_generic(bool (*is_chosen) (const PlannedStmt *stmt));

#endif							/* MLC_ANALYSIS_PLANCACHE_H */
