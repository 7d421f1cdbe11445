/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/outer_join.c
 *	  Rewrites an outer join for the terms of a delta of its optional side.
 *
 * An outer join gives each kept row its partners, or else one row of NULLs.  So written rows
 * on the optional side change it in two ways.  Their pairs enter and leave, as in an inner
 * join.  And if none of a kept row's partners stays, its row of NULLs leaves when partners
 * enter, and enters when they leave.  If both happen, the two cancel.
 *
 * A partner stays if the table now has more of them than have entered.  That needs no old
 * version of the table, and the scan stops at the first partner beyond that number.
 *
 * Each rewrite puts a condition on the kept side and leaves the join an outer one.  So what
 * stands above it, such as COALESCE or the nulling relations of a Var, needs no change.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "queries/resultcache/incremental/aggregate.h"
#include "queries/resultcache/incremental/outer_join.h"
#include "rewrite/rewriteManip.h"

/* The optional side is the only entry in the range table of a query for partners. */
#define PARTNERS_INDEX 1

/* Where a walk through the condition of a query for partners stands. */
typedef struct PartnerColumns
{
	int			optional;		/* the index of that side in the join's level */
	Index		depth;			/* of the query for partners below that level */
	Index		sublevels;		/* of the present subquery below that query */
} PartnerColumns;

/* Walker that makes the columns of the optional side those of the query for partners. */
static bool
redirect_columns(Node *node, void *arg)
{
	PartnerColumns *walk = arg;
	Var		   *var = (Var *) node;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
	{
		PartnerColumns inner = *walk;

		inner.sublevels++;
		return query_tree_walker((Query *) node, redirect_columns, &inner, 0);
	}
	if (IsA(node, Var) && var->varno == walk->optional &&
		var->varlevelsup == walk->depth + walk->sublevels)
	{
		var->varno = PARTNERS_INDEX;
		var->varnosyn = PARTNERS_INDEX;
		var->varlevelsup = walk->sublevels;
	}
	return expression_tree_walker(node, redirect_columns, walk);
}

/* Returns a copy of the optional side in which "rows" stand for the source's table. */
static RangeTblEntry *
copy_optional_side(const MlcSource *source, const RangeTblEntry *rows)
{
	const MlcOuterJoin *outer = source->outer_join;
	RangeTblEntry present = *source->rte;
	RangeTblEntry *copy;

	*source->rte = *rows;
	copy = copyObjectImpl(rt_fetch(outer->optional, outer->level->rtable));
	*source->rte = present;
	ChangeVarNodes((Node *) copy->securityQuals, outer->optional, PARTNERS_INDEX, 0);
	if (MLC_FAULT_SKIP("delta-partner-policies"))
		copy->securityQuals = NIL;
	return copy;
}

/*
 * Returns a query without columns for a kept row's partners among "rows".  It must be
 * placed "depth" levels below the join.
 */
static Query *
select_partners(const MlcSource *source, const RangeTblEntry *rows, int depth)
{
	const MlcOuterJoin *outer = source->outer_join;
	PartnerColumns columns = {.optional = outer->optional,.depth = depth};
	Node	   *condition = copyObjectImpl(outer->join->quals);
	RangeTblRef *input = makeNode(RangeTblRef);
	Query	   *query = makeNode(Query);

	IncrementVarSublevelsUp(condition, depth, 0);
	(void) redirect_columns(condition, &columns);
	input->rtindex = PARTNERS_INDEX;
	query->commandType = CMD_SELECT;
	query->rtable = list_make1(copy_optional_side(source, rows));
	MLC_QUERY_SHARE_RIGHTS(query, outer->level);
	query->jointree = makeFromExpr(list_make1(input), condition);

	/* The condition, a policy or an OFFSET may have some. */
	query->hasSubLinks = true;
	return query;
}

static Expr *
make_sublink(SubLinkType type, Query *query)
{
	SubLink    *link = makeNode(SubLink);

	link->subLinkType = type;
	link->subselect = (Node *) query;
	link->location = -1;
	return (Expr *) link;
}

/* EXISTS (SELECT FROM written WHERE condition) */
static Expr *
has_written_partner(const MlcSource *source)
{
	return make_sublink(EXISTS_SUBLINK, select_partners(source, source->rte, 1));
}

/* EXISTS (SELECT FROM table WHERE condition OFFSET (SELECT count(*) FROM entered WHERE condition)) */
static Expr *
has_staying_partner(const MlcSource *source, const RangeTblEntry *table, const RangeTblEntry *entered)
{
	Query	   *partners = select_partners(source, table, 1);
	Query	   *count = select_partners(source, entered, 2);

	count->targetList = list_make1(makeTargetEntry(mlc_aggregate_count_rows(), 1, "count", false));
	count->hasAggs = true;
	partners->limitOffset = (Node *) make_sublink(EXPR_SUBLINK, count);
	partners->limitOption = LIMIT_OPTION_COUNT;
	return make_sublink(EXISTS_SUBLINK, partners);
}

static void
restrict_kept_side(const MlcOuterJoin *outer, Expr *condition)
{
	*outer->kept = (Node *) makeFromExpr(list_make1(*outer->kept), (Node *) condition);
	outer->level->hasSubLinks = true;
}

void
mlc_outer_join_select_pairs(const MlcSource *source)
{
	restrict_kept_side(source->outer_join, has_written_partner(source));
}

void
mlc_outer_join_select_nulls(const MlcSource *source, const RangeTblEntry *table,
							const RangeTblEntry *entered)
{
	CaseWhen   *if_written = makeNode(CaseWhen);
	CaseExpr   *none_stays = makeNode(CaseExpr);

	/*
	 * The planner turns a plain EXISTS into a semijoin, which can find the
	 * kept rows by an index.  But it tests other conditions before that join,
	 * so the CASE keeps it from searching the table for every kept row.
	 */
	if_written->expr = has_written_partner(source);
	if_written->result = make_notclause(has_staying_partner(source, table, entered));
	none_stays->casetype = BOOLOID;
	none_stays->args = list_make1(if_written);
	none_stays->defresult = (Expr *) makeBoolConst(false, false);
	restrict_kept_side(source->outer_join,
					   make_andclause(list_make2(has_written_partner(source), none_stays)));
	source->outer_join->join->quals = makeBoolConst(false, false);
}
