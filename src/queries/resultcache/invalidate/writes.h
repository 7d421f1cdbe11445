/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/writes.h
 *	  The tags that a transaction writes, from its rows to their stamps.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_WRITES_H
#define MLC_INVALIDATE_WRITES_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "queries/resultcache/invalidate/row_tags.h"
#include "queries/resultcache/invalidate/stamps.h"
#include "utils/relcache.h"

/* False if the transaction has left mlc_writes_end() nothing to do. */
extern bool mlc_writes_any;

/*
 * Call before any statement that may write.  Returns false if the commit will
 * invalidate the whole database, so that tagging rows would gain nothing.
 */
extern bool mlc_writes_begin_statement(void);

/*
 * Counts and tags a written row of a permanent table.  "old" is NULL for an
 * insert, and "new" for a delete.  "watched" says that the caller is the
 * trigger of mlcache.watch().  Returns false once further rows of the table
 * would add nothing.
 */
extern bool mlc_writes_row(Relation relation, TupleTableSlot *old, TupleTableSlot *new,
						   bool watched);

/* Finds or adds the collection of tags for the relation's root. */
extern MlcTableWrites *mlc_writes_table(Relation relation);

/* For DDL: makes the commit invalidate the entries that depend on these columns of the tag. */
extern void mlc_writes_ddl_tag(uint64 tag, uint64 columns);

/* Makes the commit invalidate all entries of the database. */
extern void mlc_writes_everything(void);

/* Makes the commit invalidate the entries that depend on a tag which stands for no DDL. */
extern void mlc_writes_tag(uint64 tag);

/*
 * Makes the commit stamp a tag on which entries of any database may depend.  A
 * prepared transaction has room for one.  Only between mlc_writes_begin_commit()
 * and mlc_writes_before_commit().
 */
extern void mlc_writes_shared(uint64 tag);

/* Might this transaction have written a catalog, or a table among these sorted tags? */
extern bool mlc_writes_concern(const MlcReadTag *tags, int ntags);

/*
 * Returns a tick no earlier than this session's last commit with a tag of the
 * same group, or 0.  After a PREPARE with such a tag, returns
 * MLC_TICK_COMMITTING for good.
 */
extern MlcTick mlc_writes_own_tick(uint64 tag);

/* Returns the latest mlc_writes_own_tick() of any tag. */
extern MlcTick mlc_writes_last_own_tick(void);

/* Notes that a subtransaction ends, in whichever way. */
extern void mlc_writes_end_subxact(void);

/* Takes the rows of a failed subtransaction out of the counts.  Their tags stay. */
extern void mlc_writes_abort_subxact(SubTransactionId subxact);

/* Begins the commit or PREPARE of a transaction with an xid. */
extern void mlc_writes_begin_commit(void);

/* Is the commit that has begun stamped?  Then the caller must add the tags of its DDL. */
extern bool mlc_writes_are_stamped(void);

/*
 * Completes the tags and counts them in, before the commit is visible.
 * Returns whether the commit will send invalidation messages.
 */
extern bool mlc_writes_before_commit(bool prepare);

/*
 * Counts the tags out and forgets the transaction, after its end and after its
 * invalidation messages.  Never throws.
 */
extern void mlc_writes_end(bool committed);

#endif							/* MLC_INVALIDATE_WRITES_H */
