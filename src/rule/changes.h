/*-------------------------------------------------------------------------
 *
 * rule/changes.h
 *	  Which columns an update has changed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_CHANGES_H
#define MLC_RULE_CHANGES_H

#include "postgres.h"

#include "rule/watched.h"

/* Their bits, with MLC_COLUMNS_SYSTEM.  May allocate in the current context. */
extern uint64 mlc_changes_of(const MlcWatched *watched, TupleTableSlot *row, TupleTableSlot *updated);

#endif							/* MLC_RULE_CHANGES_H */
