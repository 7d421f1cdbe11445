/*-------------------------------------------------------------------------
 *
 * launch/farewell.h
 *	  The worker that disarms and empties Redis servers that have been left.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_FAREWELL_H
#define MLC_LAUNCH_FAREWELL_H

#include "postgres.h"

#include "base/process.h"

/* For the launcher. */
extern MlcWant mlc_farewell_wanted(MlcDemand *demand);

/* Gives up on what this database has left under a name; returns how many. */
extern int	mlc_farewell_forget(const char *name);

extern PGDLLEXPORT void mlc_farewell_main(Datum arg);

#endif							/* MLC_LAUNCH_FAREWELL_H */
