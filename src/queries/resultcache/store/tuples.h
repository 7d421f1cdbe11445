/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/tuples.h
 *	  The value of a cached statement: its rows, and what else its plan would have shown.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_TUPLES_H
#define MLC_STORE_TUPLES_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "lib/stringinfo.h"
#include "nodes/bitmapset.h"
#include "nodes/plannodes.h"
#include "queries/resultcache/store/entry.h"

/* The head of a value.  The rows follow, and then the relations. */
typedef struct MlcTuples
{
	Cost		cost;			/* of the plan, and of making it, as the plan
								 * cache counts */
	int64		planning_ns;	/* the mean of the key's recent loads for
								 * planning */
	int64		running_ns;		/* and for running */
	uint32		elapsed_ms;		/* of the last load, with all its waits */
	uint32		account;		/* of a maintained result, or 0; see
								 * queries/resultcache/incremental/account.h */
	int			first_row;		/* offset from the start of this struct */
	int			end_of_rows;	/* offset just past the last row */
	bool		locks_more;		/* the load locked more than the relations in
								 * its text and views */
	bool		generic;		/* its plan was made without the parameters */
	bool		has_span;		/* it compares with the running clock */
	bool		has_inner_reads;	/* a function has read a table */
	uint8		loads;			/* that the means stand for */
	int32		typmods[FLEXIBLE_ARRAY_MEMBER]; /* the planner may know them
												 * better than the parser */
} MlcTuples;

/*
 * A relation that the load has locked.  A Bitmapset of the columns whose
 * privileges count follows.
 */
typedef struct MlcTuplesRelation
{
	Oid			relid;
	Oid			check_as;		/* whose privileges count; 0: the current user */
	char		relkind;
	bool		checked;		/* the statement itself needs SELECT here */
	uint16		columns_size;	/* bytes of the Bitmapset, or 0 */
} MlcTuplesRelation;

#define mlc_tuples_of(entry) ((MlcTuples *) mlc_entry_value(entry))

/* Returns the columns whose privileges count, or NULL.  The set lies inside the entry. */
static inline Bitmapset *
mlc_tuples_columns(const MlcTuplesRelation *relation)
{
	if (relation->columns_size == 0)
		return NULL;
	return (Bitmapset *) ((char *) relation + MAXALIGN(sizeof(MlcTuplesRelation)));
}

/* Initializes "out" as a value without rows, in the current context. */
extern void mlc_tuples_begin(StringInfo out, TupleDesc desc);

/*
 * Appends a row, detoasting in the current context.  Returns false if the
 * value would exceed "limit" bytes, after which no row may be appended.
 */
extern bool mlc_tuples_append(StringInfo out, TupleTableSlot *slot, Size limit);

/* What the plan cache adds to a custom plan's cost for its relations. */
extern Cost mlc_tuples_planning_cost(const PlannedStmt *stmt);

/*
 * Notes the cost and the relations of the statement's plan, after the last row.
 * Returns whether one has children by inheritance, which may be temporary.
 */
extern bool mlc_tuples_add_plan(StringInfo out, const PlannedStmt *stmt);

/* Appends the Oids of relations that a hit must only lock, after the last row. */
extern void mlc_tuples_add_locks(StringInfo out, const List *relids);

/*
 * Stores the row at *offset in a virtual slot, which then points into "rows",
 * and advances *offset.  Begin with 0.  Returns the slot, or NULL at the end.
 */
extern TupleTableSlot *mlc_tuples_next(const MlcTuples *rows, int *offset, TupleTableSlot *slot);

/* Returns the relation after "last", or the first if that is NULL.  Returns NULL at the end. */
extern MlcTuplesRelation *mlc_tuples_next_relation(const MlcEntry *entry, MlcTuplesRelation *last);

#endif							/* MLC_STORE_TUPLES_H */
