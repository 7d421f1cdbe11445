/*-------------------------------------------------------------------------
 *
 * record/span.c
 *	  For how long a comparison with the running clock gives the same rows.
 *
 * "ends > now()" gives each row the same answer until now() reaches the nearest later value.  So the
 * scan notes that value, and the entry keeps "now() is between its own and that" in place of now().
 * An index shows the rows that will leave.  For those that will come, as in "starts <= now()", it
 * is asked once more.  Where the nearest value is not certain, the entry keeps the exact time.
 *
 * Times are compared as timestamptz if either side is one, and else as timestamp.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/nbtree.h"
#include "analysis/calls.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_am.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "record/columns.h"
#include "record/expressions.h"
#include "record/fixed.h"
#include "record/harmless.h"
#include "record/observed.h"
#include "record/span.h"
#include "utils/date.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/partcache.h"
#include "utils/rel.h"
#include "utils/typcache.h"

#define MAX_SPANS 16			/* of a load */
#define ZONE_SHIFT (8 * USECS_PER_DAY)	/* more than any time zone's offset */
#define FAR_DAYS 2000000		/* from 2000; nearer times can be converted
								 * without an error */

typedef struct ClockBound
{
	Expr	   *row;
	Expr	   *clock;
	Oid			type;			/* as which they are compared */
	bool		admits;			/* more rows pass as the clock runs */
} ClockBound;

typedef struct ClockSpan
{
	Expr	   *clock;			/* converted, and without parameters */
	Timestamp	from;
	Timestamp	until;			/* no row has a value in between */
} ClockSpan;

typedef struct ScanSpan
{
	ClockBound	bound;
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
	const MlcReadScan *scan;
} SpanQual;

/* ---- finding the bounds ---- */

/* Does it move with each microsecond?  What is rounded repeats, and needs no span. */
static bool
is_running(const Node *node)
{
	List	   *args = IsA(node, FuncExpr) ? ((const FuncExpr *) node)->args : NIL;

	if (exprType(node) != TIMESTAMPTZOID && exprType(node) != TIMESTAMPOID)
		return false;
	if (IsA(node, OpExpr) && ((const OpExpr *) node)->opno < FirstNormalObjectId)
		return is_running(linitial(((const OpExpr *) node)->args));
	if (!IsA(node, FuncExpr))
		return IsA(node, SQLValueFunction);
	if (args == NIL)
		return mlc_calls_judge(((const FuncExpr *) node)->funcid, NULL) == MLC_CALLS_NOW;

	/* A cast, or AT TIME ZONE. */
	return ((const FuncExpr *) node)->funcid < FirstNormalObjectId && exprType(llast(args)) != exprType(node) && is_running(llast(args));
}

static bool
has_keyword(Node *node, void *arg)
{
	return node != NULL && (IsA(node, SQLValueFunction) || expression_tree_walker(node, has_keyword, arg));
}

static Oid
family_of_times(void)
{
	return lookup_type_cache(TIMESTAMPTZOID, TYPECACHE_BTREE_OPFAMILY)->btree_opf;
}

static bool
is_bound(Expr *qual, ClockBound *bound)
{
	OpExpr	   *comparison = (OpExpr *) qual;
	int			side;
	int			strategy;

	if (!is_opclause(qual) || list_length(comparison->args) != 2)
		return false;
	side = is_running(linitial(comparison->args)) ? 0 : 1;
	bound->clock = list_nth(comparison->args, side);
	bound->row = list_nth(comparison->args, 1 - side);
	if (!is_running((Node *) bound->clock) || comparison->opno >= FirstNormalObjectId)
		return false;
	strategy = get_op_opfamily_strategy(comparison->opno, family_of_times());
	bound->admits = (strategy < BTEqualStrategyNumber) == (side == 1);
	bound->type = exprType((Node *) bound->row) == TIMESTAMPTZOID ? TIMESTAMPTZOID : exprType((Node *) bound->clock);
	return strategy != InvalidStrategy && strategy != BTEqualStrategyNumber;
}

/* Adds those that no NOT stands above. */
static List *
find_bounds(List *bounds, List *quals)
{
	foreach_ptr(Expr, qual, quals)
	{
		ClockBound	bound;

		if (is_andclause(qual) || is_orclause(qual))
			bounds = find_bounds(bounds, ((BoolExpr *) qual)->args);
		else if (is_bound(qual, &bound))
			bounds = lappend(bounds, memcpy(palloc(sizeof(bound)), &bound, sizeof(bound)));
	}
	return bounds;
}

