/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/delta.c
 *	  Turns the changed rows of tables into the changed rows of their join.
 *
 * Only the reader's version of each table can be read.  With A and B for those,
 * and a and b for their changes, the old join was (A - a)(B - b).  So the delta
 * is aB + Ab - ab.  In general each nonempty subset of the written tables gives a
 * term, in which changes stand for these tables, and the signs alternate.
 *
 * On the optional side of an outer join a change is the sum of two: that of the
 * pairs, and that of the rows of NULLs.  A term takes one of them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "queries/recording/plan/undetermined.h"
#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/incremental/delta.h"
#include "queries/resultcache/incremental/outer_join.h"
#include "queries/resultcache/incremental/tree.h"

typedef struct WrittenSource
{
	const MlcSource *source;
	char	   *name;			/* of its tuplestore */
	Tuplestorestate *entered;
	Tuplestorestate *left;
	bool		gives_nulls;	/* stands for the rows of NULLs of an outer
								 * join */
} WrittenSource;

typedef struct DeltaRun
{
	const MlcPart *part;
	MlcRowSet  *delta;			/* NULL: no row may come */
	int			weight;			/* of the rows of the running plan */
	bool		is_in_doubt;	/* a term's plan may be undetermined */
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
plan_term(DeltaRun *run, List *replaced)
{
	PlannedStmt *plan;

	foreach_ptr(WrittenSource, written, replaced)
		mlc_attempt_provide(written->name, written->source->desc, larger_side(written));
	plan = mlc_attempt_plan(run->part->rows, 0);
	if (mlc_undetermined(plan, NULL))
		run->is_in_doubt = true;
	return plan;
}

/*
 * A subquery must give the rows that it gave to the load.  Those that a term adds for an
 * outer join always do, but their plans may not show it.  So the part's own plan decides.
 */
static void
require_determined(const DeltaRun *run)
{
	if (!run->is_in_doubt || MLC_FAULT_SKIP("delta-undetermined"))
		return;
	if (mlc_undetermined(mlc_attempt_plan(run->part->rows, 0), NULL))
		mlc_attempt_fail(MLC_WHY_DELTA_UNDETERMINED);
}

/* Returns an entry for a tuplestore that stands for the source's table, under its policies. */
static RangeTblEntry *
stand_in(const MlcSource *source, char *name)
{
	RangeTblEntry *rte = mlc_tree_tuplestore(name, source->desc);

	if (!MLC_FAULT_SKIP("delta-policies"))
		rte->securityQuals = source->rte->securityQuals;
	return rte;
}

/* Puts written rows in the place of their table in the part's query. */
static void
replace_table(const WrittenSource *written)
{
	const MlcSource *source = written->source;
	RangeTblEntry table = *source->rte;

	*source->rte = *stand_in(source, written->name);
	if (written->gives_nulls)
	{
		char	   *name = psprintf("entered of %s", written->name);

		mlc_attempt_provide(name, source->desc, written->entered);
		mlc_outer_join_select_nulls(source, &table, stand_in(source, name));
	}
	else if (source->outer_join != NULL && !MLC_FAULT_SKIP("delta-pairs"))
		mlc_outer_join_select_pairs(source);
}

/* Runs each term that replaces the "replaced" sources and at least one of "others". */
static void
run_terms(DeltaRun *run, List *replaced, List *others, int sign)
{
	for (int i = 0; i < list_length(others); i++)
	{
		WrittenSource *written = list_nth(others, i);
		const MlcSource *source = written->source;
		RangeTblEntry table = *source->rte;
		JoinExpr	join = {0};
		List	   *subset = lappend(list_copy(replaced), written);

		/* A row of NULLs leaves when partners enter. */
		int			term_sign = written->gives_nulls ? -sign : sign;

		/* The two changes of an optional source never meet in one term. */
		if (table.rtekind != RTE_RELATION)
			continue;
		if (source->outer_join != NULL)
			join = *source->outer_join->join;
		replace_table(written);
		run_signs(run, plan_term(run, subset), subset, term_sign);
		if (!MLC_FAULT_SKIP("delta-cross-terms"))
			run_terms(run, subset, list_copy_tail(others, i + 1), -term_sign);
		if (source->outer_join != NULL)
			*source->outer_join->join = join;
		*source->rte = table;
	}
}

/* Returns the changes that conditions can see.  An update of other columns cancels. */
static const MlcRowSet *
changes_of_partners(const MlcSource *source, const MlcRowSet *changes)
{
	Bitmapset  *ignored = NULL;
	MlcRowSet  *partners;

	for (int i = 0; i < source->desc->natts; i++)
	{
		if (!bms_is_member(i + 1, source->filtered))
			ignored = bms_add_member(ignored, i);
	}
	partners = mlc_rowset_create(source->desc, ignored);
	foreach_ptr(MlcWeightedRow, row, changes->rows)
		mlc_rowset_enter(partners, row->values, row->nulls)->weight += row->weight;
	return partners;
}

/* Appends a WrittenSource to a list and returns true, unless all the changes cancel. */
static bool
add_written(List **all, const MlcSource *source, const MlcRowSet *changes, bool gives_nulls)
{
	WrittenSource *written = palloc(sizeof(WrittenSource));

	written->source = source;
	written->name = psprintf("changes %d", list_length(*all) + 1);
	written->entered = rows_with_sign(changes, 1);
	written->left = rows_with_sign(changes, -1);
	written->gives_nulls = gives_nulls;
	if (tuplestore_tuple_count(larger_side(written)) == 0)
		return false;
	*all = lappend(*all, written);
	return true;
}

MlcRowSet *
mlc_delta_compute(const MlcPart *part, const MlcStoredSnapshot *from, const MlcStoredSnapshot *to)
{
	DeltaRun	run = {.part = part};
	List	   *all_written = NIL;
	int			tables = 0;

	foreach_ptr(MlcSource, source, part->sources)
	{
		const MlcRowSet *changes = mlc_changes_between(part, source, from, to);

		if (changes->rows == NIL || !add_written(&all_written, source, changes, false))
			continue;
		tables++;
		if (source->outer_join != NULL && !MLC_FAULT_SKIP("delta-null-row"))
			(void) add_written(&all_written, source, changes_of_partners(source, changes), true);
	}
	if (tables > MLC_DELTA_MAX_WRITTEN)
		mlc_attempt_fail(MLC_WHY_DELTA_MANY_TABLES);
	if (part->partials != NIL)
		run.delta = mlc_rowset_create(part->desc, NULL);
	run_terms(&run, NIL, all_written, 1);
	require_determined(&run);
	return run.delta;
}
