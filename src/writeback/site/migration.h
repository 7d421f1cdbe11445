/*-------------------------------------------------------------------------
 *
 * writeback/site/migration.h
 *	  What the present transaction has begun to share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_MIGRATION_H
#define MLC_SITE_MIGRATION_H

#include "postgres.h"

#include "writeback/merge/table.h"

/* Notes that it has added a column to a shared table, or with 0 that the table is new. */
extern void mlc_migration_note(Oid relid, AttrNumber attnum);

/* Those numbers. */
extern Bitmapset *mlc_migration_columns(Oid relid);

/*
 * If it has added columns to this table, or to the one it is a partition of: merge rules
 * with the key that the table had then, and without columns.  Otherwise NULL.
 */
extern const MlcMergeTable *mlc_migration_rules(Oid relid);

#endif							/* MLC_SITE_MIGRATION_H */
