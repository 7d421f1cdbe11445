/*-------------------------------------------------------------------------
 *
 * recheck/filter.c
 *	  The conditions of a scan as an entry keeps them, and the test of logged rows against them.
 *
 * This is precision locking (Neumann, Muehlbauer and Kemper, "Fast Serializable Multi-Version
 * Concurrency Control for Main-Memory Database Systems", 2015): a write matters if its old or its
 * new row passes the conditions of a scan.
 *
 * Conditions run as the reader and in the plan's order, also on rows that it may not see.  A hit or
 * a miss tells what a condition has said.  So where rows are hidden, only leakproof conditions
 * follow one whose answer was not certain.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "analysis/sandbox.h"
#include "base/clock.h"
#include "base/compat.h"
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
#include "recheck/filter.h"
#include "recheck/log.h"
#include "storage/lmgr.h"
#include "utils/rel.h"

#define PROBES 8
#define SMALL_SET 1000			/* values; it errs no more than their hashes
								 * do */
#define CLOCK_EVERY 64			/* rows */

/* A Bloom filter. */
typedef struct ValueSet
{
	uint32		mask;			/* its bits, less one */
	bool		lossy;
	uint8		bits[FLEXIBLE_ARRAY_MEMBER];
} ValueSet;

/* A condition that is ready to run. */
typedef struct RowTest
{
	Expr	   *expr;
	List	   *arms;			/* RowTests, of an AND or an OR */
	List	   *columns;		/* the Vars of a leaf */
	ExprState  *state;			/* of an expression */
	bool		leaks;
	const ValueSet *set;
	MlcHasher  *hashers;		/* with a set: for each column */
} RowTest;

typedef struct OpenFilter
{
	RowTest    *test;			/* NULL until a row needs it */
	TupleTableSlot *row;
	bool	   *known;
} OpenFilter;

typedef struct FilterSearch
{
	MlcFilterTest *test;
	const MlcFilter *filters;
	OpenFilter *open;
	int			count;
	ExprContext *context;
	bool		unsure;			/* of the present row */
	int			rows;
	int64		deadline_ns;
	uint64		found;
} FilterSearch;

/* ---- making conditions ---- */

