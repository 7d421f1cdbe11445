/*-------------------------------------------------------------------------
 *
 * plan/memo.h
 *	  What recordings have found out about a cached plan.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_MEMO_H
#define MLC_PLAN_MEMO_H

#include "postgres.h"

#include "base/guc.h"
#include "nodes/plannodes.h"

/* It holds nothing that depends on the role, a setting or a parameter. */
typedef struct MlcMemo
{
	MemoryContext context;
	List	   *columns;		/* Bitmapsets by plan_node_id; NULL: not known */
	uint64		changes;		/* mlc_inval_changes of what follows */
	uint64		named_in;		/* serial of a recording that has its
								 * relations */

	/* "Plain" leaves the verdict nothing to check, whoever reads. */
	bool		plain_relations[FLEXIBLE_ARRAY_MEMBER]; /* as in its rtable */
} MlcMemo;

/* A fault point changes what is found out, so nothing is remembered under one. */
static inline bool
mlc_memo_is_off(void)
{
	return unlikely(mlc_fault_points && mlc_fault_points[0]);
}

/*
 * The memo of a plan, which goes with the plan; NULL if that is not in the plan cache.
 * If a catalog changes before a finding is stored, the next call drops the finding.
 */
extern MlcMemo *mlc_memo_of(PlannedStmt *stmt);

/* mlc_columns_read() of a scan in that plan, or NULL if none is kept.  Do not change it. */
extern Bitmapset *mlc_memo_columns(const MlcMemo *memo, const Plan *scan);
extern void mlc_memo_keep_columns(MlcMemo *memo, const Plan *scan, const Bitmapset *columns);

/* Zeroed bytes that go with the memory context of a cached plan, or NULL; and finding them again. */
extern void *mlc_memo_attach(MemoryContext context, void *key, Size size);
extern void *mlc_memo_attached(MemoryContext context, const void *key);

#endif							/* MLC_PLAN_MEMO_H */
