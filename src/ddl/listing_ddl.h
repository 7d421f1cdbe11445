/*-------------------------------------------------------------------------
 *
 * ddl/listing_ddl.h
 *	  What DDL means for HTTP caches.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_LISTING_DDL_H
#define MLC_DDL_LISTING_DDL_H

#include "postgres.h"

/* From _PG_init only, after the other hooks for DDL, so that these run around them. */
extern void mlc_listing_ddl_init(void);

#endif							/* MLC_DDL_LISTING_DDL_H */
