/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/wal_rows.h
 *	  The written rows in a commit's note, from the writer to a standby's ring.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_WAL_ROWS_H
#define MLC_INVALIDATE_WAL_ROWS_H

#include "postgres.h"

#include "queries/recording/recheck/log.h"
#include "queries/resultcache/invalidate/stamps.h"

/* What a transaction will tell standbys of one table's rows.  A zeroed one is empty. */
typedef struct MlcSentRows
{
	StringInfoData rows;		/* see queries/recording/recheck/log.h; data
								 * is NULL before the first */
	SubTransactionId subxact;	/* of the latest row */
	Oid			relid;			/* its table or partition */
	bool		has_rolled_back;	/* a savepoint has taken some back */
	bool		is_incomplete;	/* a tagged row is missing, so none is sent */
} MlcSentRows;

/* The value of mlcache.standby_rows. */
extern bool mlc_standby_rows;

/* Defines that setting.  From _PG_init only. */
extern void mlc_wal_rows_define_setting(void);

/* Keeps a write.  "old" is NULL for an insert, and "new" for a delete. */
extern void mlc_wal_rows_keep(MlcSentRows *sent, const MlcWatched *watched, TupleTableSlot *old,
							  TupleTableSlot *new, uint64 changed);

/* Will a section have these rows? */
static inline bool
mlc_wal_rows_are_sent(const MlcSentRows *sent)
{
	return sent->rows.len > 0 && !sent->is_incomplete;
}

/* Appends the section for the table with this tag, with its rows if they are sent. */
extern void mlc_wal_rows_write(StringInfo note, uint64 relation, const MlcSentRows *sent);

/*
 * On a standby: puts what hints want of the section at the note's cursor into the ring, and
 * stamps these columns of its table.  Returns false if the section is malformed.  Never throws.
 */
extern bool mlc_wal_rows_replay(StringInfo note, uint64 columns, TransactionId xid, MlcTick tick);

/* On a standby: the tick of the latest commit that has sent rows of a table.  For advice. */
extern MlcTick mlc_wal_rows_last_sent(uint64 relation);

#endif							/* MLC_INVALIDATE_WAL_ROWS_H */
