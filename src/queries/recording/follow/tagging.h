/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/tagging.h
 *	  Makes and collects the tags of the values that a scan reads.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_TAGGING_H
#define MLC_FOLLOW_TAGGING_H

#include "postgres.h"

#include "nodes/execnodes.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/plan/memo.h"
#include "queries/shared/watched.h"

/* A table as one scan reads it. */
typedef struct MlcScanned
{
	ScanState  *node;
	Oid			root;			/* of the partition tree, or the table itself */
	uint64		relation;		/* the root's tag */
	uint64		columns;		/* mask of the columns that are read */
	Bitmapset  *read;			/* those columns, from mlc_columns_read() */
} MlcScanned;

/* Makes tags for values of one type in one column of a scanned table. */
typedef struct MlcTagger
{
	const MlcScanned *table;
	Expr	   *expression;		/* instead of a column, or NULL */
	Oid			index;			/* of that expression */
	AttrNumber	attno;			/* in the scanned table, or in that index */
	MlcHasher	hasher;
	Oid			type;			/* of the values, maybe not of the column */
	bool		byval;			/* needed only by mlc_tagging_add_from_row() */
	bool		given;			/* the value is a constant or a parameter of
								 * the statement */
} MlcTagger;

/*
 * Distinct tags that together stand for some rows.  A zeroed set is empty.
 * Sets grow in their executor's memory.
 */
typedef struct MlcTagSet
{
	uint64	   *tags;			/* in the order of their arrival */
	int			count;			/* used length of tags[] */
	int			size;			/* allocated length of tags[] */
	int			max_count;		/* 0, or a higher limit for rechecks */
	struct tagindex_hash *seen; /* finds duplicates in a large set */
	List	   *lines;			/* under a trace: an MlcTraceLine or NULL for
								 * each tag */
	const MlcTagger *tagger;	/* made the latest tag */
	MemoryContext scratch;		/* for hashing; made when first needed */
	uint64		keys;			/* union of hasher.key of all taggers used */
	bool		wildcard;		/* has a tag of mlc_watched_wildcard() */
	const char *lost;			/* why some rows lack their tag, or NULL */
} MlcTagSet;

#define MLC_TOO_MANY_VALUES "It reads too many values of the table."

/*
 * Makes the open recordings depend on every relation of a statement, so that
 * DDL invalidates the entry.  The relations must be locked.  "memo" may be
 * NULL.
 */
extern void mlc_tagging_relations(const PlannedStmt *stmt, MlcMemo *memo);

/*
 * Makes the open recordings depend on all rows of a plan's tables.  They must
 * have followed the plan before, to know its columns.
 */
extern void mlc_tagging_whole_tables(const PlannedStmt *stmt);

/*
 * Fills *table for a scan that reads these columns, and makes the open
 * recordings depend on the table's own tag.  Keeps the pointer "read".
 */
extern void mlc_tagging_init_table(MlcScanned *table, ScanState *node, Bitmapset *read);

/* Makes a stamped recording depend on the scanned table's rows that writers do not follow. */
extern void mlc_tagging_unseen_rows(MlcRecording *recording, const MlcScanned *table,
									uint64 columns);

/*
 * Converts columns in the form of mlc_columns_read() to a tag's mask.  Refuses
 * the open recordings if xmax, cmin or cmax is among them.
 */
extern uint64 mlc_tagging_mask(const MlcScanned *table, const Bitmapset *columns);

/*
 * Returns the columns of the primary key in the form of mlc_columns_read(), in
 * the current context, or NULL if the table has none.
 */
extern Bitmapset *mlc_tagging_primary_key(const MlcScanned *table);

/*
 * Prepares a tagger for "column opno value", with values of "type".  Returns
 * false if a value's tag would not stand for all rows that match.
 */
extern bool mlc_tagging_init(MlcTagger *tagger, const MlcScanned *table, AttrNumber attno,
							 Oid opno, Oid collation, Oid type);

/*
 * Prepares a tagger for "expr opno value" in a scan whose rows pass "quals".
 * Returns false unless writers tag those rows by an index on the expression.
 */
extern bool mlc_tagging_init_expression(MlcTagger *tagger, const MlcScanned *table,
										Expr *expr, List *quals,
										Oid opno, Oid collation, Oid type);

/*
 * Prepares a tagger for the values that rows have in a user column.  Returns
 * false if writers cannot tag the column.
 */
extern bool mlc_tagging_init_column(MlcTagger *tagger, const MlcScanned *table, AttrNumber attno);

/* Do two taggers give equal tags for equal values? */
extern bool mlc_tagging_same(const MlcTagger *tagger, const MlcTagger *other);

/* Has each row a value of its own, as far as the primary key and the statistics tell? */
extern bool mlc_tagging_is_unique(const MlcTagger *tagger);

/* Estimates the number of distinct values in the tagger's column, at least 1. */
extern double mlc_tagging_distinct(const MlcTagger *tagger);

/*
 * Adds the tag of a value that is not NULL.  A set that gets too large is
 * marked as lost.  The tagger must last as long as the set.  May leak in the
 * current context.
 */
extern void mlc_tagging_add(MlcTagSet *set, const MlcTagger *tagger, Datum value);

/* Calls mlc_tagging_add() without leaking, for callers that run for each row. */
extern void mlc_tagging_add_from_row(MlcTagSet *set, const MlcTagger *tagger, Datum value);

#endif							/* MLC_FOLLOW_TAGGING_H */
