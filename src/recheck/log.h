/*-------------------------------------------------------------------------
 *
 * recheck/log.h
 *	  The rows that a transaction keeps for rechecks, and their format.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECHECK_LOG_H
#define MLC_RECHECK_LOG_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "recheck/ring.h"
#include "rule/watched.h"

/* One version of a row.  Some of its values follow. */
typedef struct MlcLoggedRow
{
	uint64		changed;		/* columns */
	Oid			relid;			/* of the partition */
	uint32		size;			/* with the values */
} MlcLoggedRow;

#define mlc_log_foreach(row, table) \
	for (const MlcLoggedRow *row = (const MlcLoggedRow *) (table)->rows.data; /* NOLINT(bugprone-macro-parentheses) */ \
		 (const char *) (row) < (table)->rows.data + (table)->rows.len; \
		 (row) = (const MlcLoggedRow *) ((const char *) (row) + (row)->size))

/* Might mlc_log_row() take a row of the table with this name? */
#define mlc_log_wants(relation) (mlc_ring_hint(relation).read != 0)

/*
 * Offers a row that was inserted or deleted, or else updated.  True if the log answers for it.
 * For any other row the caller stamps a gap.
 */
extern bool mlc_log_row(const MlcWatched *watched, TupleTableSlot *row, TupleTableSlot *updated, uint64 changed);

/* Before the commit is visible.  If this returns false or is not called, all rows are gaps. */
extern bool mlc_log_before_commit(void);

/* After any transaction that has offered a row: its tick or a later one, or 0 if it has failed. */
extern void mlc_log_end(uint64 tick);

/* Puts a row's values into a virtual slot of its table, and sets for each column whether it is known. */
extern void mlc_log_read(const MlcLoggedRow *row, TupleTableSlot *slot, bool *known);

#endif							/* MLC_RECHECK_LOG_H */
