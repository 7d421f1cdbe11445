/*-------------------------------------------------------------------------
 *
 * queries/recording/clock/span.c
 *	  Finds for how long a comparison with the running clock gives the same rows.
 *
 * "ends > now()" gives each row the same answer until now() reaches the
 * nearest later value of "ends".  So the scan notes that value, and the entry
 * depends on now() lying in the span from the load's time up to there.  Where
 * the nearest value is not certain, the entry keeps the exact time.
 *
 * An index scan sees the rows that will leave the result, but not those that
 * will enter, as with "starts <= now()".  For those we probe the index once
 * more.
 *
 * Parallel workers report their shortest span through one atomic cell for each
 * leader, without a lock.  We must not raise an error or wait for a lock that
 * the plan would not.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/nbtree.h"
#include "access/parallel.h"
#include "access/relation.h"
#include "base/atomic.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/partition.h"
#include "catalog/pg_am.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "queries/recording/clock/comparisons.h"
#include "queries/recording/clock/span.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/plan/constify.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/safe_eval.h"
#include "queries/recording/plan/scan_columns.h"
#include "queries/shared/parallel.h"
#include "storage/ipc.h"
#include "utils/date.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define MAX_SPANS 16			/* of a load */
#define ZONE_SHIFT (8 * USECS_PER_DAY)	/* more than any time zone's offset */
#define FAR_DAYS 2000000		/* from 2000; nearer times can be converted
								 * without an error */

/* The values of a clock expression for which a result stays valid. */
typedef struct ClockSpan
{
	Expr	   *clock;			/* of the compared type, without parameters */
	Timestamp	from;			/* the clock's value in this load */
	Timestamp	until;			/* exclusive; no row has a value in between */
} ClockSpan;

/* The span of one comparison, which shrinks as the scan reads rows. */
typedef struct ScanSpan
{
	MlcClockComparison bound;
	ClockSpan	span;
	ExprState  *row;			/* computes bound.row */
	Oid			row_type;		/* date, timestamp or timestamptz */
	PlanState  *index;			/* node whose index is yet to probe, or NULL */
} ScanSpan;

/* Takes the place of a scan's qual. */
typedef struct SpanQual
{
	ExprState	state;			/* must be first; runs note_row() */
	ExprState  *original;		/* the scan's own qual, or NULL */
	ExprState  *others;			/* some quals that do not read the clock */
	List	   *spans;			/* ScanSpans */
	ExecProcNodeMtd next_row;	/* of a scan that had no qual */
	bool		by_bitmap;		/* the scan is a bitmap heap scan */
} SpanQual;

/* Working state of add_spans(). */
typedef struct SpanWalk
{
	MlcConstifier *constifier;
	List	   *bounds;			/* that have no span yet */
	ScanState  *bitmap;			/* the scan above a BitmapIndexScan */
} SpanWalk;

/*
 * MlcWorkerSums.span has the length of the workers' shortest span in
 * microseconds.  The length is stored as its complement, so that workers only
 * ever raise the cell. 0 means that the leader wants no reports.
 */
static pg_atomic_uint64 *leader_cell = NULL;	/* in a worker */

/* ---- noting the nearest value ---- */

static Expr *
make_call(Oid function, Oid type, List *args)
{
	return (Expr *) makeFuncExpr(function, type, args, InvalidOid, InvalidOid,
								 COERCE_EXPLICIT_CALL);
}

/* Builds the cast of a time to the type as which it is compared. */
static Expr *
make_conversion(Expr *time, Oid type)
{
	if (exprType((Node *) time) == DATEOID)
		time = make_call(F_TIMESTAMP_DATE, TIMESTAMPOID, list_make1(time));
	if (exprType((Node *) time) == type)
		return time;
	return make_call(F_TIMESTAMPTZ_TIMESTAMP, type, list_make1(time));
}

/* Builds "time < limit" for a timestamp or timestamptz. */
static Expr *
make_is_before(Expr *time, Timestamp limit)
{
	Oid			type = exprType((Node *) time);
	Const	   *constant = makeConst(type, -1, InvalidOid, sizeof(limit),
									 TimestampGetDatum(limit), false, FLOAT8PASSBYVAL);

	if (type == TIMESTAMPOID)
		return make_call(F_TIMESTAMP_LT, BOOLOID, list_make2(time, constant));
	return make_call(F_TIMESTAMPTZ_LT, BOOLOID, list_make2(time, constant));
}

