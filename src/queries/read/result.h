/*-------------------------------------------------------------------------
 *
 * queries/read/result.h
 *	  The result of a query under a key: the steps that fetch() and query() share.
 *
 * 		if (!mlc_result_look(&result))
 * 		{
 * 			mlc_result_run(&result);
 * 			mlc_result_fill(&result);
 * 		}
 * 		mlc_result_close(&result);		also after an error
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_READ_RESULT_H
#define MLC_QUERIES_READ_RESULT_H

#include "postgres.h"

#include "queries/read/query.h"
#include "read/read.h"

typedef struct MlcResult
{
	/* The caller sets key, ttl, impatient and question, and zeroes the rest. */
	MlcRead		read;

	/* set by the caller */
	uint64		start;			/* mlc_clock_ns(); 0: do not time a hit in L1 */
	MlcQuery   *query;
	char	  **params;
	bool		by_stamps;		/* see queries/read/stamped.h */
	bool		dry_run;		/* by stamps it is judged, and not stored */
	const MlcBound *bound;		/* or NULL */
	int32		rule;			/* whose counters these are */
	const char *name;			/* of the key, for findings */
	uint32		namelen;
	const MlcL1Tag *tags;		/* of its line in L1 */
	int			ntags;

	/* on the way */
	uint64		digest;			/* of what the query used when the key was
								 * made */
	bool		looked;			/* into a cache, so no hit is a miss */
	const char *token;
	MlcVersion	hi;
	const MlcReason *why;		/* nothing was cached */
} MlcResult;

/*
 * Why this transaction must not use a cache; NULL if it may.
 * Includes mlc_inval_catch_up().
 */
extern const MlcReason *mlc_result_bypass_reason(void);

/*
 * Asks L1 and Redis, unless "why" is set.  True on a hit.  After a miss the read
 * has the state MLC_READ_LEASE, or else "why" is set.
 */
extern bool mlc_result_look(MlcResult *result);

/* Runs the query.  Under a lease it gets a new snapshot. */
extern void mlc_result_run(MlcResult *result);

/* Gives the lease back, if there is one, and does not wait for the answer. */
extern void mlc_result_forgo(MlcResult *result, const MlcReason *why);

/* Fills Redis and L1 if the lease is still held.  False: "why" tells the reason. */
extern bool mlc_result_fill(MlcResult *result);

/* Closes the query, and gives back a lease that an error has left. */
extern void mlc_result_close(MlcResult *result);

/* Counts the call, and sets last_read(). */
extern void mlc_result_count(const MlcResult *result);

#endif							/* MLC_QUERIES_READ_RESULT_H */
