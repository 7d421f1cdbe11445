/*-------------------------------------------------------------------------
 *
 * queries/recording/recheck/filter.c
 *	  Stores the quals of a scan in an entry, and tests logged rows against them.
 *
 * This is precision locking (Neumann, Muehlbauer and Kemper, "Fast Serializable Multi-Version
 * Concurrency Control for Main-Memory Database Systems", 2015): a write matters if its old or its
 * new row passes the conditions of a scan.
 *
 * Conditions run as the reader and in the plan's order, also on rows that it may not see.  A hit or
 * a miss tells what a condition has said.  So where rows are hidden, only leakproof conditions
 * follow one whose answer was not certain.
 *
 * Rows are tested under AccessShareLock on their table, for which a recheck
 * must not wait.  In any doubt a row passes, which costs only a miss.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/conflict.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "model/readtag.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "port/pg_bitutils.h"
#include "queries/recording/analysis/sandbox.h"
#include "queries/recording/recheck/filter.h"
#include "queries/recording/recheck/log.h"
#include "storage/lmgr.h"
#include "utils/rel.h"

#define PROBES 8				/* bits of a ValueSet for each tag */
#define SMALL_SET 1000			/* up to so many tags, a set errs no more than
								 * their hashes do */
#define CLOCK_EVERY 64			/* rows between checks of the deadline */

/* A Bloom filter. */
typedef struct ValueSet
{
	uint32		mask;			/* number of bits, a power of 2, less one */
	bool		lossy;			/* has more than SMALL_SET tags */
	uint8		bits[FLEXIBLE_ARRAY_MEMBER];
} ValueSet;

/* A condition that is ready to run. */
typedef struct RowTest
{
	Expr	   *expr;
	List	   *arms;			/* RowTests, of an AND or an OR */
	List	   *columns;		/* the Vars of a leaf */
	ExprState  *state;			/* NULL unless the leaf is a plain expression */
	bool		leaks;			/* could reveal the values of a hidden row */
	const ValueSet *set;		/* of a usable member leaf, or NULL */
	MlcHasher  *hashers;		/* with a set: for each column */
} RowTest;

/* The state of one MlcFilter during a search. */
typedef struct OpenFilter
{
	RowTest    *test;			/* NULL until a row needs the filter */
	TupleTableSlot *row;		/* the logged row at hand */
	bool	   *known;			/* for each column: was its value logged? */
} OpenFilter;

/* Working state of mlc_filter_search(). */
typedef struct FilterSearch
{
	MlcFilterTest *test;
	const MlcFilter *filters;
	OpenFilter *open;			/* one for each filter */
	int			count;			/* of filters */
	ExprContext *context;
	bool		unsure;			/* a leaf was not certain of the present row */
	int			rows;			/* seen so far */
	int64		deadline_ns;	/* by mlc_clock_cpu_ns() */
	uint64		found;			/* result of mlc_ring_search() */
} FilterSearch;

/* ---- making conditions ---- */

Expr *
mlc_filter_unknown(void)
{
	return (Expr *) makeFuncExpr(InvalidOid, BOOLOID, NIL, InvalidOid, InvalidOid,
								 COERCE_EXPLICIT_CALL);
}

Expr *
mlc_filter_member(List *columns, int set)
{
	FuncExpr   *leaf = (FuncExpr *) mlc_filter_unknown();
	Const	   *offset = makeConst(INT4OID, -1, InvalidOid, sizeof(int32),
								   Int32GetDatum(set), false, true);

	leaf->args = lcons(offset, columns);
	return (Expr *) leaf;
}

/* Appends zeroed, aligned space and returns its offset.  The heap may move. */
static int
extend_heap(StringInfo heap, Size size)
{
	int			offset = heap->len;

	enlargeStringInfo(heap, (int) MAXALIGN(size));
	memset(heap->data + offset, 0, MAXALIGN(size));
	heap->len += (int) MAXALIGN(size);
	return offset;
}

static inline uint32
bit_of(const ValueSet *set, uint64 tag, int probe)
{
	return mlc_readtag_mix(tag + probe) & set->mask;
}

int
mlc_filter_put_set(StringInfo heap, const uint64 *tags, int count)
{
	int			bits_per_tag = count > SMALL_SET ? 16 : 64;
	uint32		bits = pg_nextpower2_32((count + 1) * bits_per_tag);
	int			offset = extend_heap(heap, offsetof(ValueSet, bits) + bits / BITS_PER_BYTE);
	ValueSet   *set = (ValueSet *) (heap->data + offset);

	set->mask = bits - 1;
	set->lossy = count > SMALL_SET;
	for (int i = 0; i < count * PROBES; i++)
	{
		uint32		bit = bit_of(set, tags[i / PROBES], i % PROBES);

		set->bits[bit / BITS_PER_BYTE] |= 1 << (bit % BITS_PER_BYTE);
	}
	return offset;
}

