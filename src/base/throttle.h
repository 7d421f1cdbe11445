/*-------------------------------------------------------------------------
 *
 * base/throttle.h
 *	  Keeps a message that every commit may cause from filling the log.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_THROTTLE_H
#define MLC_BASE_THROTTLE_H

#include "postgres.h"

#include "base/clock.h"

#define MLC_THROTTLE_PAUSE 1000 /* ms */

typedef struct MlcThrottle
{
	const char *text;
	int64		logged_at;		/* by mlc_clock_ms() */
} MlcThrottle;

/* Is this constant text to be logged now?  Not if it has just been. */
static inline bool
mlc_throttle_admits(MlcThrottle *throttle, const char *text)
{
	int64		now = mlc_clock_ms();

	if (text == throttle->text && now < throttle->logged_at + MLC_THROTTLE_PAUSE)
		return false;
	throttle->text = text;
	throttle->logged_at = now;
	return true;
}

#endif							/* MLC_BASE_THROTTLE_H */
