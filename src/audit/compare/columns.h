/*-------------------------------------------------------------------------
 *
 * audit/compare/columns.h
 *	  The columns of a table, and the fields of a cached object that are named like them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_COLUMNS_H
#define MLC_AUDIT_COLUMNS_H

#include "postgres.h"

#include "audit/compare/scalar.h"
#include "audit/rows.h"
#include "model/rule.h"
#include "nodes/pg_list.h"

/* Marks: what a value has of a column. */
#define MLC_MARK_HELD 0x01
#define MLC_MARK_HELD_EMPTY 0x02	/* as false, zero or the like, but no null */
#define MLC_MARK_COMPARED 0x04
#define MLC_MARK_UNREAD 0x08	/* held, but not compared, or not in full */
#define MLC_MARK_LACKING 0x10	/* not held, and the row has a value */
#define MLC_MARK_LACKING_EMPTY 0x20 /* not held, and the row has an empty one */

/* What a comparison has ignored of a value.  Each of these keeps the value from being fresh. */
#define MLC_IGNORED_PART 0x01	/* an object or array that is no column */
#define MLC_IGNORED_ROW 0x02	/* a row of its key that a list may lack */

typedef struct MlcRowColumn
{
	char	   *name;
	char	   *folded;			/* in lower case, without underscores */
	AttrNumber	attnum;
	Oid			type;			/* beneath any domain */
	int32		typmod;
	bool		is_nested;		/* nested.c compares it */
	MlcComparator comparator;	/* NULL: scalar.c does not know the type */
	bool		identifies;		/* of the primary key, or without one of the
								 * template */
	bool		in_template;
	uint8		marks;			/* of all values so far */
} MlcRowColumn;

typedef struct MlcRowColumns
{
	int			count;
	MlcRowColumn *sorted;		/* by folded */
	int			nprimary;		/* columns in the primary key */
	int			ntemplate;		/* and in the template */
	bool		had_members;	/* some value was a list of rows */
	uint8		ignored;		/* of all values so far */
} MlcRowColumns;

typedef struct MlcNamedField
{
	MlcRowColumn *column;
	JsonbValue	value;
} MlcNamedField;

/* Of the rule's table, whose rows are open. */
extern MlcRowColumns *mlc_columns_of(const MlcRule *rule, MlcRows *rows);

/* Returns the column that a name in an object stands for, or NULL. */
extern MlcRowColumn *mlc_columns_named(const MlcRowColumns *columns, JsonbContainer *object, const JsonbValue *name);

/* Returns an MlcNamedField for each column that an object names, and NIL for an array. */
extern List *mlc_columns_fields(const MlcRowColumns *columns, JsonbContainer *object);

/* Adds the numbers of these fields' columns to a set, as bms_add_member() does. */
extern Bitmapset *mlc_columns_add_attnums(Bitmapset *attnums, List *fields);

/* Returns false if the object has no field of exactly this name. */
extern bool mlc_columns_value(const MlcRowColumn *column, Jsonb *object, JsonbValue *value);

/* Returns sentences on one line that say what was not compared, or NULL if there is nothing. */
extern char *mlc_columns_left_out(const MlcRowColumns *columns);

/* Are these fields more than half of the columns? */
static inline bool
mlc_columns_are_most(const MlcRowColumns *columns, const List *fields)
{
	return 2 * list_length(fields) > columns->count;
}

/*
 * Does a value with these marks lack a column that other values would hold?  Serializers may
 * leave out what is empty, so an empty column counts only if they are seen not to.
 */
static inline bool
mlc_columns_is_missed(const MlcRowColumn *column, uint8 marks)
{
	return ((marks & MLC_MARK_LACKING) && (column->marks & MLC_MARK_HELD)) ||
		((marks & MLC_MARK_LACKING_EMPTY) && (column->marks & MLC_MARK_HELD_EMPTY));
}

#endif							/* MLC_AUDIT_COLUMNS_H */