/* Where a row with this value would end the span. */
static inline Timestamp
end_at(const ScanSpan *scan, Datum value)
{
	const ClockSpan *span = &scan->span;
	bool		needs_zone = scan->bound.type == TIMESTAMPTZOID && scan->row_type != TIMESTAMPTZOID;
	Timestamp	time;

	/* A date is clamped, since its microseconds could overflow. */
	if (scan->row_type == DATEOID)
		time = Max(Min(DatumGetDateADT(value), 2 * FAR_DAYS), -2 * FAR_DAYS) * USECS_PER_DAY;
	else
		time = DatumGetTimestamp(value);

	/* A time far from the span is outside in any zone, and may not convert. */
	if (needs_zone && time > span->from - ZONE_SHIFT && time < span->until + ZONE_SHIFT)
	{
		Datum		zoned = DirectFunctionCall1(timestamp_timestamptz, TimestampGetDatum(time));

		time = DatumGetTimestamp(zoned);
	}
	if (time < span->from || time >= span->until)
		return span->until;

	/* A span always includes the load's own time. */
	return Max(time, span->from + 1);
}

/*
 * Computes the time of the scan's present row.  The qual will compute it
 * again, so anything but a plain column is charged to the budget.
 */
static inline Datum
time_of_row(const ScanSpan *scan, ExprContext *context, bool *isnull)
{
	Datum		value = 0;

	if (IsA(scan->bound.row, Var))
		return ExecEvalExpr(scan->row, context, isnull);
	*isnull = true;
	if (!mlc_budget_is_spent())
		MLC_BUDGETED(value = ExecEvalExpr(scan->row, context, isnull));
	return value;
}

/* The evalfunc of a SpanQual: shortens the spans, then runs the scan's qual. */
static Datum
note_row(ExprState *state, ExprContext *context, bool *isnull)
{
	const SpanQual *qual = (const SpanQual *) state;

	/* A bitmap scan for count(*) may not have fetched the row. */
	bool		is_blank = qual->by_bitmap &&
	!ItemPointerIsValid(&context->ecxt_scantuple->tts_tid);

	foreach_ptr(ScanSpan, scan, qual->spans)
	{
		Datum		value = time_of_row(scan, context, isnull);
		Timestamp	until = scan->span.until;

		if (!*isnull)
			until = end_at(scan, value);
		if (is_blank)
			until = scan->span.from + 1;
		if (until >= scan->span.until)
			continue;

		/* A row that fails another qual stays out whatever the clock says. */
		if (!ExecQual(qual->others, context))
			continue;
		if (MLC_FAULT_SKIP("span-rows"))
			continue;
		Assert(until > scan->span.from);
		scan->span.until = until;
		if (leader_cell != NULL)
			mlc_atomic_raise(leader_cell, ~(uint64) (until - scan->span.from));
	}
	*isnull = false;
	if (qual->original == NULL)
		return BoolGetDatum(true);
	return ExecEvalExpr(qual->original, context, isnull);
}

/*
 * Stands in for a scan that had no qual, and shows its rows to note_row().
 * From PostgreSQL 18 on, such a scan need not look for a qual again.
 */
static TupleTableSlot *
note_returned_row(PlanState *node)
{
	SpanQual   *qual = (SpanQual *) node->qual;
	TupleTableSlot *row;

	node->qual = NULL;
	row = qual->next_row(node);
	node->qual = &qual->state;
	node->ps_ExprContext->ecxt_scantuple = ((ScanState *) node)->ss_ScanTupleSlot;
	if (!TupIsNull(row))
		(void) ExecQual(node->qual, node->ps_ExprContext);
	return row;
}

/* The ScanSpans of any scan, or NIL. */
static List *
spans_of(const ScanState *scan)
{
	if (scan->ps.qual == NULL || scan->ps.qual->evalfunc != note_row)
		return NIL;
	return ((const SpanQual *) scan->ps.qual)->spans;
}

/* Walker: may the expression read the clock other than by a function call? */
static bool
may_have_clock(Node *node, void *params)
{
	if (node == NULL)
		return false;
	if (IsA(node, SQLValueFunction))
		return true;
	if (IsA(node, Param) && mlc_comparisons_is_clock(node, params))
		return true;
	return expression_tree_walker(node, may_have_clock, params);
}

/* Is the expression safe to compute for any row, and independent of the clock? */
static bool
is_harmless(const MlcConstifier *constifier, Expr *expr)
{
	return mlc_safe_eval_expression(constifier->estate, expr) &&
		!may_have_clock((Node *) expr, constifier->estate->es_param_list_info);
}

