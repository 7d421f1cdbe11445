/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/part.h
 *	  The pieces into which a maintained statement is split.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_PART_H
#define MLC_INCREMENTAL_PART_H

#include "postgres.h"

#include "access/tupdesc.h"
#include "nodes/parsenodes.h"
#include "queries/recording/recheck/ring.h"

/* A join that keeps the rows of one side, and has a table or a subquery on the other. */
typedef struct MlcOuterJoin
{
	Query	   *level;			/* whose FROM has the join */
	JoinExpr   *join;
	Node	  **kept;			/* the join's field for the kept side */
	int			optional;		/* the other side's index in the range table */
} MlcOuterJoin;

/* One mention of a table in a part.  A self-join has two. */
typedef struct MlcSource
{
	RangeTblEntry *rte;			/* lies in the part's query */
	bool		is_linear;		/* logged rows can take the table's place */
	MlcOuterJoin *outer_join;	/* if they do so on the optional side */
	bool		hides_rows;		/* by a policy or a security barrier */
	Bitmapset  *read;			/* the columns whose changes matter; 0: all */
	Bitmapset  *tested;			/* those whose values a delta needs */
	MlcRingHint masks;			/* the same two as masks of tags */
	Bitmapset  *filtered;		/* the columns in the part's FROM and WHERE */
	Oid			root;			/* of its partitions, or itself */
	uint64		relation;		/* the root's tag */
	TupleDesc	desc;
} MlcSource;

typedef enum MlcPartialKind
{
	MLC_PARTIAL_KEY,			/* its bytes tell groups apart */
	MLC_PARTIAL_VALUE,			/* is grouped by, and its text is a key */
	MLC_PARTIAL_SUM,			/* a sum or a count */
	MLC_PARTIAL_EXTREME			/* a minimum or a maximum */
} MlcPartialKind;

/* A column of partial aggregates.  The first one counts the rows of the group. */
typedef struct MlcPartial
{
	MlcPartialKind kind;
	Expr	   *of_row;			/* what one row contributes */
	Expr	   *of_group;		/* how a load computes the column */
	AttrNumber	count;			/* of a sum: the column that counts its values */
	Oid			beats;			/* of an extreme: the function of < or > */
	bool		is_tested;		/* of a value: its spelling may choose rows */
} MlcPartial;

/*
 * The FROM and WHERE of one query level that refers to no outer level.  A part
 * with partial aggregates takes deltas.  Any other must keep its rows.
 */
typedef struct MlcPart
{
	Query	   *rows;			/* gives "of_row" for each joined row */
	List	   *sources;		/* MlcSources, without those of inner parts */

	/* NULL without partial aggregates: */
	List	   *partials;		/* MlcPartials */
	Query	   *load;			/* gives "of_group" for each group */
	TupleDesc	desc;			/* of both queries */
	char	   *name;			/* of the tuplestore that the final query
								 * reads */
} MlcPart;

#endif							/* MLC_INCREMENTAL_PART_H */
