/*-------------------------------------------------------------------------
 *
 * deliver/incomplete.c
 *	  Tells Redis and the refiller that replicated rows have been removed.
 *
 * Redis knows which rules have all their rows there (lua/refill.lua).  It is told
 * otherwise in the pipeline of the batch that removes them, so the news is as durable
 * as the batch.  The relay loads nothing itself; refill/ does.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "decode/batch.h"
#include "deliver/incomplete.h"
#include "deliver/pipeline.h"
#include "model/keytype.h"
#include "redis/calls_state.h"

static bool
replicates(const MlcRelayRule *rule)
{
	return rule->replicate && rule->template != NULL;
}

void
mlc_incomplete_wake_refiller(void)
{
	foreach_ptr(MlcRelayRule, rule, mlc_rulebook_all())
	{
		if (!replicates(rule) || rule->gone)
			continue;
		pg_atomic_fetch_add_u64(&mlc_relay->refills_asked, 1);
		mlc_segment_wake_launcher();
		return;
	}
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
