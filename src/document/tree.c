/*-------------------------------------------------------------------------
 *
 * document/tree.c
 *	  Reads a query into items, joins and conditions.
 *
 * Every expression of the query is visited once, so that no table, column or
 * function goes unnoticed.  The planner is not used: it would run functions,
 * and drop tables on the strength of constraints that can go away later.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "catalog/pg_type.h"
#include "document/tree.h"
#include "document/view.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "rule/equal.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define ITEMS_MAX 2000
#define VALUE_MAX 200			/* nodes that may stand for one column or
								 * argument */
#define MEMORY_MAX 128			/* MB */

/* What the Vars and Params of one query level mean. */
typedef struct Scope
{
	MlcTree    *tree;
	struct Scope *up;
	Query	   *query;
	int			base;			/* plus a range table index: an item's number */
	bool		in_function;
	List	   *arguments;		/* of that function; NIL where unknown */
	MlcItem    *compared;		/* the subquery of the IN being read */
} Scope;

static Node *resolve(Node *node, void *arg);
static List *read_query(Query *query, Scope *up);

void
mlc_tree_step(MlcTree *tree)
{
	Size		used = MemoryContextMemAllocated(CurrentMemoryContext, false);

	check_stack_depth();
	CHECK_FOR_INTERRUPTS();
	if (tree->memory_limit == 0)
		tree->memory_limit = used + (Size) MEMORY_MAX * 1024 * 1024;
	if (used > tree->memory_limit)
		ereport(ERROR,
				(errcode(ERRCODE_STATEMENT_TOO_COMPLEX),
				 errmsg("the attached query takes more than %d MB to analyze", MEMORY_MAX)));
}

static bool
count_down(Node *node, void *left)
{
	return node != NULL && (--*(int *) left < 0 || expression_tree_walker(node, count_down, left));
}

int
mlc_tree_size(Node *expression, int limit)
{
	int			left = limit;

	(void) count_down(expression, &left);
	return limit - left;
}

Node *
mlc_tree_unknown(Node *like)
{
	Param	   *param = makeNode(Param);

	param->paramkind = PARAM_EXEC;
	param->paramtype = exprType(like);
	param->paramtypmod = -1;
	return (Node *) param;
}

Node *
mlc_tree_replace(Node *replaced, List *values, int position)
{
	Node	   *value;

	if (position < 1 || position > list_length(values))
		return mlc_tree_unknown(replaced);
	value = list_nth(values, position - 1);
	return exprType(value) == exprType(replaced) &&
		exprCollation(value) == exprCollation(replaced) &&
		mlc_tree_size(value, VALUE_MAX) <= VALUE_MAX ?
		value : mlc_tree_unknown(replaced);
}

static bool
add_number(Node *node, void *numbers)
{
	if (node && IsA(node, Var))
		*(Bitmapset **) numbers = bms_add_member(*(Bitmapset **) numbers, ((Var *) node)->varno);
	return expression_tree_walker(node, add_number, numbers);
}

Bitmapset *
mlc_tree_numbers(Node *expression)
{
	Bitmapset  *numbers = NULL;

	(void) add_number(expression, &numbers);
	return numbers;
}

static void
refuse(const char *what)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("an attached query cannot use %s", what)));
}

static MlcItem *
new_item(MlcTree *tree)
{
	MlcItem    *item = palloc0(sizeof(MlcItem));

	tree->items = lappend(tree->items, item);
	item->number = list_length(tree->items);
	if (item->number > ITEMS_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_STATEMENT_TOO_COMPLEX),
				 errmsg("an attached query cannot have more than %d tables, joins and subqueries",
						ITEMS_MAX)));
	return item;
}

/* Enters a query that stands in no FROM. */
static MlcJoin *
new_root(MlcTree *tree, List *branches)
{
	MlcJoin    *root = palloc0(sizeof(MlcJoin));

	root->item = new_item(tree);
	root->item->branches = branches;
	tree->roots = lappend(tree->roots, root);
	return root;
}

