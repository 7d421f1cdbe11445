/*-------------------------------------------------------------------------
 *
 * writeback/site/store.h
 *	  Reads and writes the rows of shared tables, as their owners.
 *
 * A row that the table refuses gets its error set, and costs no other row.  The rows
 * of a list are sorted by table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_STORE_H
#define MLC_SITE_STORE_H

#include "postgres.h"

#include "writeback/site/row.h"

/* As the owner: sets stored and exists, as the active snapshot sees the row. */
extern void mlc_site_store_read(MlcSiteRow *row);

/* Does this error of a read say that the table cannot hold the key? */
extern bool mlc_site_store_is_bad_key(int sqlstate);

/* The same for the newest versions, which it locks.  Skips rows found before. */
extern void mlc_site_store_lock(List *rows);

/* Writes what is pending.  Returns the rows that broke a unique constraint. */
extern List *mlc_site_store_write(List *rows);

/* Tries those again when all others are written, since they may only swap values. */
extern void mlc_site_store_untangle(List *rows);

/* Might one of these changes take a unique value from a row of this table?  Locks no row. */
extern bool mlc_site_store_may_free(MlcSiteTable *table, const List *changes);

/* Of a row that is refused again, writes those new values that pass on their own. */
extern void mlc_site_store_salvage(MlcSiteRow *row);

/* These two run as the current role, and raise errors. */
extern void mlc_site_store_lock_one(MlcSiteRow *row);
extern void mlc_site_store_write_one(MlcSiteRow *row);

#endif							/* MLC_SITE_STORE_H */
