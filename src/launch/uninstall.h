/*-------------------------------------------------------------------------
 *
 * launch/uninstall.h
 *	  Cleans up after a DROP EXTENSION that no relay has seen (ddl/uninstall.c).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_UNINSTALL_H
#define MLC_LAUNCH_UNINSTALL_H

#include "postgres.h"

#include "shm/segment.h"

/*
 * For the launcher, while no relay runs in the database: if the extension has
 * been dropped, clears away what a relay would have.
 */
extern void mlc_uninstall_finish(MlcRelayShared *relay);

#endif							/* MLC_LAUNCH_UNINSTALL_H */