/* Lets no condition pass into or out of these branches. */
static List *
seal(List *branches)
{
	ListCell   *lc;

	foreach(lc, branches)
	{
		((MlcBranch *) lfirst(lc))->targets = NIL;
		((MlcBranch *) lfirst(lc))->open = NULL;
	}
	return branches;
}

static Scope *
scope_above(Scope *scope, Index levels)
{
	while (levels-- > 0)
		scope = scope->up;
	return scope;
}

/* ---- expressions ---- */

static Node *
column_of(MlcItem *item, int attnum, Node *like)
{
	return (Node *) makeVar(item->number, attnum, exprType(like),
							exprTypmod(like), exprCollation(like), 0);
}

static Node *
resolve_var(Var *var, Scope *from)
{
	Scope	   *scope = scope_above(from, var->varlevelsup);
	RangeTblEntry *rte = rt_fetch(var->varno, scope->query->rtable);
	MlcItem    *item = mlc_tree_item(scope->tree, scope->base + var->varno);
	List	   *aliases = rte->rtekind == RTE_JOIN ? rte->joinaliasvars : MLC_GROUP_EXPRESSIONS(rte);
	int			attnum = var->varattno;

	if (aliases != NIL && attnum > 0)
		return resolve(list_nth(aliases, attnum - 1), scope);
	(void) resolve((Node *) aliases, scope);
	if (attnum < 0 && attnum != TableOidAttributeNumber)
		refuse("system columns");

	/* A virtual generated column is in no row; any other may feed it. */
	if (attnum < 0 || (attnum > 0 && rte->rtekind == RTE_RELATION &&
					   get_attgenerated(rte->relid, attnum) == 'v'))
		attnum = 0;
	item->columns = bms_add_member(item->columns, attnum);
	return attnum == 0 ? mlc_tree_unknown((Node *) var) :
		column_of(item, attnum, (Node *) var);
}

static Node *
resolve_param(Param *param, Scope *scope)
{
	if (param->paramkind == PARAM_SUBLINK)
		return column_of(scope->compared, param->paramid, (Node *) param);
	if (scope->in_function)
		return mlc_tree_replace((Node *) param, scope->arguments, param->paramid);
	return (Node *) param;
}

/* Reads a subquery of an expression; *test is the comparison of its IN. */
static MlcJoin *
read_sublink(SubLink *link, Scope *scope, Node **test)
{
	MlcJoin    *root = new_root(scope->tree,
								read_query(castNode(Query, link->subselect), scope));
	Scope		comparing = *scope;

	comparing.compared = root->item;
	*test = resolve(link->testexpr, &comparing);
	return root;
}

/*
 * Checks a function, and returns the branches of its body where that can be
 * read.  call has resolved arguments; it is NULL where they are not known.
 */
static List *
read_function(MlcTree *tree, Oid function, FuncExpr *call)
{
	Query	   *body = tree->of_loader && function < FirstNormalObjectId ? NULL : mlc_function_open(&tree->functions, function, call);
	Scope		scope = {.tree = tree,.in_function = true};
	List	   *branches;
	ListCell   *lc;

	if (call)
		(void) resolve(mlc_function_defaults(call), &scope);
	foreach(lc, function >= FirstNormalObjectId ? mlc_catalog_aggregate(function) : NIL)
		(void) new_root(tree, read_function(tree, lfirst_oid(lc), NULL));
	if (body == NULL && function >= FirstNormalObjectId)
		tree->unopened = list_append_unique_oid(tree->unopened, function);
	if (body == NULL)
		return NIL;
	scope.arguments = call ? call->args : NIL;
	tree->functions.calling = lappend_oid(tree->functions.calling, function);
	branches = read_query(body, &scope);
	tree->functions.calling = list_delete_last(tree->functions.calling);
	return branches;
}

static bool
collect_function(Oid function, void *arg)
{
	*(List **) arg = lappend_oid(*(List **) arg, function);
	return false;
}

