/*-------------------------------------------------------------------------
 *
 * queries/shared/parallel.h
 *	  What parallel workers tell their leader, beside rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_SHARED_PARALLEL_H
#define MLC_QUERIES_SHARED_PARALLEL_H

#include "postgres.h"

#include "port/atomics.h"

typedef struct MlcWorkerSums
{
	pg_atomic_uint64 cpu_ns;	/* of the workers that have run their plan */
	pg_atomic_uint64 span;		/* see queries/recording/clock/span.c */

	/* See queries/recording/analysis/datetime_input.c. */
	pg_atomic_uint64 watched_in;	/* start of the transaction that asks */
	pg_atomic_uint64 clock_reads;	/* workers that may have read "now" */
} MlcWorkerSums;

/* Requests the shared memory.  Call from _PG_init only. */
extern void mlc_parallel_init(void);

/* The cell of this process, or in a parallel worker that of its leader. */
extern MlcWorkerSums *mlc_parallel_sums(void);

#endif							/* MLC_QUERIES_SHARED_PARALLEL_H */
