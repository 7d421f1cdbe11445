/*-------------------------------------------------------------------------
 *
 * delivery/decode/shortcut.h
 *	  Delivers plain commits without PostgreSQL's replay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_SHORTCUT_H
#define MLC_DECODE_SHORTCUT_H

#include "postgres.h"

#include "base/compat.h"
#include "replication/logical.h"

/* Forgets all tables.  After any relcache invalidation, this must precede the next commit. */
extern void mlc_shortcut_forget(void);

/* Notes the table that has this file, if it is plain.  Under a historic snapshot. */
extern void mlc_shortcut_learn(MlcRelFile file, Relation relation);

/*
 * The reader holds the commit record of this top transaction.  True: the sink has had all
 * its events.  False: it must be replayed, and the sink may have had some of them.
 */
extern bool mlc_shortcut_deliver(LogicalDecodingContext *ctx, ReorderBufferTXN *txn);

#endif							/* MLC_DECODE_SHORTCUT_H */
