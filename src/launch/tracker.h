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

/* Asks for a tracker if this database needs one.  Needs a transaction. */
extern void mlc_tracker_resume(void);

extern MlcWant mlc_tracker_wanted(MlcDemand *demand);
extern PGDLLEXPORT void mlc_tracker_main(Datum arg);

#endif							/* MLC_LAUNCH_TRACKER_H */
