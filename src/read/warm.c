/*-------------------------------------------------------------------------
 *
 * read/warm.c
 *	  Filling caches ahead: a relation's rows, or the keys that were hot.
 *
 * Nothing but reads: each batch of keys goes through mlc_get_ahead(), so it is
 * filled under leases, or not at all.  Rows are only read, so no writer waits.
 *
 * After a start a worker of each database waits until a server is armed, then
 * reads the keys that were hot before (l1/heat.c), hottest first.
 *
 * Locks: none are held across a batch, other than the relation's for reading.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/catalog.h"
#include "base/hash.h"
#include "base/process.h"
#include "base/redact.h"
#include "base/subxact.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "common/hashfn.h"
#include "executor/spi.h"
#include "l1/heat.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "read/get.h"
#include "read/load.h"
#include "read/warm.h"
#include "rule/disguise.h"
#include "rule/hint.h"
#include "rule/match.h"
#include "shm/delivery.h"
#include "shm/progress.h"
#include "shm/uncached.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/procsignal.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#define BATCH 100
#define LOOK_AGAIN 200			/* ms between two looks whether a server
								 * serves */
#define WAIT_AT_MOST 600		/* s for one that does */

/* ---- a relation ---- */

static char *
key_query(MlcRule *rule, const char *filter, int64 limit)
{
	StringInfoData query;

	initStringInfo(&query);
	appendStringInfoString(&query, "SELECT ");
	for (int i = 0; i < rule->template->ncolumns; i++)
		appendStringInfo(&query, "%sr.%s", i > 0 ? ", " : "",
						 quote_identifier(rule->template->columns[i]));
	appendStringInfoString(&query, " FROM ");
	mlc_load_table(rule, &query);
	if (filter)
		appendStringInfo(&query, " WHERE (%s\n)", filter);
	if (limit >= 0)
		appendStringInfo(&query, " LIMIT " INT64_FORMAT, limit);
	return query.data;
}

/* The keys of the rows that were fetched; returns how many there are. */
static int
render_keys(MlcRule *rule, MlcRead *reads)
{
	char	   *texts[MLC_KEY_MAX_COLUMNS];
	int			n = 0;
	MlcDisguise disguise;

	mlc_disguise_put_on(&disguise, rule->relid);
	for (uint64 row = 0; row < SPI_processed; row++)
	{
		StringInfoData key;

		for (int i = 0; i < rule->template->ncolumns; i++)
			texts[i] = SPI_getvalue(SPI_tuptable->vals[row],
									SPI_tuptable->tupdesc, i + 1);
		initStringInfo(&key);
		if (mlc_key_render(rule->template, (const char *const *) texts,
						   &key) != MLC_RENDER_OK)
			continue;

		/* several rows of one key often lie side by side */
		if (n > 0 && reads[n - 1].keylen == (uint32) key.len &&
			memcmp(reads[n - 1].key, key.data, key.len) == 0)
			continue;
		reads[n].key = key.data;
		reads[n].keylen = key.len;
		n++;
	}
	mlc_disguise_take_off(&disguise);
	return n;
}

/* How many were filled; *vain: all could have been, and none was. */
static int
count_filled(MlcRead *reads, int n, bool *vain)
{
	int			filled = 0;

	*vain = n > 0;
	for (int i = 0; i < n; i++)
	{
		filled += reads[i].source == MLC_FROM_LOAD;
		*vain &= reads[i].source == MLC_FROM_ROW && reads[i].own;
	}
	return filled;
}

typedef struct ReadBatch
{
	MlcRead    *reads;
	int			n;
} ReadBatch;

static void
get_ahead(void *arg)
{
	ReadBatch  *batch = arg;

	mlc_get_ahead(batch->reads, batch->n);
}

/* Fills the keys.  False: one has several rows, and none was filled. */
static bool
try_ahead(MlcRead *reads, int n)
{
	ReadBatch	batch = {reads, n};
	ErrorData  *error = mlc_subxact_try(get_ahead, &batch);

	if (error && error->sqlerrcode != ERRCODE_CARDINALITY_VIOLATION)
		ReThrowError(error);
	return error == NULL;
}

/* Looks a key up in, or enters it into, the set of those that are left out. */
static bool
search_left_out(HTAB *left_out, const MlcRead *read, HASHACTION action)
{
	uint64		hash = hash_bytes_extended((const unsigned char *) read->key,
										   read->keylen, 0);

	return hash_search(left_out, &hash, action, NULL) != NULL;
}

/*
 * Fills a batch, except for keys that several rows share.  Those are kept in
 * left_out, so that each is tried once and not once for each of its rows.
 * Returns how many reads remain in the array.
 */
