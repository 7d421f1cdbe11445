/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/split.c
 *	  Splits a statement into parts and a final query.
 *
 * No split is stored.  Each reader splits its own query, so the outcome must
 * depend only on that query, its parameters and the strategy, and never on statistics.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/analysis/stable_exprs.h"
#include "queries/resultcache/incremental/aggregate.h"
#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/incremental/sources.h"
#include "queries/resultcache/incremental/split.h"
#include "queries/resultcache/incremental/tree.h"

/* Makes a level read partial aggregates, if it can. */
static void
split_level(MlcSplit *split, Query *level)
{
	MlcPart    *part;
	Query	   *outer;
	List	   *parts;

	if (!mlc_aggregate_groups(level) || level->cteList != NIL)
		return;
	if (!mlc_tree_is_self_contained(level))
		return;
	part = palloc0(sizeof(MlcPart));
	part->name = psprintf("partial aggregates %d", list_length(split->aggregates) + 1);
	outer = mlc_aggregate_split(level, part, level == split->final);
	if (outer == NULL)
	{
		split->obstacle = MLC_WHY_DELTA_AGGREGATE;
		return;
	}
	parts = mlc_sources_of_aggregate(part);
	if (parts == NIL || !mlc_sources_any_linear(part))
	{
		split->obstacle = MLC_WHY_DELTA_OTHER_ROWS;
		return;
	}
	*level = *outer;
	split->parts = list_concat(split->parts, parts);
	split->aggregates = lappend(split->aggregates, part);
}

static bool
split_levels(Node *node, void *arg)
{
	MlcSplit   *split = arg;

	if (node == NULL || !IsA(node, Query))
		return expression_tree_walker(node, split_levels, split);
	if (split->strategy == MLC_STRATEGY_OUTERMOST)
		split_level(split, (Query *) node);
	(void) query_tree_walker((Query *) node, split_levels, split, QTW_IGNORE_JOINALIASES);
	if (split->strategy == MLC_STRATEGY_INNERMOST)
		split_level(split, (Query *) node);
	return false;
}

/* Is the expression, which may be NULL, an integer constant or parameter with the value 0? */
static bool
is_zero(Node *expression)
{
	ParamExternData space;
	const ParamExternData *given = NULL;

	expression = strip_implicit_coercions(expression);
	if (expression != NULL && IsA(expression, Param))
		given = mlc_stable_param((Param *) expression, mlc_attempt_params(), &space);
	else if (expression != NULL && IsA(expression, Const))
	{
		space.ptype = ((Const *) expression)->consttype;
		space.value = ((Const *) expression)->constvalue;
		space.isnull = ((Const *) expression)->constisnull;
		given = &space;
	}
	if (given == NULL || given->isnull)
		return false;
	if (given->ptype == INT4OID)
		return DatumGetInt32(given->value) == 0;
	return given->ptype == INT8OID && DatumGetInt64(given->value) == 0;
}

MlcSplit *
mlc_split(Query *query, MlcStrategy strategy)
{
	MlcSplit   *split = palloc0(sizeof(MlcSplit));

	split->strategy = strategy;
	split->obstacle = mlc_tree_obstacle(query);
	if (split->obstacle != MLC_WHY_NONE)
		return split;
	query = mlc_tree_normalize(query);
	if (strategy == MLC_STRATEGY_LIST)
	{
		List	   *parts = mlc_sources_of_list(query);

		foreach_ptr(MlcPart, part, parts)
		{
			if (mlc_sources_any_linear(part))
				split->parts = parts;
		}
		split->is_closed = true;
		return split;
	}

	/* Prisma ends its queries with OFFSET 0, which relies on no order. */
	if (is_zero(query->limitOffset))
		query->limitOffset = NULL;
	split->final = query;
	(void) split_levels((Node *) query, split);
	split->is_closed = mlc_tree_reads_only_tuplestores(query);
	return split;
}

uint64
mlc_split_signature(const MlcSplit *split)
{
	uint64		hash = hash_combine64(list_length(split->parts), split->is_closed);

	foreach_ptr(MlcPart, part, split->aggregates)
	{
		hash = hash_combine64(hash, list_length(part->partials));
		foreach_ptr(MlcPartial, partial, part->partials)
		{
			Oid			type = exprType((Node *) partial->of_group);

			hash = hash_combine64(hash, hash_bytes_uint32_extended(type, partial->kind));
		}
	}
	return hash;
}
