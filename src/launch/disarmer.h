/*-------------------------------------------------------------------------
 *
 * launch/disarmer.h
 *	  The worker that disarms a database's Redis servers while no relay can feed them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_DISARMER_H
#define MLC_LAUNCH_DISARMER_H

#include "postgres.h"

#include "base/process.h"

/* For the launcher.  failing says that several relays in a row have died. */
extern MlcWant mlc_disarmer_wanted(MlcDemand *demand, bool failing);

extern PGDLLEXPORT void mlc_disarmer_main(Datum arg);

#endif							/* MLC_LAUNCH_DISARMER_H */
