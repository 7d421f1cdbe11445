/*-------------------------------------------------------------------------
 *
 * ddl/altered.h
 *	  What a statement has changed in the catalog rows of a table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_ALTERED_H
#define MLC_DDL_ALTERED_H

#include "postgres.h"

#include "access/attnum.h"
#include "nodes/pg_list.h"

/* A column that has been renamed. */
typedef struct MlcOldName
{
	AttrNumber	attnum;
	NameData	name;
} MlcOldName;

typedef struct MlcAltered
{
	Oid			relid;
	bool		created;
	bool		renamed;		/* or moved to another schema */
	bool		rows;			/* a query of the table may get other rows */
	bool		owner;
	bool		identity;		/* the replica identity may have lost columns */
	bool		triggers;
	List	   *joined;			/* Oids of its new parents */
	List	   *left;			/* and of those that it no longer has */
	List	   *old_names;		/* of MlcOldName */
	List	   *new_names;		/* of the columns that were added or renamed */
	List	   *widened;		/* names of columns that have become texts in
								 * a key */
} MlcAltered;

/*
 * Compares the tables among the candidates with what they were before command
 * "start" of this transaction, and returns an MlcAltered for each one that
 * differs.  in_column lists the tables of which a column was altered.  Takes no
 * lock on a table; what other transactions have done makes no difference.
 */
extern List *mlc_altered_since(CommandId start, List *candidates, List *in_column);

#endif							/* MLC_DDL_ALTERED_H */
