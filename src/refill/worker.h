/*-------------------------------------------------------------------------
 *
 * refill/worker.h
 *	  The refiller: the worker that loads the missing rows of rules that replicate.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REFILL_WORKER_H
#define MLC_REFILL_WORKER_H

#include "postgres.h"

#include "base/process.h"

/* For the launcher. */
extern MlcWant mlc_refiller_wanted(MlcDemand *demand);

extern PGDLLEXPORT void mlc_refiller_main(Datum arg);

#endif							/* MLC_REFILL_WORKER_H */
