/*-------------------------------------------------------------------------
 *
 * record/naming.h
 *	  Adds the tags of a scanned table to the open recordings.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_NAMING_H
#define MLC_RECORD_NAMING_H

#include "postgres.h"

#include "nodes/execnodes.h"
#include "record/memo.h"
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
typedef struct MlcNamer
{
	const MlcScanned *table;
	AttrNumber	attno;			/* in the scanned table */
	MlcHasher	hasher;
	uint64		columns;
	Oid			type;
	bool		given;			/* the value is a constant or a parameter of
								 * the statement */
} MlcNamer;

/* Names every relation of a statement, so that DDL removes the entry.  The memo may be NULL. */
extern void mlc_naming_relations(const PlannedStmt *stmt, MlcMemo *memo);

extern void mlc_naming_init_table(MlcScanned *table, ScanState * node, Bitmapset *read);

/* Names all rows of the table.  "why" is a constant sentence. */
extern void mlc_naming_table(const MlcScanned *table, const char *why);

/* False if values of the type do not name all rows for which "column opno value" holds. */
extern bool mlc_naming_init(MlcNamer *namer, const MlcScanned *table, AttrNumber attno,
							Oid opno, Oid collation, Oid type);

/* Lets one namer stand for another too, if both give the same names. */
extern bool mlc_naming_merge(MlcNamer *namer, const MlcNamer *other);

/* The estimated number of values in its column, at least 1. */
extern double mlc_naming_distinct(const MlcNamer *namer);

/*
 * Names a value that is not NULL.  False if the table has too many tags and was
 * named instead, so that further values do not matter.  May allocate in the
 * current context.
 */
extern bool mlc_naming_value(const MlcNamer *namer, Datum value);

#endif							/* MLC_RECORD_NAMING_H */
