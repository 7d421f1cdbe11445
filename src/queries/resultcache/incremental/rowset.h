/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/rowset.h
 *	  Rows with weights, told apart by their bytes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_ROWSET_H
#define MLC_INCREMENTAL_ROWSET_H

#include "postgres.h"

#include "access/tupdesc.h"
#include "lib/stringinfo.h"
#include "nodes/bitmapset.h"
#include "nodes/pg_list.h"

typedef struct MlcWeightedRow
{
	int64		weight;
	Datum	   *values;			/* neither compressed nor out of line */
	bool	   *nulls;
	List	   *members;		/* for the caller, if the row stands for a
								 * group */
} MlcWeightedRow;

typedef struct MlcRowSet
{
	TupleDesc	desc;
	List	   *rows;			/* MlcWeightedRows, in the order of their
								 * arrival */

	/* Private: */
	const Bitmapset *ignored;
	struct rowindex_hash *index;
	StringInfoData key;
} MlcRowSet;

/*
 * Returns an empty set in mlc_attempt_delta_memory(), with a buffer in the current context.
 * Rows count as equal whatever their "ignored" columns hold, numbered from 0.
 */
extern MlcRowSet *mlc_rowset_create(TupleDesc desc, const Bitmapset *ignored);

/* Returns the equal row of the set, or NULL.  May detoast in the current context. */
extern MlcWeightedRow *mlc_rowset_find(MlcRowSet *set, const Datum *values, const bool *nulls);

/* The same, but adds a copy with the weight 0 if there is none. */
extern MlcWeightedRow *mlc_rowset_enter(MlcRowSet *set, const Datum *values, const bool *nulls);

#endif							/* MLC_INCREMENTAL_ROWSET_H */
