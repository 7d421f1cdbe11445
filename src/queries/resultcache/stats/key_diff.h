/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/key_diff.h
 *	  Finds the parameters, literals and settings that have made a key new.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STATS_KEY_DIFF_H
#define MLC_STATS_KEY_DIFF_H

#include "postgres.h"

#include "base/reason.h"
#include "queries/resultcache/store/key.h"

/* A client's statement as it is looked up. */
typedef struct MlcLookup
{
	MlcHash128	key;			/* without the settings of
								 * queries/resultcache/store/vary.h */
	Query	   *query;			/* NULL if the statement has a plan already */
	const char *source;			/* what the query's locations refer to */
	ParamListInfo params;		/* the bound values, or NULL */
	MlcHash128	fingerprint;	/* of the query, with its literals */

	/*
	 * What queries/resultcache/incremental/maintain.c has to say about a
	 * miss:
	 */
	const MlcReason *obstacle;	/* the reason to give, or NULL */
	MlcReasonCode offer;		/* a reason with a better cure, or none */
	bool		needs_entry;	/* mlcache.result_incremental is on */
	bool		forbids_load;
} MlcLookup;

/* Requests the shared memory.  Call from _PG_init only. */
extern void mlc_key_diff_init(void);

/*
 * Returns why the key is new to the shape with this serial, in the current context,
 * and remembers the key's parts.  Needs a transaction.
 */
extern const MlcReason *mlc_key_diff_reason(uint64 shape, const MlcLookup *lookup);

#endif							/* MLC_STATS_KEY_DIFF_H */
