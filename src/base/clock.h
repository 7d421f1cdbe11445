/*-------------------------------------------------------------------------
 *
 * base/clock.h
 *	  Clocks that all processes share and nobody sets.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_CLOCK_H
#define MLC_BASE_CLOCK_H

#include "postgres.h"

#include <time.h>

static inline int64
mlc_clock_read(clockid_t clock)
{
	struct timespec now;

	(void) clock_gettime(clock, &now);
	return (int64) now.tv_sec * 1000000000 + now.tv_nsec;
}

#define mlc_clock_ns() mlc_clock_read(CLOCK_MONOTONIC)
#define mlc_clock_us() (mlc_clock_ns() / 1000)
#define mlc_clock_ms() (mlc_clock_ns() / 1000000)
#define mlc_clock_ms_since(us) ((int) ((mlc_clock_us() - (us)) / 1000))

/* The CPU time of this process, which no other shares. */
#define mlc_clock_cpu_ns() mlc_clock_read(CLOCK_THREAD_CPUTIME_ID)

/* Wrong by a few ms, which is enough for a time to live, and four times as cheap. */
#ifdef CLOCK_MONOTONIC_COARSE
#define mlc_clock_coarse_ms() (mlc_clock_read(CLOCK_MONOTONIC_COARSE) / 1000000)
#else
#define mlc_clock_coarse_ms() mlc_clock_ms()
#endif

/* Goes on while the machine is suspended. */
#ifdef CLOCK_BOOTTIME
#define mlc_clock_boot_ms() (mlc_clock_read(CLOCK_BOOTTIME) / 1000000)
#else
#define mlc_clock_boot_ms() mlc_clock_ms()
#endif

/*
 * How many ms another clock is at least ahead of mlc_clock_ms(), if it showed time between
 * asked_at and now.  A former offset that fits is kept, since we may have read the answer late.
 */
static inline int64
mlc_clock_offset(int64 former, int64 time, int64 asked_at)
{
	int64		least = time - mlc_clock_ms();

	return former < least || former > time - asked_at ? least : former;
}

/* The time of day in so many ms, as sem_timedwait() wants it. */
static inline struct timespec
mlc_clock_deadline(int64 ms)
{
	int64		ns = mlc_clock_read(CLOCK_REALTIME) + ms * 1000000;

	return (struct timespec)
	{
		.tv_sec = ns / 1000000000,.tv_nsec = ns % 1000000000
	};
}

#endif							/* MLC_BASE_CLOCK_H */
