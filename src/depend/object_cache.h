/*-------------------------------------------------------------------------
 *
 * depend/object_cache.h
 *	  What a session has found out about functions and tables.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_OBJECT_CACHE_H
#define MLC_DEPEND_OBJECT_CACHE_H

#include "postgres.h"

#include "depend/object_closure.h"

/*
 * mlc_closure(), good until the next call of a function here.  *again: the last call for this
 * object had the same serial.
 */
extern const MlcClosure *mlc_object_cache_closure(MlcObjectKind kind, Oid object, bool by_words,
												  uint64 serial, bool *again);

/*
 * Has another schema a relation of the same name as this one, so that search_path
 * decides?  For a schema: does that hold for one of its functions, operators, types,
 * collations or objects of text search?
 */
extern bool mlc_object_cache_has_namesake(Oid class, Oid object);

#endif							/* MLC_DEPEND_OBJECT_CACHE_H */
