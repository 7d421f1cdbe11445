/*-------------------------------------------------------------------------
 *
 * delivery/relay/edge.h
 *	  The relay's HTTP caches.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_EDGE_H
#define MLC_RELAY_EDGE_H

#include "postgres.h"

#include "delivery/decode/batch.h"

/* Makes them what the catalogs say, which have these rules.  Needs a transaction. */
extern void mlc_edge_load(List *rules);

extern bool mlc_edge_any(void);

/* Is any HTTP cache purged for this rule? */
extern bool mlc_edge_has_pages(const MlcRule *rule);

/*
 * For the output plugin's sink: an event, a message of http/listing.h, and the
 * end of their transaction.
 */
extern void mlc_edge_hear(const MlcEvent *event, const MlcRule *rule);
extern void mlc_edge_listing(const char *message, Size len);
extern void mlc_edge_commit(void);

/* The relay itself purges the rule at the last decoded commit, so no listing has its keys. */
extern void mlc_edge_purge(MlcRelayRule *rule);

/* Keys of commits after this are still to come, though Redis is done; PG_UINT64_MAX: none. */
extern void mlc_edge_owe(XLogRecPtr after);

/* Notes such a key, or with NULL all pages. */
extern void mlc_edge_note_late(MlcRelayRule *rule, const char *key);

/* Notes the keys and tags of a batch that goes to Redis. */
extern void mlc_edge_note(MlcBatch *batch);

/* Purges what Redis has applied, without waiting.  All up to sent was noted. */
extern void mlc_edge_run(XLogRecPtr sent);

/* Has that stopped waiting for a Redis which is away?  Then the relay must decode even without one. */
extern bool mlc_edge_goes_ahead(void);

/* For how many ms the relay may sleep after that. */
extern long mlc_edge_timeout(void);

/* Where decoding must begin again, if Redis needs it from start. */
extern XLogRecPtr mlc_edge_rewind_to(XLogRecPtr start);

/* Any page may have been made from an old entry in Redis. */
extern void mlc_edge_distrust(void);

/* Decoding is about to begin again.  A Redis lacks the changes after start, and so may pages. */
extern void mlc_edge_rewind(XLogRecPtr start);

/* Decoding has begun again: who needed more than it gives loses all pages. */
extern void mlc_edge_rewound(void);

/* No relay follows: waits a little for the last purges, and forgets them. */
extern void mlc_edge_retire(XLogRecPtr sent);

#endif							/* MLC_RELAY_EDGE_H */
