/*-------------------------------------------------------------------------
 *
 * audit/health/totals.c
 *	  Turns the counters of a database into samples for its history.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/consistency.h"
#include "audit/health/totals.h"
#include "base/extras.h"
#include "l1/l1.h"
#include "rule/rule.h"

void
mlc_totals_read(Oid dbid, MlcTotals *totals)
{
	uint32		n = pg_atomic_read_u32(&mlc_shared->nrule_stats);
	MlcL1Stat	l1;

	memset(totals, 0, sizeof(*totals));
	mlc_extras_read_totals(dbid, totals);
	for (uint32 i = 0; i < n; i++)
	{
		MlcRuleStat *stat = &mlc_shared->rule_stats[i];

		if (stat->dbid != dbid)
			continue;
		if (stat->rule != MLC_RULE_FETCHED)
			totals->events += pg_atomic_read_u64(&stat->events);
		if (stat->rule == MLC_RULE_FREE)
			continue;			/* that nothing is there is an answer */
		totals->hits += pg_atomic_read_u64(&stat->counters[MLC_RULE_HITS_L1]) +
			pg_atomic_read_u64(&stat->counters[MLC_RULE_HITS_L2]);
		totals->misses += pg_atomic_read_u64(&stat->counters[MLC_RULE_MISSES]);
	}
	mlc_l1_stat(&l1);
	totals->evictions = l1.evictions;
	mlc_consistency_totals(dbid, &totals->checked, &totals->violations);
}

/* What has come since; after reset_stats() there is less than before. */
static uint32
since(uint64 now, uint64 before)
{
	return (uint32) Min(now >= before ? now - before : now, PG_UINT32_MAX);
}

/* The sums of shapes also fall a little while one is being evicted. */
static uint64
growth(uint64 now, uint64 before)
{
	return now - Min(before, now);
}

void
mlc_totals_advance(Oid dbid, MlcTotals *before, MlcSample *sample)
{
	MlcTotals	now;

	mlc_totals_read(dbid, &now);
	sample->hits = since(now.hits, before->hits);
	sample->misses = since(now.misses, before->misses);
	sample->events = since(now.events, before->events);
	sample->evictions = since(now.evictions, before->evictions);
	sample->checked = since(now.checked, before->checked);
	sample->violations = since(now.violations, before->violations);
	sample->result_hits = (uint32) growth(now.result_hits, before->result_hits);
	sample->result_misses = (uint32) growth(now.result_misses, before->result_misses);
	sample->saved_ms = (float) growth(now.saved_ns, before->saved_ns) / 1e6F;
	sample->spent_ms = (float) growth(now.spent_ns, before->spent_ns) / 1e6F;
	*before = now;
}
