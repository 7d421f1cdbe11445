/*-------------------------------------------------------------------------
 *
 * audit/compare/object.h
 *	  Finds the object in a cached value that stands for a row, and compares its fields.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_OBJECT_H
#define MLC_AUDIT_OBJECT_H

#include "postgres.h"

#include "audit/compare/columns.h"
#include "audit/compare/parts.h"

#define MLC_OBJECT_LEAST_FIELDS 2	/* named like columns */

/* A field that could be compared. */
typedef struct MlcFieldMatch
{
	MlcRowColumn *column;
	uint64		ballot;			/* the same for this field in other values */
	uint64		list;			/* a member's ballot (see vote.h), or 0 */
	bool		is_equal;
	bool		is_converted;	/* not equal, but it speaks for the field */
	bool		may_be_stale;	/* stale if the vote trusts the field */
	bool		may_be_rounded; /* an id that has no row */
} MlcFieldMatch;

/* What a value, or one of its objects, has of rows. */
typedef struct MlcRowObject
{
	List	   *matches;		/* of MlcFieldMatch */
	uint8	   *marks;			/* for each column, in their order */
	uint64		place;			/* of its first object */
	uint8		ignored;		/* see MLC_IGNORED_PART */
	bool		is_whole;		/* one object has most columns */
	bool		in_list;		/* one of its objects */
	bool		is_wrapped;		/* it lies inside an envelope */
} MlcRowObject;

/* How much speaks for an object being a copy of the row, and not another table's row with that id. */
typedef enum MlcLikeness
{
	MLC_LIKENESS_NONE,
	MLC_LIKENESS_SOME,			/* it has only columns, and most are equal */
	MLC_LIKENESS_FULL			/* no field is plainly unequal */
} MlcLikeness;

/* One that has nothing yet. */
extern MlcRowObject mlc_object_begin(const MlcRowColumns *columns);

/* Adds what from has, as a copy in the current context. */
extern void mlc_object_merge(const MlcRowColumns *columns, MlcRowObject *into, const MlcRowObject *from);

extern bool mlc_object_has_difference(const MlcRowObject *object);

/* A match that is not equal, and cannot be stale. */
extern MlcFieldMatch *mlc_object_new_match(MlcRowColumn *column, uint64 place);

/* An object whose names are the ids of its parts is a list too.  If this is such a part, it is marked so. */
extern void mlc_object_place_by_id(MlcValuePart *part, List *fields);

/* Looks for the row in the value.  The row is an object, and may lack columns. */
extern MlcRowObject mlc_object_compare(const MlcRowColumns *columns, MlcValuePart *root, Jsonb *row);

/* Compares a part that has the row's primary key.  Its fields are those of mlc_columns_fields(). */
extern MlcRowObject mlc_object_compare_member(const MlcRowColumns *columns, const MlcValuePart *part, List *fields,
											  Jsonb *row, MlcLikeness *likeness);

/*
 * Only marks the columns at the top level of a value, since its plain fields need exact names.
 * were_compared says whether all such fields were compared.
 */
extern MlcRowObject mlc_object_mark_top_level(const MlcRowColumns *columns, Jsonb *value, Jsonb *row, bool were_compared);

#endif							/* MLC_AUDIT_OBJECT_H */
