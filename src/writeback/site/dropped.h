/*-------------------------------------------------------------------------
 *
 * writeback/site/dropped.h
 *	  Lists the queued merges whose row another site has deleted.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_DROPPED_H
#define MLC_SITE_DROPPED_H

#include "postgres.h"

/* From _PG_init. */
extern void mlc_dropped_init(void);

#endif							/* MLC_SITE_DROPPED_H */
