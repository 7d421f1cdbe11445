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

/* The same after changes of the catalogs, which a subtransaction must find complete. */
extern ErrorData *mlc_subxact_try_ddl(void (*work) (void *), void *arg);

/* The same, but it raises a transient error again, and so returns only one that would last. */
extern ErrorData *mlc_subxact_try_lasting(void (*work) (void *), void *arg);

/* Like mlc_subxact_try(), but a cancellation is returned too: for workers that set timeouts. */
extern ErrorData *mlc_subxact_catch(void (*work) (void *), void *arg);

/* Like mlc_subxact_catch(), outside a transaction.  A failure aborts what work began. */
extern ErrorData *mlc_subxact_try_outside(void (*work) (void *), void *arg);

/*
 * Without a subtransaction, for work that holds nothing but memory.  Nothing is
 * rolled back, so the caller must raise again any error that it does not expect.
 */
extern ErrorData *mlc_subxact_try_pure(void (*work) (void *), void *arg);

/*
 * Calls attempt(arg, from, to) for the items from..to-1 of a batch.  If it returns an
 * error, each half is tried in the same way, down to single items.  The halves go in
 * order unless the error is transient.  The error of a single item is not freed.
 */
extern void mlc_subxact_bisect(ErrorData *(*attempt) (void *, int, int), void *arg, int from, int to);

/* Is the error due to the moment, not to the row? */
extern bool mlc_subxact_is_transient(const ErrorData *error);

#endif							/* MLC_BASE_SUBXACT_H */
