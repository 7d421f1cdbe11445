/*-------------------------------------------------------------------------
 *
 * launch/uninstall.h
 *	  What DROP EXTENSION and DROP DATABASE need of the workers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_UNINSTALL_H
#define MLC_LAUNCH_UNINSTALL_H

#include "postgres.h"

#include "shm/segment.h"

/* Installs the hook.  From _PG_init only. */
extern void mlc_uninstall_init(void);

/*
 * For the launcher, while no relay runs in the database: if the extension has
 * been dropped, clears away what a relay would have.
 */
extern void mlc_uninstall_finish(MlcRelayShared *relay);

#endif							/* MLC_LAUNCH_UNINSTALL_H */
