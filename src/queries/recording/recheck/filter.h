/*-------------------------------------------------------------------------
 *
 * queries/recording/recheck/filter.h
 *	  Stores the quals of a scan in an entry, and tests logged rows against them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECHECK_FILTER_H
#define MLC_RECHECK_FILTER_H

#include "postgres.h"

#include "nodes/primnodes.h"
#include "queries/recording/recheck/ring.h"

/*
 * What an entry keeps of one scan.  Its condition is a tree of AND and OR.
 * The leaves are expressions of columns, constants and pure functions, or come
 * from mlc_filter_unknown() and mlc_filter_member().  All that has no fixed
 * size lies in the "heap", one string of bytes for each entry.
 */
typedef struct MlcFilter
{
	uint64		relation;		/* tag of the table's partition root */
	MlcRingHint columns;		/* what the scan reads and the condition tests */
	Oid			relid;			/* the scanned table or partition */
	int			condition;		/* heap offset of the condition's text */
} MlcFilter;

/* Makes a leaf that any row may pass, in place of a qual that cannot be kept. */
extern Expr *mlc_filter_unknown(void);

/*
 * Makes a leaf that a row passes if one of the Vars in "columns" has a value
 * of the set at this heap offset.  Takes over the list.
 */
extern Expr *mlc_filter_member(List *columns, int set);

/*
 * Appends a set of tags from mlc_watched_name() to the heap; returns its
 * offset.
 */
extern int	mlc_filter_put_set(StringInfo heap, const uint64 *tags, int count);

/* Appends the text of a condition to the heap, and returns its offset. */
extern int	mlc_filter_put_condition(StringInfo heap, const Expr *condition);

/* One recheck of an entry. */
typedef struct MlcFilterTest
{
	const char *heap;			/* the entry's */
	bool		hides_rows;		/* by row security or a security barrier */
	int64		budget_ns;		/* time left; below 0 after giving up */
	uint64		since;			/* commits up to this tick need no test */
} MlcFilterTest;

/*
 * Tests a table's recent commits against all its filters, at least one.
 * Returns 0 if no commit matters, test->since + 1 after an error or when time
 * is up, and otherwise the tick from mlc_ring_search().  Raises only a
 * cancellation, waits for no lock, and sends the client nothing.
 */
extern uint64 mlc_filter_search(MlcFilterTest *test, const MlcFilter *filters, int count);

#endif							/* MLC_RECHECK_FILTER_H */
