/*-------------------------------------------------------------------------
 *
 * writeback/site/apply.h
 *	  Applies the batches of other sites.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_APPLY_H
#define MLC_SITE_APPLY_H

#include "postgres.h"

#include "writeback/site/row.h"
#include "writeback/site/state.h"

/*
 * Applies what is ready, after a seal.  Returns true if more may be.  Needs SPI and
 * mlc_site_lock(), within mlc_contention_run().
 */
extern bool mlc_site_apply(MlcSiteSelf *self);

/* Has one of these rows, which are sorted, a change in the outbox?  The second raises 40001. */
extern bool mlc_site_apply_finds_unsealed(const List *rows);
extern void mlc_site_apply_require_sealed(const List *rows);

/* Makes a row ready to be written, after the last change that is merged into it. */
extern void mlc_site_apply_finish(const MlcSiteSelf *self, MlcSiteRow *row);

#endif							/* MLC_SITE_APPLY_H */
