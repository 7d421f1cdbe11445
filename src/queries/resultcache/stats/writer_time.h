/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/writer_time.h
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

/*
 * Books a step that began at this mlc_clock_ns(), and restarts the countdown.
 * Raises no error, so a commit callback may call this.
 */
extern void mlc_writer_time_note(int64 began_ns);

/* Runs one step of a writer's work, and times it when the countdown has run out. */
#define MLC_WRITER_TIME(step) \
	do { \
		int64		began_ns = 0; \
		mlc_writer_time_countdown--; \
		if (unlikely(mlc_writer_time_countdown <= 0)) \
			began_ns = mlc_clock_ns(); \
		(step); \
		if (unlikely(began_ns != 0)) \
			mlc_writer_time_note(began_ns); \
	} while (0)

#endif							/* MLC_STATS_WRITER_TIME_H */