/* As the scan's rows would pass them, or with "as_keys" as the index takes them. */
static List *
index_quals(const Plan *plan, bool as_keys)
{
	if (IsA(plan, IndexScan))
		return as_keys ? ((const IndexScan *) plan)->indexqual : ((const IndexScan *) plan)->indexqualorig;
	if (IsA(plan, BitmapIndexScan))
		return as_keys ? ((const BitmapIndexScan *) plan)->indexqual : ((const BitmapIndexScan *) plan)->indexqualorig;
	return IsA(plan, IndexOnlyScan) ? ((const IndexOnlyScan *) plan)->indexqual : NIL;
}

static List *
filter_quals(const Plan *plan)
{
	return IsA(plan, SeqScan) || IsA(plan, IndexScan) || IsA(plan, IndexOnlyScan) || IsA(plan, BitmapHeapScan) ? plan->qual : NIL;
}

List *
mlc_span_clocks(PlannedStmt *stmt)
{
	List	   *clocks = NIL;

	foreach_ptr(Plan, plan, mlc_expressions_plans(stmt))
	{
		foreach_ptr(ClockBound, bound, find_bounds(find_bounds(NIL, index_quals(plan, false)), filter_quals(plan)))
			clocks = lappend(clocks, bound->clock);
	}
	return clocks;
}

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

static Datum
note_row(ExprState *state, ExprContext *context, bool *isnull)
{
	const SpanQual *qual = (const SpanQual *) state;

	/* A bitmap scan for count(*) may not have fetched the row. */
	bool		is_blank = IsA(qual->scan->table.node, BitmapHeapScanState) && !ItemPointerIsValid(&context->ecxt_scantuple->tts_tid);

	foreach_ptr(ScanSpan, scan, qual->scan->spans)
	{
		Datum		value = ExecEvalExpr(scan->row, context, isnull);
		Timestamp	until = *isnull ? scan->span.until : end_at(scan, value);

		if (is_blank)
			scan->span.until = scan->span.from + 1;
		else if (until < scan->span.until && ExecQual(qual->others, context) && !MLC_FAULT_SKIP("span-rows"))
			scan->span.until = until;
	}
	*isnull = false;
	return qual->real ? ExecEvalExpr(qual->real, context, isnull) : BoolGetDatum(true);
}

static bool
is_harmless(const MlcFixed *fixed, Expr *expr)
{
	return mlc_harmless_expression(fixed->estate, expr) && !has_keyword((Node *) expr, NULL);
}

static bool
may_prune(ScanState * scan, Expr *row)
{
	Bitmapset  *keys = NULL;
	Bitmapset  *columns = NULL;

	pull_varattnos((Node *) RelationGetPartitionQual(scan->ss_currentRelation), 1, &keys);
	pull_varattnos(mlc_columns_as_stored(scan, (Node *) row), 1, &columns);
	return bms_overlap(keys, columns);
}

/* Adds none where it cannot be followed.  "is_first": every row is tested by it. */
static void
add_span(MlcFixed *fixed, MlcReadScan *scan, const ClockBound *bound, PlanState *index, bool is_first)
{
	ScanSpan	added = {.bound = *bound,.row_type = exprType((Node *) bound->row),.index = bound->admits ? index : NULL};
	Const	   *now;

	added.span.clock = mlc_values_closed((Node *) converted(bound->clock, bound->type), fixed->estate->es_param_list_info);
	if (added.span.clock == NULL || may_prune(scan->table.node, bound->row) ||
		(index && IsA(index, IndexOnlyScanState) && mlc_columns_index(index)->rd_rel->relam != BTREE_AM_OID) ||
		!(is_harmless(fixed, bound->row) || (is_first && mlc_fixed_is_pure(fixed, bound->row))))
		return;
	now = (Const *) mlc_fixed_reduce(fixed, scan->table.node, added.span.clock);
	if (now == NULL || now->constisnull)
		return;
	added.span.from = DatumGetTimestamp(now->constvalue);
	added.span.until = FAR_DAYS * USECS_PER_DAY;
	added.row = ExecInitExpr(bound->row, NULL);
	if (added.span.from > -added.span.until && added.span.from < added.span.until)
		scan->spans = lappend(scan->spans, memcpy(palloc(sizeof(added)), &added, sizeof(added)));
}

static void
add_index_spans(MlcFixed *fixed, MlcReadScan *scan, PlanState *node)
{
	foreach_ptr(ClockBound, bound, find_bounds(NIL, index_quals(node->plan, false)))
		add_span(fixed, scan, bound, node, false);
	for (int i = 0; IsA(node, BitmapAndState) && i < ((BitmapAndState *) node)->nplans; i++)
		add_index_spans(fixed, scan, ((BitmapAndState *) node)->bitmapplans[i]);
	for (int i = 0; IsA(node, BitmapOrState) && i < ((BitmapOrState *) node)->nplans; i++)
		add_index_spans(fixed, scan, ((BitmapOrState *) node)->bitmapplans[i]);
	if (outerPlanState(node))
		add_index_spans(fixed, scan, outerPlanState(node));
}

