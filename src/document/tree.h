/*-------------------------------------------------------------------------
 *
 * document/tree.h
 *	  A query reduced to the tables it reads and the conditions on their rows.
 *
 * Views, subqueries, CTEs and SQL functions are opened, and every mention of a
 * table or subquery becomes an item with a number of its own.  In the
 * expressions kept here a Var's varno is such a number, a PARAM_EXTERN is a
 * parameter of the key, and a PARAM_EXEC stands for a value that cannot be
 * computed from single rows, such as an aggregate.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DOCUMENT_TREE_H
#define MLC_DOCUMENT_TREE_H

#include "postgres.h"

#include "document/function.h"
#include "nodes/parsenodes.h"

/* One mention of a table, of a subquery, or of any other source of rows. */
typedef struct MlcItem
{
	int			number;
	Oid			relid;			/* InvalidOid unless it is a table */
	Bitmapset  *columns;		/* the attributes read; 0 is the whole row */
	bool		named;			/* known only from the argument "reads" */
	Oid			closed_type;	/* of an inexact column that is not open */
	List	   *conditions;		/* see document/demand.h */
	List	   *branches;		/* MlcBranch; several in a set operation */
} MlcItem;

/* A part of FROM: one item, or a join of parts. */
typedef struct MlcJoin
{
	MlcItem    *item;
	JoinType	type;
	List	   *parts;			/* MlcJoin; an outer join has two */
	List	   *conditions;		/* ON or WHERE, split at AND */
	Bitmapset  *numbers;		/* of all items in it */
} MlcJoin;

/* One SELECT. */
typedef struct MlcBranch
{
	MlcJoin    *from;
	List	   *targets;		/* its columns; NIL where they are unknown */
	Bitmapset  *open;			/* columns by which input may be filtered */
} MlcBranch;

typedef struct MlcTree
{
	MlcFunctionCheck functions;
	List	   *items;			/* MlcItem, numbered from 1 */
	List	   *roots;			/* MlcJoin of each query that is in no FROM */
	List	   *relations;		/* Oids of all tables and views */
	List	   *unopened;		/* Oids of users' functions that were not read */
	bool		of_loader;		/* set by the caller, who judges built-in
								 * functions and keywords itself */
	bool		has_stand_in;	/* a view is what pg_dump puts in its place */
	Size		memory_limit;	/* see mlc_tree_step() */
} MlcTree;

/*
 * Adds a query that has been analyzed and not rewritten, and locks what it
 * reads.  Raises 0A000 for what cannot be followed and 54001 for a query of
 * more than 2000 items.
 */
extern void mlc_tree_add_query(MlcTree *tree, Query *query);

/* Adds a table or view of which any row and column may be read. */
extern void mlc_tree_add_named(MlcTree *tree, Oid relid);

/*
 * Each step of an analysis calls this, always in the same memory context.  It
 * serves interrupts, and raises 54001 when too much has been allocated.
 */
extern void mlc_tree_step(MlcTree *tree);

/* The nodes of an expression; it stops counting above the limit. */
extern int	mlc_tree_size(Node *expression, int limit);

/* An unknown value of the expression's type. */
extern Node *mlc_tree_unknown(Node *like);

/* The value, where it is small and has the type and collation of what it replaces. */
extern Node *mlc_tree_replace(Node *replaced, List *values, int position);

/* The numbers of the items that an expression reads. */
extern Bitmapset *mlc_tree_numbers(Node *expression);

static inline MlcItem *
mlc_tree_item(const MlcTree *tree, int number)
{
	return list_nth(tree->items, number - 1);
}

#endif							/* MLC_DOCUMENT_TREE_H */
