/*-------------------------------------------------------------------------
 *
 * ddl/hooks.h
 *	  What a DDL statement means for loaders, filters and cached documents.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_HOOKS_H
#define MLC_DDL_HOOKS_H

#include "postgres.h"

/* Is a statement running that the hooks will follow at its end? */
extern bool mlc_ddl_is_watched(void);

/* From _PG_init only. */
extern void mlc_ddl_init(void);

#endif							/* MLC_DDL_HOOKS_H */
