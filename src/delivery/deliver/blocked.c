/*-------------------------------------------------------------------------
 *
 * delivery/deliver/blocked.c
 *	  Tells each Redis the keys that programs must not read from it.
 *
 * Sessions know when caching is disabled or a subscription has stopped, but programs that
 * read Redis do not.  So Redis answers them as if it were disarmed (mlc_block in lua/keys.lua).
 * It stays armed in all else, since locks, write-back and refills need that.
 *
 * Of single rules that are disabled, only the strong ones are blocked.  Their commits leave no
 * marks any more, while the other rules lose no guarantee.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "delivery/decode/catalogs.h"
#include "delivery/deliver/blocked.h"
#include "delivery/deliver/frontier.h"
#include "redis/calls_state.h"
#include "rule/disabled.h"
#include "rule/subscription.h"
#include "utils/memutils.h"

static bool all_disabled = false;
static List *rules = NIL;		/* the texts of their ids, in TopMemoryContext */
static uint64 rules_hash = 0;
static uint64 told[MLC_MAX_TARGETS];	/* a hash of each target's last call */

void
mlc_blocked_load(void)
{
	all_disabled = mlc_disabled_refresh();
	list_free_deep(rules);
	rules = NIL;
	rules_hash = 0;
	foreach_ptr(MlcRule, rule, mlc_disabled_strong_rules())
	{
		MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

		rules = lappend(rules, psprintf("%d", rule->id));
		rules_hash += hash_bytes_uint32_extended(rule->id, 0);
		MemoryContextSwitchTo(old);
	}
}

bool
mlc_blocked_tell(MlcTarget *target)
{
	const char *nonce = target->frontier->nonce;
	bool		all = all_disabled || mlc_subscription_stopped() != 0;
	uint64		hash = hash_bytes_extended((const unsigned char *) nonce, (int) strlen(nonce), rules_hash + all);

	if (hash == told[target->number] || MLC_FAULT_SKIP("relay-block"))
		return true;
	if (mlc_target_call(target, mlc_call_block(target->server->ns, nonce, all, rules)) == NULL)
		return false;
	told[target->number] = hash;
	return true;
}

bool
mlc_blocked_refresh(MlcTarget *target)
{
	bool		entered = mlc_catalogs_enter();

	mlc_blocked_load();
	mlc_catalogs_leave(entered);
	return mlc_blocked_tell(target);
}
