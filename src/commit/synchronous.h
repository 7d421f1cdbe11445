/*-------------------------------------------------------------------------
 *
 * commit/synchronous.h
 *	  mlcache.synchronous_apply: COMMIT returns when its changes are applied.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_SYNCHRONOUS_H
#define MLC_COMMIT_SYNCHRONOUS_H

#include "postgres.h"

/* For a client that gets reports. */
typedef struct MlcSynchronousClient
{
	bool		gave_up;		/* a commit did; reset by whoever tells it */
	uint64		waits;			/* how many have waited for all servers */
} MlcSynchronousClient;

extern MlcSynchronousClient mlc_synchronous_client;

/* Under the setting, decides whether the commit is to wait.  The transaction's concern is known by then. */
extern void mlc_synchronous_before_commit(void);
extern void mlc_synchronous_end(bool committed);

/* Waits, if that was decided.  Only the first call after a commit does. */
extern void mlc_synchronous_wait(void);

#endif							/* MLC_COMMIT_SYNCHRONOUS_H */
