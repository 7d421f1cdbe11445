/*-------------------------------------------------------------------------
 *
 * delivery/decode/cost.c
 *	  Is a transaction past the default purge threshold still cheaper to deliver?
 *
 * Delivery costs by the changed row, and later commits wait for it.  A purge holds nobody up,
 * but it scans all keys in Redis and loses the entries of unchanged rows.  So a transaction is
 * delivered while that is less work, up to what the relay gets through in about half a second.
 * Either way is safe.  test/bench/threshold.py measures both.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/guc.h"
#include "delivery/decode/cost.h"

#define MOST_REMOVALS 250000
#define MOST_VALUES 60000

/* What a purge may cost for each key in Redis, which it scans, and perhaps judges in Lua. */
#define REMOVALS_A_KEY 10
#define UPDATES_A_KEY 2

int64		(*mlc_cost_count_keys) (void) = NULL;

MlcCostKind
mlc_cost_kind(const MlcRule *rule)
{
	if (rule->tag != NULL || mlc_rule_is_source(rule))
		return MLC_COST_UNKNOWN;
	switch (rule->action)
	{
		case MLC_OP_INVALIDATE:
			return MLC_COST_REMOVAL;
		case MLC_OP_REPLICATE:
			return MLC_COST_REPLICA;
		case MLC_OP_UPDATE:
			return MLC_COST_UPDATE;
		default:
			return MLC_COST_UNKNOWN;
	}
}

/* How many changes are worth delivering, if all are of this kind. */
static int64
capacity(MlcCostKind kind, int64 keyspace)
{
	switch (kind)
	{
		case MLC_COST_REMOVAL:
			return Max(mlc_purge_threshold, Min(keyspace * REMOVALS_A_KEY, MOST_REMOVALS));
		case MLC_COST_REPLICA:
			/* A purge would load these rows again, and all others too. */
			return MOST_VALUES;
		case MLC_COST_UPDATE:
			/* These count twice toward the threshold. */
			return Max(mlc_purge_threshold / 2, Min(keyspace * UPDATES_A_KEY, MOST_VALUES));
		default:
			return mlc_purge_threshold;
	}
}

bool
mlc_cost_favors_delivery(MlcCost *cost)
{
	double		used = 0;

	Assert(mlc_cost_count_keys != NULL);
	if (!cost->weighed)
	{
		cost->weighed = true;
		cost->by_threshold = !mlc_guc_is_default("mlcache.purge_threshold");
		if (!cost->by_threshold)
			cost->keyspace = mlc_cost_count_keys();
	}
	if (cost->by_threshold)
		return false;
	for (int kind = 0; kind <= MLC_COST_UNKNOWN; kind++)
		used += (double) cost->changes[kind] / (double) capacity(kind, cost->keyspace);
	return used <= 1;
}
