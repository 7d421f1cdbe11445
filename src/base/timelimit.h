/*-------------------------------------------------------------------------
 *
 * base/timelimit.h
 *	  Runs work under a time limit of its own.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_TIMELIMIT_H
#define MLC_BASE_TIMELIMIT_H

#include "postgres.h"

#include "datatype/timestamp.h"

typedef struct MlcTimeLimit
{
	TimestampTz deadline;
	bool		yields;			/* also end if it waits for a heavyweight
								 * lock, or replay waits for it */
	bool		only_waits;		/* the deadline ends nothing but a wait for a
								 * heavyweight lock */
	bool		is_pure;		/* no subtransaction: the work holds only
								 * memory */
	bool		has_expired;	/* output: the error is the limit's own */
} MlcTimeLimit;

/*
 * Runs work in the current memory context, and cancels it at the limit.  Returns NULL, or
 * the error that has ended it.  The user's cancellation or statement_timeout is raised,
 * whatever else has happened.  While an inner call runs, only its own limit holds.
 */
extern ErrorData *mlc_timelimit_catch(MlcTimeLimit *limit, void (*work) (void *), void *arg);

/*
 * Runs work in a subtransaction.  Returns false if it was cancelled after timeout ms, and
 * raises any other error.
 */
extern bool mlc_timelimit_run(void (*work) (void *), void *arg, int timeout);

/*
 * Returns how long the statement can go on and still leave this share of each of the user's
 * timeouts.  That may be negative, and is PG_INT64_MAX without a timeout.
 */
extern int64 mlc_timelimit_spare_ms(double reserve);

#endif							/* MLC_BASE_TIMELIMIT_H */
