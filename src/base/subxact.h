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
extern ErrorData *mlc_attempt(void (*work) (void *), void *arg);

/* The same outside a transaction, in a worker.  A failure aborts what work began. */
extern ErrorData *mlc_attempt_outside(void (*work) (void *), void *arg);

/* The same in a transaction of its own, unless the extension has been dropped. */
extern ErrorData *mlc_attempt_transaction(void (*work) (void *), void *arg);

/* Begins such a transaction, with a snapshot, and stays in the memory context. */
extern void mlc_attempt_begin(void);

/* Is the error due to the moment, not to the row? */
extern bool mlc_attempt_may_pass(const ErrorData *error);

#endif							/* MLC_BASE_SUBXACT_H */
