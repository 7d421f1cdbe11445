/*-------------------------------------------------------------------------
 *
 * follow/join.h
 *	  Names the rows of one side of a join by the values of the other.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_JOIN_H
#define MLC_FOLLOW_JOIN_H

#include "postgres.h"

#include "follow/scan.h"

typedef struct MlcReadJoin
{
	PlanState  *input;			/* the child whose rows name the other's */
	PlanState  *source;			/* that node, or the one whose rows it stores */
	List	   *taps;			/* its columns that still name rows */
	List	   *scans;			/* the MlcReadScans that it covers */
	bool		streams;		/* a prefix of the output needs no unread
								 * source row */
	bool		exhausts;		/* the join never ends before its source */
	bool		complete;		/* the source has ended under its present
								 * parameters */
	bool		due;			/* the output so far needs a complete source */
} MlcReadJoin;

/* The scan that a node is, or NULL. */
typedef MlcReadScan *(*MlcScanLookup) (PlanState *node);

/*
 * Lets one side of a join name the scans of the other, and marks these as
 * covered.  Returns NULL if that is unsound or gains nothing.  With "anchored",
 * only a side that reads no whole table may name the other.
 */
extern MlcReadJoin *mlc_join_create(JoinState * node, MlcScanLookup lookup, bool anchored);

/*
 * For a recheck: lets the rows of a subplan name those of the scan that pass "column IN (subplan)".
 * "join" is NULL, or what this has returned for the same subplan.  May return NULL.
 */
extern MlcReadJoin *mlc_join_subplan(MlcReadJoin *join, MlcReadScan *scan, const SubPlan * qual, PlanState *source);

/* Does such a join return the rows of the side OUTER_VAR or INNER_VAR that match nothing? */
extern bool mlc_join_keeps_unmatched(JoinType type, int side);

/* Takes a row of the source. */
extern void mlc_join_tag_row(MlcReadJoin *join, TupleTableSlot *slot);

/*
 * Reads the source rows that the join has left, where that spares naming a table.  The
 * executor must never call the join again, and joins above it must have had their turn.
 */
extern void mlc_join_drain(MlcReadJoin *join, MlcScanLookup lookup);

/*
 * If the join's output so far depends on source rows that were never read, lets
 * the covered scans name their rows themselves.  Call it before the source runs
 * with other parameters, and before the executor returns.
 */
extern void mlc_join_settle(MlcReadJoin *join);

#endif							/* MLC_FOLLOW_JOIN_H */
