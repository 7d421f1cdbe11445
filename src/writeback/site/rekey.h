/*-------------------------------------------------------------------------
 *
 * writeback/site/rekey.h
 *	  Finds the rows of changes that were made under a table's former key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_REKEY_H
#define MLC_SITE_REKEY_H

#include "postgres.h"

#include "writeback/site/change.h"

/*
 * Gives changes of one open table its present key.  former has the columns of theirs, as in
 * MlcSiteKey.  Where no single row is found, the key becomes NULL, and former_key is set
 * unless the change is the deletion of a missing row.  Needs SPI, and becomes the owner.
 */
extern void mlc_rekey(MlcSiteTable *table, const List *former, List *changes);

#endif							/* MLC_SITE_REKEY_H */