static void
follow_scan(MlcFixed *fixed, MlcReadScan *scan)
{
	PlanState  *node = &scan->table.node->ps;
	List	   *quals = filter_quals(node->plan);
	List	   *others = NIL;
	SpanQual   *forged;

	add_index_spans(fixed, scan, node);
	foreach_ptr(Expr, qual, quals)
	{
		foreach_ptr(ClockBound, bound, find_bounds(NIL, list_make1(qual)))
			add_span(fixed, scan, bound, NULL, qual == linitial(quals) && is_opclause(qual));
		if (is_harmless(fixed, qual))
			others = lappend(others, qual);
	}
	if (scan->spans == NIL)
		return;
	forged = palloc0(sizeof(SpanQual));
	if (node->qual)
		forged->state = *node->qual;
	forged->state.type = T_ExprState;
	forged->state.flags |= EEO_FLAG_IS_QUAL;
	forged->state.evalfunc = note_row;
	forged->real = node->qual;
	forged->others = ExecInitQual(others, NULL);
	forged->scan = scan;
	node->qual = &forged->state;
}

static void
keep_exact_time(MlcRecording *recording)
{
	if (!MLC_FAULT_SKIP("span-exact"))
		mlc_values_add_now(&recording->observed->values);
}

void
mlc_span_start(MlcRecording *recording, PlanState *root, List *scans)
{
	int			missing = recording->has_spans && mlc_observed() ? list_length(mlc_span_clocks(root->state->es_plannedstmt)) : 0;
	MlcFixed   *fixed;

	if (missing == 0)
		return;
	fixed = mlc_fixed_create(root);
	foreach_ptr(MlcReadScan, scan, scans)
	{
		follow_scan(fixed, scan);
		missing -= list_length(scan->spans);
	}

	/* A partition that was pruned has no scan. */
	Assert(missing >= 0);
	if (missing > 0)
		keep_exact_time(recording);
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
make_keys(ScanKey keys, MlcFixed *fixed, ScanState * node, const ScanSpan *scan)
{
	Relation	index = mlc_columns_index(scan->index);
	AttrNumber	attno = mlc_columns_resolve(node, scan->bound.row);
	int			count = 0;

	foreach_ptr(OpExpr, qual, index_quals(scan->index->plan, true))
	{
		Oid			left;
		Oid			right;

		if (index->rd_index->indkey.values[count] == attno)
			break;
		if (!is_opclause(qual) || mlc_columns_variable(linitial(qual->args))->varattno != count + 1 ||
			get_op_opfamily_strategy(qual->opno, index->rd_opfamily[count]) != BTEqualStrategyNumber)
			continue;
		op_input_types(qual->opno, &left, &right);
		if (!make_key(&keys[count], index, count, BTEqualStrategyNumber, (Const *) mlc_fixed_reduce(fixed, node, lsecond(qual->args)), right))
			return 0;
		count++;
	}
	return index->rd_index->indkey.values[count] == attno && index->rd_opfamily[count] == family_of_times() &&
		make_key(&keys[count], index, count, BTGreaterEqualStrategyNumber,
				 (Const *) mlc_fixed_reduce(fixed, node, scan->span.clock), scan->bound.type) ? count + 1 : 0;
}

/* False if it cannot tell. */
static bool
ask_index(PlanState *root, ScanState * node, ScanSpan *scan)
{
	Relation	index = mlc_columns_index(scan->index);
	ScanKeyData keys[INDEX_MAX_KEYS];
	int			count = index->rd_rel->relam == BTREE_AM_OID ? make_keys(keys, mlc_fixed_create(root), node, scan) : 0;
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
mlc_span_settle(MlcRecording *recording, PlanState *root, const MlcReadScan *scan, bool unseen)
{
	foreach_ptr(ScanSpan, span, scan->spans)
	{
		if (unseen || (span->index && !ask_index(root, scan->table.node, span)) || !keep_span(recording, &span->span))
			keep_exact_time(recording);
	}
}

Expr *
mlc_span_widen(const MlcReadScan *scan, Expr *qual)
{
	ClockBound	bound;

	if (scan->spans == NIL || !is_bound(qual, &bound) || !bound.admits || MLC_FAULT_SKIP("span-widen"))
		return qual;
	foreach_ptr(ScanSpan, span, scan->spans)
	{
		if (span->bound.type == bound.type && equal(span->bound.clock, bound.clock))
			return is_before(converted(bound.row, bound.type), span->span.until);
	}
	return qual;				/* the entry keeps the exact time */
}

void
mlc_span_finish(MlcRecording *recording)
{
	MlcValues  *values = &recording->observed->values;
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
