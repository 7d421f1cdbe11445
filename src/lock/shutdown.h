/*-------------------------------------------------------------------------
 *
 * lock/shutdown.h
 *	  Releases locks in Redis when the server shuts down.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_SHUTDOWN_H
#define MLC_LOCK_SHUTDOWN_H

#include "postgres.h"

/*
 * For a before_shmem_exit callback.  If the server is shutting down, aborts the transaction
 * and tells Redis of the ended locks of this process, or with of_all those of its database.
 */
extern void mlc_shutdown_release(bool of_all);

#endif							/* MLC_LOCK_SHUTDOWN_H */
