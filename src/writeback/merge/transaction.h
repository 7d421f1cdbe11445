/*-------------------------------------------------------------------------
 *
 * writeback/merge/transaction.h
 *	  A worker's transactions on the tables of write-back.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_TRANSACTION_H
#define MLC_MERGE_TRANSACTION_H

#include "postgres.h"

/*
 * Runs work in a transaction of its own, unless the extension has been dropped.
 * Returns NULL, or the error that it raised.
 */
extern ErrorData *mlc_transaction_try(void (*work) (void *), void *arg);

/* Begins such a transaction, with a snapshot, and stays in the memory context. */
extern void mlc_transaction_begin(void);

/* As SET LOCAL. */
extern void mlc_transaction_set(const char *name, const char *value);

#endif							/* MLC_MERGE_TRANSACTION_H */