/* Are some of these columns of a table in the partition key of an ancestor? */
static bool
is_partition_key(Relation ancestor, Relation table, const Bitmapset *columns)
{
	Bitmapset  *in_ancestor = NULL;

	for (int i = bms_next_member(columns, -1); i >= 0; i = bms_next_member(columns, i))
	{
		int			attno = i + FirstLowInvalidHeapAttributeNumber;
		const char *name;

		if (attno <= 0)
			return true;
		name = NameStr(TupleDescAttr(RelationGetDescr(table), attno - 1)->attname);
		attno = get_attnum(RelationGetRelid(ancestor), name);
		in_ancestor = bms_add_member(in_ancestor, MLC_COLUMNS_MEMBER(attno));
	}
	return has_partition_attrs(ancestor, in_ancestor, NULL);
}

/*
 * May the executor prune partitions by this time of their rows?  We would not
 * see the rows of those.  Pruning happens only below the ancestors that the
 * statement has locked, and we must not wait for the others.
 */
static bool
may_prune(ScanState *scan, Expr *row)
{
	Relation	table = scan->ss_currentRelation;
	Bitmapset  *columns = NULL;
	bool		prunes = false;
	ListCell   *lc;

	/* The leader has found out before it launched any worker. */
	if (!table->rd_rel->relispartition || IsParallelWorker())
		return false;
	pull_varattnos(mlc_columns_as_stored(scan, (Node *) row), 1, &columns);
	foreach(lc, get_partition_ancestors(RelationGetRelid(table)))
	{
		Relation	ancestor;

		if (!list_member_oid(scan->ps.state->es_plannedstmt->relationOids, lfirst_oid(lc)))
			break;
		ancestor = relation_open(lfirst_oid(lc), NoLock);
		if (is_partition_key(ancestor, table, columns))
			prunes = true;
		relation_close(ancestor, NoLock);
	}
	return prunes;
}

/* Computes a clock expression.  Returns NULL if that is not possible. */
static Const *
read_clock(MlcConstifier *constifier, ScanState *scan, Expr *clock)
{
	/* A worker has no subtransactions, and its leader has computed the same. */
	if (IsParallelWorker())
		return castNode(Const, evaluate_expr(clock, exprType((Node *) clock), -1, InvalidOid));
	return mlc_constify_constant(constifier, scan, clock);
}

/* Would computing the row's time for every row raise no new error? */
static bool
can_compute(MlcConstifier *constifier, PlanState *node, const MlcClockComparison *bound)
{
	if (bound->in_index && IsA(node, IndexOnlyScanState))
	{
		/* Only a B-tree is sure to return the column that it searches by. */
		if (mlc_execstate_index(node)->rd_rel->relam != BTREE_AM_OID)
			return false;
	}
	if (is_harmless(constifier, bound->row))
		return true;

	/* The scan itself computes the operands of its first qual for every row. */
	if (bound->in_index || !is_opclause(bound->qual))
		return false;
	if (bound->qual != linitial(node->plan->qual))
		return false;
	return mlc_constify_is_pure(constifier, bound->row);
}

/* Returns the scan's SpanQual, which is installed for the first span. */
static SpanQual *
wrap_qual(const MlcConstifier *constifier, ScanState *scan)
{
	List	   *others = NIL;
	SpanQual   *wrapper;

	if (spans_of(scan) != NIL)
		return (SpanQual *) scan->ps.qual;
	foreach_ptr(Expr, qual, scan->ps.plan->qual)
	{
		if (is_harmless(constifier, qual))
			others = lappend(others, qual);
	}
	wrapper = palloc0(sizeof(SpanQual));
	wrapper->next_row = scan->ps.ExecProcNodeReal;
	if (scan->ps.qual)
		wrapper->state = *scan->ps.qual;
	else
		ExecSetExecProcNode(&scan->ps, note_returned_row);
	wrapper->state.type = T_ExprState;
	wrapper->state.flags |= EEO_FLAG_IS_QUAL;
	wrapper->state.evalfunc = note_row;
	wrapper->original = scan->ps.qual;
	wrapper->others = ExecInitQual(others, NULL);
	wrapper->by_bitmap = IsA(scan, BitmapHeapScanState);
	scan->ps.qual = &wrapper->state;
	return wrapper;
}

