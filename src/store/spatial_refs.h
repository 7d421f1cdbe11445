/*-------------------------------------------------------------------------
 *
 * store/spatial_refs.h
 *	  Whether a library in this session may remember old rows of its hidden table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_SPATIAL_REFS_H
#define MLC_STORE_SPATIAL_REFS_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Before a statement of a function is planned, whether or not the cache is on. */
extern void mlc_spatial_refs_planning(const Query *query);

/* Has the table been written since this session's first read of it? */
extern bool mlc_spatial_refs_is_old(void);

#endif							/* MLC_STORE_SPATIAL_REFS_H */
