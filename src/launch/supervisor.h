/*-------------------------------------------------------------------------
 *
 * launch/supervisor.h
 *	  Starts, watches and restarts the launcher's workers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_SUPERVISOR_H
#define MLC_LAUNCH_SUPERVISOR_H

#include "postgres.h"

/* Looks after all workers once, outside a transaction.  Returns the ms to sleep. */
extern long mlc_supervisor_round(void);

#endif							/* MLC_LAUNCH_SUPERVISOR_H */
