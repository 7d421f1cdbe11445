/*-------------------------------------------------------------------------
 *
 * writeback/merge/rights.h
 *	  Whether the current role may queue a change, and whether the owner can write it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_RIGHTS_H
#define MLC_MERGE_RIGHTS_H

#include "postgres.h"

#include "writeback/merge/rows.h"

/*
 * Raises 42501 unless the role could make the change by UPDATE, and clears
 * may_insert unless it could also insert the row.  False: row security can only
 * decide by seeing the write, so the role has to make it at once.
 */
extern bool mlc_rights_check(const MlcMergeTable *table, MlcMergeRow *row);

/* Raises the error that every UPDATE by the table's owner would. */
extern void mlc_rights_require_owner(MlcMergeTable *table);

/* Raises an error if a "last" column can never hold its operand.  Call it as the owner. */
extern void mlc_rights_require_value(const MlcMergeTable *table, const MlcMergeColumn *column, const MlcMergeValue *value);

#endif							/* MLC_MERGE_RIGHTS_H */
