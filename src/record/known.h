/*-------------------------------------------------------------------------
 *
 * record/known.h
 *	  What a session has found out about functions and tables.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_KNOWN_H
#define MLC_RECORD_KNOWN_H

#include "postgres.h"

#include "record/reach.h"
#include "rule/uses.h"

/*
 * What a call by the current role may use, under the current search_path.  Good
 * until the next call of a function here.
 */
extern const MlcUses *mlc_known_function(Oid function);

/* Likewise mlc_reach().  *again: the last call for this object had the same serial. */
extern const MlcReach *mlc_known_reach(MlcReachKind kind, Oid object, bool observed, uint64 serial, bool *again);

/* Do these uses leave a recording nothing to check? */
extern bool mlc_known_is_empty(const MlcUses *uses);

/* Is the function built in, with such uses? */
extern bool mlc_known_is_harmless(Oid function);

/*
 * Has another schema a relation of the same name as this one, so that search_path
 * decides?  For a schema: does that hold for one of its functions, operators, types,
 * collations or objects of text search?
 */
extern bool mlc_known_has_namesake(Oid class, Oid object);

#endif							/* MLC_RECORD_KNOWN_H */
