/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/shapes.h
 *	  Counters for each shape of statement, and whether caching it pays.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STATS_SHAPES_H
#define MLC_STATS_SHAPES_H

#include "postgres.h"

#include "queries/resultcache/stats/key_diff.h"
#include "queries/resultcache/stats/reason_tally.h"
#include "queries/resultcache/store/entry.h"
#include "queries/shared/query_text.h"

typedef struct MlcShape MlcShape;

typedef enum MlcShapeCounter
{
	MLC_SHAPE_HITS,
	MLC_SHAPE_MISSES,
	MLC_SHAPE_FILLS,			/* loads that were stored */
	MLC_SHAPE_SKIPPED,			/* bypassed, or ran while overdrawn */
	MLC_SHAPE_SAVED,			/* ns that hits have saved */
	MLC_SHAPE_RECHECKED,		/* hits that a recheck has kept */
	MLC_SHAPE_RECHECKING,		/* ns of all rechecks */
	MLC_SHAPE_SPENT,			/* ns that lookups and loads have added to
								 * misses */
	MLC_SHAPE_MAINTAINED		/* hits that a delta has given */
} MlcShapeCounter;

#define MLC_SHAPE_COUNTERS (MLC_SHAPE_MAINTAINED + 1)

/* What the statistics show of a shape, beside its counters. */
typedef struct MlcShapeInfo
{
	Oid			role;			/* that sends the statements */
	uint64		query_id;		/* 0: the server computes none */
	char		text[1024];		/* the first statement, literals masked */
	MlcTally	tally;			/* reasons of misses; written under the lock */
	double		timed_runs;		/* the misses that the timed ones stand for */
	double		timed_ns;		/* how long these have taken */
} MlcShapeInfo;

/* Requests the shared memory and the locks.  Call from _PG_init only. */
extern void mlc_shapes_init(void);

/*
 * Finds or makes the shape with this hash for the current role and database.
 * Returns NULL if the statement is just to run: the shape rests, or is new and its
 * lock is busy.
 */
extern MlcShape *mlc_shapes_find_awake(uint64 hash, uint64 query_id, MlcText text);

/* A number by which others can remember the shape, until the statistics are reset. */
extern uint64 mlc_shapes_serial(const MlcShape *shape);

/* Below, "plans" says that the statement would be planned, and has no plan from earlier. */

/* What a hit saves on an entry whose load took so long. */
extern int64 mlc_shapes_saving(const MlcShape *shape, bool plans, int64 nanoseconds);

/* Counts a hit on an entry whose load took so long.  Returns the ns that the hit saves. */
extern int64 mlc_shapes_hit(MlcShape *shape, bool plans, int64 nanoseconds);

/* The CPU time of a run without a load, in ns.  0 if none was measured. */
extern int64 mlc_shapes_plain_time(const MlcShape *shape);

/*
 * Counts a miss, makes it the session's latest, and returns whether to load.
 * "entry" is what the lookup has found, or NULL.  "state" is MLC_ENTRY_GOOD if the
 * entry is valid but does not suit this session.
 */
extern bool mlc_shapes_miss(MlcShape *shape, const MlcLookup *lookup, MlcHash128 key,
							MlcEntryState state, const MlcEntry *entry);

/* Counts a delta that took so long.  Its hit earns the shape only the rest of a run. */
extern void mlc_shapes_maintained(MlcShape *shape, int64 nanoseconds);

/* Counts a miss that has loaded a maintained result.  "why" may be NULL. */
extern void mlc_shapes_reloaded(MlcShape *shape, const MlcReason *why);

/*
 * Counts a run that cannot be looked up, and makes it the session's latest miss.
 * "query" is about to be planned, or NULL.
 */
extern void mlc_shapes_bypass(MlcShape *shape, Query *query, MlcReasonCode why);

/* The statement whose run is being timed, as given to mlc_shapes_starting(), or NULL. */
extern const void *mlc_shapes_timed;

/* Call when the client's statement starts.  Sets mlc_shapes_timed if its miss is timed. */
extern void mlc_shapes_starting(const void *query);

/* Call when the executor has run mlc_shapes_timed.  Books the time of the run. */
extern void mlc_shapes_ran(void);

/* Stops timing, and books nothing.  Call at the end of a transaction. */
extern void mlc_shapes_forget_run(void);

/* Counts the load of the latest miss.  "refusal" is NULL if the result was stored. */
extern void mlc_shapes_loaded(MlcShape *shape, const MlcReason *refusal);

/* Counts the session's load, which an error has ended.  Safe in an abort callback. */
extern void mlc_shapes_failed(void);

/* Adds to a counter of the shape, without a lock. */
extern void mlc_shapes_count(MlcShape *shape, MlcShapeCounter counter, int64 amount);

/* Returns the value of a counter.  Reads cache lines that hits write. */
extern uint64 mlc_shapes_sum(MlcShape *shape, MlcShapeCounter counter);

/* Adds to the time that the writers of this database have spent. */
extern void mlc_shapes_count_writing(int64 nanoseconds);

/*
 * Copies the name and the MLC_SHAPE_COUNTERS counts of this database's next shape.
 * *cursor begins at 0.  Returns false at the end, and the outputs then mean
 * nothing.
 */
extern bool mlc_shapes_next(int *cursor, MlcShapeInfo *name, uint64 *counts);

/*
 * Fills "totals" with the MLC_SHAPE_COUNTERS sums of a database, evicted shapes
 * included.  Returns the ns that its writers have spent.
 */
extern uint64 mlc_shapes_totals(Oid dbid, uint64 *totals);

/* Forgets the shapes and totals of the current database. */
extern void mlc_shapes_reset(void);

#endif							/* MLC_STATS_SHAPES_H */
