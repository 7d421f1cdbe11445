/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/object_closure.h
 *	  Finds the tags by which DDL can change what an object means to a query.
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
	uint64		tag;
	bool		anywhere;		/* only for a load whose key lacks its path */
} MlcClosureTag;

/*
 * Bits of MlcClosure.traits, each set if true of any object in the closure.  The lower bits are
 * those of queries/recording/analysis/literals.h, for the bodies that may be inlined.
 */
#define MLC_CLOSURE_FROZEN 0x10 /* a plan may hold a part of the definition */
#define MLC_CLOSURE_BODY 0x20	/* the object is a function with a body */
#define MLC_CLOSURE_DENIED 0x40 /* the role may lack a privilege */

/* The tags of an object and of all that its definition leads to. */
typedef struct MlcClosure
{
	int			traits;			/* see above */
	bool		incomplete;		/* tags may be missing */
	bool		by_words;		/* the words of a body were followed */
	bool		temporary;		/* an object is in a temporary schema */
	int			count;			/* length of "tags" */
	MlcClosureTag *tags;		/* without duplicates */
} MlcClosure;

typedef void (*MlcObjectVisitor) (MlcObjectKind kind, Oid object, void *arg);

/* Visits the objects of an analyzed query or expression, except the built-in ones. */
extern void mlc_closure_objects(Node *tree, MlcObjectVisitor visit, void *arg);

/*
 * Returns the closure of an object of a rewritten query, under the current role and search path,
 * in the current context.  The load sees the function bodies that run, so only those are
 * followed that may be inlined.  With "by_words", where a body uses objects that no run shows,
 * every object counts that is spelled like one of its words.
 */
extern MlcClosure mlc_closure(MlcObjectKind kind, Oid object, bool by_words);

#endif							/* MLC_DEPEND_OBJECT_CLOSURE_H */
