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

#include "audit/compare/scalar.h"
#include "model/rule.h"
#include "nodes/pg_list.h"

#define MLC_VALUE_MAX_BYTES 1048576

typedef struct MlcRowColumn
{
	char	   *name;
	char	   *folded;			/* in lower case, without underscores */
	Oid			type;			/* beneath any domain */
	int32		typmod;
	bool		is_nested;		/* nested.c compares it */
	MlcComparator comparator;	/* NULL: scalar.c does not */
	bool		identifies;		/* of the primary key, or without one of the
								 * template */
	bool		was_compared;
} MlcRowColumn;

typedef struct MlcRowColumns
{
	int			count;
	MlcRowColumn *sorted;		/* by folded */
} MlcRowColumns;

/* A field that could be compared. */
typedef struct MlcFieldMatch
{
	MlcRowColumn *column;
	uint64		ballot;			/* the same for this field in other values */
	bool		is_equal;
	bool		is_shifted;		/* equal only in another time zone */
	bool		may_be_stale;	/* stale if the vote trusts the field */
} MlcFieldMatch;

/* What a value has of its row. */
typedef struct MlcRowObject
{
	List	   *matches;		/* of MlcFieldMatch */
	bool		has_unread;		/* a field that is not among them may be old */
	bool		is_wrapped;		/* most columns lie inside an envelope */
} MlcRowObject;

/* Of the rule's table, which is locked. */
extern MlcRowColumns *mlc_object_columns(const MlcRule *rule);

/* The row is an object, and may lack columns. */
extern MlcRowObject mlc_object_compare(const MlcRowColumns *columns, Jsonb *value, Jsonb *row);

#endif							/* MLC_AUDIT_OBJECT_H */
