/*-------------------------------------------------------------------------
 *
 * ddl/table_ddl.h
 *	  What DDL on a table means for its rules.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_TABLE_DDL_H
#define MLC_DDL_TABLE_DDL_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/*
 * After a statement that has altered these tables (MlcAltered): refuses what
 * breaks a rule, and purges the rules concerned.  rebinding: the statement has
 * dropped loaders or filters, and will see to their rules itself.
 */
extern void mlc_table_ddl_follow(List *tables, bool rebinding);

/* The same where no hook has seen the statement, so that anything may differ. */
extern void mlc_table_ddl_unseen(Oid relid, bool purge);

/* A table goes, or has gone, and its rules with it. */
extern void mlc_table_ddl_gone(Oid relid);

/* Raises 2BP01 if a rule names the column that is about to be dropped. */
extern void mlc_table_ddl_column_dropped(Oid relid, AttrNumber attnum);

/* Before a TRUNCATE: closes the strong rules around the table with the commit. */
extern void mlc_table_ddl_truncated(Oid relid);

/* Raises 0A000 for DETACH PARTITION CONCURRENTLY below a rule. */
extern void mlc_table_ddl_check_detach(const AlterTableStmt *stmt);

#endif							/* MLC_DDL_TABLE_DDL_H */