int
mlc_filter_put_condition(StringInfo heap, const Expr *condition)
{
	char	   *text = nodeToString(condition);
	Size		size = strlen(text) + 1;
	int			offset = extend_heap(heap, size);

	memcpy(heap->data + offset, text, size);
	pfree(text);
	return offset;
}

/* ---- running them ---- */

/*
 * Is this an unknown or a member leaf?  Both are written as calls of
 * InvalidOid, so that nodeToString() can store them.
 */
static bool
is_own_leaf(const Expr *expr)
{
	return IsA(expr, FuncExpr) && !OidIsValid(((const FuncExpr *) expr)->funcid);
}

/* Prepares a member leaf, which counts as unknown if a column has no hasher. */
static void
prepare_member(RowTest *leaf, const char *heap, Relation table)
{
	const Const *offset = linitial_node(Const, ((FuncExpr *) leaf->expr)->args);

	Assert(is_own_leaf(leaf->expr));
	leaf->set = (const ValueSet *) (heap + DatumGetInt32(offset->constvalue));
	leaf->hashers = palloc(list_length(leaf->columns) * sizeof(MlcHasher));
	for (int i = 0; i < list_length(leaf->columns); i++)
	{
		const Var  *column = list_nth_node(Var, leaf->columns, i);

		if (!mlc_watched_hasher(table, column->varattno, &leaf->hashers[i]))
			leaf->set = NULL;
	}
}

/* Compiles a condition for the rows of a table, in the current context. */
static RowTest *
prepare_test(const MlcFilterTest *test, Relation table, Expr *expr)
{
	RowTest    *ready = palloc0(sizeof(RowTest));

	check_stack_depth();
	ready->expr = expr;
	if (is_andclause(expr) || is_orclause(expr))
	{
		foreach_ptr(Expr, arm, ((BoolExpr *) expr)->args)
			ready->arms = lappend(ready->arms, prepare_test(test, table, arm));
		return ready;
	}
	ready->columns = pull_var_clause((Node *) expr, 0);
	if (!is_own_leaf(expr))
	{
		ready->state = ExecInitQual(list_make1(expr), NULL);
		ready->leaks = test->hides_rows && contain_leaked_vars((Node *) expr);
		if (MLC_FAULT_SKIP("recheck-leakproof"))
			ready->leaks = false;
	}
	else if (ready->columns != NIL)
		prepare_member(ready, test->heap, table);
	return ready;
}

/*
 * Locks a filter's table and compiles its condition.  Returns false if DDL
 * holds or awaits a conflicting lock.  The time is not charged, since a load
 * would read the same catalogs.
 */
static bool
open_filter(FilterSearch *search, const MlcFilter *filter, OpenFilter *open)
{
	int64		began = mlc_clock_cpu_ns();
	Relation	table;

	Assert(open->test == NULL);
	if (!ConditionalLockRelationOid(filter->relid, AccessShareLock))
		return false;
	table = table_open(filter->relid, NoLock);
	open->row = MakeSingleTupleTableSlot(CreateTupleDescCopy(RelationGetDescr(table)),
										 &TTSOpsVirtual);
	open->known = palloc(RelationGetDescr(table)->natts * sizeof(bool));
	open->test = prepare_test(search->test, table,
							  stringToNode(search->test->heap + filter->condition));
	table_close(table, NoLock);
	search->deadline_ns += mlc_clock_cpu_ns() - began;
	return true;
}

static bool
may_contain(const ValueSet *set, uint64 tag)
{
	for (int probe = 0; probe < PROBES; probe++)
	{
		uint32		bit = bit_of(set, tag, probe);

		if ((set->bits[bit / BITS_PER_BYTE] & (1 << (bit % BITS_PER_BYTE))) == 0)
			return false;
	}
	return true;
}

/* May one of the leaf's columns have a value of its set?  All must be known. */
static bool
is_member(const RowTest *test, const TupleTableSlot *row)
{
	for (int i = 0; i < list_length(test->columns); i++)
	{
		int			place = list_nth_node(Var, test->columns, i)->varattno - 1;

		if (row->tts_isnull[place])
			continue;
		if (may_contain(test->set, mlc_watched_name(&test->hashers[i], row->tts_values[place])))
			return true;
	}
	return false;
}

