/*-------------------------------------------------------------------------
 *
 * writeback/site/unique.h
 *	  Checks deferred unique and exclusion constraints for what other sites wrote.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_UNIQUE_H
#define MLC_SITE_UNIQUE_H

#include "postgres.h"

#include "commands/trigger.h"
#include "writeback/site/table.h"

/*
 * Runs work, and returns the checks that are due for all deferrable indexes of shared
 * tables.  They must pass before the subtransaction commits.
 */
extern List *mlc_unique_defer(void (*work) (void *), void *argument);

/*
 * Within such work: runs an UPDATE without RETURNING as if all indexes of its table
 * were deferrable.  Returns the number of rows.  Needs an active snapshot.
 */
extern uint64 mlc_unique_update(const char *sql, ParamListInfo params);

/* Raises 23505 or 23P01 unless they pass.  It must run as the table's owner. */
extern void mlc_unique_check(List *checks);

/* The numbers of the columns on which a unique or exclusion constraint may depend.  Needs SPI. */
extern Bitmapset *mlc_unique_columns(const MlcSiteTable *table);

/* From the trigger of shared tables, for each row that work writes. */
extern void mlc_unique_note(const TriggerData *trigger);

#endif							/* MLC_SITE_UNIQUE_H */
