/*-------------------------------------------------------------------------
 *
 * stats/writer_time.h
 *	  Estimates the time that writers spend for the result cache.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STATS_WRITER_TIME_H
#define MLC_STATS_WRITER_TIME_H

#include "postgres.h"

#include "base/clock.h"

/* Steps until the next that is timed. */
extern int	mlc_writer_time_countdown;

/* Does not throw, so a commit callback may call it. */
extern void mlc_writer_time_note(int64 began_ns);

/* Runs one step of a writer's work. */
#define MLC_WRITER_TIME(step) \
	do { \
		int64		began_ns = unlikely(--mlc_writer_time_countdown <= 0) ? mlc_clock_ns() : 0; \
		(step); \
		if (unlikely(began_ns != 0)) \
			mlc_writer_time_note(began_ns); \
	} while (0)

#endif							/* MLC_STATS_WRITER_TIME_H */
