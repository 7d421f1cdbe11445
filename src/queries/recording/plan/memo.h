/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/memo.h
 *	  What recordings have found out about a cached plan.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_MEMO_H
#define MLC_PLAN_MEMO_H

#include "postgres.h"

#include "base/guc.h"
#include "nodes/plannodes.h"

/* Findings that hold for every run of a plan, whatever the role, settings and parameters. */
typedef struct MlcMemo
{
	MemoryContext context;		/* the plan's */
	List	   *columns;		/* Bitmapsets by plan_node_id; NULL: not known */
	uint64		changes;		/* mlc_inval_changes of the fields below */
	uint64		tagged_in;		/* serial of a recording that has the tags of
								 * the plan's relations, or 0 */

	/* By range table position: the verdict has nothing to check there. */
	bool		plain_relations[FLEXIBLE_ARRAY_MEMBER];
} MlcMemo;

/* A fault point changes what is found out, so nothing is remembered under one. */
static inline bool
mlc_memo_is_off(void)
{
	return unlikely(mlc_fault_points && mlc_fault_points[0]);
}

/*
 * Returns the memo of a plan, which is freed with the plan.  Returns NULL if the plan is not in
 * the plan cache, or if memos are off.  If a catalog changes before a finding about relations is
 * stored, the next call drops the finding.
 */
extern MlcMemo *mlc_memo_of(PlannedStmt *stmt);

/* Returns the kept mlc_columns_read() of a scan, read-only, or NULL.  "memo" may be NULL. */
extern Bitmapset *mlc_memo_columns(const MlcMemo *memo, const Plan *scan);

/* Keeps a copy of a scan's columns for mlc_memo_columns().  Does nothing if "memo" is NULL. */
extern void mlc_memo_keep_columns(MlcMemo *memo, const Plan *scan, const Bitmapset *columns);

/*
 * Attaches "size" zeroed bytes under "key" to the memory context of a cached plan, and returns
 * them.  Returns NULL if that cannot be done, as for a context outside CacheMemoryContext.
 */
extern void *mlc_memo_attach(MemoryContext context, void *key, Size size);

/* Returns the bytes that mlc_memo_attach() has put under this key, or NULL. */
extern void *mlc_memo_attached(MemoryContext context, const void *key);

#endif							/* MLC_PLAN_MEMO_H */
