/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/spatial_refs.h
 *	  Whether PostGIS in this session may remember old rows of spatial_ref_sys.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_SPATIAL_REFS_H
#define MLC_STORE_SPATIAL_REFS_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/*
 * Notes the session's first read of spatial_ref_sys.  Call this before a
 * statement of a function is planned, whether or not the cache is on.
 */
extern void mlc_spatial_refs_planning(const Query *query);

/* Has spatial_ref_sys been written since this session first read the table? */
extern bool mlc_spatial_refs_is_old(void);

#endif							/* MLC_STORE_SPATIAL_REFS_H */
