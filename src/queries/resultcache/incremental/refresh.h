/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/refresh.h
 *	  Gives the current result of a maintained statement, from its tables or by deltas.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_REFRESH_H
#define MLC_INCREMENTAL_REFRESH_H

#include "postgres.h"

#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/store/entry.h"

typedef struct MlcRefresh
{
	/* Set by the caller. */
	MlcClientQuery client;
	MlcHash128	statement;		/* its key, without
								 * queries/resultcache/store/vary.h */
	MlcFoundEntry state;		/* for a delta: found good by this statement */
	const MlcEntry *previous;	/* the result that is out of date */
	uint32		account_id;		/* see MlcTuples */
	MlcKeyAccount *account;		/* for a delta, which may claim it */
	int64		saving;			/* the ns that a hit saves */
	int64		began_us;		/* from when a maximum age counts */
	bool		may_aggregate;	/* for a load: the strategies to try */
	bool		may_list;
	bool		is_private;		/* store nothing; a load may set this too */

	/* Set by the refresh. */
	MlcEntry   *result;			/* NULL after a cut, or without a strategy */
	MlcHash128	result_key;
	bool		has_changed;	/* a delta was not empty */
	bool		has_cut;		/* through a tie, so only the state is stored */
	bool		is_list;		/* a load has ruled out partial aggregates */
	bool		has_planned;	/* a load's choice has taken plans */
	bool		would_help;		/* what a forecast has found */
	MlcReasonCode obstacle;		/* why, if known */
} MlcRefresh;

/* The kinds of work for mlc_attempt(), each with an MlcRefresh. */
extern void mlc_refresh_by_load(void *arg);
extern void mlc_refresh_by_delta(void *arg);

/* Chooses as a load would, and asks whether deltas could have followed the latest writes. */
extern void mlc_refresh_forecast(void *arg);

#endif							/* MLC_INCREMENTAL_REFRESH_H */
