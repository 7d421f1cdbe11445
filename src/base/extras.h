/*-------------------------------------------------------------------------
 *
 * base/extras.h
 *	  All that the core needs from queries/ and writeback/.
 *
 * The core includes neither.  It calls these functions, which extras.c hands on, and relies on
 * no more than is said here.  Each may be called in a database that uses no extra.  The core only
 * passes on the extras' own structures: MlcMergeTable, MlcQuery and MlcRecording.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_EXTRAS_H
#define MLC_BASE_EXTRAS_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "nodes/pg_list.h"
#include "utils/jsonb.h"
#include "utils/relcache.h"

struct MlcConn;
struct MlcHistory;
struct MlcMergeTable;
struct MlcQuery;
struct MlcRecording;
struct MlcRule;
struct MlcServer;
struct MlcTotals;
struct MlcVersion;

/* ---- rules that merge ---- */

/* Does this cache rule have merge rules?  Takes no lock on its table. */
extern bool mlc_extras_rule_merges(int32 rule);

/* Raises the errors of attach() for this argument "merge" that need no other rule.  Stores nothing. */
extern void mlc_extras_check_merge(struct MlcRule *rule, Jsonb *merge);

/* Checks and stores the merge rules of a rule that this transaction has stored, or raises an error. */
extern void mlc_extras_attach_merge(struct MlcRule *rule, Jsonb *merge);

/* The merge rules of a table or of its ancestor, or NULL.  They last until the transaction ends. */
extern struct MlcMergeTable *mlc_extras_merges_of(Oid relid);

/* The cache rule that they belong to. */
extern struct MlcRule *mlc_extras_merges_rule(const struct MlcMergeTable *merges);

/*
 * Makes Redis take no more changes of the table until the transaction ends, and waits a few seconds
 * for those that it has.  The flusher needs the table for that, so call it before locking.
 */
extern void mlc_extras_merges_close(const struct MlcMergeTable *merges);

/* Writes the queued changes into the table, in this transaction. */
extern void mlc_extras_merges_flush(const struct MlcMergeTable *merges);

/* Removes the merge rules, once their cache rule has been deleted. */
extern void mlc_extras_merges_forget(const struct MlcMergeTable *merges);

/* At a site, a column without a merge rule that has taken the name of one with such a rule, or NULL. */
extern char *mlc_extras_replaced_merge_column(const struct MlcRule *rule);

/* How many worker processes the flushers of other databases take. */
extern int	mlc_extras_count_flushers(void);

/* ---- reads of rows with merged changes on their way ---- */

/* What is on its way to the row of one key. */
typedef struct MlcPending
{
	const char *key;			/* the caller's; NULL: no key */
	uint32		keylen;
	struct MlcMergeTable *table;	/* NULL: the key has no merge rules */
	List	   *operands;		/* of MlcPendingOperand, from Redis */
	bool		any;			/* a cached copy may lack a change */
} MlcPending;

/* Does any table of this database have merge rules?  If not, nothing is pending, and the answer is cheap. */
extern bool mlc_extras_any_merges(void);

/*
 * Fills in all but the keys, and never raises an error for trouble with Redis.  Call it before
 * the caches are asked and the snapshot is taken.  Where "any" is false, the read's own answer stands.
 */
extern void mlc_extras_pending_ask(MlcPending *pending, int n);

/*
 * Returns the JSON of a row that the active snapshot gave, with its pending changes.  NULL stands for
 * no row.  The result must not be cached.
 */
extern text * mlc_extras_pending_show(const MlcPending *pending, text * row);

/* ---- watched tables ---- */

/*
 * A table is watched while it has a trigger that calls mlcache.watch_rows().  Its commits then
 * write tags into WAL, by which the relay removes cached queries.  All these need a transaction.
 */

/* Is any table of this database watched?  Then there may be a relay and entries, also without a rule. */
extern bool mlc_extras_any_watched(void);

/* The Oid of mlcache.watch_rows(), or InvalidOid where the SQL objects lack it. */
extern Oid	mlc_extras_watch_function(void);

/* Does the table have that trigger, enabled or not? */
extern bool mlc_extras_has_watch_trigger(Relation relation);

/* Drops those triggers of a locked table and its partitions that they did not get from a parent. */
extern void mlc_extras_drop_watch_triggers(Oid relid);

/* Adds or drops the trigger that a document needs for its read set.  The caller holds off the writers. */
extern void mlc_extras_fit_watch(Oid relid);

/* After an ALTER TABLE that no hook has seen, makes an enabled trigger fire in every session_replication_role. */
extern void mlc_extras_unseen_ddl(Oid relid);

/* ---- the relay ---- */

/*
 * Read sets follow the relay.  They turn the tags of commits into ordinary events, of a document or
 * of a rule of their own, and may hold back the applied version.  They change or drop no other event.
 */

/* Enters a rule for the read sets of each destination.  Call it in a transaction, after loading those. */
extern void mlc_extras_relay_loaded(bool any_watched);

