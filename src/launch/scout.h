/*-------------------------------------------------------------------------
 *
 * launch/scout.h
 *	  Finds the databases that need workers, and forgets those that are gone.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_SCOUT_H
#define MLC_LAUNCH_SCOUT_H

#include "postgres.h"

#include "base/process.h"

/*
 * For the launcher: notices the databases that have come or gone.  A new one that
 * has a slot wants its relay at once; the shared memory of dropped ones is freed.
 */
extern void mlc_scout_survey(void);

/* For the launcher: names the next new database. */
extern MlcWant mlc_scout_wanted(MlcDemand *demand);

/*
 * Asks for a relay if this database has rules and no scout has come yet.  For
 * sessions that are about to say how the relay is.  ERROR 53400 when there are
 * too many such databases.
 */
extern void mlc_scout_here(void);

extern PGDLLEXPORT void mlc_scout_main(Datum arg);

#endif							/* MLC_LAUNCH_SCOUT_H */
