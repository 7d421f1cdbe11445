/*-------------------------------------------------------------------------
 *
 * writeback/merge/table.h
 *	  Tables with merge rules: which columns merge, and how.
 *
 * A table has at most one cache rule with merge rules.  Everything here needs a
 * transaction, takes no lock on the table, and returns memory that is good until
 * the transaction ends.
 *
 * Beside outdated SQL objects nothing is found here.  Whoever would then lose a change must
 * call mlc_objects_require() first, or wait.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_TABLE_H
#define MLC_MERGE_TABLE_H

#include "postgres.h"

#include "rule/rule.h"

typedef enum MlcMergeHow
{
	MLC_MERGE_SUM,
	MLC_MERGE_GREATEST,
	MLC_MERGE_LEAST,
	MLC_MERGE_UNION,
	MLC_MERGE_LAST
} MlcMergeHow;

typedef struct MlcMergeColumn
{
	char	   *name;
	List	   *former;			/* names that it had before, as C strings */
	MlcMergeHow how;
	AttrNumber	attnum;			/* in the attached table, not in a partition */
	Oid			type;			/* of a domain, the base type */
	int32		typmod;
	Oid			collation;
	bool		generated;
	bool		loose;			/* equal values may differ in their text */
	bool		domain;			/* the column's own type is one */
	bool		checked;		/* reading a value may run the check of a
								 * domain within it */
} MlcMergeColumn;

typedef struct MlcMergeTable
{
	MlcRule    *rule;
	int			nkeys;
	MlcMergeColumn keys[MLC_KEY_MAX_COLUMNS];	/* in the template's order */
	bool		loose;			/* one of these is */
	bool		checked;		/* a key or column is, or is a domain */
	bool		update_only;	/* the rule says that it inserts no row */
	bool		writable;		/* merge/rights has found so; GRANT and
								 * publications reset it with the cache */
	int			ncolumns;
	MlcMergeColumn *columns;
} MlcMergeTable;

/* All of them, as MlcMergeTable.  It is cached, and cheap when NIL. */
extern List *mlc_merge_tables(void);

/* These return NULL if there is none.  A partition finds its ancestor. */
extern MlcMergeTable *mlc_merge_table_of_rule(int32 rule);
extern MlcMergeTable *mlc_merge_table_of_relation(Oid relid);
extern MlcMergeTable *mlc_merge_table_of_key(const char *key, size_t len);

/* The column with this present or former name; NULL if it has no merge rule. */
extern MlcMergeColumn *mlc_merge_column(const MlcMergeTable *table, const char *name);

/* Fills in what the catalogs know of a column.  False: it does not exist. */
extern bool mlc_merge_describe(Oid relid, const char *name, MlcMergeColumn *column);

/* "sum" and so on, and back; -1 for an unknown word. */
extern const char *mlc_merge_how_name(MlcMergeHow how);
extern int	mlc_merge_how_parse(const char *name);

/* As mlc_merge_column(), but raises 42703 instead of returning NULL. */
extern MlcMergeColumn *mlc_merge_require_column(const MlcMergeTable *table, const char *name);

/* The table's name, quoted and with its schema. */
extern char *mlc_merge_table_name(const MlcMergeTable *table);

/* A relation in the schema mlcache; InvalidOid if there is none. */
extern Oid	mlc_merge_relid(const char *name);

/*
 * The table of a relation, or else of a rule, that a committed row names.  A commit is
 * visible before its invalidations are sent, so this does not trust the caches to say no.
 */
extern MlcMergeTable *mlc_merge_table_committed(int32 rule, Oid relid);

/* A relation has changed, or with InvalidOid any. */
extern void mlc_merge_invalidated(Oid relid);

#endif							/* MLC_MERGE_TABLE_H */
