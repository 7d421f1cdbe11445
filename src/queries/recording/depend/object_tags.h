/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/object_tags.h
 *	  Adds the tags of the functions, types and schemas that a load uses.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_OBJECT_TAGS_H
#define MLC_DEPEND_OBJECT_TAGS_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"

/*
 * Lists the objects of a rewritten query before it is planned.  The caller appends the
 * list to the plan's invalItems.
 */
extern List *mlc_object_tags_list(Query *query);

/*
 * The functions below need an open recording.  For traits, see
 * queries/recording/depend/object_closure.h.
 */

/* Adds the tags of the objects of a plan that the load starts, and returns their traits. */
extern int	mlc_object_tags_plan(const PlannedStmt *stmt);

/* Adds the tags of a function that the load calls, unless the function is built in. */
extern void mlc_object_tags_function(Oid function);

/* Adds the tags of a type that the load uses, unless the type is built in. */
extern void mlc_object_tags_type(Oid type);

/*
 * Adds the tags of a query's objects, except relations, whose Oids the load's key must hold.
 * Returns their traits.  The query's plan needs no list if it is the recording's keyed_plan.
 */
extern int	mlc_object_tags_keyed(Query *query);

/* Makes the load depend on which schemas of the search path its role can use. */
extern void mlc_object_tags_path(void);

/* Makes the load depend on every function, type and schema of the database. */
extern void mlc_object_tags_anything(void);

#endif							/* MLC_DEPEND_OBJECT_TAGS_H */
