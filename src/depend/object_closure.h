/*-------------------------------------------------------------------------
 *
 * depend/object_closure.h
 *	  The names under which DDL can change what an object means to a query.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_OBJECT_CLOSURE_H
#define MLC_DEPEND_OBJECT_CLOSURE_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef enum MlcReachKind
{
	MLC_REACH_PATH,				/* the search path, which has no Oid */
	MLC_REACH_RELATION,
	MLC_REACH_FUNCTION,
	MLC_REACH_TYPE,
	MLC_REACH_OPERATOR,
	MLC_REACH_CHECKS,			/* the CHECK constraints of a table */
	MLC_REACH_KINDS
} MlcReachKind;

typedef struct MlcReachName
{
	uint64		name;			/* of a tag */
	bool		anywhere;		/* only for a load whose key lacks its path */
} MlcReachName;

/* Traits of objects, beside those of analysis/literals.h for the bodies that may be inlined. */
#define MLC_REACH_FROZEN 0x10	/* a plan may hold a part of its definition */
#define MLC_REACH_BODY 0x20		/* one is a function with a body */
#define MLC_REACH_DENIED 0x40	/* the role may lack a right on one */

typedef struct MlcReach
{
	int			traits;
	bool		unsure;			/* there may be more names */
	bool		by_words;		/* some were found by the words of a body */
	bool		temporary;		/* an object belongs to a session */
	int			count;
	MlcReachName *names;
} MlcReach;

typedef void (*MlcReachVisit) (MlcReachKind kind, Oid object, void *arg);

/* Visits the objects of an analyzed query or expression, except the built-in ones. */
extern void mlc_reach_objects(Node *tree, MlcReachVisit visit, void *arg);

/*
 * The names for an object of a rewritten query and for all that it leads to, under the
 * current role and search path.  Allocates in the current context.  The load sees the bodies
 * that run, so only those are followed that may be inlined.  "by_words": where a body has names
 * that no run shows, its words stand for them.
 */
extern MlcReach mlc_reach(MlcReachKind kind, Oid object, bool by_words);

#endif							/* MLC_DEPEND_OBJECT_CLOSURE_H */
