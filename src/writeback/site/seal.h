/*-------------------------------------------------------------------------
 *
 * writeback/site/seal.h
 *	  Turns the outbox into this site's next batch.
 *
 * These functions need SPI and mlc_site_lock().
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_SEAL_H
#define MLC_SITE_SEAL_H

#include "postgres.h"

#include "writeback/site/judge.h"
#include "writeback/site/state.h"

/* Entries that have left the outbox.  The flusher resets it when it plans a vacuum. */
extern int64 mlc_seal_taken;

/* Seals what is committed, and raises self->next.  Returns the number of changes. */
extern int64 mlc_seal(MlcSiteSelf *self);

/* The same when a part of the incoming batch has been merged.  It always makes one batch. */
extern void mlc_seal_while_merging(MlcSiteSelf *self, const MlcSiteSource *incoming);

/* Raises 40001, since a write of ours must be sealed before the merge is tried again. */
extern void mlc_seal_refuse_merge(void);

/*
 * For a flusher that starts, before it seals.  This server may lack the last batches that
 * the site has sent, so their numbers are filled with empty ones; see writeback/site/inbox.c.
 */
extern void mlc_seal_skip(MlcSiteSelf *self);

/*
 * For a copy that becomes a new site.  What its original had not sealed yet will come
 * in a batch, so this takes back the part of it that would then count twice.
 */
extern void mlc_seal_disown(void);

#endif							/* MLC_SITE_SEAL_H */
