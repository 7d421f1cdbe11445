/*-------------------------------------------------------------------------
 *
 * writeback/site/leftover.h
 *	  Gives the outbox's entries from before a migration the table's present key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_LEFTOVER_H
#define MLC_SITE_LEFTOVER_H

#include "postgres.h"

#include "writeback/site/table.h"

/* The table must be open.  Call it only in the transaction that then seals all its entries. */
extern void mlc_leftover_rekey(MlcSiteTable *table, const char *self);

#endif							/* MLC_SITE_LEFTOVER_H */