/*
 * Begins the span of a comparison, or returns false if its end could not be
 * known.  "node" is the scan, or a BitmapIndexScan below the scan.
 */
static bool
add_span(MlcConstifier *constifier, ScanState *scan, PlanState *node,
		 const MlcClockComparison *bound)
{
	ScanSpan	added = {.bound = *bound,.row_type = exprType((Node *) bound->row)};
	MlcStableExprs of_worker = {0};
	MlcStableExprs *values = &of_worker;
	Expr	   *clock = make_conversion(bound->clock, bound->type);
	ParamListInfo params = constifier->estate->es_param_list_info;
	SpanQual   *qual;
	Const	   *now;

	Assert(bound->scan == node->plan);

	/* An index qual hides the rows that will pass later from the scan. */
	if (bound->in_index && bound->admits)
		added.index = node;

	if (mlc_observations() != NULL)
		values = &mlc_observations()->values;
	added.span.clock = mlc_stable_closed(values, (Node *) clock, params);
	if (added.span.clock == NULL)
		return false;
	if (bound->qual != NULL && may_prune(scan, bound->row))
		return false;
	if (!can_compute(constifier, node, bound))
		return false;
	now = read_clock(constifier, scan, added.span.clock);
	if (now == NULL || now->constisnull)
		return false;
	added.span.from = DatumGetTimestamp(now->constvalue);
	added.span.until = FAR_DAYS * USECS_PER_DAY;
	if (added.span.from <= -added.span.until || added.span.from >= added.span.until)
		return false;
	added.row = ExecInitExpr(bound->row, NULL);
	qual = wrap_qual(constifier, scan);
	qual->spans = lappend(qual->spans, memcpy(palloc(sizeof(added)), &added, sizeof(added)));
	return true;
}

/* Walker that begins spans, and removes their comparisons from the SpanWalk. */
static bool
add_spans(PlanState *node, void *arg)
{
	SpanWalk   *walk = arg;
	ScanState  *outer = walk->bitmap;
	ListCell   *lc;

	if (walk->bounds == NIL || mlc_budget_is_spent())
		return true;
	foreach(lc, walk->bounds)
	{
		const MlcClockComparison *bound = lfirst(lc);
		ScanState  *scan = (ScanState *) node;

		if (bound->scan != node->plan)
			continue;
		if (IsA(node, BitmapIndexScanState))
			scan = outer;
		if (add_span(walk->constifier, scan, node, bound))
			walk->bounds = foreach_delete_current(walk->bounds, lc);
	}
	if (IsA(node, BitmapHeapScanState))
		walk->bitmap = (ScanState *) node;
	(void) planstate_tree_walker(node, add_spans, walk);
	walk->bitmap = outer;
	return false;
}

/*
 * Begins a span for each comparison, and consumes the list.  Returns false if
 * some get none, such as those of a pruned partition.
 */
static bool
follow_bounds(PlanState *root, List *bounds)
{
	SpanWalk	walk = {mlc_constify_create(root), bounds, NULL};

	(void) add_spans(root, &walk);
	foreach_ptr(PlanState, subplan, root->state->es_subplanstates)
	{
		if (subplan != NULL)
			(void) add_spans(subplan, &walk);
	}
	return walk.bounds == NIL;
}

/* The fallback: makes the entry depend on the exact value of now(). */
static void
keep_exact_time(MlcRecording *recording)
{
	if (!MLC_FAULT_SKIP("span-exact"))
		mlc_stable_add_now(&recording->observed->values);
}

bool
mlc_span_start(MlcRecording *recording, PlanState *root)
{
	EState	   *estate = root->state;
	List	   *bounds;

	if (!recording->has_spans || mlc_observations() == NULL)
		return false;
	bounds = mlc_comparisons_find(estate->es_plannedstmt, estate->es_param_list_info, NULL);
	if (bounds == NIL)
		return false;
	if (follow_bounds(root, bounds))
		return true;
	keep_exact_time(recording);
	return false;
}

/* ---- parallel workers ---- */

/* After FATAL, the next process with this number would have its workers follow spans. */
static void
stop_sharing(int code, Datum arg)
{
	pg_atomic_write_u64(&mlc_parallel_sums()->span, 0);
}