Expr *
mlc_filter_unknown(void)
{
	return (Expr *) makeFuncExpr(InvalidOid, BOOLOID, NIL, InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
}

Expr *
mlc_filter_member(List *columns, int set)
{
	FuncExpr   *leaf = (FuncExpr *) mlc_filter_unknown();

	leaf->args = lcons(makeConst(INT4OID, -1, InvalidOid, sizeof(int32), Int32GetDatum(set), false, true), columns);
	return (Expr *) leaf;
}

static int
allocate(StringInfo heap, Size size)
{
	int			offset = heap->len;

	enlargeStringInfo(heap, (int) MAXALIGN(size));
	memset(heap->data + offset, 0, MAXALIGN(size));
	heap->len += (int) MAXALIGN(size);
	return offset;
}

static inline uint32
bit_of(const ValueSet *set, uint64 name, int probe)
{
	return mlc_readtag_mix(name + probe) & set->mask;
}

int
mlc_filter_put_set(StringInfo heap, const uint64 *names, int count)
{
	uint32		bits = pg_nextpower2_32((count + 1) * (count > SMALL_SET ? 16 : 64));
	int			offset = allocate(heap, offsetof(ValueSet, bits) + bits / BITS_PER_BYTE);
	ValueSet   *set = (ValueSet *) (heap->data + offset);

	set->mask = bits - 1;
	set->lossy = count > SMALL_SET;
	for (int i = 0; i < count * PROBES; i++)
	{
		uint32		bit = bit_of(set, names[i / PROBES], i % PROBES);

		set->bits[bit / BITS_PER_BYTE] |= 1 << bit % BITS_PER_BYTE;
	}
	return offset;
}

int
mlc_filter_put_condition(StringInfo heap, const Expr *condition)
{
	char	   *text = nodeToString(condition);
	Size		size = strlen(text) + 1;
	int			offset = allocate(heap, size);

	memcpy(heap->data + offset, text, size);
	pfree(text);
	return offset;
}

/* ---- running them ---- */

static bool
is_own_leaf(const Expr *expr)
{
	return IsA(expr, FuncExpr) && !OidIsValid(((const FuncExpr *) expr)->funcid);
}

static RowTest *
prepare(const MlcFilterTest *test, Relation table, Expr *expr)
{
	RowTest    *ready = palloc0(sizeof(RowTest));

	check_stack_depth();
	ready->expr = expr;
	if (is_andclause(expr) || is_orclause(expr))
	{
		foreach_ptr(Expr, arm, ((BoolExpr *) expr)->args)
			ready->arms = lappend(ready->arms, prepare(test, table, arm));
		return ready;
	}
	ready->columns = pull_var_clause((Node *) expr, 0);
	if (!is_own_leaf(expr))
	{
		ready->state = ExecInitQual(list_make1(expr), NULL);
		ready->leaks = test->hides_rows && contain_leaked_vars((Node *) expr) && !MLC_FAULT_SKIP("recheck-leakproof");
	}
	else if (ready->columns != NIL)
	{
		ready->set = (const ValueSet *) (test->heap + DatumGetInt32(linitial_node(Const, ((FuncExpr *) expr)->args)->constvalue));
		ready->hashers = palloc(list_length(ready->columns) * sizeof(MlcHasher));
		for (int i = 0; i < list_length(ready->columns); i++)
			if (!mlc_watched_hasher(table, list_nth_node(Var, ready->columns, i)->varattno, &ready->hashers[i]))
				ready->set = NULL;
	}
	return ready;
}

/* False if DDL has the table, or waits for it.  The time does not count, since a load would read the same catalogs. */
static bool
open_filter(FilterSearch *search, const MlcFilter *filter, OpenFilter *open)
{
	int64		began = mlc_clock_ns();
	Relation	table;

	if (!ConditionalLockRelationOid(filter->relid, AccessShareLock))
		return false;
	table = table_open(filter->relid, NoLock);
	open->row = MakeSingleTupleTableSlot(CreateTupleDescCopy(RelationGetDescr(table)), &TTSOpsVirtual);
	open->known = palloc(RelationGetDescr(table)->natts * sizeof(bool));
	open->test = prepare(search->test, table, stringToNode(search->test->heap + filter->condition));
	table_close(table, NoLock);
	search->deadline_ns += mlc_clock_ns() - began;
	return true;
}

static bool
has_name(const ValueSet *set, uint64 name)
{
	for (int probe = 0; probe < PROBES; probe++)
	{
		uint32		bit = bit_of(set, name, probe);

		if ((set->bits[bit / BITS_PER_BYTE] >> bit % BITS_PER_BYTE & 1) == 0)
			return false;
	}
	return true;
}

static bool
is_member(const RowTest *test, const TupleTableSlot *row)
{
	for (int i = 0; i < list_length(test->columns); i++)
	{
		int			place = list_nth_node(Var, test->columns, i)->varattno - 1;

		if (!row->tts_isnull[place] && has_name(test->set, mlc_watched_name(&test->hashers[i], row->tts_values[place])))
			return true;
	}
	return false;
}

static bool
may_pass(FilterSearch *search, const OpenFilter *open, const RowTest *test)
{
	bool		can_tell = (test->state || test->set) && !(test->leaks && search->unsure);

	if (is_andclause(test->expr) || is_orclause(test->expr))
	{
		foreach_ptr(RowTest, arm, test->arms)
		{
			if (may_pass(search, open, arm) == is_orclause(test->expr))
				return is_orclause(test->expr);
		}
		return is_andclause(test->expr);
	}
	foreach_ptr(Var, column, test->columns)
		can_tell &= open->known[column->varattno - 1];
	search->unsure |= !can_tell || (test->set && test->set->lossy);
	if (!can_tell)
		return !MLC_FAULT_SKIP("recheck-unknown") || test->columns == NIL;
	return test->set ? is_member(test, open->row) : ExecQual(test->state, search->context);
}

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

static bool
commit_matters(const MlcRingRows *table, void *arg)
{
	FilterSearch *search = arg;

	for (int i = 0; table->omitted != 0 && i < search->count; i++)
		if ((table->omitted & search->filters[i].columns.read) != 0 && !MLC_FAULT_SKIP("recheck-omitted"))
			return true;
	mlc_log_foreach(row, table)
	{
		CHECK_FOR_INTERRUPTS();
		if (++search->rows % CLOCK_EVERY == 0)
			search->test->budget_ns = search->deadline_ns - mlc_clock_ns();
		if (search->test->budget_ns < 0 || row_matters(search, row))
			return true;
	}
	return false;
}

static void
run_search(void *arg)
{
	FilterSearch *search = arg;

	search->open = palloc0(search->count * sizeof(OpenFilter));
	search->context = CreateStandaloneExprContext();
	search->deadline_ns = mlc_clock_ns() + search->test->budget_ns;
	search->found = mlc_ring_search(search->filters->relation, search->test->since, commit_matters, search);
	FreeExprContext(search->context, true);
}

uint64
mlc_filter_search(MlcFilterTest *test, const MlcFilter *filters, int count)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache recheck", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(scratch);
	FilterSearch search = {.test = test,.filters = filters,.count = count};

	Assert(count > 0 && filters[count - 1].relation == filters->relation);
	if (mlc_sandbox_try(run_search, &search) != 0)
		test->budget_ns = -1;
	MemoryContextSwitchTo(old);
	MemoryContextDelete(scratch);
	return test->budget_ns < 0 ? test->since + 1 : search.found;
}
