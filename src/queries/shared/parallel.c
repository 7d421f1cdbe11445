/*-------------------------------------------------------------------------
 *
 * queries/shared/parallel.c
 *	  What parallel workers tell their leader, beside rows.
 *
 * Each process has a cell, to which its workers add.  The executor waits for its workers
 * before it returns, so the leader compares the sums before and after a run.
 *
 * Locks: none; the cells are atomic.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/parallel.h"
#include "base/area.h"
#include "base/compat.h"
#include "miscadmin.h"
#include "queries/shared/parallel.h"
#include "storage/proc.h"

static MlcWorkerSums *cells = NULL;

static Size
cells_size(void)
{
	return MaxBackends * sizeof(MlcWorkerSums);
}

void
mlc_parallel_init(void)
{
	static const MlcArea area = {
		.name = "mlcache workers",
		.size = cells_size,
		.memory = (void **) &cells
	};

	mlc_area_want(&area);
}

MlcWorkerSums *
mlc_parallel_sums(void)
{
	static MlcWorkerSums unshared;

	/* Nothing is cached unless the library is preloaded. */
	if (cells == NULL)
		return &unshared;
	if (IsParallelWorker())
		return &cells[MyProc->lockGroupLeader - ProcGlobal->allProcs];
	return &cells[mlc_my_proc_number()];
}
