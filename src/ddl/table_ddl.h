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

#include "catalog/objectaccess.h"
#include "nodes/parsenodes.h"

/*
 * After a statement that has altered these tables (MlcAltered): refuses what
 * breaks a rule, and purges the rules concerned.  rebinding: the statement has
 * dropped loaders or filters, and will see to their rules itself.
 */
extern void mlc_table_ddl_follow(List *tables, bool rebinding);

/* The same where no hook has seen the statement, so that anything may differ. */
extern void mlc_table_ddl_unseen(Oid relid, bool purge);

/*
 * A relation or a column is about to be dropped or truncated, perhaps outside any DDL
 * statement.  Rules go with their table, and strong ones are closed with the commit of
 * a TRUNCATE.  Raises 2BP01 if a rule names the column.
 */
extern void mlc_table_ddl_removing(ObjectAccessType access, Oid relid, int attnum,
								   const ObjectAccessDrop *drop);

/* Before a TRUNCATE: writes the keys of the rows into WAL (rule/roster.h). */
extern void mlc_table_ddl_write_roster(Oid relid);

/* Raises 0A000 if the table, or one that it is a partition of, has rules. */
extern void mlc_table_ddl_check_concurrent_detach(const RangeVar *parent);

#endif							/* MLC_DDL_TABLE_DDL_H */
