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

/*
 * Runs work in a subtransaction, in the current memory context.  Returns false if it was
 * cancelled after timeout ms, and raises any other error.  Within another call, only the
 * outer limit holds.
 */
extern bool mlc_timelimit_run(void (*work) (void *), void *arg, int timeout);

#endif							/* MLC_BASE_TIMELIMIT_H */
