/*-------------------------------------------------------------------------
 *
 * record/plan.c
 *	  Turns what the executor reads under a recording into tags.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/list.h"
#include "executor/executor.h"
#include "record/plan.h"
#include "record/recording.h"
#include "rule/watched.h"
#include "utils/rel.h"

static ExecutorStart_hook_type prev_executor_start = NULL;

static void
read_relation(Oid relid)
{
	Relation	relation = relation_open(relid, AccessShareLock);
	const MlcWatched *table = mlc_watched(relation);

	mlc_recording_add(table->relation, MLC_COLUMNS_ALL);
	mlc_recording_add(mlc_readtag_rows(table->relation), MLC_COLUMNS_ALL);
	relation_close(relation, NoLock);
}

static void
executor_start(QueryDesc *query, int flags)
{
	prev_executor_start(query, flags);
	foreach_ptr(RangeTblEntry, entry, mlc_recording ? query->plannedstmt->rtable : NIL)
	{
		if (OidIsValid(entry->relid))
			read_relation(entry->relid);
	}
}

void
mlc_record_plan_init(void)
{
	prev_executor_start = ExecutorStart_hook ? ExecutorStart_hook : standard_ExecutorStart;
	ExecutorStart_hook = executor_start;
}