static int
warm_batch(MlcRead *reads, int n, HTAB *left_out)
{
	int			wanted = 0;
	int			done = 0;

	for (int i = 0; i < n; i++)
		if (!search_left_out(left_out, &reads[i], HASH_FIND))
			reads[wanted++] = reads[i];
	if (wanted == 0 || try_ahead(reads, wanted))
		return wanted;
	for (int i = 0; i < wanted; i++)
	{
		if (search_left_out(left_out, &reads[i], HASH_FIND))
			continue;
		if (try_ahead(&reads[i], 1))
			reads[done++] = reads[i];
		else
			(void) search_left_out(left_out, &reads[i], HASH_ENTER);
	}
	return done;
}

/* Is the relay clearing the keys of a new rule, with all servers there to get done? */
static bool
is_clearing(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	bool		clearing = false;

	for (int i = 0; relay && i < MLC_MAX_TARGETS; i++)
	{
		MlcTargetStat *stat = &relay->targets[i];

		if (!stat->clearing || stat->state == MLC_TARGET_UNUSED)
			continue;
		if (stat->state != MLC_TARGET_ARMED)
			return false;
		clearing = true;
	}
	return clearing;
}

/* Fills a batch, and waits where a new rule takes no fills yet.  As count_filled(). */
static int
warm_patiently(const MlcRead *wanted, int n, HTAB *left_out, bool *vain)
{
	MlcRead    *reads = palloc(sizeof(MlcRead) * n);

	for (;;)
	{
		bool		was_clearing = is_clearing();
		int			filled;

		memcpy(reads, wanted, sizeof(MlcRead) * n);
		filled = count_filled(reads, warm_batch(reads, n, left_out), vain);
		if (!*vain || !(was_clearing || is_clearing()))
			return filled;
		while (is_clearing())
			mlc_process_nap(LOOK_AGAIN);
	}
}

/* Rows under a cursor, their keys read batch by batch. */
static int64
warm_rule(MlcRule *rule, const char *filter, int64 limit, bool *vain)
{
	MemoryContext batch = AllocSetContextCreate(CurrentMemoryContext,
												"mlcache warm",
												ALLOCSET_DEFAULT_SIZES);
	int64		filled = 0;
	SPIPlanPtr	plan;
	Portal		portal;
	MlcDisguise disguise;
	HTAB	   *left_out = mlc_hash_create(CurrentMemoryContext, "mlcache keys left out", BATCH, sizeof(uint64), sizeof(uint64));

	SPI_connect();
	plan = SPI_prepare(key_query(rule, filter, limit), 0, NULL);
	if (plan == NULL || !SPI_is_cursor_plan(plan))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("filter must be one expression")));

	/* The caller's snapshot would find a table empty that was reloaded since. */
	(void) find_all_inheritors(rule->relid, AccessShareLock, NULL);
	PushActiveSnapshot(GetLatestSnapshot());

	/* Planning runs code of the table's owner, and a filter is the caller's. */
	if (filter == NULL)
		mlc_disguise_put_on(&disguise, rule->relid);
	portal = SPI_cursor_open(NULL, plan, NULL, NULL, true);
	if (filter == NULL)
		mlc_disguise_take_off(&disguise);
	PopActiveSnapshot();
	*vain = false;
	while (!*vain)
	{
		MlcRead		reads[BATCH];
		MemoryContext old;
		int64		rows;
		int			n;

		CHECK_FOR_INTERRUPTS();
		SPI_cursor_fetch(portal, true, BATCH);
		rows = SPI_processed;
		if (rows == 0)
			break;
		old = MemoryContextSwitchTo(batch);
		n = render_keys(rule, reads);
		SPI_freetuptable(SPI_tuptable);
		filled += warm_patiently(reads, n, left_out, vain);
		MemoryContextSwitchTo(old);
		MemoryContextReset(batch);
		mlc_progress_add(rows);
	}
	SPI_cursor_close(portal);
	SPI_finish();
	MemoryContextDelete(batch);
	if (hash_get_num_entries(left_out) > 0)
		ereport(NOTICE,
				(errmsg("warm() left out %ld key(s) of cache rule '%s'",
						(long) hash_get_num_entries(left_out), rule->key),
				 errdetail("Several rows share each of these keys, but a rule without a loader caches only one row for a key."),
				 errhint("Give the rule a loader that aggregates the rows, for example with json_agg().")));
	hash_destroy(left_out);
	return filled;
}

/* What the planner believes; 0: it does not know. */
static int64
estimate_rows(Oid relid)
{
	Form_pg_class form = mlc_catalog_cached_form(RELOID, relid);

	return form && form->reltuples > 0 ? (int64) form->reltuples : 0;
}

