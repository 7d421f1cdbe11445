/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/state.h
 *	  What sessions share of a maintained statement, and its format in L1.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_STATE_H
#define MLC_INCREMENTAL_STATE_H

#include "postgres.h"

#include "queries/resultcache/incremental/changes.h"
#include "queries/resultcache/incremental/split.h"
#include "queries/resultcache/store/tuples.h"

typedef struct MlcStateHead
{
	uint64		signature;		/* see mlc_split_signature() */
	MlcStrategy strategy;
	bool		has_result;		/* else "result" is only a head without rows */
} MlcStateHead;

typedef struct MlcMaintainedState
{
	MlcStateHead head;
	MlcStoredSnapshot *snapshot;	/* under which all else is right */
	StringInfoData relations;	/* of the client's plan; see
								 * queries/resultcache/store/tuples.h */
	MlcTuples  *result;
	List	   *partials;		/* an MlcTuples for each of
								 * MlcSplit.aggregates */
} MlcMaintainedState;

/* Returns the key of the state for a statement's key. */
extern MlcHash128 mlc_state_key(MlcHash128 statement);

/* Initializes "out" with the value for L1.  Leaves out a result that is large and not needed. */
extern void mlc_state_write(StringInfo out, const MlcMaintainedState *state);

/* Returns the state in an entry, which it points into. */
extern MlcMaintainedState mlc_state_read(const MlcEntry *entry);

#endif							/* MLC_INCREMENTAL_STATE_H */
