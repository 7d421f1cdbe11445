/*-------------------------------------------------------------------------
 *
 * launch/tracker.h
 *	  The worker "mlcache tracker": how far a subscriber is behind its publishers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_TRACKER_H
#define MLC_LAUNCH_TRACKER_H

#include "postgres.h"

#include "base/process.h"

/* Finds the subscribers among the databases with the result cache.  Call it outside a transaction. */
extern void mlc_tracker_survey(void);

extern MlcWant mlc_tracker_wanted(MlcDemand *demand);
extern PGDLLEXPORT void mlc_tracker_main(Datum arg);

#endif							/* MLC_LAUNCH_TRACKER_H */
