/*-------------------------------------------------------------------------
 *
 * delivery/deliver/incomplete.c
 *	  Tells Redis and the refiller that replicated rows have been removed.
 *
 * Redis knows which rules have all their rows there (lua/refill.lua).  It is told
 * otherwise in the pipeline of the batch that removes them, so the news is as durable
 * as the batch.  The relay loads nothing itself; refill/ does.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/guc.h"
#include "base/list.h"
#include "delivery/decode/batch.h"
#include "delivery/deliver/incomplete.h"
#include "delivery/deliver/pipeline.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "redis/calls_state.h"

#define SLOW_RELOADS 1000		/* ms */

/* What a target was last told of the queue of reloads. */
typedef struct ReloadsTold
{
	char		nonce[MLC_NONCE_LEN + 1];
	bool		waiting;
	bool		knows;			/* that reloads wait, by its answer */
} ReloadsTold;

static ReloadsTold reloads_told[MLC_MAX_TARGETS];

static bool
replicates(const MlcRelayRule *rule)
{
	return rule->replicate && rule->template != NULL;
}

static bool
any_replicates(void)
{
	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
	{
		if (replicates(rule) && !rule->gone)
			return true;
	}
	return false;
}

void
mlc_incomplete_wake_refiller(void)
{
	if (!any_replicates())
		return;
	pg_atomic_fetch_add_u64(&mlc_relay->refills_asked, 1);
	mlc_segment_wake_launcher();
}

static bool
removes_rows(const MlcBatchEvent *event, const MlcRelayRule *rule)
{
	if (event->op == MLC_OP_PATTERN)
		return mlc_keytype_may_match(event->key, rule->template);
	return event->rule->template != NULL && mlc_keytype_overlap(event->rule->template, rule->template);
}

static bool
read_answer(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->type == MLC_REPLY_ERROR)
		return false;
	mlc_incomplete_wake_refiller();
	return true;
}

void
mlc_incomplete_queue(MlcTarget *target, List *events)
{
	List	   *told = NIL;

	foreach_ptr(MlcBatchEvent, event, events)
	{
		if (event->op != MLC_OP_TRUNCATE && event->op != MLC_OP_PATTERN)
			continue;
		foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
		{
			if (!replicates(rule) || !removes_rows(event, rule) || list_member_ptr(told, rule))
				continue;
			told = lappend(told, rule);
			mlc_pipeline_ask(target, mlc_call_incomplete(target->server->ns, psprintf("%d", rule->id)),
							 read_answer, NULL);
		}
	}
}

bool
mlc_incomplete_all(MlcTarget *target)
{
	return mlc_target_call(target, mlc_call_incomplete(target->server->ns, NULL)) != NULL;
}

static bool
read_reloading(MlcTarget *target, MlcReply *reply, void *arg)
{
	ReloadsTold *told = arg;

	if (reply->type == MLC_REPLY_ERROR)
		return false;
	told->knows = told->waiting;
	if (reply->integer == 1)
		mlc_incomplete_wake_refiller();
	return true;
}

/*
 * Until Redis knows that reloads wait, the slot keeps their commits, and a new relay queues them
 * by itself.  A refill is worth its scan only if the queue has not been empty for a while.
 */
static bool
reloads_are_slow(void)
{
	static uint64 emptied = PG_UINT64_MAX;
	static int64 since = 0;

	if (pg_atomic_read_u32(&mlc_relay->reloads) == 0)
		return false;
	if (emptied != pg_atomic_read_u64(&mlc_relay->reloaded))
	{
		emptied = pg_atomic_read_u64(&mlc_relay->reloaded);
		since = mlc_clock_ms();
	}
	return mlc_clock_ms() - since >= Min(mlc_redelivery_window / 10, SLOW_RELOADS);
}

void
mlc_incomplete_tell_reloads(MlcTarget *target, const char *nonce)
{
	ReloadsTold *told = &reloads_told[target->number];
	bool		waiting = reloads_are_slow();

	if (waiting == told->waiting && strcmp(told->nonce, nonce) == 0)
		return;
	strlcpy(told->nonce, nonce, sizeof(told->nonce));
	told->waiting = waiting;
	told->knows = false;
	if (any_replicates())
		mlc_pipeline_ask(target, mlc_call_reloading(target->server->ns, MyStartTimestamp, waiting),
						 read_reloading, told);
}

bool
mlc_incomplete_all_know_reloads(void)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (mlc_target_is_live(target) && !reloads_told[target->number].knows)
			return !any_replicates();
	}
	return true;
}
