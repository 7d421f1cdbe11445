/*-------------------------------------------------------------------------
 *
 * clock/span.c
 *	  For how long a comparison with the running clock gives the same rows.
 *
 * "ends > now()" gives each row the same answer until now() reaches the nearest later value.  So the
 * scan notes that value, and the entry keeps "now() is between its own and that" in place of now().
 * An index shows the rows that will leave.  For those that will come, as in "starts <= now()", it
 * is asked once more.  Parallel workers tell their leader the shortest of their spans.
 * Where the nearest value is not certain, the entry keeps the exact time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/nbtree.h"
#include "access/parallel.h"
#include "access/relation.h"
#include "base/area.h"
#include "base/atomic.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/partition.h"
#include "catalog/pg_am.h"
#include "catalog/pg_type.h"
#include "clock/comparisons.h"
#include "clock/span.h"
#include "depend/budget.h"
#include "depend/observations.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "plan/constify.h"
#include "plan/execstate.h"
#include "plan/safe_eval.h"
#include "plan/scan_columns.h"
#include "storage/proc.h"
#include "utils/date.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define MAX_SPANS 16			/* of a load */
#define ZONE_SHIFT (8 * USECS_PER_DAY)	/* more than any time zone's offset */
#define FAR_DAYS 2000000		/* from 2000; nearer times can be converted
								 * without an error */

typedef struct ClockSpan
{
	Expr	   *clock;			/* converted, and without parameters */
	Timestamp	from;
	Timestamp	until;			/* no row has a value in between */
} ClockSpan;

typedef struct ScanSpan
{
	MlcClockComparison bound;
	ClockSpan	span;
	ExprState  *row;
	Oid			row_type;
	PlanState  *index;			/* the node that must be asked, or NULL */
} ScanSpan;

/* Takes the place of a scan's qual. */
typedef struct SpanQual
{
	ExprState	state;
	ExprState  *real;
	ExprState  *others;			/* some quals that do not read the clock */
	List	   *spans;			/* ScanSpans */
	ExecProcNodeMtd next_row;	/* of a scan that had no qual */
	bool		by_bitmap;
} SpanQual;

typedef struct SpanWalk
{
	MlcConstifier *fixed;
	List	   *bounds;			/* that have no span yet */
	ScanState  *bitmap;			/* the scan above a BitmapIndexScan */
} SpanWalk;

/* For each process, the complement of its workers' shortest span, which these raise.  0: it wants none. */
static pg_atomic_uint64 *cells = NULL;
static pg_atomic_uint64 *leader = NULL; /* in a worker */

/* ---- noting the nearest value ---- */

