/*-------------------------------------------------------------------------
 *
 * writeback/site/loss.h
 *	  Keeps writes that have lost, and changes that a table has refused.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_LOSS_H
#define MLC_SITE_LOSS_H

#include "postgres.h"

#include "writeback/site/row.h"

/* These three add to the row's losses, unless nothing is lost by it. */
extern void mlc_loss_of_value(MlcSiteRow *row, const MlcSiteCell *cell,
							  const MlcSiteMark *loser, const char *lost,
							  const MlcSiteMark *winner, const char *won);
extern void mlc_loss_of_operand(MlcSiteRow *row, const MlcSiteCell *cell,
								const MlcSiteMark *loser, const char *lost, const MlcSiteMark *winner);
extern void mlc_loss_of_row(MlcSiteRow *row, const MlcSiteMark *loser, MlcSiteRow *lost,
							const MlcSiteMark *winner, MlcSiteRow *won);

/* Enters its losses in mlcache.conflicts. */
extern void mlc_loss_record(MlcSiteRow *row);

/* Makes or renews its one entry in mlcache.rejected; without an error, removes it. */
extern void mlc_loss_record_refusal(MlcSiteRow *row);

/* Enters in mlcache.rejected that a change of ours was not sent, for the row's error. */
extern void mlc_loss_record_unsent(MlcSiteRow *row);

/* The same for a change whose row was not found by its former key. */
extern void mlc_loss_record_stray(const MlcSiteChange *change, const char *origin);

#endif							/* MLC_SITE_LOSS_H */