/* Copies an expression into the terms of the tree, noting what it reads. */
static Node *
resolve(Node *node, void *arg)
{
	Scope	   *scope = arg;
	List	   *functions = NIL;
	bool		known;
	Node	   *copy;
	ListCell   *lc;

	if (node == NULL)
		return NULL;
	mlc_tree_step(scope->tree);
	if (IsA(node, Var))
		return resolve_var((Var *) node, scope);
	if (IsA(node, Param))
		return resolve_param((Param *) node, scope);
	if (IsA(node, SubLink))
	{
		MlcJoin    *root = read_sublink((SubLink *) node, scope, &copy);

		return ((SubLink *) node)->subLinkType == EXPR_SUBLINK ?
			column_of(root->item, 1, node) : mlc_tree_unknown(node);
	}
	if (IsA(node, SQLValueFunction) && !scope->tree->of_loader)
		mlc_function_check_keyword((SQLValueFunction *) node);

	copy = expression_tree_mutator(node, resolve, scope);
	known = !IsA(node, Aggref) && !IsA(node, WindowFunc) &&
		!IsA(node, GroupingFunc) && !IsA(node, CollateExpr) &&
		!IsA(node, NamedArgExpr);
	(void) check_functions_in_node(node, collect_function, &functions);
	foreach(lc, functions)
	{
		Oid			function = lfirst_oid(lc);
		List	   *body = read_function(scope->tree, function,
										 IsA(copy, FuncExpr) ? (FuncExpr *) copy : NULL);

		if (body != NIL)
			(void) new_root(scope->tree, body);
		known &= mlc_function_is_plain(function);
	}
	return known ? copy : mlc_tree_unknown(node);
}

/* ---- conditions ---- */

/* The conditions that every row of a join satisfies. */
static List *
certain_conditions(MlcJoin *join)
{
	List	   *conditions = join->type == JOIN_INNER ? list_copy(join->conditions) : NIL;
	ListCell   *lc;

	foreach(lc, join->parts)
	{
		if (join->type == JOIN_INNER ||
			(join->type == JOIN_LEFT && foreach_current_index(lc) == 0))
			conditions = list_concat(conditions, certain_conditions(lfirst(lc)));
	}
	return conditions;
}

/* What follows from a subquery's having a row.  An aggregate always has one. */
static List *
implied_conditions(Query *query, MlcItem *item)
{
	if (query->setOperations || query->groupingSets ||
		(query->groupClause == NIL && (query->hasAggs || query->havingQual)))
		return NIL;
	return certain_conditions(((MlcBranch *) linitial(item->branches))->from);
}

/* Splits WHERE or ON at AND.  EXISTS and IN count as joins there. */
static List *
read_conditions(Node *node, Scope *scope)
{
	SubLink    *link = (SubLink *) node;
	List	   *conditions = NIL;
	ListCell   *lc;

	check_stack_depth();
	if (node == NULL)
		return NIL;
	if (is_andclause(node))
	{
		foreach(lc, ((BoolExpr *) node)->args)
			conditions = list_concat(conditions, read_conditions(lfirst(lc), scope));
		return conditions;
	}
	if (IsA(node, SubLink) &&
		(link->subLinkType == EXISTS_SUBLINK || link->subLinkType == ANY_SUBLINK))
	{
		Node	   *test;
		MlcJoin    *root = read_sublink(link, scope, &test);

		root->conditions = make_ands_implicit((Expr *) test);
		return list_concat(implied_conditions((Query *) link->subselect, root->item),
						   root->conditions);
	}
	return list_make1(resolve(node, scope));
}

/* ---- FROM ---- */

static void
read_relation(MlcTree *tree, MlcItem *item, Oid relid)
{
	Relation	relation = relation_open(relid, AccessShareLock);
	Scope		scope = {.tree = tree};

	tree->relations = list_append_unique_oid(tree->relations, relid);
	if (relation->rd_rel->relkind == RELKIND_VIEW)
	{
		Query	   *query = mlc_view_definition(relid);

		tree->has_stand_in |= mlc_view_is_stand_in(query);
		item->branches = read_query(query, &scope);
	}
	else
		item->relid = relid;
	relation_close(relation, NoLock);
}

