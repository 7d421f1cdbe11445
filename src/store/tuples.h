/*-------------------------------------------------------------------------
 *
 * store/tuples.h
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
#include "store/entry.h"

/* This is followed by the rows, and those by the relations. */
typedef struct MlcTuples
{
	Cost		cost;			/* of the plan, and of making it, as the plan
								 * cache counts */
	int64		planning_ns;
	int64		running_ns;
	int			first_row;		/* offsets from here */
	int			end_of_rows;
	bool		locks_more;		/* than the relations in its text and views */
	bool		generic;		/* its plan was made without the parameters */
	int32		typmods[FLEXIBLE_ARRAY_MEMBER]; /* the planner may know them
												 * better than the parser */
} MlcTuples;

/* A relation that the load has locked.  A Bitmapset of the columns whose rights count follows. */
typedef struct MlcTuplesRelation
{
	Oid			relid;
	Oid			check_as;
	char		relkind;
	bool		checked;		/* the statement itself needs SELECT on it */
	uint16		columns_size;
} MlcTuplesRelation;

#define mlc_tuples_of(entry) ((MlcTuples *) mlc_entry_value(entry))
#define mlc_tuples_columns(relation) \
	((relation)->columns_size ? (Bitmapset *) ((char *) (relation) + MAXALIGN(sizeof(MlcTuplesRelation))) : NULL)

/* Building a value.  To append allocates in the current context, and fails past "limit" bytes. */
extern void mlc_tuples_begin(StringInfo out, TupleDesc desc);
extern bool mlc_tuples_append(StringInfo out, TupleTableSlot *slot, Size limit);
extern void mlc_tuples_add_relation(StringInfo out, const MlcTuplesRelation *relation, const Bitmapset *columns);

/* Reading one: begin with 0 and with NULL.  Both return NULL at the end.  The slot is virtual. */
extern TupleTableSlot *mlc_tuples_next(const MlcTuples *rows, int *offset, TupleTableSlot *slot);
extern MlcTuplesRelation *mlc_tuples_next_relation(const MlcEntry *entry, MlcTuplesRelation *last);

#endif							/* MLC_STORE_TUPLES_H */