static Expr *
call(Oid function, Oid type, List *args)
{
	return (Expr *) makeFuncExpr(function, type, args, InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
}

static Expr *
converted(Expr *time, Oid type)
{
	if (exprType((Node *) time) == DATEOID)
		time = call(F_TIMESTAMP_DATE, TIMESTAMPOID, list_make1(time));
	return exprType((Node *) time) == type ? time : call(F_TIMESTAMPTZ_TIMESTAMP, type, list_make1(time));
}

static Expr *
is_before(Expr *time, Timestamp limit)
{
	Oid			type = exprType((Node *) time);

	return call(type == TIMESTAMPOID ? F_TIMESTAMP_LT : F_TIMESTAMPTZ_LT, BOOLOID,
				list_make2(time, makeConst(type, -1, InvalidOid, sizeof(limit), TimestampGetDatum(limit), false, FLOAT8PASSBYVAL)));
}

/* Where a row with this value would end the span. */
static inline Timestamp
end_at(const ScanSpan *scan, Datum value)
{
	const ClockSpan *span = &scan->span;
	Timestamp	time = scan->row_type == DATEOID ?
	Max(Min(DatumGetDateADT(value), 2 * FAR_DAYS), -2 * FAR_DAYS) * USECS_PER_DAY : DatumGetTimestamp(value);

	if (scan->bound.type == TIMESTAMPTZOID && scan->row_type != TIMESTAMPTZOID && time > span->from - ZONE_SHIFT && time < span->until + ZONE_SHIFT)
		time = DatumGetTimestamp(DirectFunctionCall1(timestamp_timestamptz, TimestampGetDatum(time)));
	return time < span->from || time >= span->until ? span->until : Max(time, span->from + 1);
}

/* The scan's qual computes the same again, so any time but a plain column is charged. */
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

static Datum
note_row(ExprState *state, ExprContext *context, bool *isnull)
{
	const SpanQual *qual = (const SpanQual *) state;

	/* A bitmap scan for count(*) may not have fetched the row. */
	bool		is_blank = qual->by_bitmap && !ItemPointerIsValid(&context->ecxt_scantuple->tts_tid);

	foreach_ptr(ScanSpan, scan, qual->spans)
	{
		Datum		value = time_of_row(scan, context, isnull);
		Timestamp	until = *isnull ? scan->span.until : end_at(scan, value);

		if (is_blank)
			until = scan->span.from + 1;
		if (until >= scan->span.until || !ExecQual(qual->others, context) || MLC_FAULT_SKIP("span-rows"))
			continue;
		scan->span.until = until;
		if (leader != NULL)
			mlc_atomic_raise(leader, ~(uint64) (until - scan->span.from));
	}
	*isnull = false;
	return qual->real ? ExecEvalExpr(qual->real, context, isnull) : BoolGetDatum(true);
}

/* From PostgreSQL 18 on, a scan that has started without a qual need not look for one. */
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

static List *
spans_of(const ScanState * scan)
{
	return scan->ps.qual && scan->ps.qual->evalfunc == note_row ? ((const SpanQual *) scan->ps.qual)->spans : NIL;
}

static bool
may_have_clock(Node *node, void *params)
{
	return node != NULL &&
		(IsA(node, SQLValueFunction) || (IsA(node, Param) && mlc_comparisons_is_clock(node, params)) || expression_tree_walker(node, may_have_clock, params));
}

static bool
is_harmless(const MlcConstifier *fixed, Expr *expr)
{
	return mlc_safe_eval_expression(fixed->estate, expr) && !may_have_clock((Node *) expr, fixed->estate->es_param_list_info);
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
 * May the executor skip partitions by this time of their rows?  It prunes only below the ancestors
 * that the statement has locked, and we must not wait for the others.
 */
static bool
may_prune(ScanState * scan, Expr *row)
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
		prunes |= is_partition_key(ancestor, table, columns);
		relation_close(ancestor, NoLock);
	}
	return prunes;
}

static Const *
read_clock(MlcConstifier *fixed, ScanState * scan, Expr *clock)
{
	/* A worker has no subtransactions, and its leader has computed the same. */
	if (IsParallelWorker())
		return castNode(Const, evaluate_expr(clock, exprType((Node *) clock), -1, InvalidOid));
	return mlc_constify_constant(fixed, scan, clock);
}

/* Would computing the row's time for every row raise no new error? */
static bool
can_compute(MlcConstifier *fixed, PlanState *node, const MlcClockComparison *bound)
{
	if (bound->in_index && IsA(node, IndexOnlyScanState) && mlc_execstate_index(node)->rd_rel->relam != BTREE_AM_OID)
		return false;
	return is_harmless(fixed, bound->row) ||
		(!bound->in_index && is_opclause(bound->qual) && bound->qual == linitial(node->plan->qual) && mlc_constify_is_pure(fixed, bound->row));
}

/* Takes the place of the qual once. */
static SpanQual *
follow_scan(const MlcConstifier *fixed, ScanState * scan)
{
	List	   *others = NIL;
	SpanQual   *forged;

	if (spans_of(scan) != NIL)
		return (SpanQual *) scan->ps.qual;
	foreach_ptr(Expr, qual, scan->ps.plan->qual)
	{
		if (is_harmless(fixed, qual))
			others = lappend(others, qual);
	}
	forged = palloc0(sizeof(SpanQual));
	forged->next_row = scan->ps.ExecProcNodeReal;
	if (scan->ps.qual)
		forged->state = *scan->ps.qual;
	else
		ExecSetExecProcNode(&scan->ps, note_returned_row);
	forged->state.type = T_ExprState;
	forged->state.flags |= EEO_FLAG_IS_QUAL;
	forged->state.evalfunc = note_row;
	forged->real = scan->ps.qual;
	forged->others = ExecInitQual(others, NULL);
	forged->by_bitmap = IsA(scan, BitmapHeapScanState);
	scan->ps.qual = &forged->state;
	return forged;
}

