/*-------------------------------------------------------------------------
 *
 * hooks.h
 *	  Where PostgreSQL calls us.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HOOKS_H
#define MLC_HOOKS_H

#include "postgres.h"

/* Registers all hooks and callbacks.  From _PG_init only. */
extern void mlc_hooks_install(void);

#endif							/* MLC_HOOKS_H */