void
mlc_span_share(bool begins)
{
	static int	statements = 0;
	static bool has_callback = false;

	if (!has_callback)
		on_shmem_exit(stop_sharing, 0);
	has_callback = true;

	/* Nested statements share the cell, which can only shorten their spans. */
	if (begins)
	{
		statements++;

		/* 1 is the complement of a length greater than any span's. */
		if (statements == 1)
			pg_atomic_write_u64(&mlc_parallel_sums()->span, 1);
	}
	else
	{
		Assert(statements > 0);
		statements--;
		if (statements == 0)
			stop_sharing(0, 0);
	}
}

void
mlc_span_start_worker(PlanState *root)
{
	EState	   *estate;
	pg_atomic_uint64 *cell;
	List	   *bounds;
	MemoryContext old;

	Assert(IsParallelWorker());
	cell = &mlc_parallel_sums()->span;
	if (pg_atomic_read_u64(cell) == 0)
		return;
	if (MLC_FAULT_SKIP("span-workers"))
		return;

	leader_cell = cell;
	estate = root->state;
	old = MemoryContextSwitchTo(estate->es_query_cxt);
	bounds = mlc_comparisons_find(estate->es_plannedstmt, estate->es_param_list_info, NULL);

	/* A span of one microsecond amounts to the exact time. */
	if (!follow_bounds(root, bounds))
		mlc_atomic_raise(leader_cell, ~UINT64CONST(1));
	MemoryContextSwitchTo(old);
}

/* ---- asking an index ---- */

/*
 * Fills a key for systable_beginscan_ordered() on the index column at "place",
 * counted from 0.  Returns false if there can be no such key.
 */
static bool
make_key(ScanKey key, Relation index, int place, StrategyNumber strategy,
		 const Const *value, Oid type)
{
	AttrNumber	attno = index->rd_index->indkey.values[place];
	Oid			opno = get_opfamily_member(index->rd_opfamily[place], index->rd_opcintype[place],
										   type, (int16) strategy);

	Assert(place < IndexRelationGetNumberOfKeyAttributes(index));
	if (value == NULL || value->constisnull)
		return false;
	if (!OidIsValid(opno) || attno <= 0)
		return false;

	/* The search would give the key to the first place that has its column. */
	for (int i = 0; i < place; i++)
	{
		if (index->rd_index->indkey.values[i] == attno)
			return false;
	}
	ScanKeyEntryInitialize(key, 0, attno, strategy, type, index->rd_indcollation[place],
						   get_opcode(opno), value->constvalue);
	return true;
}

/* Is the index qual an equality on the column at "place", counted from 0? */
static bool
is_equality_on(OpExpr *qual, Relation index, int place)
{
	if (!is_opclause(qual) || mlc_columns_index_key(linitial(qual->args)) != place + 1)
		return false;
	return get_op_opfamily_strategy(qual->opno, index->rd_opfamily[place]) == BTEqualStrategyNumber;
}

/*
 * Makes the key "time >= clock", after the scan's equality for each earlier
 * column of the index.  Returns the number of keys, or 0 if one is missing.
 */
static int
make_keys(ScanKey keys, MlcConstifier *constifier, ScanState *node, const ScanSpan *scan)
{
	Relation	index = mlc_execstate_index(scan->index);
	AttrNumber	attno = mlc_columns_resolve(node, scan->bound.row);
	int			count = 0;
	const Const *value;

	foreach_ptr(OpExpr, qual, mlc_execstate_index_search(scan->index->plan).key_quals)
	{
		Oid			left;
		Oid			right;

		if (index->rd_index->indkey.values[count] == attno)
			break;
		if (!is_equality_on(qual, index, count))
			continue;
		op_input_types(qual->opno, &left, &right);
		value = mlc_constify_constant(constifier, node, lsecond(qual->args));
		if (!make_key(&keys[count], index, count, BTEqualStrategyNumber, value, right))
			return 0;
		count++;
		if (count == IndexRelationGetNumberOfKeyAttributes(index))
			return 0;
	}

	if (index->rd_index->indkey.values[count] != attno)
		return 0;
	if (index->rd_opfamily[count] != mlc_comparisons_family())
		return 0;
	value = mlc_constify_constant(constifier, node, scan->span.clock);
	if (!make_key(&keys[count], index, count, BTGreaterEqualStrategyNumber,
				  value, scan->bound.type))
		return 0;
	return count + 1;
}

/*
 * Ends a span at the next row that the index qual will admit, under the
 * statement's snapshot.  Returns false if the index cannot tell.
 */