/* False if it cannot be followed.  The node is the scan, or an index below it. */
static bool
add_span(MlcConstifier *fixed, ScanState * scan, PlanState *node, const MlcClockComparison *bound)
{
	ScanSpan	added = {.bound = *bound,.row_type = exprType((Node *) bound->row),.index = bound->in_index && bound->admits ? node : NULL};
	MlcStableExprs of_worker = {0};
	SpanQual   *qual;
	Const	   *now;

	added.span.clock = mlc_stable_closed(mlc_observations() ? &mlc_observations()->values : &of_worker,
										 (Node *) converted(bound->clock, bound->type), fixed->estate->es_param_list_info);
	if (added.span.clock == NULL || (bound->qual && may_prune(scan, bound->row)) || !can_compute(fixed, node, bound))
		return false;
	now = read_clock(fixed, scan, added.span.clock);
	if (now == NULL || now->constisnull)
		return false;
	added.span.from = DatumGetTimestamp(now->constvalue);
	added.span.until = FAR_DAYS * USECS_PER_DAY;
	if (added.span.from <= -added.span.until || added.span.from >= added.span.until)
		return false;
	added.row = ExecInitExpr(bound->row, NULL);
	qual = follow_scan(fixed, scan);
	qual->spans = lappend(qual->spans, memcpy(palloc(sizeof(added)), &added, sizeof(added)));
	return true;
}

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

		if (bound->scan == node->plan && add_span(walk->fixed, IsA(node, BitmapIndexScanState) ? outer : (ScanState *) node, node, bound))
			walk->bounds = foreach_delete_current(walk->bounds, lc);
	}
	if (IsA(node, BitmapHeapScanState))
		walk->bitmap = (ScanState *) node;
	(void) planstate_tree_walker(node, add_spans, walk);
	walk->bitmap = outer;
	return false;
}

/* False if some are left over, as those of a partition that was pruned. */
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
	List	   *bounds = recording->has_spans && mlc_observations() ? mlc_comparisons_find(estate->es_plannedstmt, estate->es_param_list_info, NULL) : NIL;

	if (bounds == NIL)
		return false;
	if (follow_bounds(root, bounds))
		return true;
	keep_exact_time(recording);
	return false;
}

/* ---- parallel workers ---- */

static Size
cells_size(void)
{
	return MaxBackends * sizeof(pg_atomic_uint64);
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	cells = memory;
	if (!found)
		memset(cells, 0, cells_size());
}

void
mlc_span_init(void)
{
	static const MlcArea area = {.name = "mlcache spans",.size = cells_size,.attach = attach};

	mlc_area_want(&area);
}

void
mlc_span_share(bool begins)
{
	static int	statements = 0;

	statements += begins ? 1 : -1;
	if (statements == (int) begins)
		pg_atomic_write_u64(&cells[mlc_my_proc_number()], begins);
}

void
mlc_span_start_worker(PlanState *root)
{
	pg_atomic_uint64 *cell = cells ? &cells[MyProc->lockGroupLeader - ProcGlobal->allProcs] : NULL;
	MemoryContext old;

	Assert(IsParallelWorker());
	if (cell == NULL || pg_atomic_read_u64(cell) == 0 || MLC_FAULT_SKIP("span-workers"))
		return;
	leader = cell;
	old = MemoryContextSwitchTo(root->state->es_query_cxt);
	if (!follow_bounds(root, mlc_comparisons_find(root->state->es_plannedstmt, root->state->es_param_list_info, NULL)))
		mlc_atomic_raise(leader, ~UINT64CONST(1));
	MemoryContextSwitchTo(old);
}

/* ---- asking an index ---- */

static bool
make_key(ScanKey key, Relation index, int place, StrategyNumber strategy, const Const *value, Oid type)
{
	Oid			member = get_opfamily_member(index->rd_opfamily[place], index->rd_opcintype[place], type, (int16) strategy);

	if (value == NULL || value->constisnull || !OidIsValid(member) || index->rd_index->indkey.values[place] <= 0)
		return false;

	/* A key is given to the first place that has its column. */
	for (int i = 0; i < place; i++)
		if (index->rd_index->indkey.values[i] == index->rd_index->indkey.values[place])
			return false;
	ScanKeyEntryInitialize(key, 0, index->rd_index->indkey.values[place], strategy, type, index->rd_indcollation[place],
						   get_opcode(member), value->constvalue);
	return true;
}

