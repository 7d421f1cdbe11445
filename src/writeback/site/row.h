/*-------------------------------------------------------------------------
 *
 * writeback/site/row.h
 *	  A row in memory while changes are merged into it, and its stamps.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_ROW_H
#define MLC_SITE_ROW_H

#include "postgres.h"

#include "writeback/site/wire.h"

/* A write that some site may not have seen yet. */
typedef struct MlcSiteMark
{
	const char *origin;
	int64		number;			/* of the origin's batch */
	int64		stamp;
	MlcSiteVerb verb;
	const char *value;			/* for BASE, GREATEST, LEAST and UNION */
} MlcSiteMark;

/*
 * A column of the row.  It is to hold value, or else what it holds now, plus added.
 * While this site lacks the column, or the table refuses the row, that is kept with
 * the stamps.
 */
typedef struct MlcSiteCell
{
	const char *name;
	MlcSiteColumn *column;		/* NULL: this site does not have it yet */
	List	   *marks;
	bool		assigned;
	const char *value;
	const char *added;
	const char *spelling;		/* see MLC_SITE_SPELL */
	bool		restated;		/* value stands, whatever the marks combine to */
	bool		touched;		/* by a change in this transaction */
	List	   *unseen;			/* see writeback/site/restate.c */
} MlcSiteCell;

typedef struct MlcSiteRow
{
	MlcSiteTable *table;
	StringInfo	key;
	NullableDatum *stored;		/* what the table holds; NULL: no row */
	bool		exists;			/* after the changes so far */
	bool		fresh;			/* it is a new row, and stored does not count */
	MlcSiteMark *mark;			/* the winning insert or delete, or NULL */
	const char *tombstone;		/* the deleted row as JSON, or NULL */
	List	   *cells;
	ItemPointerData stamps;		/* its place in mlcache.site_stamp */
	int64		rejection;		/* its id in mlcache.rejected, or 0 */
	bool		due;			/* the flusher is to try writing it again */

	const char *origin;			/* of the last change */
	List	   *losses;			/* see writeback/site/loss.h */
	int			sqlstate;		/* these two say why it cannot be written */
	const char *error;
} MlcSiteRow;

/* The most bytes that are kept of a loser or a deleted row; jsonb holds two such. */
#define MLC_SITE_MAX_KEPT (120 * INT64CONST(1048576))

/* Part of a message, since mlcache.rejected keeps no hint. */
#define MLC_SITE_REPAIR_ADVICE "once all sites are migrated, call mlcache.site_audit() with repair at the site that wrote it"

extern MlcSiteRow *mlc_site_row_make(MlcSiteTable *table, StringInfo key);

/* The order of rows in a list, for list_sort(), and a search in such a list. */
extern int	mlc_site_row_order(Oid relid, const StringInfoData *key, const MlcSiteRow *row);
extern int	mlc_site_row_compare(const ListCell *a, const ListCell *b);
extern MlcSiteRow *mlc_site_row_find(const List *rows, Oid relid, const StringInfoData *key);

/* Finds a cell, or adds it. */
extern MlcSiteCell *mlc_site_row_cell(MlcSiteRow *row, const char *name, MlcSiteColumn *column);

static inline bool
mlc_site_cell_is_pending(const MlcSiteCell *cell)
{
	return cell->assigned || cell->added != NULL;
}

/* Sets what a cell is to hold. */
static inline void
mlc_site_cell_assign(MlcSiteCell *cell, const char *value)
{
	cell->assigned = true;
	cell->value = value;
	cell->added = NULL;
	cell->restated = false;
}

/* Forgets what was pending for a cell, or for all that the table has got. */
static inline void
mlc_site_cell_clear(MlcSiteCell *cell)
{
	cell->assigned = false;
	cell->added = NULL;
}

extern void mlc_site_row_written(MlcSiteRow *row);
extern bool mlc_site_row_is_pending(const MlcSiteRow *row);

/* The texts of the key's columns.  Sets or resets mlc_bytes_garbled. */
extern char **mlc_site_row_key(const MlcSiteRow *row);

/* Raises 54000 if these stored columns, or with NULL all, are too large to be sent. */
extern void mlc_site_row_require_size(MlcSiteRow *row, const Bitmapset *columns);

/* The same for values of so many bytes. */
extern void mlc_site_row_limit_size(const MlcSiteTable *table, int64 size);

/*
 * What a column holds in the table, and what it is to hold.  The second may be
 * mlc_bytes_unknown.
 */
extern const char *mlc_site_row_stored(MlcSiteRow *row, MlcSiteColumn *column);
extern const char *mlc_site_row_value(MlcSiteRow *row, MlcSiteCell *cell);

/* What the row is to hold beside its key, as a JSON object of strings. */
extern char *mlc_site_row_json(MlcSiteRow *row);

/*
 * Appends a member to the inside of such an object.  If the value is unknown or too
 * large, the object also gets a member with an empty name.
 */
extern void mlc_site_json_member(StringInfo out, const char *name, const char *value);

/*
 * Reads and writes the stamps.  They stay until all sites have our batch number, and
 * nothing is pending.  The row must have been read from its table before.
 */
extern void mlc_site_row_recall(MlcSiteRow *row);
extern void mlc_site_row_remember(MlcSiteRow *row, int64 number);

/* The same for the column "marks" of mlcache.site_stamp.  The row needs only its table. */
extern void mlc_site_row_read_stamps(MlcSiteRow *row, StringInfo in);
extern StringInfo mlc_site_row_stamps(const MlcSiteRow *row);

#endif							/* MLC_SITE_ROW_H */
