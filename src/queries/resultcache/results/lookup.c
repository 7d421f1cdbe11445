/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/lookup.c
 *	  Looks up a client's statement, and decides between a hit, a load and a run.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "queries/resultcache/incremental/maintain.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/results/hit.h"
#include "queries/resultcache/results/lookup.h"
#include "queries/resultcache/results/miss.h"
#include "queries/resultcache/results/shadow.h"
#include "queries/resultcache/store/tuples.h"

typedef struct RunningLookup
{
	MlcShape   *shape;
	MlcLookup  *lookup;
	Query	   *(*prepared) (void);
	bool		saves_planning;
	MlcEntry   *entry;			/* or NULL */
	MlcHash128	key;			/* under which it lies or would lie */
	MlcEntryState state;
	bool		is_exact;		/* it is good, and not only by its age */
	bool		is_loaded;		/* maintenance has just loaded it */
} RunningLookup;

static Query *
query_of(const RunningLookup *run)
{
	if (run->lookup->query != NULL)
		return run->lookup->query;
	return run->prepared();
}

/* Returns "state", or MLC_ENTRY_GOOD if mlcache.result_max_age lets the entry be served. */
static MlcEntryState
apply_max_age(const MlcEntry *entry, MlcEntryState state)
{
	if (state == MLC_ENTRY_GOOD || entry == NULL)
		return state;
	if (mlc_entry_is_recent(entry))
		return MLC_ENTRY_GOOD;
	return state;
}

/*
 * Takes the locks that a run would take beyond the parser's.  Returns the
 * good entry's new state.
 */
static inline MlcEntryState
lock_for_hit(const MlcEntry *entry)
{
	Assert(entry != NULL);
	if (MLC_FAULT_SKIP("results-locks"))
		return MLC_ENTRY_GOOD;
	if (!mlc_tuples_of(entry)->locks_more)
		return MLC_ENTRY_GOOD;
	if (!mlc_hit_lock(entry))
		return MLC_ENTRY_LOCKED;

	/* DDL may have committed before we got the locks. */
	return apply_max_age(entry, mlc_entry_judge(entry));
}

/* The time that the entry's load has spent on what this reader would have to do. */
static inline int64
load_time(const RunningLookup *run)
{
	const MlcTuples *rows = mlc_tuples_of(run->entry);

	if (run->saves_planning)
		return rows->planning_ns + rows->running_ns;
	return rows->running_ns;
}

/* Returns the ns that serving the entry saves. */
static int64
count_hit(const RunningLookup *run)
{
	if (run->is_loaded)
		return 0;
	if (mlc_revalidate_usage.kept)
		mlc_shapes_count(run->shape, MLC_SHAPE_RECHECKED, 1);
	return mlc_shapes_hit(run->shape, run->saves_planning, load_time(run));
}

/* With the setting off, a miss still needs to know whether to offer it. */
static inline bool
concerns_maintenance(const RunningLookup *run)
{
	if (run->state == MLC_ENTRY_GOOD && !mlc_result_incremental)
		return false;
	return run->entry != NULL && mlc_maintain_is_slow(mlc_tuples_of(run->entry)->running_ns);
}

/*
 * Shows the lookup to queries/resultcache/incremental/maintain.c.  Returns true if that has given an
 * entry to serve.
 */
static pg_noinline bool
maintain(RunningLookup *run)
{
	MlcLookup  *lookup = run->lookup;
	MlcMaintenance work = {
		.client = {query_of(run), lookup->source, lookup->params},
		.statement = lookup->key,
		.shape = mlc_shapes_serial(run->shape),
		.plain_ns = mlc_shapes_saving(run->shape, run->saves_planning, load_time(run)),
		.state = run->state,
		.entry = run->entry,
		.key = run->key
	};

	mlc_maintain(&work);
	lookup->obstacle = mlc_reason(work.obstacle, work.obstacle_names);
	lookup->offer = work.offer;
	lookup->forbids_load = work.forbids_load;
	if (work.has_loaded)
		work.spent_ns -= work.plain_ns;
	if (work.spent_ns > 0)
		mlc_shapes_count(run->shape, MLC_SHAPE_SPENT, work.spent_ns);
	if (!work.is_refreshed)
		return false;

	/* Under constant writes the entry is outdated already, but not for us. */
	if (mlc_tuples_of(work.entry)->locks_more && !mlc_hit_lock(work.entry))
	{
		run->state = MLC_ENTRY_LOCKED;
		return false;
	}
	run->entry = work.entry;
	run->key = work.key;
	run->is_exact = true;
	run->is_loaded = work.has_loaded;
	if (work.has_loaded)
		mlc_shapes_reloaded(run->shape, lookup->obstacle);
	else
		mlc_shapes_maintained(run->shape, work.spent_ns);
	return true;
}

/* Returns whether there is an entry to serve, for which the session then holds the locks. */
static inline bool
find_entry(RunningLookup *run)
{
	run->state = mlc_entry_find(&run->key, &run->entry);
	run->is_exact = run->state == MLC_ENTRY_GOOD;
	run->state = apply_max_age(run->entry, run->state);
	if (concerns_maintenance(run) && maintain(run))
		return true;
	if (run->state != MLC_ENTRY_GOOD || !mlc_hit_suits(run->entry, run->saves_planning))
		return false;
	run->state = lock_for_hit(run->entry);

	/* A commit between the two looks must not end the maintenance. */
	if (run->state != MLC_ENTRY_GOOD && concerns_maintenance(run))
		return maintain(run);
	return run->state == MLC_ENTRY_GOOD;
}

static void
begin_miss(const RunningLookup *run)
{
	bool		is_admitted;

	run->lookup->needs_entry = mlc_result_incremental;
	is_admitted = mlc_shapes_miss(run->shape, run->lookup, run->key, run->state, run->entry);
	if (is_admitted && mlc_entry_may_load() && mlc_config_apply())
		mlc_miss_begin(run->shape, run->lookup->key, query_of(run), run->entry);
	else
		mlc_validated_release(false);
}

MlcEntry *
mlc_lookup(MlcShape *shape, MlcLookup *lookup, Query *(*prepared) (void), MlcWithheld *withheld)
{
	uint32		generation = mlc_mode_generation();
	RunningLookup run = {
		.shape = shape,
		.lookup = lookup,
		.prepared = prepared,
		.saves_planning = lookup->query != NULL,
		.key = lookup->key
	};
	bool		can_serve;

	MLC_FAULT("results-before-lookup");
	memset(&mlc_revalidate_usage, 0, sizeof(mlc_revalidate_usage));
	can_serve = find_entry(&run);
	if (mlc_revalidate_usage.nanoseconds > 0)
		mlc_shapes_count(shape, MLC_SHAPE_RECHECKING, mlc_revalidate_usage.nanoseconds);
	if (!can_serve)
	{
		begin_miss(&run);
		return NULL;
	}

	/* A withheld hit counts too, so a dry run admits the same loads. */
	if (!mlc_verify_chooses(count_hit(&run)))
		return run.entry;

	/* An entry that is good only by its age may differ from the run. */
	if (run.is_exact)
	{
		withheld->entry = run.entry;
		withheld->key = run.key;
		withheld->generation = generation;
		if (mlc_shadow_needs_trial(run.entry))
			mlc_miss_begin_trial(shape, lookup->key, query_of(&run));
	}
	return NULL;
}
