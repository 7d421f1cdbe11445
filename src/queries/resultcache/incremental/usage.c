/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/usage.c
 *	  Charges the work of attempts to the client's statement.
 *
 * pg_stat_statements and its kin measure a statement while its executor runs, and an attempt
 * has ended by then.  So its time and its blocks are kept here, and added to that
 * measurement.  The statement still counts as one call, with its own rows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "executor/instrument.h"
#include "queries/resultcache/incremental/usage.h"
#include "tcop/pquery.h"

typedef struct AttemptUsage
{
	instr_time	time;
	BufferUsage blocks;
	WalUsage	wal;
} AttemptUsage;

bool		mlc_usage_is_due = false;

static const AttemptUsage nothing;
static AttemptUsage began;
static AttemptUsage due;

void
mlc_usage_begin(void)
{
	if (!mlc_usage_is_due)
		due = nothing;
	mlc_usage_is_due = false;
	MLC_USAGE_NOW(began.time);
	began.blocks = pgBufferUsage;
	began.wal = pgWalUsage;
}

void
mlc_usage_end(void)
{
	instr_time	now;

	MLC_USAGE_NOW(now);
	INSTR_TIME_ACCUM_DIFF(due.time, now, began.time);
	BufferUsageAccumDiff(&due.blocks, &pgBufferUsage, &began.blocks);
	WalUsageAccumDiff(&due.wal, &pgWalUsage, &began.wal);
	mlc_usage_is_due = true;

	/* Whoever measures the planner must not count the blocks a second time. */
	pgBufferUsage = began.blocks;
}

void
mlc_usage_charge(QueryDesc *query)
{
	Instrumentation *usage = MLC_QUERY_USAGE(query);

	/* The planner may run the statements of functions first. */
	if (ActivePortal == NULL || ActivePortal->queryDesc != query)
		return;
	mlc_usage_is_due = false;
	if (usage == NULL)
		return;
	INSTR_TIME_ADD(MLC_USAGE_TIME(usage), due.time);
	BufferUsageAccumDiff(&usage->bufusage, &due.blocks, &nothing.blocks);
	WalUsageAccumDiff(&usage->walusage, &due.wal, &nothing.wal);
}
