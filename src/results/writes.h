/*-------------------------------------------------------------------------
 *
 * results/writes.h
 *	  The tags that a transaction writes, from its rows to their stamps.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_WRITES_H
#define MLC_RESULTS_WRITES_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "model/readtag.h"
#include "utils/relcache.h"

/* False if the transaction has left mlc_writes_end() nothing to do. */
extern bool mlc_writes_any;

/* Before any statement that may write.  False if naming its rows would gain nothing. */
extern bool mlc_writes_begin_statement(void);

/* A row of a permanent table was inserted or deleted, or else updated.  Allocates in the current context. */
extern void mlc_writes_row(Relation relation, TupleTableSlot *row, TupleTableSlot *updated);

/* DDL outdates the entries with this tag, or all of the database. */
extern void mlc_writes_name(uint64 name, uint64 columns);
extern void mlc_writes_everything(void);

/* The same for a tag that stands for no DDL. */
extern void mlc_writes_tag(uint64 name);

/* A change of roles outdates those of all databases. */
extern void mlc_writes_roles(void);

/* Has this transaction written a catalog, or a table among these tags?  They are sorted. */
extern bool mlc_writes_concern(const MlcReadTag *tags, int ntags);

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

#endif							/* MLC_RESULTS_WRITES_H */
