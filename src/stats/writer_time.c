/*-------------------------------------------------------------------------
 *
 * stats/writer_time.c
 *	  Estimates the time that writers spend for the result cache.
 *
 * One step in about a hundred is timed, and counts for all since the last.  The gaps are random, since
 * the steps of a workload come in cycles.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "invalidate/database_mode.h"
#include "stats/shapes.h"
#include "stats/writer_time.h"

#define MAX_GAP 256
#define USUAL_NS 100000			/* what takes longer has mostly waited, and
								 * counts once */

int			mlc_writer_time_countdown = 1;

void
mlc_writer_time_note(int64 began_ns)
{
	static int	gap = 1;
	static int	most = 1;		/* grows, so that short sessions count too */
	int64		now = mlc_clock_ns();

	if (mlc_mode_has_statements())
		mlc_shapes_count_writing(now - began_ns + Min(now - began_ns, USUAL_NS) * (gap - 1));
	most = Min(most + 1 + most / 2, MAX_GAP);
	mlc_writer_time_countdown = gap = 1 + (int) (mlc_readtag_mix(now) % most);
}
