/*-------------------------------------------------------------------------
 *
 * writeback/merge/rights.h
 *	  Who may queue a change, write it to its table, and read it in our tables.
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

/*
 * Lets the database's owner read our tables that hold values of rows, as a dump needs, only while
 * it can read all those rows anyway.  False: another transaction is changing that privilege.
 */
extern bool mlc_rights_fit(void);

#endif							/* MLC_MERGE_RIGHTS_H */
