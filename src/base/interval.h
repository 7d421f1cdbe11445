/*-------------------------------------------------------------------------
 *
 * base/interval.h
 *	  Intervals as milliseconds.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_INTERVAL_H
#define MLC_BASE_INTERVAL_H

#include "postgres.h"

#include "datatype/timestamp.h"

/* The longest time that the functions in Redis take: 100 years, in ms. */
#define MLC_REDIS_TIME_MAX (INT64CONST(100) * 366 * 86400 * 1000)

/* In ms.  redis/lua/keys.lua has the same for the fills of programs. */
#define MLC_DEFAULT_EXPIRY (SECS_PER_DAY * INT64CONST(1000))

/* So many ms can still be added to a timestamp as microseconds.  It also stands for infinity. */
#define MLC_INTERVAL_MAX (1000 * MLC_REDIS_TIME_MAX)

/* An interval in ms, a month being 30 days; saturates at MLC_INTERVAL_MAX. */
static inline int64
mlc_interval_ms(const Interval *interval)
{
	double		ms = interval->time / 1000.0 +
	(interval->day + interval->month * 30.0) * 86400000.0;

	if (ms > (double) MLC_INTERVAL_MAX)
		return MLC_INTERVAL_MAX;
	if (ms < (double) -MLC_INTERVAL_MAX)
		return -MLC_INTERVAL_MAX;
	return (int64) ms;
}

#endif							/* MLC_BASE_INTERVAL_H */
