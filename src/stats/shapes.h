/*-------------------------------------------------------------------------
 *
 * stats/shapes.h
 *	  Counters for each shape of statement, and whether caching it pays.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STATS_SHAPES_H
#define MLC_STATS_SHAPES_H

#include "postgres.h"

#include "stats/key_diff.h"
#include "stats/reason_tally.h"
#include "store/entry.h"
#include "store/query_text.h"

typedef struct MlcShape MlcShape;

typedef enum MlcShapeCounter
{
	MLC_SHAPE_HITS,
	MLC_SHAPE_MISSES,
	MLC_SHAPE_FILLS,
	MLC_SHAPE_SKIPPED,			/* ran while the shape was overdrawn */
	MLC_SHAPE_SAVED,			/* ns */
	MLC_SHAPE_RECHECKED,		/* hits that a recheck has kept */
	MLC_SHAPE_RECHECKING,		/* ns of all rechecks */
	MLC_SHAPE_SPENT				/* ns that lookups and loads have added to
								 * misses */
} MlcShapeCounter;

#define MLC_SHAPE_COUNTERS (MLC_SHAPE_SPENT + 1)

typedef struct MlcShapeName
{
	Oid			role;
	uint64		query_id;		/* 0: the server computes none */
	char		text[1024];
	MlcTally	tally;
	double		timed_runs;		/* the misses that the timed ones stand for */
	double		timed_ns;		/* how long these have taken */
} MlcShapeName;

/* From _PG_init only. */
extern void mlc_shapes_init(void);

/* The shape with this hash for the current role.  NULL if its statement is just to run. */
extern MlcShape *mlc_shapes_awake(uint64 hash, uint64 query_id, MlcText text);

/* Below, "plans" says that the statement would be planned, and has no plan from earlier. */

/* What a hit saves on an entry whose load took so long. */
extern int64 mlc_shapes_saving(const MlcShape *shape, bool plans, int64 nanoseconds);

/* Counts such a hit, and returns that saving. */
extern int64 mlc_shapes_hit(MlcShape *shape, bool plans, int64 nanoseconds);

/* The CPU time of a run without a load, in ns.  0 if none was measured. */
extern int64 mlc_shapes_plain_time(const MlcShape *shape);

/* Counts a miss, and returns whether to load.  The state is good if the entry only does not suit this reader. */
extern bool mlc_shapes_miss(MlcShape *shape, const MlcLookup *lookup, MlcHash128 key, MlcEntryState state, const MlcEntry *entry);

/*
 * Times the run of a miss.  Call the first when the client's statement starts, the second when
 * the executor has run mlc_shapes_timed, and the third at the end of a transaction.
 */
extern const void *mlc_shapes_timed;
extern void mlc_shapes_starting(const void *query);
extern void mlc_shapes_ran(void);
extern void mlc_shapes_forget_run(void);

/* Counts a load.  "refusal" is NULL if it was stored. */
extern void mlc_shapes_loaded(MlcShape *shape, const MlcReason *refusal);

/* Counts the session's load, which an error has ended.  Safe in an abort callback. */
extern void mlc_shapes_failed(void);

extern void mlc_shapes_count(MlcShape *shape, MlcShapeCounter counter, int64 amount);
extern uint64 mlc_shapes_sum(MlcShape *shape, MlcShapeCounter counter);

/* Adds to the time that the writers of this database have spent. */
extern void mlc_shapes_count_writing(int64 nanoseconds);

/* Copies the next shape of this database; *cursor begins at 0.  False at the end. */
extern bool mlc_shapes_next(int *cursor, MlcShapeName *name, uint64 *counts);

/* The sums of a database, with the shapes that were evicted.  Returns the ns of its writers. */
extern uint64 mlc_shapes_totals(Oid dbid, uint64 *totals);
extern void mlc_shapes_reset(void);

#endif							/* MLC_STATS_SHAPES_H */
