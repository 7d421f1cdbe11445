/*-------------------------------------------------------------------------
 *
 * relay/reopen.h
 *	  Opens the rules that strong commits have closed on a server.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_REOPEN_H
#define MLC_RELAY_REOPEN_H

#include "postgres.h"

#include "deliver/target.h"

/*
 * Takes the next step for a target that is idle, and does nothing for any
 * other.  Outside decoding; waits for Redis, and may fail the target.
 */
extern void mlc_reopen_run(MlcTarget *target);

#endif							/* MLC_RELAY_REOPEN_H */
