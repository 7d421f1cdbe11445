/*-------------------------------------------------------------------------
 *
 * base/deadline.h
 *	  Deadlines at which work is given up for being slow.
 *
 * A stall of the machine must not change the result of a test.  So in a test build, where the
 * setting mlctest.deadlines exists, only the deadlines that it names can pass.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_DEADLINE_H
#define MLC_BASE_DEADLINE_H

#include "postgres.h"

#include "base/clock.h"

#ifdef MLC_TEST_BUILD
extern bool mlc_deadline_applies(const char *name);
#else
#define mlc_deadline_applies(name) true
#endif

/* Has this time of mlc_clock_ms() come? */
#define mlc_deadline_passed(name, at) (mlc_clock_ms() >= (at) && mlc_deadline_applies(name))

/* The ms to allow, for code that takes a timeout. */
#define mlc_deadline_timeout(name, ms) (mlc_deadline_applies(name) ? (ms) : PG_INT32_MAX)

#endif							/* MLC_BASE_DEADLINE_H */
