/*-------------------------------------------------------------------------
 *
 * audit/compare/verdict.h
 *	  One look at a cached value and its rows, and the class that it gives.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_VERDICT_H
#define MLC_AUDIT_VERDICT_H

#include "postgres.h"

#include "audit/compare/comparison_state.h"

/* What one look has found of a key. */
typedef struct MlcValueLook
{
	MlcOutcome	outcome;
	Jsonb	   *value;			/* NULL: not read */
	Jsonb	   *row;			/* the key's only one, or NULL */
	MlcMemberList *list;		/* NULL: the value is not taken for one */
	MlcRowObject object;
	bool		is_plain_equal; /* by compare_plain_fields() */
	const MlcRowColumn *plain_field;	/* the one that differs there */
	uint64		row_digest;
	bool		is_shared;		/* it may be the row of another table */
	bool		may_be_empty;	/* an orphan, unless other values are lists */
} MlcValueLook;

/*
 * A long column is not read until some value has a field of its name.  Call this when the rows of
 * a page have been loaded.  If it returns true, they must be loaded again.  It resets key_context.
 */
extern bool mlc_verdict_want_columns(const MlcComparison *comparison, const MlcCopy *copies, int n);

/*
 * A query costs as much as its table has partitions, so the members of several keys share theirs.
 * Begins the looks at as many keys as fit into work_mem, in key_context, and returns their number.
 */
extern int	mlc_verdict_begin_looks(const MlcComparison *comparison, const MlcCopy *copies, int n, bool is_first, MlcValueLook *looks);

/* Finishes a look, and sets its outcome.  The first look casts the votes. */
extern void mlc_verdict_judge(const MlcComparison *comparison, MlcValueLook *look, bool is_first);

/* The class of a finished look that is no orphan, by the votes so far.  It adds the outcome's differences. */
extern MlcValueClass mlc_verdict_class(const MlcComparison *comparison, MlcValueLook *look, bool is_first);

#endif							/* MLC_AUDIT_VERDICT_H */
