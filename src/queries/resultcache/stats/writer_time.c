/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/writer_time.c
 *	  Estimates the time that writers spend for the result cache.
 *
 * One step in about a hundred is timed, and counts for all since the last.  The
 * gaps are random, since the steps of a workload come in cycles.
 *
 * Locks: none.
 *
 * Must not: raise an error, allocate or wait.  Commit callbacks come here.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/stats/shapes.h"
#include "queries/resultcache/stats/writer_time.h"

#define MAX_GAP 256
#define USUAL_NS 100000			/* what takes longer has mostly waited, and
								 * counts once */

int			mlc_writer_time_countdown = 1;

void
mlc_writer_time_note(int64 began_ns)
{
	static int	gap = 1;		/* the steps that this one stands for */
	static int	max_gap = 1;	/* grows, so that short sessions count too */
	int64		now = mlc_clock_ns();
	int64		elapsed = now - began_ns;

	Assert(gap >= 1 && gap <= MAX_GAP);

	if (mlc_mode_has_statements())
		mlc_shapes_count_writing(elapsed + Min(elapsed, USUAL_NS) * (gap - 1));
	max_gap = Min(max_gap + 1 + max_gap / 2, MAX_GAP);
	gap = 1 + (int) (mlc_readtag_mix(now) % max_gap);
	mlc_writer_time_countdown = gap;
}
