/*-------------------------------------------------------------------------
 *
 * base/subxact.h
 *	  Running work that may fail, without failing the transaction.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_SUBXACT_H
#define MLC_BASE_SUBXACT_H

#include "postgres.h"

/*
 * Runs work in a subtransaction, in the current memory context.  Returns NULL, or
 * the error that it raised.  A cancellation is raised again.
 */
extern ErrorData *mlc_subxact_try(void (*work) (void *), void *arg);

/* The same outside a transaction, in a worker.  A failure aborts what work began. */
extern ErrorData *mlc_subxact_try_outside(void (*work) (void *), void *arg);

/* Is the error due to the moment, not to the row? */
extern bool mlc_subxact_is_transient(const ErrorData *error);

#endif							/* MLC_BASE_SUBXACT_H */
