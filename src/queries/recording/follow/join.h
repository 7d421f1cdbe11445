/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/join.h
 *	  Tags the rows of one side of a join by the values of the other.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_JOIN_H
#define MLC_FOLLOW_JOIN_H

#include "postgres.h"

#include "queries/recording/follow/scan.h"

/* A join or IN (subplan) whose values are collected as tags for scans. */
typedef struct MlcReadJoin
{
	PlanState  *input;			/* the child that gives the values */
	PlanState  *source;			/* "input" without any Hash or Material on top */
	List	   *taps;			/* source columns that are still collected */
	List	   *scans;			/* the covered MlcReadScans */
	bool		streams;		/* a prefix of the output needs no unread
								 * source row */
	bool		exhausts;		/* the join never ends before its source */
	bool		complete;		/* the source has ended under its present
								 * parameters */
	bool		needs_source;	/* the output so far needs a complete source */
} MlcReadJoin;

/* The scan that a node is, or NULL. */
typedef MlcReadScan *(*MlcScanLookup) (PlanState *node);

/*
 * Chooses the side of a join whose values become tags for the scans of the
 * other, and marks those scans as covered.  Returns NULL if that is unsound or
 * gains nothing.  With "anchored", the source must read no whole table.  Needs
 * an open recording, and allocates in the current context.
 */
extern MlcReadJoin *mlc_join_create(JoinState * node, MlcScanLookup lookup, bool anchored);

/*
 * Arranges to collect the values of the scan's qual "column IN (source)" for
 * rechecks.  "join" is NULL, or an earlier result for this subplan.  Returns
 * the join that must get the source's rows, or NULL if there is none.
 */
extern MlcReadJoin *mlc_join_subplan(MlcReadJoin *join, MlcReadScan *scan,
									 const SubPlan * qual, PlanState *source);

/* Does such a join return the rows of the side OUTER_VAR or INNER_VAR that match nothing? */
extern bool mlc_join_keeps_unmatched(JoinType type, int side);

/* Collects the tags of a row that the join's source has returned. */
extern void mlc_join_tag_row(MlcReadJoin *join, TupleTableSlot *slot);

/*
 * Reads the source rows that the join has left, where that avoids depending on
 * a whole table.  The executor must never call the join again, and the joins
 * above must have been drained first.
 */
extern void mlc_join_drain(MlcReadJoin *join, MlcScanLookup lookup);

/*
 * Marks the join's tag sets as lost if its output so far depends on source
 * rows that were never read.  The covered scans then use their own tags.  Call
 * before the source runs with other parameters, and before tags are flushed.
 */
extern void mlc_join_check_source(MlcReadJoin *join);

#endif							/* MLC_FOLLOW_JOIN_H */
