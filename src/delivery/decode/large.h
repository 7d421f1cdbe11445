/*-------------------------------------------------------------------------
 *
 * delivery/decode/large.h
 *	  Which rows of a large transaction are replaced by a purge of their rules.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_LARGE_H
#define MLC_DECODE_LARGE_H

#include "postgres.h"

#include "base/compat.h"
#include "model/rule.h"
#include "replication/reorderbuffer.h"

/* The most keys that a CDN of this database takes one by one; 0 without a CDN. */
extern int	mlc_large_cdn_backlog;

/* How many changes a transaction delivers whatever it costs, once it has purged so many rules. */
extern int	mlc_large_limit(int purges);

/* What one change costs the relay.  The dearest runs a query, or walks a tag. */
#define MLC_COST_REMOVAL 6
#define MLC_COST_VALUE 25
#define MLC_COST_DEAREST 30
extern int	mlc_large_cost(const MlcRule *rule);

/* Is a transaction that has passed mlc_large_limit() still delivered, if its changes cost so much? */
extern bool mlc_large_may_go_on(int64 cost);

/* The bytes that a wide value or record may take.  Rendering and sending make several copies. */
extern Size mlc_large_row_limit(void);

/* The bytes of changes that the reorder buffer may hold, and as many that a replay may read back. */
extern Size mlc_large_queue_limit(void);

/* A record of WAL that is about to be queued. */
typedef struct MlcLargeRecord
{
	ReorderBufferTXN *txn;		/* the top transaction */
	TransactionId xid;			/* it, or one of its subtransactions */
	MlcRelFile	file;
	Oid			table;			/* files with the same one count together */
	int			rows;
	int			cost;			/* of each */
	bool		is_certain;		/* if it is queued, the plugin gets to see it */
	bool		any_number;		/* only bytes may cut its table off */
	bool		is_stand_in;	/* for a record that cannot be queued */
	Size		bytes;			/* of its tuples */
	const		MlcRelFile *toast;	/* where its chunks lie, or NULL */
	Size		chunk_bytes;	/* of those that were queued */
} MlcLargeRecord;

typedef enum MlcLargeVerdict
{
	MLC_LARGE_QUEUE,
	MLC_LARGE_DROP,
	MLC_LARGE_WITNESS			/* drop it, and queue a witness in its place */
} MlcLargeVerdict;

/* Counts the record. */
extern MlcLargeVerdict mlc_large_judge(const MlcLargeRecord *record);

/* Do the TOAST chunks in this file belong to rows that are dropped? */
extern bool mlc_large_drops_chunks(const ReorderBufferTXN *txn, MlcRelFile toast);

/* The next row that the transaction writes to this file is a catalog's. */
extern void mlc_large_note_catalog(const ReorderBufferTXN *txn, MlcRelFile file);

/* For the plugin: may rows of this file be missing from the transaction? */
extern bool mlc_large_lacks_rows(const ReorderBufferTXN *txn, MlcRelFile file);

/* A transaction or subtransaction has ended.  The plugin has had it, if it committed. */
extern void mlc_large_end(TransactionId xid, bool committed);

/* Forgets the transactions before this one, or all if it is invalid. */
extern void mlc_large_forget(TransactionId oldest);

#endif							/* MLC_DECODE_LARGE_H */