/* Is it possible, and safe, to evaluate a leaf for the present row? */
static inline bool
can_evaluate(const FilterSearch *search, const OpenFilter *open, const RowTest *leaf)
{
	if (leaf->state == NULL && leaf->set == NULL)
		return false;

	/* An earlier qual might have hidden this row from the user. */
	if (leaf->leaks && search->unsure)
		return false;
	foreach_ptr(Var, column, leaf->columns)
	{
		if (!open->known[column->varattno - 1])
			return false;
	}
	return true;
}

/* Returns false only if the present row is certain to fail the condition. */
static bool
may_pass(FilterSearch *search, const OpenFilter *open, const RowTest *test)
{
	if (is_andclause(test->expr))
	{
		foreach_ptr(RowTest, arm, test->arms)
		{
			if (!may_pass(search, open, arm))
				return false;
		}
		return true;
	}
	if (is_orclause(test->expr))
	{
		foreach_ptr(RowTest, arm, test->arms)
		{
			if (may_pass(search, open, arm))
				return true;
		}
		return false;
	}

	if (!can_evaluate(search, open, test))
	{
		search->unsure = true;
		if (MLC_FAULT_SKIP("recheck-unknown"))
			return test->columns == NIL;
		return true;
	}
	if (test->set == NULL)
		return ExecQual(test->state, search->context);
	if (test->set->lossy)
		search->unsure = true;
	return is_member(test, open->row);
}

/* May the row pass the filter of a scan that reads one of its changed columns? */
static bool
row_matters(FilterSearch *search, const MlcLoggedRow *row)
{
	bool		passes = false;

	for (int i = 0; i < search->count && !passes; i++)
	{
		const MlcFilter *filter = &search->filters[i];
		OpenFilter *open = &search->open[i];
		MemoryContext old;

		if (filter->relid != row->relid || (filter->columns.read & row->changed) == 0)
			continue;
		if (open->test == NULL && !open_filter(search, filter, open))
			return true;
		mlc_log_read(row, open->row, open->known);
		search->context->ecxt_scantuple = open->row;
		search->unsure = false;
		old = MemoryContextSwitchTo(search->context->ecxt_per_tuple_memory);
		passes = may_pass(search, open, open->test);
		MemoryContextSwitchTo(old);
		ResetExprContext(search->context);
	}
	return passes;
}

/* Has the writer left out rows that change a column which some scan reads? */
static bool
lacks_needed_rows(const FilterSearch *search, const MlcRingRows *table)
{
	if (table->omitted == 0)
		return false;
	if (MLC_FAULT_SKIP("recheck-omitted"))
		return false;
	for (int i = 0; i < search->count; i++)
	{
		if ((table->omitted & search->filters[i].columns.read) != 0)
			return true;
	}
	return false;
}

/* Callback of mlc_ring_search().  Also returns true when time is up, or replay waits. */
static bool
commit_matters(const MlcRingRows *table, void *arg)
{
	FilterSearch *search = arg;

	if (lacks_needed_rows(search, table))
		return true;
	mlc_log_foreach(row, table)
	{
		CHECK_FOR_INTERRUPTS();
		search->rows++;
		if (search->rows % CLOCK_EVERY == 0)
			search->test->budget_ns = search->deadline_ns - mlc_clock_cpu_ns();
		if (search->test->budget_ns < 0 || mlc_conflict_is_deferred() || row_matters(search, row))
			return true;
	}
	return false;
}

/* Runs in the sandbox, since a qual may raise an error for a new row. */
static void
run_search(void *arg)
{
	FilterSearch *search = arg;

	search->open = palloc0(search->count * sizeof(OpenFilter));
	search->context = CreateStandaloneExprContext();
	search->deadline_ns = mlc_clock_cpu_ns() + search->test->budget_ns;
	search->found = mlc_ring_search(search->filters->relation, search->test->since,
									commit_matters, search);
	FreeExprContext(search->context, true);
}

uint64
mlc_filter_search(MlcFilterTest *test, const MlcFilter *filters, int count)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache recheck",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(scratch);
	FilterSearch search = {.test = test,.filters = filters,.count = count};

	Assert(count > 0 && filters[count - 1].relation == filters->relation);
	if (mlc_sandbox_try(run_search, &search) != 0)
		test->budget_ns = -1;
	MemoryContextSwitchTo(old);
	MemoryContextDelete(scratch);

	/* Having given up, assume that the earliest possible commit matters. */
	if (test->budget_ns < 0)
		return test->since + 1;
	return search.found;
}
