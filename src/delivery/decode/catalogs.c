/*-------------------------------------------------------------------------
 *
 * delivery/decode/catalogs.c
 *	  Looking at the present from a process that decodes the past.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "delivery/decode/catalogs.h"
#include "rule/inval.h"
#include "rule/rule.h"
#include "rule/trust.h"
#include "utils/inval.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

static uint64 rule_changes = 0;
static MemoryContext caller_context;
static ResourceOwner caller_owner;

static uint64
count_changes(void)
{
	return mlc_rule_changes + mlc_trust_changes + mlc_inval_servers + mlc_inval_subscriptions;
}

/*
 * Decoding sees the catalogs as they were, everything else here as they are,
 * and both through the same caches: they are emptied whenever the view
 * changes.  Invalidation messages cannot do that, since a message of now has
 * its place in the past only where decoding meets it.
 */
void
mlc_catalogs_forget(void)
{
	uint64		rules = count_changes();

	InvalidateSystemCaches();

	/* that was us: nothing has changed */
	rule_changes += count_changes() - rules;
}

bool
mlc_catalogs_have_changed(void)
{
	bool		changed = count_changes() != rule_changes;

	rule_changes = count_changes();
	return changed;
}

void
mlc_catalogs_begin(void)
{
	caller_context = CurrentMemoryContext;
	caller_owner = CurrentResourceOwner;
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
}

void
mlc_catalogs_end(void)
{
	PopActiveSnapshot();
	CommitTransactionCommand();
	MemoryContextSwitchTo(caller_context);
	CurrentResourceOwner = caller_owner;
}

bool
mlc_catalogs_enter(void)
{
	if (IsTransactionState())
		return false;
	mlc_catalogs_forget();
	mlc_catalogs_begin();
	return true;
}

void
mlc_catalogs_leave(bool entered)
{
	if (!entered)
		return;
	mlc_catalogs_end();
	mlc_catalogs_forget();
}
