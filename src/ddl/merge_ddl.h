/*-------------------------------------------------------------------------
 *
 * ddl/merge_ddl.h
 *	  What DDL and TRUNCATE mean for merge rules and queued changes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_MERGE_DDL_H
#define MLC_DDL_MERGE_DDL_H

#include "postgres.h"

/* From _PG_init. */
extern void mlc_merge_ddl_init(void);

#endif							/* MLC_DDL_MERGE_DDL_H */