/* Forgets all read sets, since the slot is new and every server will be purged as a whole. */
extern void mlc_extras_relay_new_slot(void);

/* Prepares to hear commits again from the intake's position.  It may commit a message of its own. */
extern void mlc_extras_relay_rewound(void);

/*
 * Commits a purge of read sets if it can no longer repeat the removals after "lowest", up to which no
 * live target and no HTTP cache lacks a commit.  Call it before more is decoded.
 */
extern void mlc_extras_relay_before_decoding(XLogRecPtr lowest);

/*
 * Takes a message with tags of the transaction that is being decoded, whose secret has been checked.
 * Passes the removals to mlc_feed_take_event() before it returns.
 */
extern void mlc_extras_relay_tags(const char *message, Size len, TransactionId xid);

/* This transaction has purged a rule of read sets.  Adds an event that ends the stale values of memoized functions. */
extern void mlc_extras_relay_purged(void);

/* This transaction invalidates a pattern.  If that may match keys of read sets, adds the same event. */
extern void mlc_extras_relay_pattern(const char *glob);

/*
 * Lets read sets finish with the decoded commits, which must be visible and not sent yet.  Call it between
 * transactions.  It may wait for DDL to release its locks, and commit a message of its own.
 */
extern void mlc_extras_relay_before_sending(void);

/* What may be called applied: "end", or an earlier version while a purge of read sets is still to come. */
extern struct MlcVersion mlc_extras_relay_limit(struct MlcVersion end);

/* Forgets all read sets, since the relay retires and has emptied its servers. */
extern void mlc_extras_relay_retired(void);

/* ---- reads and recordings ---- */

/* Is the load of a cached query noting what this session reads?  A hit in a cache would hide a table from it. */
extern bool mlc_extras_is_recording(void);

/* Keeps the loads that are being recorded from being cached, since no table stands behind a free key. */
extern void mlc_extras_free_key_read(void);

/* What a caller passes to a load whose result it means to cache. */
typedef struct MlcFillIntent
{
	uint64		since;			/* a position among commits; 0: none is noted */
	bool		overtaken;		/* set by the load: a later one may be cached */
} MlcFillIntent;

/* Notes from when on commits may outdate a load.  Call it with the lease, and before the snapshot is taken. */
extern void mlc_extras_intend_fill(MlcFillIntent *intent);

/* The Oids of a document's tables that have no way back, in the current context.  NIL for any other rule. */
extern List *mlc_extras_recorded_tables(const struct MlcRule *rule);

/* Begins to note what a load reads of those tables, which must not be NIL. */
extern struct MlcRecording *mlc_extras_begin_recording(List *tables, const MlcFillIntent *intent);

/* Ends that.  True: the relay will remove the key when what was read changes.  False: it must not be cached. */
extern bool mlc_extras_end_recording(struct MlcRecording *recording, List *tables, const struct MlcRule *rule,
									 const char *key, uint32 keylen, MlcFillIntent *intent);

/* ---- the SELECT of get_row(), which shares the prepared queries of fetch() ---- */

/*
 * Prepares a SELECT for the current role unless this session has, locks its tables, and checks the rights as
 * a run would.  The parameters are texts.  mlc_extras_query_close() must follow, also after an error.
 */
extern struct MlcQuery *mlc_extras_query_open(const char *sql, int nparams, char **params);

/* Runs it with the active snapshot, never from a cache, and leaves up to "limit" rows in SPI_tuptable. */
extern void mlc_extras_query_execute(struct MlcQuery *query, char **params, long limit);

/* Lets the session drop its plan.  It cannot fail. */
extern void mlc_extras_query_close(struct MlcQuery *query);

/* ---- commits ---- */

/* Makes this transaction's commit invalidate all results that the database has cached in shared memory. */
extern void mlc_extras_invalidate_results(void);

/*
 * The transaction sets or invalidates a key, tag or pattern.  Makes its commit invalidate the results of
 * fetch() and query() that are cached without a relay, which no key names.  It may assign an xid.
 */
extern void mlc_extras_cache_written(void);

/* ---- findings and statistics ---- */

/* Is the result cache on in this database?  Reads only shared memory. */
extern bool mlc_extras_caches_statements(Oid dbid);

/* The result cache's MlcHealthFindings.  Reads only shared memory; the history may be NULL. */
extern List *mlc_extras_findings(Oid dbid, struct MlcHistory *history);

/* MlcHealthFindings for the settings of this session under which the result cache, if it is on, cannot work. */
extern List *mlc_extras_settings_findings(void);

/* Sets the result cache's four totals, and leaves the others alone.  Reads only shared memory. */
extern void mlc_extras_read_totals(Oid dbid, struct MlcTotals *totals);

/* Where a table has merge rules, asks this Redis about its buffer and reports what is wrong.  In a transaction. */
extern void mlc_extras_look_at_redis(struct MlcConn *conn, const struct MlcServer *server);

#endif							/* MLC_BASE_EXTRAS_H */
