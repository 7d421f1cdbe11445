/*-------------------------------------------------------------------------
 *
 * writeback/read/pending.c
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
#include "base/list.h"
#include "mb/pg_wchar.h"
#include "queries/recording/depend/recording.h"
#include "writeback/merge/ledger.h"
#include "writeback/merge/overlay.h"
#include "redis/calls_across.h"
#include "redis/calls_buffer.h"
#include "rule/disabled.h"
#include "rule/match.h"
#include "session/standing.h"
#include "writeback/read/pending.h"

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
	bool		across = mlc_link_is_cluster(link) && keys->argc > 1;

	for (int tries = mlc_link_is_used(link) ? 2 : 1; tries > 0; tries--)
	{
		MlcReply   *reply;

		if (!mlc_standing_open(link))
			return NULL;
		reply = mlc_call_ask(link->conn, (across ? mlc_call_pending_across : mlc_call_pending) (keys, link->ns));
		if (reply)
			return reply;
	}
	mlc_link_fail(link);
	return NULL;
}

/* Asks one Redis for these of MlcPending.  Returns its reply, or NULL. */
static MlcReply *
ask_link(MlcLink *link, List *share)
{
	MlcArgs    *keys = mlc_call_args(NULL, 0);
	MlcReply   *reply;

	foreach_ptr(MlcPending, pending, share)
		mlc_command_add(keys, pending->key, pending->keylen);
	reply = link ? call(link, keys) : NULL;
	foreach_ptr(MlcPendingOperand, operand, reply ? mlc_call_read_pending(reply) : NIL)
	{
		MlcPending *pending;

		if (operand->key < 0 || operand->key >= list_length(share))
			continue;
		pending = list_nth(share, (int) operand->key);
		pending->any = true;
		if (operand->batch > 0 && pg_verifymbstr(operand->value->str, operand->value->len, true))
			pending->operands = lappend(pending->operands, operand);
	}
	return reply;
}

/* A call for one key is redirected, so it finds a key of a cluster that has moved. */
static void
ask_alone(MlcLink *server, MlcPending *pending)
{
	for (int tries = 0; tries < 2; tries++)
	{
		MlcLink    *link = mlc_link_node(server, pending->key, pending->keylen);
		MlcReply   *reply = ask_link(link, list_make1(pending));

		if (reply == NULL || !mlc_cluster_has_moved(reply))
			break;
		mlc_link_moved(link);
	}
}

/* Asks each master of a cluster once, and any other server once, for at most KEYS_A_CALL keys. */
static void
ask_server(MlcLink *server, MlcPending *pending, int n)
{
	MlcLink    *links[KEYS_A_CALL];

	for (int i = 0; i < n; i++)
		links[i] = mlc_link_node(server, pending[i].key, pending[i].keylen);
	for (int first = 0; first < n; first++)
	{
		MlcLink    *link = links[first];
		List	   *share = NIL;
		MlcReply   *reply;

		for (int i = first; i < n && link; i++)
		{
			if (links[i] != link)
				continue;
			share = lappend(share, &pending[i]);
			links[i] = NULL;
		}
		if (share == NIL)
			continue;
		reply = ask_link(link, share);
		if (!mlc_link_is_cluster(link) || (reply && reply->type != MLC_REPLY_ERROR))
			continue;
		foreach_ptr(MlcPending, one, share)
			ask_alone(server, one);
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
		for (int i = 0; i < n; i += KEYS_A_CALL)
			ask_server(lfirst(lc), &pending[i], Min(KEYS_A_CALL, n - i));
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
	return mlc_overlay(pending->table, pending->key, pending->keylen, row, changes);
}