static bool
probe_index(PlanState *root, ScanState *node, ScanSpan *scan)
{
	Relation	index = mlc_execstate_index(scan->index);
	ScanKeyData keys[INDEX_MAX_KEYS];
	Relation	table = node->ss_currentRelation;
	ScanDirection direction = ForwardScanDirection;
	int			count;
	SysScanDesc search;
	HeapTuple	row;

	if (index->rd_rel->relam != BTREE_AM_OID)
		return false;
	count = make_keys(keys, mlc_constify_create(root), node, scan);
	if (count == 0)
		return false;
	if ((index->rd_indoption[count - 1] & INDOPTION_DESC) != 0)
		direction = BackwardScanDirection;

	search = systable_beginscan_ordered(table, index, root->state->es_snapshot, count, keys);
	row = systable_getnext_ordered(search, direction);
	if (MLC_FAULT_SKIP("span-index"))
		row = NULL;
	if (row != NULL)
	{
		AttrNumber	attno = index->rd_index->indkey.values[count - 1];
		bool		isnull;
		Datum		time = heap_getattr(row, attno, RelationGetDescr(table), &isnull);

		scan->span.until = end_at(scan, time);
	}
	systable_endscan_ordered(search);
	scan->index = NULL;
	return true;
}

/* ---- the load ---- */

/*
 * Adds a span to the recording, which keeps the shortest for each clock
 * expression.  Returns false if the recording has no room.
 */
static bool
keep_span(MlcRecording *recording, const ClockSpan *span)
{
	ClockSpan  *copy;
	MemoryContext old;

	foreach_ptr(ClockSpan, kept, recording->spans)
	{
		if (equal(kept->clock, span->clock))
		{
			kept->until = Min(kept->until, span->until);
			return true;
		}
	}
	if (list_length(recording->spans) == MAX_SPANS)
		return false;
	old = MemoryContextSwitchTo(recording->context);
	copy = memcpy(palloc(sizeof(*span)), span, sizeof(*span));
	copy->clock = copyObject(span->clock);
	recording->spans = lappend(recording->spans, copy);
	MemoryContextSwitchTo(old);
	return true;
}

/* Accounts for rows that the scan has not seen.  False if that is impossible. */
static bool
complete_span(PlanState *root, ScanState *scan, ScanSpan *span, bool shared)
{
	if (shared && span->bound.leader_only)
		return false;
	if (span->index != NULL)
		return probe_index(root, scan, span);
	return true;
}

void
mlc_span_flush(MlcRecording *recording, PlanState *root, ScanState *scan, bool shared)
{
	uint64		shortest = PG_UINT64_MAX;

	if (shared)
		shortest = ~pg_atomic_read_u64(&mlc_parallel_sums()->span);
	foreach_ptr(ScanSpan, span, spans_of(scan))
	{
		if (shortest < (uint64) (span->span.until - span->span.from))
			span->span.until = span->span.from + (int64) shortest;
		if (!complete_span(root, scan, span, shared) || !keep_span(recording, &span->span))
			keep_exact_time(recording);
	}
}

Expr *
mlc_span_widen(const ScanState *scan, Expr *qual)
{
	ParamListInfo params = scan->ps.state->es_param_list_info;
	MlcClockComparison bound;

	if (spans_of(scan) == NIL)
		return qual;
	if (MLC_FAULT_SKIP("span-widen"))
		return qual;
	if (!mlc_comparisons_match(qual, params, &bound))
	{
		/* A comparison deeper in the qual could work in either direction. */
		if (mlc_comparisons_contained(qual, params))
			return NULL;
		return qual;
	}

	/* A qual that only loses rows is widest now; any other at the span's end. */
	if (!bound.admits)
		return qual;
	foreach_ptr(ScanSpan, span, spans_of(scan))
	{
		if (span->bound.type == bound.type && equal(span->bound.clock, bound.clock))
			return make_is_before(make_conversion(bound.row, bound.type), span->span.until);
	}
	return NULL;
}

void
mlc_span_finish(MlcRecording *recording)
{
	MlcStableExprs *values = &recording->observed->values;
	MemoryContext old = MemoryContextSwitchTo(values->context);

	/* A statement that ended in an error has not flushed its spans. */
	if (recording->has_spans && recording->observed->aborted)
		keep_exact_time(recording);
	foreach_ptr(ClockSpan, span, recording->spans)
	{
		Assert(span->from < span->until);
		values->clocks = lappend(values->clocks, make_is_before(span->clock, span->from));
		values->clocks = lappend(values->clocks, make_is_before(span->clock, span->until));
	}
	MemoryContextSwitchTo(old);
}
