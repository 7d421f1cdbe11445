/*-------------------------------------------------------------------------
 *
 * queries/recording/recheck/log.h
 *	  The rows that a transaction keeps for rechecks, and their format.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECHECK_LOG_H
#define MLC_RECHECK_LOG_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "queries/recording/recheck/ring.h"
#include "queries/shared/watched.h"

/* One version of a row.  Some of its values follow. */
typedef struct MlcLoggedRow
{
	uint64		changed;		/* mask of the columns that the write changed */
	Oid			relid;			/* of the partition */
	uint32		size:30;		/* in bytes, with this header and the values */
	int32		sign:2;			/* 1: it enters; -1: it leaves; 0: it stands
								 * for both versions of an update */
} MlcLoggedRow;

/* Declares "row", and runs it through the rows of an MlcRingRows. */
#define mlc_log_foreach(row, table) \
	for (const MlcLoggedRow *row = /* NOLINT(bugprone-macro-parentheses) */ \
		 (const MlcLoggedRow *) (table)->rows.data; \
		 (const char *) (row) < (table)->rows.data + (table)->rows.len; \
		 (row) = (const MlcLoggedRow *) ((const char *) (row) + (row)->size))

/* Might mlc_log_row() take a row of the table with this tag? */
#define mlc_log_wants(relation) (mlc_ring_hint(relation).read != 0)

/*
 * Offers a written row to the log.  "old" is NULL for an insert, and "new"
 * for a delete.  Each write must be offered only once.  Returns true if
 * rechecks will learn of the write.  If not, the caller must stamp a gap: a
 * tag that no recheck overrules.
 */
extern bool mlc_log_row(const MlcWatched *watched, TupleTableSlot *old, TupleTableSlot *new,
						uint64 changed);

/* Appends an MlcLoggedRow to rows of the caller's, with each value of up to "longest" bytes. */
extern void mlc_log_append(StringInfo out, const MlcWatched *watched, TupleTableSlot *row,
						   uint64 changed, int sign, Size longest);

/*
 * If the table is a partition that numbers its columns unlike its root, appends the root's
 * numbers for mlc_log_narrow().  They hold for the table's rows that follow directly.
 */
extern void mlc_log_append_numbers(StringInfo out, const MlcWatched *watched, TupleDesc desc);

/*
 * Reduces appended rows, in place, to what mlc_log_row() would have taken under this hint.
 * Returns the changed columns of the rows that it has left out.  Never throws.
 */
extern uint64 mlc_log_narrow(StringInfo rows, MlcRingHint hint);

/* Marks the logs that have rows of a failed subtransaction.  Never throws. */
extern void mlc_log_abort_subxact(SubTransactionId subxact);

/*
 * Copies the log into the ring.  Call once, before the commit is visible.  If
 * this returns false or is not called, all rows are gaps.
 */
extern bool mlc_log_before_commit(void);

/*
 * Ends the log of a transaction that has offered a row.  "tick" is the
 * commit's tick or a later one, or 0 after an abort.  Never throws.
 */
extern void mlc_log_end(uint64 tick);

/*
 * Puts a logged row into a virtual slot of its table, and sets known[] for
 * each column.  Unknown columns must not be read.  The slot points into the
 * row.
 */
extern void mlc_log_read(const MlcLoggedRow *row, TupleTableSlot *slot, bool *known);

/*
 * Reads one value of a logged row, which may point into the row.  "column" gives
 * the type.  Returns false, and sets nothing, if the value was not logged.
 */
extern bool mlc_log_value(const MlcLoggedRow *row, AttrNumber attno, Form_pg_attribute column,
						  Datum *value, bool *isnull);

/* The columns whose rows the log has given up.  Only after mlc_log_row() has taken a row. */
extern uint64 mlc_log_omitted(uint64 relation);

#endif							/* MLC_RECHECK_LOG_H */
