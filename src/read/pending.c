/*-------------------------------------------------------------------------
 *
 * read/pending.c
 *	  Changes that are not in their tables yet, for reads from SQL.
 *
 * A change moves from Redis to the queue or the table, and from there to the caches.
 * A read looks in the same order, so it cannot miss one.  It may meet one twice; the
 * writer's number in the row's own snapshot tells which batches to leave out.
 *
 * The caches hold committed rows only, and serve a key while nothing is on its way.
 *
 * Locks: none.  Must not: throw for trouble with Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/fault.h"
#include "mb/pg_wchar.h"
#include "writeback/merge/ledger.h"
#include "writeback/merge/overlay.h"
#include "read/pending.h"
#include "recording/depend/recording.h"
#include "redis/calls_buffer.h"
#include "redis/cluster.h"
#include "rule/disabled.h"
#include "rule/match.h"
#include "session/standing.h"

#define KEYS_A_CALL 100

static MlcMergeTable *
table_of(const char *key, uint32 keylen)
{
	MlcMergeTable *table = key ? mlc_merge_table_of_key(key, keylen) : NULL;
	MlcRule    *rule = table ? mlc_match_key(key, keylen) : NULL;

	/* A standby gives of a strong rule only what Redis vouches for. */
	if (rule == NULL || rule->id != table->rule->id ||
		(rule->consistency == MLC_STRONG && RecoveryInProgress()))
		return NULL;
	return table;
}

/* A connection from earlier may have been lost unnoticed, and gets a second try. */
static MlcReply *
call(MlcLink *link, MlcArgs *keys)
{
	for (int tries = mlc_link_is_used(link) ? 2 : 1; tries > 0; tries--)
	{
		MlcReply   *reply;

		if (!mlc_standing_open(link))
			return NULL;
		reply = mlc_call_ask(link->conn, mlc_call_pending(keys, link->ns));
		if (reply)
			return reply;
	}
	mlc_link_fail(link);
	return NULL;
}

static MlcReply *
call_server(MlcLink *server, MlcArgs *keys)
{
	MlcReply   *reply = NULL;

	for (int tries = 0; tries < 2; tries++)
	{
		MlcLink    *link = mlc_link_node(server, keys->argv[0], keys->argvlen[0]);

		reply = link ? call(link, keys) : NULL;
		if (reply == NULL || !mlc_cluster_has_moved(reply))
			break;
		mlc_link_moved(link);
	}
	return reply;
}

static void
ask_server(MlcLink *server, MlcPending *pending, int n)
{
	MlcArgs    *keys = mlc_call_args(NULL, 0);
	MlcReply   *reply;
	ListCell   *lc;

	for (int i = 0; i < n; i++)
		mlc_command_add(keys, pending[i].key, pending[i].keylen);
	reply = call_server(server, keys);
	foreach(lc, reply ? mlc_call_read_pending(reply) : NIL)
	{
		MlcPendingOperand *operand = lfirst(lc);

		if (operand->key < 0 || operand->key >= n)
			continue;
		pending[operand->key].any = true;
		if (operand->batch > 0 && pg_verifymbstr(operand->value->str, operand->value->len, true))
			pending[operand->key].operands = lappend(pending[operand->key].operands, operand);
	}
}

/* Asks for n keys of one table.  A snapshot that is kept is too old for the answer. */
static void
ask_servers(MlcPending *pending, int n)
{
	MlcRule    *rule = pending->table->rule;
	ListCell   *lc;

	if (IsolationUsesXactSnapshot() || mlc_disabled_refresh() || mlc_disabled_rule(rule->id))
		return;
	foreach(lc, mlc_link_all(rule->nservers, rule->servers))
	{
		MlcLink    *server = lfirst(lc);
		int			most = mlc_link_is_cluster(server) ? 1 : KEYS_A_CALL;

		for (int i = 0; i < n; i += most)
			ask_server(server, &pending[i], Min(most, n - i));
	}
}

void
mlc_pending_ask(MlcPending *pending, int n)
{
	int			first = 0;

	for (int i = 0; i < n; i++)
	{
		pending[i].table = table_of(pending[i].key, pending[i].keylen);
		pending[i].operands = NIL;
		pending[i].any = false;
	}
	for (int i = 1; i <= n; i++)
	{
		if (i < n && pending[i].table == pending[first].table)
			continue;
		if (pending[first].table)
			ask_servers(&pending[first], i - first);
		first = i;
	}
	MLC_FAULT("get-after-pending");
	for (int i = 0; i < n; i++)
		if (pending[i].table)
			pending[i].any |= mlc_overlay_is_queued(pending[i].key, pending[i].keylen) ||
				IsolationUsesXactSnapshot();
}

text *
mlc_pending_show(const MlcPending *pending, text * row)
{
	const char *key = pnstrdup(pending->key, pending->keylen);
	List	   *changes = NIL;
	const char *writer = NULL;
	int64		applied = 0;
	ListCell   *lc;

	if (mlc_recording)
		mlc_recording_refuse(MLC_WHY_PENDING_MERGE);
	foreach(lc, pending->operands)
	{
		MlcPendingOperand *operand = lfirst(lc);
		MlcChange  *change;

		if (operand->writer != writer && !MLC_FAULT_SKIP("get-batch-number"))
			applied = mlc_ledger_applied(operand->writer);
		writer = operand->writer;
		if (operand->batch <= applied)
			continue;
		change = mlc_change_make(key);
		change->since = operand->stamp;
		changes = lappend(changes, change);
		mlc_change_add(change, operand->column->str, operand->value->str, operand->stamp)->remote = true;
	}
	return mlc_overlay(pending->table, pending->key, pending->keylen, row, changes, true);
}
