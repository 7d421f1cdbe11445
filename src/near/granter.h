/*-------------------------------------------------------------------------
 *
 * near/granter.h
 *	  The worker that grants holds for the relay and hears acknowledgements.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_NEAR_GRANTER_H
#define MLC_NEAR_GRANTER_H

#include "postgres.h"

#include "base/process.h"

/* For the launcher. */
extern MlcWant mlc_granter_wanted(MlcDemand *demand);

extern PGDLLEXPORT void mlc_granter_main(Datum arg);

#endif							/* MLC_NEAR_GRANTER_H */
