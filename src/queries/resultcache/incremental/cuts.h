/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/cuts.h
 *	  Runs the final query, and notices if it would choose among rows that tie.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_CUTS_H
#define MLC_INCREMENTAL_CUTS_H

#include "postgres.h"

#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/incremental/split.h"

/*
 * Plans and runs a split's final query like mlc_attempt_run().  Returns false if it cuts through
 * a tie, and then the callback's rows are no result.  Changes the query, so call it only once.
 */
extern bool mlc_cuts_run_final(const MlcSplit *split, MlcRowCallback callback, void *arg);

#endif							/* MLC_INCREMENTAL_CUTS_H */
