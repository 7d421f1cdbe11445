/*-------------------------------------------------------------------------
 *
 * delivery/decode/plugin.h
 *	  The output plugin: decoded changes become events.
 *
 * Any logical consumer gets JSON lines.  The relay sets a sink before it
 * creates its decoding context and gets the events as structures instead.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_PLUGIN_H
#define MLC_DECODE_PLUGIN_H

#include "postgres.h"

#include "model/event.h"
#include "rule/rule.h"
#include "utils/timestamp.h"

struct LogicalDecodingContext;
struct ReorderBufferChange;
struct ReorderBufferTXN;

#define MLC_PURGE_TOO_LARGE "A transaction has changed too many of its rows."

/*
 * Where events go inside the relay.  Called under a historic snapshot, or none: no
 * SPI, no waiting.  What the pointers reach is good during the call only.
 * The payload of a purge is a constant sentence that gives its reason.
 */
typedef struct MlcSink
{
	void		(*begin) (const struct ReorderBufferTXN *txn,
						  MlcVersion version);
	void		(*event) (const MlcEvent *event,
						  const MlcRule *rule);
	void		(*commit) (void);
	void		(*roster) (const char *keys, Size len);
	void		(*listing) (const char *message, Size len);
	void		(*tags) (const char *message, Size len, TransactionId xid);
	bool		(*has_pages) (const MlcRule *rule); /* may HTTP caches hold
													 * its keys? */

	/* Rows of the rule's table are missing, so all its entries must go. */
	void		(*outgrow) (const MlcRule *rule);

	/* Called for each row.  Has the transaction no use for more of the rule? */
	bool		(*is_outgrown) (const MlcRule *rule);

	/* A rule was given other servers, or one of them is being renamed. */
	void		(*move) (const MlcRule *before, const MlcRule *after);

	/* Have the transaction's values filled mlcache.relay_work_mem? */
	bool		(*is_out_of_memory) (void);
} MlcSink;

/* Set by the relay around CreateDecodingContext(); NULL elsewhere. */
extern MlcSink *mlc_decode_sink;

/*
 * True while shortcut.c hands over a commit, outside a transaction.  The sink must not read
 * catalogs then, nor poll or send, which may invalidate the rules at hand.
 */
extern bool mlc_decode_lacks_catalogs;

/* Gives the sink the keys of such a commit's row.  False: that would take a purge. */
extern bool mlc_decode_plain_row(struct LogicalDecodingContext *ctx, MlcRelationRules *rules, TupleDesc desc,
								 struct ReorderBufferChange *change);

/* Can a changed row of this relation make an event?  Others are not queued. */
extern bool mlc_decode_wants(Relation relation);

/* Of one that is wanted: does it matter which of its rows have changed? */
extern bool mlc_decode_reads_rows(Relation relation);

/* Of one that is wanted: may many of its rows have one key? */
extern bool mlc_decode_shares_keys(Relation relation);

/* Of one that is wanted: what a changed row costs under its dearest rule. */
extern int	mlc_decode_row_cost(Relation relation);

/* The timeline that a position of WAL belongs to. */
extern TimeLineID mlc_decode_timeline(XLogRecPtr lsn);

/* Where the timeline that this server is on began; 0/0 for the first one. */
extern XLogRecPtr mlc_decode_timeline_begin(void);

#endif							/* MLC_DECODE_PLUGIN_H */
