/*-------------------------------------------------------------------------
 *
 * resultcache/incremental/delta.c
 *	  Turns the changed rows of tables into the changed rows of their join.
 *
 * Only the reader's version of each table can be read.  With A and B for those,
 * and a and b for their changes, the old join was (A - a)(B - b).  So the delta
 * is aB + Ab - ab.  In general each nonempty subset of the written tables gives a
 * term, in which changes stand for these tables, and the signs alternate.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "recording/plan/undetermined.h"
#include "resultcache/incremental/attempt.h"
#include "resultcache/incremental/delta.h"
#include "resultcache/incremental/tree.h"

typedef struct WrittenSource
{
	const MlcSource *source;
	char	   *name;			/* of its tuplestore */
	Tuplestorestate *entered;
	Tuplestorestate *left;
} WrittenSource;

typedef struct DeltaRun
{
	const MlcPart *part;
	MlcRowSet  *delta;			/* NULL: no row may come */
	int			weight;			/* of the rows of the running plan */
} DeltaRun;

/* A tuplestore of the rows whose weight has this sign, each as often as its weight says. */
static Tuplestorestate *
rows_with_sign(const MlcRowSet *changes, int sign)
{
	Tuplestorestate *store = mlc_attempt_tuplestore();

	foreach_ptr(MlcWeightedRow, row, changes->rows)
	{
		for (int64 i = 0; i < sign * row->weight; i++)
		{
			tuplestore_putvalues(store, changes->desc, row->values, row->nulls);
			mlc_attempt_check_memory();
		}
	}
	return store;
}

static Tuplestorestate *
larger_side(const WrittenSource *written)
{
	if (tuplestore_tuple_count(written->left) > tuplestore_tuple_count(written->entered))
		return written->left;
	return written->entered;
}

static void
take_row(TupleTableSlot *row, void *arg)
{
	DeltaRun   *run = arg;

	if (run->delta == NULL)
		mlc_attempt_fail(MLC_WHY_DELTA_LIST_CHANGED);
	mlc_rowset_enter(run->delta, row->tts_values, row->tts_isnull)->weight += run->weight;
}

/* Runs a term's plan for each choice of entered or left rows in the "replaced" sources. */
static void
run_signs(DeltaRun *run, PlannedStmt *plan, List *replaced, int weight)
{
	const WrittenSource *first;

	if (replaced == NIL)
	{
		run->weight = weight;
		mlc_attempt_run(plan, take_row, run);
		return;
	}
	first = linitial(replaced);
	replaced = list_copy_tail(replaced, 1);
	if (tuplestore_tuple_count(first->entered) > 0)
	{
		mlc_attempt_provide(first->name, first->source->desc, first->entered);
		run_signs(run, plan, replaced, weight);
	}
	if (tuplestore_tuple_count(first->left) > 0)
	{
		mlc_attempt_provide(first->name, first->source->desc, first->left);
		run_signs(run, plan, replaced, -weight);
	}
}

static PlannedStmt *
plan_term(const MlcPart *part, List *replaced)
{
	PlannedStmt *plan;

	foreach_ptr(WrittenSource, written, replaced)
		mlc_attempt_provide(written->name, written->source->desc, larger_side(written));
	plan = mlc_attempt_plan(part->rows, 0);
	if (MLC_FAULT_SKIP("delta-undetermined"))
		return plan;

	/* A subquery must give the rows that it gave to the load. */
	if (mlc_undetermined(plan, NULL))
		mlc_attempt_fail(MLC_WHY_DELTA_UNDETERMINED);
	return plan;
}

/* Runs each term that replaces the "replaced" sources and at least one of "others". */
static void
run_terms(DeltaRun *run, List *replaced, List *others, int sign)
{
	for (int i = 0; i < list_length(others); i++)
	{
		WrittenSource *written = list_nth(others, i);
		RangeTblEntry *rte = written->source->rte;
		RangeTblEntry table = *rte;
		List	   *subset = lappend(list_copy(replaced), written);

		*rte = *mlc_tree_tuplestore(written->name, written->source->desc);
		if (!MLC_FAULT_SKIP("delta-policies"))
			rte->securityQuals = table.securityQuals;
		run_signs(run, plan_term(run->part, subset), subset, sign);
		if (!MLC_FAULT_SKIP("delta-cross-terms"))
			run_terms(run, subset, list_copy_tail(others, i + 1), -sign);
		*rte = table;
	}
}

MlcRowSet *
mlc_delta_compute(const MlcPart *part, const MlcStoredSnapshot *from, const MlcStoredSnapshot *to)
{
	DeltaRun	run = {.part = part};
	List	   *all_written = NIL;

	foreach_ptr(MlcSource, source, part->sources)
	{
		const MlcRowSet *changes = mlc_changes_between(part, source, from, to);
		WrittenSource *written;

		if (changes->rows == NIL)
			continue;
		written = palloc(sizeof(WrittenSource));
		written->source = source;
		written->name = psprintf("changes %d", list_length(all_written) + 1);
		written->entered = rows_with_sign(changes, 1);
		written->left = rows_with_sign(changes, -1);
		if (tuplestore_tuple_count(larger_side(written)) > 0)
			all_written = lappend(all_written, written);
	}
	if (list_length(all_written) > MLC_DELTA_MAX_WRITTEN)
		mlc_attempt_fail(MLC_WHY_DELTA_MANY_TABLES);
	if (part->partials != NIL)
		run.delta = mlc_rowset_create(part->desc, NULL);
	run_terms(&run, NIL, all_written, 1);
	return run.delta;
}
