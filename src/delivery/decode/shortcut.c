/*-------------------------------------------------------------------------
 *
 * delivery/decode/shortcut.c
 *	  Delivers plain commits without PostgreSQL's replay.
 *
 * A replay begins and aborts a transaction, so that the plugin can read catalogs.  For a
 * commit of a few rows that is most of the work.  A table is plain if its rules only remove
 * keys, and these can be rendered without catalogs.  A commit is plain if it has queued a few
 * rows of plain tables and nothing else.  We hand those to the plugin ourselves, and
 * PostgreSQL then forgets the transaction like one of another database.
 *
 * The events are those of a replay.  The sieve has seen each table with the catalogs that are
 * committed now, since any invalidation makes us forget it.  The rows were written under the
 * same catalogs, since a commit that changes any queues a snapshot in all open transactions.
 *
 * Without a transaction nothing may read a catalog.  So the sink neither polls nor sends
 * meanwhile, and a commit must be too small to be purged for its size.  If a row needs a purge
 * all the same, the commit is replayed.  Its first keys then come twice, and the batch keeps one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/hash.h"
#include "delivery/decode/large.h"
#include "delivery/decode/plugin.h"
#include "delivery/decode/reorder.h"
#include "delivery/decode/rulebook.h"
#include "delivery/decode/shortcut.h"
#include "model/spellings.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/rel.h"

#define MOST_KEYS 128			/* beside more, a replay costs little */
#define KEY_KB (2 * MLC_KEY_MAX_LEN / 1024) /* more than any takes in a batch */

typedef struct PlainTable
{
	MlcRelFile	file;			/* hash key */
	MlcRelationRules *rules;	/* owned by the cache of rules */
	TupleDesc	desc;
	int			most_keys;		/* that one change can give */
} PlainTable;

typedef struct PlainRow
{
	ReorderBufferChange *change;
	const PlainTable *table;
} PlainRow;

static MemoryContext context = NULL;
static HTAB *tables = NULL;

void
mlc_shortcut_forget(void)
{
	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "mlcache shortcut", ALLOCSET_SMALL_SIZES);
	MemoryContextReset(context);
	tables = mlc_hash_create(context, "mlcache plain tables", 16, sizeof(MlcRelFile), sizeof(PlainTable));
}

static bool
reads_no_catalog(Oid output_function)
{
	switch (output_function)
	{
		case F_BPCHAROUT:
		case F_DATE_OUT:
		case F_NUMERIC_OUT:
		case F_UUID_OUT:
			return true;
		default:
			return false;
	}
}

static bool
is_plain_binding(const MlcBinding *binding)
{
	const MlcRule *rule = binding->rule;

	if (rule->capture != MLC_CAPTURE_WAL || rule->action != MLC_OP_INVALIDATE || rule->tag != NULL || rule->document != 0)
		return false;
	if (binding->broken || binding->disguise)
		return false;
	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		if (binding->renderers[i] == MLC_TEXT_OUTPUT && !reads_no_catalog(binding->output[i].fn_oid))
			return false;
	}
	return true;
}

void
mlc_shortcut_learn(MlcRelFile file, Relation relation)
{
	PlainTable	table = {.file = file,.rules = mlc_rule_lookup(relation)};
	MemoryContext old;

	if (table.rules == NULL || hash_search(tables, &file, HASH_FIND, NULL) != NULL)
		return;
	for (int i = 0; i < table.rules->nbindings; i++)
	{
		const MlcBinding *binding = &table.rules->bindings[i];

		if (!is_plain_binding(binding))
			return;
		table.most_keys += 2 * mlc_key_variants(binding->rule->template) * mlc_spellings_most_ways(binding->rule->template);

		/* This reads catalogs when it first meets a rule. */
		(void) mlc_rulebook_enter(binding->rule);
	}
	old = MemoryContextSwitchTo(context);
	table.desc = CreateTupleDescCopyConstr(RelationGetDescr(relation));
	MemoryContextSwitchTo(old);
	*(PlainTable *) hash_search(tables, &file, HASH_ENTER, NULL) = table;
}

