/*-------------------------------------------------------------------------
 *
 * recheck/filter.h
 *	  The conditions of a scan as an entry keeps them, and the test of logged rows against them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECHECK_FILTER_H
#define MLC_RECHECK_FILTER_H

#include "postgres.h"

#include "nodes/primnodes.h"
#include "recheck/ring.h"

/*
 * A condition is a tree of AND and OR.  Its leaves are expressions of columns, constants and pure
 * functions, or what the two functions below return.  All that has no fixed size lies in one heap
 * of bytes for each entry.
 */
typedef struct MlcFilter
{
	uint64		relation;		/* the name of its root */
	MlcRingHint columns;
	Oid			relid;
	int			condition;		/* the offset of its text in the heap */
} MlcFilter;

/* A leaf that any row may pass. */
extern Expr *mlc_filter_unknown(void);

/* A leaf that a row passes if one of these Vars has a value of the set. */
extern Expr *mlc_filter_member(List *columns, int set);

/* These return an offset.  The names are those of mlc_watched_name(). */
extern int	mlc_filter_put_set(StringInfo heap, const uint64 *names, int count);
extern int	mlc_filter_put_condition(StringInfo heap, const Expr *condition);

typedef struct MlcFilterTest
{
	const char *heap;
	bool		hides_rows;		/* by row security or a security barrier */
	int64		budget_ns;		/* below 0 afterwards: it has given up */
	uint64		since;
} MlcFilterTest;

/*
 * Like mlc_ring_search(), for all filters of one table.  It raises only a cancellation, waits for no
 * lock, and sends the client nothing.
 */
extern uint64 mlc_filter_search(MlcFilterTest *test, const MlcFilter *filters, int count);

#endif							/* MLC_RECHECK_FILTER_H */
