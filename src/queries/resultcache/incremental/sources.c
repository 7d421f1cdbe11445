/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/sources.c
 *	  Finds the tables of a part, the columns that it needs, and the parts inside it.
 *
 * A column of a view or subquery counts only if something above uses it.  An ORM
 * counts over a subquery that selects every column, and writers should not have
 * to log them all.
 *
 * Locks: the parser has locked every table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_attribute.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "queries/resultcache/incremental/linear.h"
#include "queries/resultcache/incremental/sources.h"
#include "queries/resultcache/incremental/tree.h"
#include "queries/shared/watched.h"
#include "utils/rel.h"

/* What all walks through one tree have found. */
typedef struct FoundParts
{
	List	   *parts;			/* the inner ones first */
	List	   *levels;			/* the Query of each */
	List	   *columns;		/* expressions of subqueries and joins that
								 * were visited */
	bool		reads_partials;
} FoundParts;

/* Where a walk through one part stands. */
typedef struct SourceWalk
{
	FoundParts *found;
	MlcPart    *part;
	List	   *levels;			/* Queries, from the innermost outwards */
	bool		is_tested;		/* a delta computes the present expression */
	bool		is_below_barrier;
} SourceWalk;

static bool visit(Node *node, void *arg);
static void add_part(FoundParts *found, MlcPart *part, Query *level);

static MlcSource *
source_of(MlcPart *part, RangeTblEntry *rte)
{
	MlcSource  *fresh;

	foreach_ptr(MlcSource, source, part->sources)
	{
		if (source->rte == rte)
			return source;
	}
	fresh = palloc0(sizeof(MlcSource));
	fresh->rte = rte;
	part->sources = lappend(part->sources, fresh);
	return fresh;
}

static SourceWalk
enter_level(const SourceWalk *walk, Query *level)
{
	SourceWalk	inner = *walk;

	inner.levels = lcons(level, list_copy(walk->levels));
	return inner;
}

/* ---- columns ---- */

/*
 * Visits the expression behind a column, or all of them for a whole row.  Doing so
 * at each mention would take exponential time.  Tested mentions come first.
 */
static void
visit_column(List *expressions, AttrNumber attno, SourceWalk *walk)
{
	Node	   *column = (Node *) expressions;

	if (attno != InvalidAttrNumber)
		column = list_nth(expressions, attno - 1);
	if (list_member_ptr(walk->found->columns, column))
		return;
	walk->found->columns = lappend(walk->found->columns, column);
	(void) visit(column, walk);
}

static void
visit_var(const Var *var, SourceWalk walk)
{
	Query	   *level;
	RangeTblEntry *rte;

	Assert(var->varattno >= 0);
	walk.levels = list_copy_tail(walk.levels, (int) var->varlevelsup);
	level = linitial_node(Query, walk.levels);
	rte = rt_fetch(var->varno, level->rtable);
	if (rte->rtekind == RTE_RELATION)
	{
		MlcSource  *source = source_of(walk.part, rte);

		source->read = bms_add_member(source->read, var->varattno);
		if (walk.is_tested)
			source->tested = bms_add_member(source->tested, var->varattno);
	}
	else if (rte->rtekind == RTE_JOIN)
		visit_column(rte->joinaliasvars, var->varattno, &walk);
	else if (mlc_tree_group_keys(rte) != NIL)
		visit_column(mlc_tree_group_keys(rte), var->varattno, &walk);
	else if (mlc_tree_is_merged(level, rte))
	{
		walk = enter_level(&walk, rte->subquery);
		visit_column(rte->subquery->targetList, var->varattno, &walk);
	}
}

static void
visit_from_item(const RangeTblRef * item, SourceWalk *walk)
{
	Query	   *level = linitial_node(Query, walk->levels);
	RangeTblEntry *rte = rt_fetch(item->rtindex, level->rtable);
	SourceWalk	inner;

	if (rte->rtekind == RTE_RELATION)
		source_of(walk->part, rte)->hides_rows = walk->is_below_barrier || rte->securityQuals != NIL;
	if (rte->rtekind == RTE_NAMEDTUPLESTORE)
		walk->found->reads_partials = true;
	if (!mlc_tree_is_merged(level, rte))
	{
		/* This covers policies, the arguments of functions and subqueries. */
		(void) range_table_entry_walker(rte, visit, walk, 0);
		return;
	}
	inner = enter_level(walk, rte->subquery);
	inner.is_below_barrier |= rte->security_barrier;
	(void) visit((Node *) rte->subquery->jointree, &inner);
	foreach_ptr(TargetEntry, target, rte->subquery->targetList)
	{
		if (target->ressortgroupref != 0)
			(void) visit((Node *) target, &inner);
	}
}

