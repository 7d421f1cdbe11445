/*-------------------------------------------------------------------------
 *
 * writeback/site/pending.h
 *	  Writes what the stamps hold for a table, from a user's session.
 *
 * These functions need SPI and the rights of the extension's owner.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_PENDING_H
#define MLC_SITE_PENDING_H

#include "postgres.h"

#include "writeback/site/row.h"

/*
 * Brings a row to the state that the other sites have, or raises the table's error.
 * adopt, unless it is NULL, may add to what is pending.  Holds mlc_site_lock() from then on.
 */
extern void mlc_pending_retry(MlcSiteRow *row, void (*adopt) (MlcSiteRow *, void *), void *argument);

/* Writes the values that have waited for columns which the table has just got. */
extern void mlc_pending_fill(Oid relid, const Bitmapset *attnums);

/* If the column has just got another type, converts the values that the stamps hold for it. */
extern void mlc_pending_convert(Oid relid, AttrNumber attnum);

#endif							/* MLC_SITE_PENDING_H */
