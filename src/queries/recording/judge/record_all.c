/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/record_all.c
 *	  Runs every statement under a recording, for test/pgsuite.
 *
 * This needs a test build, and a server that starts with the fault point
 * "record-on-request=skip".  Each transaction gets a recording with a trace, as
 * explain_reads() has.  Scans are tagged whether or not their table is watched.  At
 * its end a session logs how many tags there were.
 *
 * Locks: none of ours.
 *
 * Must not: register the recording, or change what a statement returns.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "miscadmin.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/scope.h"
#include "queries/recording/depend/trace.h"
#include "queries/recording/judge/record_all.h"
#include "queries/recording/judge/verdict.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

#ifdef MLC_TEST_BUILD

bool		mlc_record_all = false;

static MlcTrace *trace = NULL;	/* of this transaction */

/* The totals of this session, for log_counts(). */
static long recordings = 0;
static long value_tags = 0;
static long table_tags = 0;

static void
log_counts(int code, Datum arg)
{
	elog(LOG, "mlcache: %ld recordings named %ld values and %ld whole tables",
		 recordings, value_tags, table_tags);
}

void
mlc_record_all_init(void)
{
	mlc_record_all = MLC_FAULT_SKIP("record-on-request");
}

bool
mlc_record_all_begin(void)
{
	MlcUses		any = {.sees = MLC_SEES_ANY_TABLE};
	MemoryContext caller;

	if (MyBackendType != B_BACKEND || !IsTransactionState())
		return false;
	if (mlc_recording != NULL)
		return true;
	if (recordings++ == 0)
		on_proc_exit(log_counts, 0);
	caller = MemoryContextSwitchTo(mlc_commit_context());
	if (trace == NULL)
	{
		trace = mlc_trace_create("");
		mlc_trace = trace;
	}
	mlc_verdict_begin()->scope = mlc_scope_of_uses(&any);
	MemoryContextSwitchTo(caller);
	return true;
}

void
mlc_record_all_end(void)
{
	MemoryContext caller;

	MLC_ASSERT_ANNOUNCED(trace != NULL);
	if (trace == NULL)
		return;
	caller = MemoryContextSwitchTo(TopTransactionContext);
	foreach_ptr(MlcTraceLine, line, mlc_trace_lines(trace))
	{
		if (line->attnum > 0)
			value_tags++;
		else
			table_tags++;
	}
	MemoryContextSwitchTo(caller);
	trace = NULL;
	mlc_trace = NULL;
}

void
mlc_record_all_planning(Query *query)
{
	MemoryContext scratch;
	MemoryContext caller;

	Assert(mlc_record_all);

	if (!mlc_record_all_begin() || query->commandType != CMD_SELECT)
		return;
	scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache uses", ALLOCSET_DEFAULT_SIZES);
	caller = MemoryContextSwitchTo(scratch);
	(void) mlc_uses_of_query((Node *) query, namespace_search_path);
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

#endif							/* MLC_TEST_BUILD */
