/*-------------------------------------------------------------------------
 *
 * writeback/merge/ledger.h
 *	  The records of write-back: applied batches, rejected changes, conflicts.
 *
 * All of it is part of the caller's transaction, whoever the current role is.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_LEDGER_H
#define MLC_MERGE_LEDGER_H

#include "postgres.h"

#include "writeback/merge/change.h"
#include "writeback/merge/table.h"

/* The writer's last applied batch as the active snapshot sees it; 0: none. */
extern int64 mlc_ledger_applied(const char *writer);

/*
 * Raises the writer's number, in the transaction that applies the batch.  False:
 * it is that high already, and the batch must not be applied.
 */
extern bool mlc_ledger_advance(const char *writer, int64 number);

/* Adds to the writer's counters in mlcache.stat_writers. */
extern void mlc_ledger_count(const char *writer, int64 rows, int64 refused, int64 lost);

/* An id for a rejected change or a conflict.  Unlike nextval(), it leaves lastval() alone. */
extern int64 mlc_ledger_next_id(void);

/* Keeps a change with its sqlstate and error.  table may be NULL. */
extern void mlc_ledger_reject(const MlcMergeTable *table, const char *writer, const MlcChange *change);

/* Keeps the writer's value of a "last" column, which has lost to another. */
extern void mlc_ledger_conflict(const MlcMergeTable *table, const char *key, const char *writer, const MlcOperand *loser, const MlcOperand *winner);

#endif							/* MLC_MERGE_LEDGER_H */
