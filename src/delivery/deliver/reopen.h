/*-------------------------------------------------------------------------
 *
 * delivery/deliver/reopen.h
 *	  Opens the rules that strong commits have closed on a server.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_REOPEN_H
#define MLC_DELIVER_REOPEN_H

#include "postgres.h"

#include "delivery/deliver/target.h"

typedef struct MlcReopen MlcReopen;

extern MlcReopen *mlc_reopen_create(void);

/*
 * Takes the next step for a target that is idle, and does nothing for any
 * other.  Outside decoding; waits for Redis, and may fail the target.
 */
extern void mlc_reopen_run(MlcTarget *target);

/* Has the target asked again, though no commit has said that it closed anything. */
extern void mlc_reopen_doubt(MlcTarget *target);

#endif							/* MLC_DELIVER_REOPEN_H */
