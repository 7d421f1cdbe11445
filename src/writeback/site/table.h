/*-------------------------------------------------------------------------
 *
 * writeback/site/table.h
 *	  A table that the sites share: its key, its columns and their names.
 *
 * A description is good until the transaction ends.  Values are text under the
 * pinned formats, and a NULL pointer is SQL's NULL.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_TABLE_H
#define MLC_SITE_TABLE_H

#include "postgres.h"

#include "executor/spi.h"
#include "writeback/merge/table.h"

/* A type that a column has had.  See mlcache.site_definition. */
typedef struct MlcSiteType
{
	int64		since;			/* a stamp */
	const char *name;
	const char *expression;		/* NULL: it cannot be repeated */
	const char *zone;
	bool		readable;
	SPIPlanPtr	plan;			/* see writeback/site/convert.c */
} MlcSiteType;

/* A key that a table has had. */
typedef struct MlcSiteKey
{
	int64		since;			/* 0 for the first */
	List	   *columns;		/* MlcSiteColumn, or NULL for a dropped one */
} MlcSiteKey;

typedef struct MlcSiteColumn
{
	MlcMergeColumn merge;		/* "last" if it has no rule */
	Form_pg_attribute attribute;
	bool		has_no_nulls;
	bool		has_rule;
	int			number;			/* its place in MlcSiteTable.columns */
	FmgrInfo	input;			/* these are looked up when first needed */
	Oid			ioparam;
	FmgrInfo	output;
	bool		knows_default;
	Expr	   *default_expr;
	List	   *types;			/* MlcSiteType, oldest first; NIL: unknown */
} MlcSiteColumn;

typedef struct MlcSiteTable
{
	Oid			relid;
	const char *name;			/* qualified and quoted */
	const MlcMergeTable *merge;
	MemoryContext context;
	int			nkeys;			/* the key's columns come first */
	int			ncolumns;		/* other generated columns are left out */
	MlcSiteColumn *columns;
	List	   *former;			/* earlier names of the table */
	List	   *dropped;		/* names of columns that it no longer has */
	List	   *keys;			/* MlcSiteKey, oldest first; NIL: unknown */
	List	   *plans;			/* see writeback/site/store.c */
	bool		has_code;		/* checks or triggers run when we apply */
	bool		readable;		/* by its owner; known once it is open */
	List	   *settings;		/* of its owner, once they are needed */
} MlcSiteTable;

/* Describes a table, or the one it is a partition of.  NULL: it is not shared. */
extern MlcSiteTable *mlc_site_table_describe(Oid relid);

/* The same under these merge rules, which it need not have any more.  It must be locked. */
extern MlcSiteTable *mlc_site_table_describe_as(const MlcMergeTable *merge);

/* The same with earlier names, types and keys, once in a transaction.  Needs SPI. */
extern MlcSiteTable *mlc_site_table_open(Oid relid);

/* Forgets the open tables, whose plans have gone with their connection to SPI. */
extern void mlc_site_table_close_all(void);

/* The column with this present or earlier name, or NULL. */
extern MlcSiteColumn *mlc_site_table_column(const MlcSiteTable *table, const char *name);
extern bool mlc_site_table_dropped(const MlcSiteTable *table, const char *name);

/* Has the key just these columns, in this order? */
extern bool mlc_site_key_has_columns(const MlcSiteKey *key, const List *columns);

/* When an open table got its present key; 0 if no other is known. */
static inline int64
mlc_site_table_keyed_at(const MlcSiteTable *table)
{
	return table->keys != NIL ? ((const MlcSiteKey *) llast(table->keys))->since : 0;
}

static inline bool
mlc_site_same(const char *a, const char *b)
{
	return a && b ? strcmp(a, b) == 0 : a == b;
}

extern char *mlc_site_table_print(MlcSiteTable *table, MlcSiteColumn *column, NullableDatum value);
extern NullableDatum mlc_site_table_parse(MlcSiteTable *table, MlcSiteColumn *column, const char *text);

/* The same, but raises 22003 if the column would round the value. */
extern NullableDatum mlc_site_table_parse_exactly(MlcSiteTable *table, MlcSiteColumn *column, const char *text);

/* These two evaluate a default, and must run as the table's owner. */
extern NullableDatum mlc_site_table_default(MlcSiteTable *table, MlcSiteColumn *column);

/* NULL unless it is a constant. */
extern char *mlc_site_table_constant(MlcSiteTable *table, MlcSiteColumn *column);

/* As that owner: gives a write the settings of its sessions, until mlc_owner_unset(). */
extern int	mlc_site_table_set(MlcSiteTable *table);

/* Runs as the owner of this table from here on; with NULL, as before. */
extern void mlc_site_table_become(const MlcSiteTable *table);

#endif							/* MLC_SITE_TABLE_H */
