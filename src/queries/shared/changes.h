/*-------------------------------------------------------------------------
 *
 * queries/shared/changes.h
 *	  Which columns an update has changed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_CHANGES_H
#define MLC_QUERIES_SHARED_CHANGES_H

#include "postgres.h"

#include "queries/shared/watched.h"

/* Their bits, with MLC_COLUMNS_SYSTEM.  May allocate in the current context. */
extern uint64 mlc_changes_of(const MlcWatched *watched, TupleTableSlot *row, TupleTableSlot *updated);

#endif							/* MLC_QUERIES_SHARED_CHANGES_H */
