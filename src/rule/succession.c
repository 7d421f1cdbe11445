/*-------------------------------------------------------------------------
 *
 * rule/succession.c
 *	  Keys that pass from one rule to another.
 *
 * A reader's rights are checked against the rule that gives a key now, but Redis
 * keeps the entries of an earlier rule until the relay has purged them.  So a rule
 * that is new, or that inherits keys from one that is gone, reads rows until its
 * server has applied that commit.  So does a rule that DDL has purged.  Lines of L1
 * are left to read/former.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/atomic.h"
#include "base/commit.h"
#include "base/fault.h"
#include "rule/bound.h"
#include "rule/succession.h"
#include "utils/memutils.h"

/* Both are in TopTransactionContext. */
static List *departed = NIL;	/* key templates, as texts */
static List *heirs = NIL;		/* MlcRuleStat, each counted in "inheriting" */

void
mlc_succession_rule_gone(const MlcRule *rule)
{
	MemoryContext old;

	if (mlc_shared == NULL || rule->tag || mlc_rule_is_source(rule))
		return;
	old = MemoryContextSwitchTo(mlc_commit_context());
	departed = lappend(departed, pstrdup(rule->key));
	MemoryContextSwitchTo(old);
}

void
mlc_succession_rule_stored(const MlcRule *rule)
{
	MemoryContext old;

	if (rule->stat == NULL)
		return;
	old = MemoryContextSwitchTo(mlc_commit_context());
	heirs = lappend(heirs, rule->stat);
	pg_atomic_fetch_add_u32(&rule->stat->inheriting, 1);
	MemoryContextSwitchTo(old);
}

void
mlc_succession_before_commit(void)
{
	ListCell   *gone;
	ListCell   *lc;

	MLC_ASSERT_ANNOUNCED(departed != NIL);
	foreach(gone, departed)
	{
		MlcKeyError error;
		MlcTemplate *template = mlc_key_parse_any(lfirst(gone), &error);

		if (template == NULL)
			continue;
		foreach(lc, mlc_rule_near(lfirst(gone)))
		{
			MlcRule    *heir = lfirst(lc);

			if (!mlc_key_overlap(template, heir->template))
				continue;
			mlc_succession_rule_stored(heir);

			/* Its loader may have relied on the rule that is gone. */
			if (heir->loader)
				mlc_bound_close_gate(heir);
		}
	}
}

void
mlc_succession_end(bool committed)
{
	ListCell   *lc;

	MLC_ASSERT_ANNOUNCED(departed != NIL || heirs != NIL);
	foreach(lc, heirs)
	{
		MlcRuleStat *stat = lfirst(lc);

		if (committed)
			mlc_atomic_raise(&stat->inherited_at, XactLastCommitEnd);
		pg_atomic_fetch_sub_u32(&stat->inheriting, 1);
	}
	departed = heirs = NIL;
}

bool
mlc_succession_is_pending(const MlcRule *rule, Oid serverid)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	XLogRecPtr	since;
	bool		pending = false;
	bool		known = false;

	if (rule->stat == NULL || relay == NULL)
		return false;
	if (pg_atomic_read_u32(&rule->stat->inheriting) > 0)
		return true;
	pg_read_barrier();
	since = pg_atomic_read_u64(&rule->stat->inherited_at);
	if (likely(since <= pg_atomic_read_u64(&relay->passed_lsn)) || MLC_FAULT_SKIP("get-succession"))
		return false;
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		MlcTargetStat *target = &relay->targets[i];

		if (target->state == MLC_TARGET_UNUSED || target->serverid != serverid)
			continue;
		known = true;
		pending |= target->applied_lsn < since;
	}
	LWLockRelease(mlc_shared->lock);
	return pending || !known;
}