static void
visit_query(Query *query, const SourceWalk *walk)
{
	if (list_member_ptr(walk->found->levels, query))
		return;
	if (mlc_tree_is_self_contained(query))
	{
		MlcPart    *part = palloc0(sizeof(MlcPart));

		part->rows = mlc_tree_select(query, NIL);
		add_part(walk->found, part, query);
	}
	else
	{
		SourceWalk	inner = enter_level(walk, query);

		(void) query_tree_walker(query, visit, &inner, QTW_IGNORE_RANGE_TABLE);
	}
}

static bool
visit(Node *node, void *arg)
{
	SourceWalk *walk = arg;

	if (node == NULL)
		return false;
	CHECK_FOR_INTERRUPTS();
	check_stack_depth();
	if (IsA(node, Var))
		visit_var((Var *) node, *walk);
	else if (IsA(node, RangeTblRef))
		visit_from_item((RangeTblRef *) node, walk);
	else if (IsA(node, Query))
		visit_query((Query *) node, walk);
	else
		return expression_tree_walker(node, visit, walk);
	return false;
}

/* ---- parts ---- */

/* The mask of some columns.  A whole row or a virtual column gives MLC_COLUMNS_ALL. */
static uint64
mask_of(Relation table, const Bitmapset *columns)
{
	const MlcWatched *watched = mlc_watched(table);
	uint64		mask = 0;

	if (bms_is_member(InvalidAttrNumber, columns))
		return MLC_COLUMNS_ALL;
	for (int i = 0; i < RelationGetNumberOfAttributes(table); i++)
	{
		char		generated = TupleDescAttr(RelationGetDescr(table), i)->attgenerated;

		if (!bms_is_member(i + 1, columns))
			continue;
		if (generated != '\0' && generated != ATTRIBUTE_GENERATED_STORED)
			return MLC_COLUMNS_ALL;
		mask |= watched->columns[i].bit;
	}
	return mask;
}

static void
describe_source(MlcSource *source)
{
	Relation	table = table_open(source->rte->relid, NoLock);
	uint64		tested = mask_of(table, source->tested);

	/* A tuplestore has neither the table's row type nor its virtual columns. */
	source->is_linear &= tested != MLC_COLUMNS_ALL;
	source->masks.read = mask_of(table, source->read) | MLC_COLUMNS_ROWS;
	if (source->is_linear)
		source->masks.tested = tested;
	source->root = mlc_watched(table)->root;
	source->relation = mlc_watched(table)->relation;
	source->desc = CreateTupleDescCopy(RelationGetDescr(table));
	table_close(table, NoLock);
}

/* Fills a part's sources.  "level" is the query that takes the part's rows. */
static void
add_part(FoundParts *found, MlcPart *part, Query *level)
{
	SourceWalk	walk = {found, part, list_make1(level), true, false};

	(void) visit((Node *) part->rows->jointree, &walk);
	foreach_ptr(MlcSource, source, part->sources)
		source->filtered = bms_copy(source->tested);
	(void) query_tree_walker(part->rows, visit, &walk, QTW_IGNORE_RANGE_TABLE);
	walk.is_tested = false;
	if (level != part->rows)
		(void) query_tree_walker(level, visit, &walk, QTW_IGNORE_RANGE_TABLE);
	foreach_ptr(MlcLinearTable, table, mlc_linear_tables(level))
	{
		MlcSource  *source = source_of(part, table->rte);

		/* Counting partners takes exact weights, which a list's changes lack. */
		source->is_linear = table->outer_join == NULL || part->partials != NIL;
		source->outer_join = table->outer_join;
	}
	foreach_ptr(MlcSource, source, part->sources)
		describe_source(source);
	found->parts = lappend(found->parts, part);
	found->levels = lappend(found->levels, level);
}

List *
mlc_sources_of_aggregate(MlcPart *part)
{
	FoundParts	found = {0};

	add_part(&found, part, part->rows);
	if (found.reads_partials)
		return NIL;
	return found.parts;
}

List *
mlc_sources_of_list(Query *query)
{
	FoundParts	found = {0};
	SourceWalk	walk = {.found = &found};

	Assert(mlc_tree_is_self_contained(query));
	visit_query(query, &walk);
	return found.parts;
}

bool
mlc_sources_any_linear(const MlcPart *part)
{
	foreach_ptr(MlcSource, source, part->sources)
	{
		if (source->is_linear)
			return true;
	}
	return false;
}

void
mlc_sources_gap_tags(const MlcSource *source, MlcReadTag tags[MLC_GAP_TAGS])
{
	tags[0].name = source->relation;
	tags[1].name = mlc_readtag_unseen(source->relation);
	tags[2].name = mlc_readtag_unseen_in(source->relation, InvalidOid);
	tags[3].name = mlc_readtag_rows(source->relation);
	for (int i = 0; i < MLC_GAP_TAGS; i++)
		tags[i].columns = source->masks.read;
}