/* One key for each column up to that of the bound.  Returns their number, or 0 unless all before it are equalities. */
static int
make_keys(ScanKey keys, MlcConstifier *fixed, ScanState * node, const ScanSpan *scan)
{
	Relation	index = mlc_execstate_index(scan->index);
	AttrNumber	attno = mlc_columns_resolve(node, scan->bound.row);
	int			count = 0;

	foreach_ptr(OpExpr, qual, mlc_execstate_index_search(scan->index->plan).key_quals)
	{
		Oid			left;
		Oid			right;

		if (index->rd_index->indkey.values[count] == attno)
			break;
		if (!is_opclause(qual) || mlc_columns_index_key(linitial(qual->args)) != count + 1 ||
			get_op_opfamily_strategy(qual->opno, index->rd_opfamily[count]) != BTEqualStrategyNumber)
			continue;
		op_input_types(qual->opno, &left, &right);
		if (!make_key(&keys[count], index, count, BTEqualStrategyNumber, mlc_constify_constant(fixed, node, lsecond(qual->args)), right))
			return 0;
		if (++count == IndexRelationGetNumberOfKeyAttributes(index))
			return 0;
	}
	return index->rd_index->indkey.values[count] == attno && index->rd_opfamily[count] == mlc_comparisons_family() &&
		make_key(&keys[count], index, count, BTGreaterEqualStrategyNumber,
				 mlc_constify_constant(fixed, node, scan->span.clock), scan->bound.type) ? count + 1 : 0;
}

/* False if it cannot tell. */
static bool
ask_index(PlanState *root, ScanState * node, ScanSpan *scan)
{
	Relation	index = mlc_execstate_index(scan->index);
	ScanKeyData keys[INDEX_MAX_KEYS];
	int			count = index->rd_rel->relam == BTREE_AM_OID ? make_keys(keys, mlc_constify_create(root), node, scan) : 0;
	SysScanDesc search;
	HeapTuple	row;
	bool		isnull;

	if (count == 0)
		return false;
	search = systable_beginscan_ordered(node->ss_currentRelation, index, root->state->es_snapshot, count, keys);
	row = systable_getnext_ordered(search, index->rd_indoption[count - 1] & INDOPTION_DESC ? BackwardScanDirection : ForwardScanDirection);
	if (row != NULL && !MLC_FAULT_SKIP("span-index"))
		scan->span.until = end_at(scan, heap_getattr(row, index->rd_index->indkey.values[count - 1], RelationGetDescr(node->ss_currentRelation), &isnull));
	systable_endscan_ordered(search);
	scan->index = NULL;
	return true;
}

/* ---- the load ---- */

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

void
mlc_span_settle(MlcRecording *recording, PlanState *root, ScanState * scan, bool shared)
{
	uint64		shortest = shared ? ~pg_atomic_read_u64(&cells[mlc_my_proc_number()]) : PG_UINT64_MAX;

	foreach_ptr(ScanSpan, span, spans_of(scan))
	{
		if (shortest < (uint64) (span->span.until - span->span.from))
			span->span.until = span->span.from + (int64) shortest;
		if ((shared && span->bound.leader_only) || (span->index && !ask_index(root, scan, span)) || !keep_span(recording, &span->span))
			keep_exact_time(recording);
	}
}

Expr *
mlc_span_widen(const ScanState * scan, Expr *qual)
{
	ParamListInfo params = scan->ps.state->es_param_list_info;
	MlcClockComparison bound;

	if (spans_of(scan) == NIL || MLC_FAULT_SKIP("span-widen"))
		return qual;
	if (!mlc_comparisons_match(qual, params, &bound))
		return mlc_comparisons_contained(qual, params) ? NULL : qual;
	foreach_ptr(ScanSpan, span, spans_of(scan))
	{
		if (bound.admits && span->bound.type == bound.type && equal(span->bound.clock, bound.clock))
			return is_before(converted(bound.row, bound.type), span->span.until);
	}
	return bound.admits ? NULL : qual;
}

void
mlc_span_finish(MlcRecording *recording)
{
	MlcStableExprs *values = &recording->observed->values;
	MemoryContext old = MemoryContextSwitchTo(values->context);

	if (recording->has_spans && recording->observed->aborted)
		keep_exact_time(recording);
	foreach_ptr(ClockSpan, span, recording->spans)
	{
		Assert(span->from < span->until);
		values->clocks = lappend(lappend(values->clocks, is_before(span->clock, span->from)), is_before(span->clock, span->until));
	}
	MemoryContextSwitchTo(old);
}
