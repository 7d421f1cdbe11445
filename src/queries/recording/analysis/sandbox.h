/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/sandbox.h
 *	  Runs work of our own in the middle of a client's statement, unnoticed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_SANDBOX_H
#define MLC_ANALYSIS_SANDBOX_H

#include "postgres.h"

/* True during mlc_sandbox_try().  What is analyzed or called then is no part of a load. */
extern bool mlc_in_sandbox;

/*
 * Runs work(arg) in a subtransaction and in the current memory context, without
 * notices to the client.  Returns 0, or the SQLSTATE of the failure; only a
 * cancellation is raised again.  Fails in parallel mode, and if the work needs a
 * lock that another session holds.  Needs a transaction.
 */
extern int	mlc_sandbox_try(void (*work) (void *), void *arg);

#endif							/* MLC_ANALYSIS_SANDBOX_H */
