/*-------------------------------------------------------------------------
 *
 * writeback/site/convert.h
 *	  Does to a value what this site's migrations have done to the rows of its table.
 *
 * A version is a place in MlcSiteColumn.types.  The functions need SPI and an open table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_CONVERT_H
#define MLC_SITE_CONVERT_H

#include "postgres.h"

#include "writeback/site/table.h"

/* In place of a version. */
#define MLC_CONVERT_NONE (-1)	/* the text is read as it is */
#define MLC_CONVERT_WAIT (-2)	/* only the sender has migrated, and its text
								 * would be misread */

/* What a batch says of a column's types, as strings.  NIL: they are not known here. */
extern List *mlc_convert_describe(const MlcSiteColumn *column);

/* From which version to convert the values of a sender that has said this.  column may be missing. */
extern int	mlc_convert_choose(const MlcSiteColumn *column, const List *description);

/* Is the sender's type known to be another? */
extern bool mlc_convert_differs(const MlcSiteColumn *column, const List *description);

/* From which version to convert what was written here at this time. */
extern int	mlc_convert_version_at(const MlcSiteColumn *column, int64 stamp);

/*
 * These become the table's owner.  They convert a value, and an amount of a sum.  If
 * that fails, they return the text for the column to refuse, or else mlc_bytes_unknown.
 */
extern const char *mlc_convert_value(MlcSiteTable *table, MlcSiteColumn *column, int version, const char *text);
extern const char *mlc_convert_amount(MlcSiteTable *table, MlcSiteColumn *column, int version, const char *amount);

/* The same for a key, whose columns and versions come first in the lists. */
extern StringInfo mlc_convert_key(MlcSiteTable *table, const List *columns, const List *versions, StringInfo key);

/* As the owner: sets *text to what ADD COLUMN has given the old rows.  False: that is not known. */
extern bool mlc_convert_fill(MlcSiteTable *table, MlcSiteColumn *column, const char **text);

#endif							/* MLC_SITE_CONVERT_H */
