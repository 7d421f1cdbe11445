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

typedef enum MlcObjectKind
{
	MLC_OBJECT_PATH,			/* the search path, which has no Oid */
	MLC_OBJECT_RELATION,
	MLC_OBJECT_FUNCTION,
	MLC_OBJECT_TYPE,
	MLC_OBJECT_OPERATOR,
	MLC_OBJECT_CHECKS,			/* the CHECK constraints of a table */
	MLC_OBJECT_KINDS
} MlcObjectKind;

typedef struct MlcClosureTag
{
	uint64		name;			/* of a tag */
	bool		anywhere;		/* only for a load whose key lacks its path */
} MlcClosureTag;

/* Traits of objects, beside those of analysis/literals.h for the bodies that may be inlined. */
#define MLC_CLOSURE_FROZEN 0x10 /* a plan may hold a part of its definition */
#define MLC_CLOSURE_BODY 0x20	/* one is a function with a body */
#define MLC_CLOSURE_DENIED 0x40 /* the role may lack a right on one */

typedef struct MlcClosure
{
	int			traits;
	bool		unsure;			/* there may be more names */
	bool		by_words;		/* some were found by the words of a body */
	bool		temporary;		/* an object belongs to a session */
	int			count;
	MlcClosureTag *names;
} MlcClosure;

typedef void (*MlcObjectVisitor) (MlcObjectKind kind, Oid object, void *arg);

/* Visits the objects of an analyzed query or expression, except the built-in ones. */
extern void mlc_closure_objects(Node *tree, MlcObjectVisitor visit, void *arg);

/*
 * The names for an object of a rewritten query and for all that it leads to, under the
 * current role and search path.  Allocates in the current context.  The load sees the bodies
 * that run, so only those are followed that may be inlined.  "by_words": where a body has names
 * that no run shows, its words stand for them.
 */
extern MlcClosure mlc_closure(MlcObjectKind kind, Oid object, bool by_words);

#endif							/* MLC_DEPEND_OBJECT_CLOSURE_H */
