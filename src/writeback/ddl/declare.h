/*-------------------------------------------------------------------------
 *
 * writeback/ddl/declare.h
 *	  Giving a cache rule its merge rules, and taking them away.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_WRITEBACK_DDL_DECLARE_H
#define MLC_WRITEBACK_DDL_DECLARE_H

#include "postgres.h"

#include "writeback/merge/table.h"
#include "utils/jsonb.h"

/*
 * Checks and stores the merge rules of a rule that this transaction has attached.
 * merge is the argument of attach().
 */
extern void mlc_declare_merge(MlcRule *rule, Jsonb *merge);

/* Only the checks that need no other rule, for one that is not stored yet. */
extern void mlc_declare_check(MlcRule *rule, Jsonb *merge);

/* Raises the error for a key without a unique index, naming those that do not count. */
extern void mlc_declare_refuse_key(const MlcRule *rule);

/* Removes the merge rule of a column, or with NULL all, and what a dropped table has left. */
extern void mlc_declare_forget(int32 rule, Oid relid, const char *column);

#endif							/* MLC_WRITEBACK_DDL_DECLARE_H */