static bool
is_row(const ReorderBufferChange *change)
{
	return change->action == REORDER_BUFFER_CHANGE_INSERT || change->action == REORDER_BUFFER_CHANGE_UPDATE ||
		(change->action == REORDER_BUFFER_CHANGE_DELETE && !mlc_reorder_is_witness(change));
}

/* Returns how many rows the transaction has, or -1 if it is not plain. */
static int
collect_rows(ReorderBufferTXN *txn, PlainRow rows[MOST_KEYS])
{
	int			room = Min(MOST_KEYS, Min(mlc_large_limit(0), mlc_relay_work_mem / KEY_KB));
	int			count = 0;
	dlist_iter	iter;

	dlist_foreach(iter, &txn->changes)
	{
		ReorderBufferChange *change = dlist_container(ReorderBufferChange, node, iter.cur);
		const PlainTable *table = is_row(change) ? hash_search(tables, &MLC_CHANGE_FILE(change), HASH_FIND, NULL) : NULL;

		if (!is_row(change) && MLC_FAULT_SKIP("shortcut-rows-only"))
			continue;
		if (table == NULL || table->most_keys > room || mlc_large_lacks_rows(txn, table->file))
			return -1;
		room -= table->most_keys;
		rows[count++] = (PlainRow)
		{
			change, table
		};
	}
	return count;
}

/* Is all that a replay would do in the transaction's own list of changes? */
static bool
is_self_contained(const ReorderBufferTXN *txn, const xl_xact_parsed_commit *commit)
{
	/* PostgreSQL passes over one without a snapshot, at no cost. */
	if (txn->base_snapshot == NULL || rbtxn_is_serialized(txn))
		return false;
	if (rbtxn_has_catalog_changes(txn) || commit->nmsgs > 0)
		return false;
	return commit->nsubxacts == 0 || MLC_FAULT_SKIP("shortcut-subtransactions");
}

/* False if a row needs more than its keys. */
static bool
hand_over(LogicalDecodingContext *ctx, ReorderBufferTXN *txn, const PlainRow *rows, int count)
{
	ctx->callbacks.begin_cb(ctx, txn);
	for (int i = 0; i < count; i++)
	{
		if (!mlc_decode_plain_row(ctx, rows[i].table->rules, rows[i].table->desc, rows[i].change) &&
			!MLC_FAULT_SKIP("shortcut-purge"))
			return false;
	}
	ctx->callbacks.commit_cb(ctx, txn, txn->final_lsn);

	/* for pg_stat_replication_slots */
	ctx->reorder->totalTxns++;
	ctx->reorder->totalBytes += (int64) txn->total_size;
	return true;
}

bool
mlc_shortcut_deliver(LogicalDecodingContext *ctx, ReorderBufferTXN *txn)
{
	XLogReaderState *record = ctx->reader;
	xl_xact_parsed_commit commit;
	PlainRow	rows[MOST_KEYS];
	int			count;
	bool		delivered;

	ParseCommitRecord(XLogRecGetInfo(record), (xl_xact_commit *) XLogRecGetData(record), &commit);
	if (!is_self_contained(txn, &commit) || MLC_FAULT_SKIP("relay-shortcut"))
		return false;
	count = collect_rows(txn, rows);
	if (count < 0)
		return false;

	/* See DecodeCommit() in PostgreSQL. */
	txn->final_lsn = record->ReadRecPtr;
	txn->end_lsn = record->EndRecPtr;
	MLC_COMMIT_TIME(txn) = (commit.xinfo & XACT_XINFO_HAS_ORIGIN) != 0 ? commit.origin_timestamp : commit.xact_time;

	/* An error ends the relay, so nothing has to put this back then. */
	mlc_decode_lacks_catalogs = true;
	delivered = hand_over(ctx, txn, rows, count);
	mlc_decode_lacks_catalogs = false;
	return delivered;
}
