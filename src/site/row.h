/*-------------------------------------------------------------------------
 *
 * site/row.h
 *	  A row in memory while changes are merged into it, and its stamps.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_ROW_H
#define MLC_SITE_ROW_H

#include "postgres.h"

#include "site/wire.h"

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
 * While this site lacks the column, that is kept with the stamps.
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

	const char *origin;			/* of the last change */
	List	   *losses;			/* see site/loss.h */
	int			sqlstate;		/* these two say why it cannot be written */
	const char *error;
} MlcSiteRow;

extern MlcSiteRow *mlc_site_row_make(MlcSiteTable *table, StringInfo key);

/* Finds a cell, or adds it. */
extern MlcSiteCell *mlc_site_row_cell(MlcSiteRow *row, const char *name, MlcSiteColumn *column);

static inline bool
mlc_site_cell_is_pending(const MlcSiteCell *cell)
{
	return cell->assigned || cell->added != NULL;
}

/* The texts of the key's columns. */
extern char **mlc_site_row_key(const MlcSiteRow *row);

/* What a column holds in the table, and what it is to hold. */
extern const char *mlc_site_row_stored(MlcSiteRow *row, MlcSiteColumn *column);
extern const char *mlc_site_row_value(MlcSiteRow *row, MlcSiteCell *cell);

/* What the row is to hold beside its key, as a JSON object of strings. */
extern char *mlc_site_row_json(MlcSiteRow *row);

/* Appends a member to the inside of such an object. */
extern void mlc_site_json_member(StringInfo out, const char *name, const char *value);

/* Reads and writes the stamps.  They stay until all sites have our batch number. */
extern void mlc_site_row_recall(MlcSiteRow *row);
extern void mlc_site_row_remember(MlcSiteRow *row, int64 number);

#endif							/* MLC_SITE_ROW_H */
