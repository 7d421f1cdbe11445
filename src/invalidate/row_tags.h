/*-------------------------------------------------------------------------
 *
 * invalidate/row_tags.h
 *	  The tags of the rows that a transaction writes, for stamps and for the relay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_ROW_TAGS_H
#define MLC_INVALIDATE_ROW_TAGS_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "rule/watched.h"

/* What was written to a table and its partitions. */
typedef struct MlcCollected
{
	Oid			root;
	uint64		relation;		/* its name */
	bool		watched;		/* the relay needs it too */

	/* The changed columns of some rows.  See the tags of model/readtag.h. */
	uint64		unseen;
	uint64		logged;
	uint64		unlogged;
	uint64		revised;

	uint64		overflowed;		/* those of "unseen" that entries read */
	uint64		unnamed;		/* keys */
	MlcReadTag *values;
	int			nvalues;
	int			values_size;
	int			named_rows;		/* since the last overflow, but those that
								 * only repeat values */
	int64		rows;			/* all that were shown */
	int64		queued;			/* by the trigger of a watched table */
} MlcCollected;

/* Of MlcCollected, in TopTransactionContext. */
extern List *mlc_collected;

/* Finds or adds the table with this root. */
extern MlcCollected *mlc_row_tags_table(Oid root);

/* Would any entry gain if the rows of the table with this name were shown one by one? */
extern bool mlc_row_tags_wants(uint64 relation);

/* An insert has no old row, and a delete no new one.  Allocates in the current context. */
extern void mlc_row_tags_row(MlcCollected *table, Relation relation, TupleTableSlot *old, TupleTableSlot *new);

/* Gives up telling apart the rows that change no more than these columns. */
extern void mlc_row_tags_unseen(MlcCollected *table, uint64 columns);

/* Before the commit.  It outdates every entry that reads an unseen column, so later writers need not follow those. */
extern void mlc_row_tags_drop_hints(const MlcCollected *table);

/* At the end of the transaction. */
extern void mlc_row_tags_forget(void);

#endif							/* MLC_INVALIDATE_ROW_TAGS_H */
