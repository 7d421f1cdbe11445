/*-------------------------------------------------------------------------
 *
 * queries/shared/indexed.h
 *	  The indexed expressions of a table that writers can compute.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_INDEXED_H
#define MLC_QUERIES_SHARED_INDEXED_H

#include "postgres.h"

#include "nodes/execnodes.h"

/* Its variables are those of relation 1, as in pg_index. */
typedef struct MlcIndexed
{
	Expr	   *expr;			/* without binary casts on top */
	List	   *predicate;		/* of a partial index */
	List	   *inputs;			/* the attnums in both */
	Oid			index;
	AttrNumber	position;		/* in the index */
	bool		valid;			/* false: computing it may fail for an old row */
	ExprState  *state;			/* these three are made at the first use */
	ExprState  *predicate_state;
	ExprContext *context;
} MlcIndexed;

/*
 * Returns the MlcIndexeds of a table, each once, in the current context.  Adds the attnums
 * of all plain index keys to *keys.  Locks no index.
 */
extern List *mlc_indexed_find(Relation relation, Bitmapset **keys);

/* Computes a valid one in the current context.  False if it is NULL, or the index lacks the row. */
extern bool mlc_indexed_compute(MlcIndexed *indexed, TupleTableSlot *row, Datum *value);

#endif							/* MLC_QUERIES_SHARED_INDEXED_H */
