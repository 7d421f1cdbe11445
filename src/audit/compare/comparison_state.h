/*-------------------------------------------------------------------------
 *
 * audit/compare/comparison_state.h
 *	  What a comparison is given and keeps, and what it reports of a key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_COMPARISON_STATE_H
#define MLC_AUDIT_COMPARISON_STATE_H

#include "postgres.h"

#include "audit/compare/decoder.h"
#include "audit/compare/members.h"
#include "audit/compare/remote.h"
#include "utils/tuplestore.h"

typedef enum MlcValueClass
{
	MLC_VALUE_FRESH,
	MLC_VALUE_STALE,
	MLC_VALUE_DIFFERS,
	MLC_VALUE_ORPHAN,
	MLC_VALUE_INCOMPARABLE,
	MLC_VALUE_CHANGED,			/* or deleted, while it was looked at */
	MLC_VALUE_CLASSES
} MlcValueClass;

typedef struct MlcOutcome
{
	const MlcCopy *copy;
	MlcValueClass class;
	bool		is_empty_list;	/* fresh, but no field was compared */
	List	   *differences;	/* of MlcFieldMatch, one for each column */
	const MlcRowColumn *stale_field;	/* under DIFFERS, a plain one that may
										 * be stale */
} MlcOutcome;

typedef struct MlcComparison
{
	/* set by the caller */
	MlcRows    *rows;
	MlcRowColumns *columns;
	MlcMembers *members;		/* NULL: a value stands for one row */
	Jsonb	   *given;			/* an object of keys and values; NULL: they
								 * are in Redis */
	MlcDecoder *decoder;		/* of the values in Redis, or NULL */
	bool		by_vote;		/* use object.c and vote.c */
	bool		by_plain_fields;	/* compare those, without a vote */
	List	   *sharing;		/* rules of other tables, whose rows some
								 * values may be */

	/* If set, it gets each page with its rows, and may change their states. */
	void		(*review_rows) (void *arg, MlcCopy *copies, int n);

	/*
	 * Waits for pending deletions before suspects are confirmed during a
	 * scan.  If it returns false, they all wait for the end.
	 */
	bool		(*catch_up) (void *arg);

	/* Gets each key once.  The outcome lasts for the call. */
	void		(*report) (void *arg, const MlcOutcome *outcome);
	void	   *arg;

	HTAB	   *votes;
	int64		nsuspects;		/* keys that wait for the second look */
	Tuplestorestate *recent;	/* suspects since waiting_since */
	Tuplestorestate *waiting;	/* those before, until the pause is over */
	int64		waiting_since;	/* ms */
	Tuplestorestate *suspects;	/* the older ones, and in the end all */
	Tuplestorestate *undecided; /* keys that lack a column which no value has
								 * held so far */
	TupleDesc	suspect_desc;
	MemoryContext key_context;
} MlcComparison;

#endif							/* MLC_AUDIT_COMPARISON_STATE_H */
