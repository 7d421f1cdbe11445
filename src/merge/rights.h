/*-------------------------------------------------------------------------
 *
 * merge/rights.h
 *	  Whether the current role may queue a change.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_RIGHTS_H
#define MLC_MERGE_RIGHTS_H

#include "postgres.h"

#include "merge/rows.h"

/*
 * Raises 42501 unless the role could make the change by UPDATE, and clears
 * may_insert unless it could also insert the row.  False: row security can only
 * decide by seeing the write, so the role has to make it at once.
 */
extern bool mlc_rights_check(const MlcMergeTable *table, MlcMergeRow *row);

#endif							/* MLC_MERGE_RIGHTS_H */