/* Each mention of a CTE is read by itself, since each has its conditions. */
static List *
read_cte(RangeTblEntry *rte, Scope *from)
{
	Scope	   *scope = scope_above(from, rte->ctelevelsup);
	ListCell   *lc;

	if (rte->self_reference)
		return NIL;
	foreach(lc, scope->query->cteList)
	{
		CommonTableExpr *cte = lfirst(lc);
		List	   *branches;

		if (strcmp(cte->ctename, rte->ctename) != 0)
			continue;
		branches = read_query(castNode(Query, cte->ctequery), scope);
		return cte->cterecursive ? seal(branches) : branches;
	}
	elog(ERROR, "could not find CTE \"%s\"", rte->ctename);
}

/* A function in SQL that returns a set is read like a subquery. */
static List *
read_function_scan(RangeTblEntry *rte, Scope *scope)
{
	RangeTblFunction *first = linitial(rte->functions);
	FuncExpr   *call = (FuncExpr *) first->funcexpr;
	List	   *branches;

	if (list_length(rte->functions) > 1 || rte->funcordinality ||
		!IsA(call, FuncExpr) || !call->funcretset)
	{
		(void) resolve((Node *) rte->functions, scope);
		return NIL;
	}
	call = (FuncExpr *) expression_tree_mutator((Node *) call, resolve, scope);
	branches = read_function(scope->tree, call->funcid, call);
	if (branches != NIL &&
		list_length(((MlcBranch *) linitial(branches))->targets) != first->funccolcount)
		return seal(branches);
	return branches;
}

static void
read_item(MlcJoin *join, Index index, Scope *scope)
{
	RangeTblEntry *rte = rt_fetch(index, scope->query->rtable);
	MlcItem    *item = mlc_tree_item(scope->tree, scope->base + index);

	join->item = item;
	join->numbers = bms_make_singleton(item->number);
	switch (rte->rtekind)
	{
		case RTE_RELATION:
			if (rte->tablesample)
				refuse("TABLESAMPLE");
			read_relation(scope->tree, item, rte->relid);
			break;
		case RTE_SUBQUERY:
			item->branches = read_query(rte->subquery, scope);
			break;
		case RTE_CTE:
			item->branches = read_cte(rte, scope);
			break;
		case RTE_FUNCTION:
			item->branches = read_function_scan(rte, scope);
			break;
		case RTE_TABLEFUNC:
			(void) resolve((Node *) rte->tablefunc, scope);
			break;
		case RTE_VALUES:
			(void) resolve((Node *) rte->values_lists, scope);
			break;
		default:
			refuse("this kind of FROM item");
	}
}

/* A RIGHT JOIN comes back as a LEFT JOIN. */
static MlcJoin *
read_join(Node *node, Scope *scope)
{
	MlcJoin    *join = palloc0(sizeof(MlcJoin));
	List	   *parts = NIL;
	Node	   *quals = NULL;
	ListCell   *lc;

	check_stack_depth();
	join->type = JOIN_INNER;
	if (IsA(node, RangeTblRef))
		read_item(join, ((RangeTblRef *) node)->rtindex, scope);
	else if (IsA(node, FromExpr))
	{
		parts = ((FromExpr *) node)->fromlist;
		quals = ((FromExpr *) node)->quals;
	}
	else
	{
		JoinExpr   *expr = castNode(JoinExpr, node);
		bool		right = expr->jointype == JOIN_RIGHT;

		join->type = right ? JOIN_LEFT : expr->jointype;
		parts = right ? list_make2(expr->rarg, expr->larg) :
			list_make2(expr->larg, expr->rarg);
		quals = expr->quals;
	}
	foreach(lc, parts)
	{
		MlcJoin    *part = read_join(lfirst(lc), scope);

		join->parts = lappend(join->parts, part);
		join->numbers = bms_add_members(join->numbers, part->numbers);
	}
	join->conditions = read_conditions(quals, scope);
	return join;
}

/* ---- queries ---- */

