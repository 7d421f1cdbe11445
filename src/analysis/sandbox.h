/*-------------------------------------------------------------------------
 *
 * analysis/sandbox.h
 *	  Work of our own in the middle of a client's statement, which must not notice it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_SANDBOX_H
#define MLC_ANALYSIS_SANDBOX_H

#include "postgres.h"

/* Such work is under way.  What it analyzes or calls is no part of a load. */
extern bool mlc_in_sandbox;

/*
 * Runs work in a subtransaction and in the current memory context, without messages to the
 * client.  Returns 0, or the SQLSTATE of its failure.  Only a cancellation is raised again.
 * Work that needs a lock which another session holds fails.
 */
extern int	mlc_sandbox_try(void (*work) (void *), void *arg);

#endif							/* MLC_ANALYSIS_SANDBOX_H */
