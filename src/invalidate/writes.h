/*-------------------------------------------------------------------------
 *
 * invalidate/writes.h
 *	  The tags that a transaction writes, from its rows to their stamps.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_WRITES_H
#define MLC_INVALIDATE_WRITES_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "invalidate/row_tags.h"
#include "invalidate/stamps.h"
#include "utils/relcache.h"

/* False if the transaction has left mlc_writes_end() nothing to do. */
extern bool mlc_writes_any;

/* Before any statement that may write.  False if naming its rows would gain nothing. */
extern bool mlc_writes_begin_statement(void);

/* Shows a row of a permanent table, as mlc_row_tags_row() takes it.  "watched": by the trigger of mlcache.watch().  False once more rows would add nothing. */
extern bool mlc_writes_row(Relation relation, TupleTableSlot *old, TupleTableSlot *new, bool watched);

/* Where its rows are collected. */
extern MlcCollected *mlc_writes_table(Relation relation);

/* DDL outdates the entries with this tag, or all of the database. */
extern void mlc_writes_name(uint64 name, uint64 columns);
extern void mlc_writes_everything(void);

/* The same for a tag that stands for no DDL. */
extern void mlc_writes_tag(uint64 name);

/* A name that entries of any database may carry.  It replaces an earlier one. */
extern void mlc_writes_shared(uint64 name);

/* Has this transaction written a catalog, or a table among these tags?  They are sorted. */
extern bool mlc_writes_concern(const MlcReadTag *tags, int ntags);

/*
 * No earlier than this session's last commit with a name of the same group, or 0.  After a
 * PREPARE with one it is MLC_TICK_COMMITTING for good.
 */
extern MlcTick mlc_writes_own_tick(uint64 name);

/* The latest of these ticks, for any table. */
extern MlcTick mlc_writes_last_own_tick(void);

/* At the end of any subtransaction, and of one that fails. */
extern void mlc_writes_end_subxact(void);
extern void mlc_writes_abort_subxact(SubTransactionId subxact);

/*
 * The commit or PREPARE of a transaction with an xid.  If it is stamped, its DDL has to be
 * named between these calls.  The last returns whether it will send invalidation messages.
 */
extern void mlc_writes_begin_commit(void);
extern bool mlc_writes_are_stamped(void);
extern bool mlc_writes_before_commit(bool prepare);

/* After the transaction, and after those messages.  Never throws. */
extern void mlc_writes_end(bool committed);

#endif							/* MLC_INVALIDATE_WRITES_H */