/* Are equal values of the column the very same?  A condition can tell 1.5 from 1.50. */
static bool
is_exact(TargetEntry *target)
{
	return mlc_view_width((Node *) target->expr) >= 0 && mlc_equal_is_exact(TEXTOID, exprCollation((Node *) target->expr));
}

/* Do rows that this clause puts together have the very same value in the column? */
static bool
separates(TargetEntry *target, List *clause)
{
	return get_sortgroupref_clause_noerr(target->ressortgroupref, clause) && is_exact(target);
}

/* Does filtering the input by this column equal filtering the output by it? */
static bool
is_open(Query *query, TargetEntry *target)
{
	ListCell   *lc;

	if (query->limitCount || query->limitOffset)
		return false;
	if ((query->hasAggs || query->groupClause || query->havingQual) &&
		!separates(target, query->groupClause))
		return false;
	foreach(lc, query->windowClause)
	{
		if (!separates(target, lfirst_node(WindowClause, lc)->partitionClause))
			return false;
	}
	return query->distinctClause == NIL || separates(target, query->distinctClause);
}

static List *
read_set_operation(Node *node, Scope *scope)
{
	SetOperationStmt *operation = (SetOperationStmt *) node;
	List	   *branches;

	check_stack_depth();
	if (IsA(node, RangeTblRef))
		return read_query(rt_fetch(((RangeTblRef *) node)->rtindex,
								   scope->query->rtable)->subquery, scope);
	branches = read_set_operation(operation->larg, scope);
	return list_concat(branches, read_set_operation(operation->rarg, scope));
}

/* The branches of UNION, INTERSECT and EXCEPT, which compare whole rows. */
static List *
read_branches(Query *query, Scope *scope)
{
	List	   *branches = read_set_operation(query->setOperations, scope);
	Bitmapset  *open = NULL;
	ListCell   *lc;

	foreach(lc, query->targetList)
	{
		TargetEntry *target = lfirst(lc);

		if (is_open(query, target) && is_exact(target))
			open = bms_add_member(open, target->resno);
	}
	foreach(lc, branches)
	{
		MlcBranch  *branch = lfirst(lc);

		branch->open = bms_intersect(branch->open, open);
	}
	return branches;
}

static List *
read_query(Query *query, Scope *up)
{
	Scope		scope = *up;
	MlcBranch  *branch = palloc0(sizeof(MlcBranch));
	ListCell   *lc;

	mlc_tree_step(scope.tree);
	if (query->commandType != CMD_SELECT || query->hasModifyingCTE)
		refuse("statements that write");
	if (query->rowMarks)
		refuse("FOR UPDATE or FOR SHARE");
	scope.up = up;
	scope.query = query;
	scope.base = list_length(scope.tree->items);
	for (int i = 0; i < list_length(query->rtable); i++)
		(void) new_item(scope.tree);

	(void) resolve((Node *) list_make4(query->limitCount, query->limitOffset,
									   query->havingQual, query->windowClause), &scope);
	if (query->setOperations)
		return read_branches(query, &scope);
	branch->from = read_join((Node *) query->jointree, &scope);
	foreach(lc, query->targetList)
	{
		TargetEntry *target = lfirst(lc);
		Node	   *value = resolve((Node *) target->expr, &scope);

		if (target->resjunk)
			continue;
		branch->targets = lappend(branch->targets, value);
		if (is_open(query, target))
			branch->open = bms_add_member(branch->open, target->resno);
	}
	return query->groupingSets ? seal(list_make1(branch)) : list_make1(branch);
}

void
mlc_tree_add_query(MlcTree *tree, Query *query)
{
	Scope		scope = {.tree = tree};

	(void) new_root(tree, read_query(query, &scope));
	mlc_function_check_clock(&tree->functions, query);
}

void
mlc_tree_add_named(MlcTree *tree, Oid relid)
{
	MlcItem    *item = new_root(tree, NIL)->item;

	item->columns = bms_make_singleton(0);
	item->named = true;
	read_relation(tree, item, relid);
	if (get_rel_relkind(relid) == RELKIND_VIEW)
		mlc_function_check_clock(&tree->functions, mlc_view_definition(relid));
}