int64
mlc_warm_relation(Oid relid, const char *filter, int64 limit)
{
	int64		filled = 0;
	int64		total = estimate_rows(relid);
	int			nrules = 0;
	bool		vain = false;
	ListCell   *lc;

	if (mlc_read_bypasses())
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("warm() cannot run in a transaction that has written or keeps a snapshot"),
				 errdetail("Such a transaction may see uncommitted or outdated rows, which must not be cached."),
				 errhint("Run it in a READ COMMITTED transaction of its own.")));
	LockRelationOid(relid, AccessShareLock);
	foreach(lc, mlc_rule_every())
	{
		MlcRule    *rule = lfirst(lc);

		if (rule->relid != relid || rule->tag || mlc_rule_is_indirect(rule))
			continue;
		nrules++;
		if (vain || !mlc_match_check(rule->id) || rule->template->verbatim)
			continue;
		mlc_progress_begin("warm", relid,
						   limit >= 0 && (total == 0 || limit < total) ? limit : total);
		filled += warm_rule(rule, filter, limit, &vain);
		mlc_progress_end();

		/* Only the server that reads use has been filled. */
		if (!vain && filter == NULL && limit < 0 && list_length(mlc_link_all(rule->nservers, rule->servers)) == 1)
			mlc_uncached_clear_unloaded(rule->template, GetCurrentStatementStartTimestamp());
	}
	if (nrules == 0)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("table \"%s\" has no cache rules", get_rel_name(relid)),
				 errhint("SELECT mlcache.attach(%s, key => 'prefix:{column}');",
						 mlc_hint_regclass(relid))));
	if (vain)
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("warm() stopped, because it could not store any key"),
				 errdetail("For a whole batch of keys, either Redis gave no permission to store them, or loading them took longer than mlcache.lease_timeout."),
				 errhint("SELECT * FROM mlcache.stat_servers;")));
	return filled;
}

/* ---- hot keys ---- */

static bool
wait_for_server(void)
{
	for (int i = 0; i < WAIT_AT_MOST * 1000 / LOOK_AGAIN; i++)
	{
		MlcRelayShared *relay = mlc_segment_relay(MyDatabaseId, false);

		/*
		 * A server that has stayed armed gives no leases until the relay has
		 * caught up.  Another one that is away is not waited for.
		 */
		if ((mlc_delivery_states(relay, MLC_ALL_SERVERS) & MLC_IN_STATE(MLC_TARGET_ARMED)) &&
			(mlc_delivery_is_vouched(MLC_ALL_SERVERS) || pg_atomic_read_u64(&relay->away_since) != 0))
			return true;
		mlc_process_nap(LOOK_AGAIN);
	}
	return false;
}

typedef struct HotBatch
{
	MlcHotKey  *keys;
	int			from;
	int			to;
	int			filled;			/* in all batches so far */
} HotBatch;

/* One batch; keys whose rule is gone are left out. */
static void
warm_keys(void *arg)
{
	HotBatch   *hot = arg;
	MlcHotKey  *keys = hot->keys;
	MlcRead		reads[BATCH];
	int			nreads = 0;
	int			filled;
	bool		vain;

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	for (int i = hot->from; i < hot->to; i++)
	{
		if (mlc_match_key(keys[i].key, keys[i].keylen) == NULL)
			continue;
		reads[nreads].key = keys[i].key;
		reads[nreads].keylen = keys[i].keylen;
		nreads++;
	}
	mlc_get_ahead(reads, nreads);
	filled = count_filled(reads, nreads, &vain);
	PopActiveSnapshot();
	CommitTransactionCommand();
	hot->filled += filled;
}

/* The same; a key that fails to load costs itself and a line in the log. */
static ErrorData *
try_keys(void *arg, int from, int to)
{
	HotBatch   *hot = arg;
	ErrorData  *error;

	hot->from = from;
	hot->to = to;
	error = mlc_subxact_try_outside(warm_keys, hot);
	if (error && to - from == 1)
		ereport(LOG,
				(errcode(error->sqlerrcode),
				 errmsg("mlcache: a hot key could not be loaded: %s", mlc_redact_message(error))));
	return error;
}

void
mlc_warm_main(Datum arg)
{
	MemoryContext context;
	HotBatch	hot = {0};
	int			n;

	mlc_process_connect(DatumGetObjectId(arg));
	context = AllocSetContextCreate(TopMemoryContext, "mlcache warmer",
									ALLOCSET_DEFAULT_SIZES);
	MemoryContextSwitchTo(context);

	/* as they were before anybody reads anew */
	n = mlc_heat_top(MyDatabaseId, INT_MAX, &hot.keys);
	if (n == 0 || !wait_for_server())
		return;
	for (int at = 0; at < n; at += BATCH)
	{
		CHECK_FOR_INTERRUPTS();
		mlc_subxact_bisect(try_keys, &hot, at, Min(at + BATCH, n));
	}
	ereport(LOG,
			(errmsg("mlcache: of %d keys that were hot before the restart, %d have been loaded into the cache",
					n, hot.filled)));
}
