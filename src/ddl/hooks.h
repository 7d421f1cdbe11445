/*-------------------------------------------------------------------------
 *
 * ddl/hooks.h
 *	  The one place where DDL is noticed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_HOOKS_H
#define MLC_DDL_HOOKS_H

#include "postgres.h"

/* From _PG_init only, after mlc_xact_init(), so that its callback runs first. */
extern void mlc_ddl_init(void);

#endif							/* MLC_DDL_HOOKS_H */
