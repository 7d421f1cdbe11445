/*-------------------------------------------------------------------------
 *
 * follow/tagging.h
 *	  Makes and collects the names of the values that a scan reads.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_TAGGING_H
#define MLC_FOLLOW_TAGGING_H

#include "postgres.h"

#include "nodes/execnodes.h"
#include "plan/memo.h"
#include "rule/watched.h"

/* A table as one scan reads it. */
typedef struct MlcScanned
{
	ScanState  *node;
	Oid			root;			/* of its partitions, or itself */
	uint64		relation;		/* its name as a tag */
	uint64		columns;		/* the mask of those read */
	Bitmapset  *read;			/* the same, as mlc_columns_read() has them */
} MlcScanned;

/* Names values of one type in one column of a scanned table. */
typedef struct MlcTagger
{
	const MlcScanned *table;
	Expr	   *expression;		/* instead of a column, or NULL */
	Oid			index;			/* of that expression */
	AttrNumber	attno;			/* in the scanned table, or in that index */
	MlcHasher	hasher;
	Oid			type;
	bool		byval;			/* set by who calls mlc_tagging_add_from_row() */
	bool		given;			/* the value is a constant or a parameter of
								 * the statement */
} MlcTagger;

/* Names that stand for some rows together, each once.  Zeroed, it is empty.  It grows in its executor's memory. */
typedef struct MlcTagSet
{
	uint64	   *names;
	int			count;
	int			size;
	int			most;			/* if a recheck wants more than tags can hold */
	struct nameset_hash *seen;	/* once they are many */
	List	   *lines;			/* under a trace: an MlcTraceLine or NULL for
								 * each */
	const MlcTagger *namer;		/* of the latest */
	MemoryContext scratch;		/* made when first needed */
	uint64		keys;			/* of all its namers */
	bool		wildcard;		/* one is among them */
	const char *lost;			/* why some rows lack their name, or NULL */
} MlcTagSet;

#define MLC_TOO_MANY_VALUES "It reads too many values of the table."

/* Names every relation of a statement, so that DDL removes the entry.  The memo may be NULL. */
extern void mlc_tagging_relations(const PlannedStmt *stmt, MlcMemo *memo);

/* Names all rows of the tables of a plan that the open recordings have followed before. */
extern void mlc_tagging_whole_tables(const PlannedStmt *stmt);

extern void mlc_tagging_init_table(MlcScanned *table, ScanState * node, Bitmapset *read);

/* The mask of some of its columns, given as mlc_columns_read() has them. */
extern uint64 mlc_tagging_mask(const MlcScanned *table, const Bitmapset *columns);

/* The columns of its primary key in that form, in the current context.  NULL if it has none. */
extern Bitmapset *mlc_tagging_primary_key(const MlcScanned *table);

/* False if values of the type do not name all rows for which "column opno value" holds. */
extern bool mlc_tagging_init(MlcTagger *namer, const MlcScanned *table, AttrNumber attno,
							 Oid opno, Oid collation, Oid type);

/* The same for an expression of the scan, whose rows pass these quals. */
extern bool mlc_tagging_init_expression(MlcTagger *namer, const MlcScanned *table, Expr *expr, List *quals,
										Oid opno, Oid collation, Oid type);

/* For the values that the rows have in a column.  False if writers do not name it. */
extern bool mlc_tagging_init_column(MlcTagger *namer, const MlcScanned *table, AttrNumber attno);

/* Do both give the same names? */
extern bool mlc_tagging_same(const MlcTagger *namer, const MlcTagger *other);

/* Has each row a value of its own, as far as the primary key and the statistics tell? */
extern bool mlc_tagging_is_unique(const MlcTagger *namer);

/* The estimated number of values in its column, at least 1. */
extern double mlc_tagging_distinct(const MlcTagger *namer);

/* Adds a value that is not NULL.  The namer must stay.  May allocate in the current context. */
extern void mlc_tagging_add(MlcTagSet *names, const MlcTagger *namer, Datum value);

/* The same, without leaving anything in the current context. */
extern void mlc_tagging_add_from_row(MlcTagSet *names, const MlcTagger *namer, Datum value);

#endif							/* MLC_FOLLOW_TAGGING_H */
