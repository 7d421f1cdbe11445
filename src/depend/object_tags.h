/*-------------------------------------------------------------------------
 *
 * depend/object_tags.h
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

/* The others need an open recording.  Some return the traits of the objects (depend/object_closure.h). */

/* The load starts this plan, calls this function, or has a value of this type. */
extern int	mlc_object_tags_plan(const PlannedStmt *stmt);
extern void mlc_object_tags_function(Oid function);
extern void mlc_object_tags_type(Oid type);

/* For a query whose key holds the Oids of its relations.  Its plan needs no list. */
extern int	mlc_object_tags_keyed(Query *query);

/* It depends on which schemas of the search path its role can use. */
extern void mlc_object_tags_path(void);

/* The load may have used any function, type or schema. */
extern void mlc_object_tags_anything(void);

#endif							/* MLC_DEPEND_OBJECT_TAGS_H */
