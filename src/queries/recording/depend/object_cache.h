/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/object_cache.h
 *	  What a session has found out about functions and tables.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_OBJECT_CACHE_H
#define MLC_DEPEND_OBJECT_CACHE_H

#include "postgres.h"

#include "queries/recording/depend/object_closure.h"

/*
 * Returns the object's mlc_closure(), valid until the next call into this module.  "serial" is
 * that of the recording that asks.  Sets *again if that recording was also the last to get this
 * closure, and so has its tags already.
 */
extern const MlcClosure *mlc_object_cache_closure(MlcObjectKind kind, Oid object, bool by_words,
												  uint64 serial, bool *again);

/*
 * Does search_path decide what a name means?  With RelationRelationId as "class": has another
 * schema a relation of this relation's name?  With NamespaceRelationId: does one of this
 * schema's functions, operators, types, collations or text search objects share its name with
 * one in another schema?
 */
extern bool mlc_object_cache_has_namesake(Oid class, Oid object);

#endif							/* MLC_DEPEND_OBJECT_CACHE_H */
