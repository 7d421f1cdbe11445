/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/row_tags.h
 *	  The tags of the rows that a transaction writes, for stamps and for the relay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_ROW_TAGS_H
#define MLC_INVALIDATE_ROW_TAGS_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "queries/resultcache/invalidate/wal_rows.h"
#include "queries/shared/watched.h"

/* What was written to a table and its partitions. */
typedef struct MlcTableWrites
{
	Oid			root;			/* of the partition tree, or the table itself */
	uint64		relation;		/* the root's tag */
	bool		watched;		/* the relay needs the tags too */

	/* Changed columns, by kind of row.  model/readtag.h has the tags. */
	uint64		unseen;			/* rows that were not followed one by one */
	uint64		logged;			/* rows that were kept for rechecks */
	uint64		unlogged;		/* rows that were tagged, but not kept */
	uint64		revised;		/* rows that were updated under row security */

	uint64		overflowed;		/* the columns of "unseen" that entries read */
	uint64		unnamed;		/* keys for which some row got no tag */
	MlcReadTag *values;			/* the tags of the rows' values */
	int			nvalues;
	int			values_size;	/* allocated length of "values" */
	int			tagged_rows;	/* since the last overflow, except rows that
								 * only repeat values */
	int64		rows;			/* all rows that were captured */
	int64		queued;			/* counted by the trigger of a watched table */
	MlcSentRows sent;			/* for standbys */
	bool		has_section;	/* the note tells of "logged" and "unlogged"
								 * by one */
} MlcTableWrites;

/* The transaction's MlcTableWrites, one for each root, in TopTransactionContext. */
extern List *mlc_table_writes;

/* Finds or adds the table with this root. */
extern MlcTableWrites *mlc_row_tags_table(Oid root);

/* Would any entry gain if the rows of the table with this tag were captured one by one? */
extern bool mlc_row_tags_wants(uint64 relation);

/*
 * Adds the tags of a written row.  "old" is NULL for an insert, and "new" for
 * a delete.  "is_repeat" says that another call has the same write, and logs it.
 * Allocates in the current context.
 */
extern void mlc_row_tags_row(MlcTableWrites *table, Relation relation, TupleTableSlot *old,
							 TupleTableSlot *new, bool is_repeat);

/* Gives up telling apart the rows that change no more than these columns. */
extern void mlc_row_tags_unseen(MlcTableWrites *table, uint64 columns);

/*
 * Drops the column hints of overflowed columns, before the commit.  The commit
 * invalidates every entry that reads such a column, so later writers need not
 * follow it.
 */
extern void mlc_row_tags_drop_hints(const MlcTableWrites *table);

/* Marks the sent rows that a failed subtransaction may have written.  Never throws. */
extern void mlc_row_tags_abort_subxact(SubTransactionId subxact);

/* Empties mlc_table_writes at the end of the transaction. */
extern void mlc_row_tags_forget(void);

#endif							/* MLC_INVALIDATE_ROW_TAGS_H */
