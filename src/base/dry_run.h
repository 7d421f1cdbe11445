/*-------------------------------------------------------------------------
 *
 * base/dry_run.h
 *	  Running work without keeping its changes or its locks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_DRY_RUN_H
#define MLC_BASE_DRY_RUN_H

#include "postgres.h"

/*
 * Runs work in the current memory context, and in a subtransaction that is rolled back.  Its
 * error is raised.  The client gets none of its warnings, since the real run repeats them.
 */
extern void mlc_dry_run(void (*work) (void *), void *arg);

/* The same for a look that can be left out.  A busy lock ends it after 1 ms.  Returns its error, or NULL. */
extern ErrorData *mlc_dry_run_look(void (*work) (void *), void *arg);

#endif							/* MLC_BASE_DRY_RUN_H */
