/*-------------------------------------------------------------------------
 *
 * extras.c
 *	  Hands the calls of base/extras.h on to queries/ and writeback/.
 *
 * Must not: keep state, or do work that belongs to an extra.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/extras.h"
#include "ddl/unique.h"
#include "delivery/relay/feed.h"
#include "queries/audit/serving.h"
#include "queries/read/query.h"
#include "queries/read/readset.h"
#include "queries/read/stamped.h"
#include "queries/recording/depend/recording.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/shared/watched.h"
#include "queries/watch/readsets.h"
#include "queries/watch/watch.h"
#include "queries/watch/watch_ddl.h"
#include "writeback/buffer/report.h"
#include "writeback/ddl/declare.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/write.h"
#include "writeback/read/pending.h"
#include "writeback/site/definition.h"

#define FLUSH_PATIENCE 3000		/* ms that detach() waits for a stuck writer */

/* ---- rules that merge ---- */

bool
mlc_extras_rule_merges(int32 rule)
{
	return mlc_merge_table_of_rule(rule) != NULL;
}

void
mlc_extras_check_merge(MlcRule *rule, Jsonb *merge)
{
	mlc_declare_check(rule, merge);
}

void
mlc_extras_attach_merge(MlcRule *rule, Jsonb *merge)
{
	mlc_declare_merge(rule, merge);
	if (!mlc_unique_is_kept(rule))
		mlc_declare_refuse_key(rule);
}

MlcMergeTable *
mlc_extras_merges_of(Oid relid)
{
	return mlc_merge_table_of_relation(relid);
}

MlcRule *
mlc_extras_merges_rule(const MlcMergeTable *merges)
{
	return merges->rule;
}

void
mlc_extras_merges_close(const MlcMergeTable *merges)
{
	mlc_write_close(merges);
	(void) mlc_flush_await(FLUSH_PATIENCE);
}

void
mlc_extras_merges_flush(const MlcMergeTable *merges)
{
	mlc_write_flush(merges);
}

void
mlc_extras_merges_forget(const MlcMergeTable *merges)
{
	mlc_declare_forget(merges->rule->id, merges->rule->relid, NULL);
}

char *
mlc_extras_replaced_merge_column(const MlcRule *rule)
{
	return mlc_definition_replaced_column(rule);
}

int
mlc_extras_count_flushers(void)
{
	return mlc_flush_count();
}

/* ---- reads of rows with merged changes on their way ---- */

bool
mlc_extras_any_merges(void)
{
	return mlc_merge_tables() != NIL;
}

void
mlc_extras_pending_ask(MlcPending *pending, int n)
{
	mlc_pending_ask(pending, n);
}

text *
mlc_extras_pending_show(const MlcPending *pending, text * row)
{
	return mlc_pending_show(pending, row);
}

/* ---- watched tables ---- */

bool
mlc_extras_any_watched(void)
{
	return mlc_watched_any();
}

Oid
mlc_extras_watch_function(void)
{
	return mlc_watched_function();
}

bool
mlc_extras_has_watch_trigger(Relation relation)
{
	return mlc_watched_trigger(relation) != NULL;
}

void
mlc_extras_drop_watch_triggers(Oid relid)
{
	(void) mlc_watch_drop_own(relid);
}

void
mlc_extras_fit_watch(Oid relid)
{
	mlc_watch_fit(relid);
}

void
mlc_extras_unseen_ddl(Oid relid)
{
	mlc_watch_ddl_unseen(relid);
}

/* ---- the relay ---- */

void
mlc_extras_relay_loaded(bool any_watched)
{
	mlc_readsets_load(any_watched);
}

void
mlc_extras_relay_new_slot(void)
{
	mlc_readsets_new_slot();
}

void
mlc_extras_relay_rewound(void)
{
	mlc_readsets_rewound();
}

void
mlc_extras_relay_before_decoding(XLogRecPtr lowest)
{
	mlc_readsets_catch_up(lowest);
}

void
mlc_extras_relay_tags(const char *message, Size len, TransactionId xid)
{
	mlc_readsets_hear(message, len, xid, mlc_feed_take_event);
}

void
mlc_extras_relay_pattern(const char *glob)
{
	mlc_readsets_hear_pattern(glob);
}

void
mlc_extras_relay_purged(void)
{
	mlc_readsets_end_epoch();
}

void
mlc_extras_relay_before_sending(void)
{
	mlc_readsets_advance();
}

MlcVersion
mlc_extras_relay_limit(MlcVersion end)
{
	return mlc_readsets_limit(end);
}

void
mlc_extras_relay_retired(void)
{
	mlc_readsets_retire();
}

/* ---- reads and recordings ---- */

bool
mlc_extras_is_recording(void)
{
	return mlc_recording != NULL;
}

void
mlc_extras_free_key_read(void)
{
	mlc_recording_refuse(MLC_WHY_FREE_KEY);
}

void
mlc_extras_intend_fill(MlcFillIntent *intent)
{
	mlc_readset_intend(intent);
}

List *
mlc_extras_recorded_tables(const MlcRule *rule)
{
	return mlc_readset_tables(rule);
}

MlcRecording *
mlc_extras_begin_recording(List *tables, const MlcFillIntent *intent)
{
	return mlc_readset_begin(tables, intent);
}

bool
mlc_extras_end_recording(MlcRecording *recording, List *tables, const MlcRule *rule,
						 const char *key, uint32 keylen, MlcFillIntent *intent)
{
	return mlc_readset_end(recording, tables, rule, key, keylen, intent);
}

/* ---- the SELECT of get_row() ---- */

MlcQuery *
mlc_extras_query_open(const char *sql, int nparams, char **params)
{
	return mlc_query_open(sql, nparams, params);
}

void
mlc_extras_query_execute(MlcQuery *query, char **params, long limit)
{
	mlc_query_execute(query, params, limit);
}

void
mlc_extras_query_close(MlcQuery *query)
{
	mlc_query_close(query);
}

/* ---- commits ---- */

void
mlc_extras_invalidate_results(void)
{
	mlc_writes_everything();
}

void
mlc_extras_cache_written(void)
{
	mlc_stamped_invalidate();
}

/* ---- findings and statistics ---- */

bool
mlc_extras_caches_statements(Oid dbid)
{
	return list_member_oid(mlc_mode_databases(), dbid);
}

List *
mlc_extras_findings(Oid dbid, MlcHistory *history)
{
	return mlc_serving_findings(dbid, history);
}

List *
mlc_extras_settings_findings(void)
{
	return mlc_serving_settings();
}

void
mlc_extras_read_totals(Oid dbid, MlcTotals *totals)
{
	mlc_serving_totals(dbid, totals);
}

void
mlc_extras_look_at_redis(MlcConn *conn, const MlcServer *server)
{
	mlc_buffer_look(conn, server);
}
