/*-------------------------------------------------------------------------
 *
 * document/way.c
 *	  Finds the ways back from each table to the parameters.
 *
 * First every table takes the parameters that its own row tells, directly or by
 * a chain of equalities.  Then, breadth first, each remaining table is linked to
 * one that already has its ways.  A way therefore continues exactly as the next
 * table's own way does.  Correctness rests on that: where a row on the way has
 * gone by the time it is looked for, the old image of that row finds the
 * document by the rest of the same way.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "document/view.h"
#include "document/way.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "rule/equal.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#define WAYS_MAX 16				/* of one item, where OR gives it several */
#define TERMS_MAX 64			/* links or filters; to leave more out is safe */

typedef struct WaySearch
{
	MlcTree    *tree;
	int			nparameters;
	MlcWay	   *own;			/* by item: what its row alone tells */
	List	  **ways;			/* by item; NIL while it has none */
	Oid			types[MLC_KEY_MAX_COLUMNS]; /* of the parameters that were met */
	List	   *spelling;		/* all conditions, under "delete" only */
	bool		any_link;		/* links other than equalities will do */
	int			needed;			/* parameters that a way must give */
} WaySearch;

/* ---- kinds of expressions ---- */

static bool
has_gap(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	return IsA(node, Param) || IsA(node, ScalarArrayOpExpr) ||
		expression_tree_walker(node, has_gap, arg);
}

static Node *
cast_to_text(Node *node)
{
	return coerce_to_target_type(NULL, node, exprType(node), TEXTOID, -1, COERCION_EXPLICIT, COERCE_EXPLICIT_CAST, -1);
}

/*
 * Replaces the built-in functions that are stable only on paper, to judge an expression and not
 * to run it.  "text || anything" is as immutable as its cast.  convert_to() finds its conversion
 * by search_path, which is pinned.
 */
static Node *
with_true_volatility(Node *node, void *arg)
{
	List	   *args = NIL;

	if (node == NULL)
		return NULL;
	node = expression_tree_mutator(node, with_true_volatility, arg);
	if (IsA(node, OpExpr))
	{
		Oid			function = get_opcode(((OpExpr *) node)->opno);

		if (function == F_ANYTEXTCAT || function == F_TEXTANYCAT)
			args = ((OpExpr *) node)->args;
	}
	else if (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid == F_CONVERT_TO)
		args = ((FuncExpr *) node)->args;
	if (args == NIL)
		return node;
	return (Node *) makeFuncExpr(F_TEXTCAT, TEXTOID, list_make2(cast_to_text(linitial(args)), cast_to_text(lsecond(args))),
								 InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
}

/*
 * Does it follow from its columns alone, and is it NULL if one of them is?  A
 * row with a NULL there can then be passed over, as capture does.
 */
static bool
is_strict(Node *node)
{
	if (has_gap(node, NULL))
		return false;
	node = with_true_volatility(node, NULL);
	return !contain_mutable_functions(node) && !contain_nonstrict_functions(node);
}

/* The only item that an expression reads, or 0. */
static int
only_item(Node *node)
{
	int			number;

	return bms_get_singleton_member(mlc_tree_numbers(node), &number) ? number : 0;
}

/* The operands of "a op b" or "a op ANY (b)" with a strict operator, or NIL. */
static List *
operands(Node *node, Oid *operator)
{
	List	   *args = NIL;

	*operator = InvalidOid;
	if (IsA(node, OpExpr))
	{
		*operator = ((OpExpr *) node)->opno;
		args = ((OpExpr *) node)->args;
	}
	else if (IsA(node, ScalarArrayOpExpr) && ((ScalarArrayOpExpr *) node)->useOr)
	{
		*operator = ((ScalarArrayOpExpr *) node)->opno;
		args = ((ScalarArrayOpExpr *) node)->args;
	}
	return list_length(args) == 2 && op_strict(*operator) &&
		op_volatile(*operator) == 'i' ? args : NIL;
}

static bool
is_number(Oid type)
{
	return type == INT2OID || type == INT4OID || type == INT8OID || type == NUMERICOID;
}

/* Do the same values of these two types have the same text, if they have the same width? */
static bool
read_alike(Oid a, Oid b)
{
	a = getBaseType(a);
	b = getBaseType(b);
	return a == b || (is_number(a) && is_number(b)) ||
		((a == TEXTOID || a == VARCHAROID) && (b == TEXTOID || b == VARCHAROID));
}

/* Takes off the casts that leave a value's text as it is. */
static Node *
bare(Node *node)
{
	Node	   *inner = NULL;

	if (IsA(node, RelabelType))
		inner = (Node *) ((RelabelType *) node)->arg;
	else if (IsA(node, FuncExpr) && is_number(exprType(node)) && list_length(((FuncExpr *) node)->args) == 1 &&
			 getBaseType(exprType(linitial(((FuncExpr *) node)->args))) != NUMERICOID &&
			 (((FuncExpr *) node)->funcformat == COERCE_IMPLICIT_CAST ||
			  ((FuncExpr *) node)->funcformat == COERCE_EXPLICIT_CAST))
		inner = linitial(((FuncExpr *) node)->args);
	return inner && read_alike(exprType(node), exprType(inner)) ? bare(inner) : node;
}

/* Filters run in the writer's transaction, where they must never raise. */
static bool
may_fail(Node *node, void *arg)
{
	Oid			operator;

	if (node == NULL)
		return false;
	switch (nodeTag(node))
	{
		case T_OpExpr:
		case T_ScalarArrayOpExpr:
			if (operands(node, &operator) == NIL || operator >= FirstNormalObjectId ||
				!(get_func_leakproof(get_opcode(operator)) ||
				  get_opcode(operator) == F_ENUM_EQ || get_opcode(operator) == F_ENUM_NE))
				return true;
			break;
		case T_ArrayExpr:
			if (((ArrayExpr *) node)->multidims)
				return true;
			break;
		case T_List:
		case T_Var:
		case T_Const:
		case T_BoolExpr:
		case T_NullTest:
		case T_BooleanTest:
		case T_RelabelType:
			break;
		default:
			return true;
	}
	return expression_tree_walker(node, may_fail, arg);
}

/* ---- parameters that a row tells by itself ---- */

/* "x = ANY (a)" has the same meaning as "a && ARRAY[x]" and "a @> ARRAY[x]".  Returns x and a for those, or NIL. */
static List *
membership(Oid operator, List *args)
{
	for (int side = 0; side < 2; side++)
	{
		ArrayExpr  *single = list_nth(args, side);

		if ((operator == OID_ARRAY_OVERLAP_OP || operator == (side == 1 ? OID_ARRAY_CONTAINS_OP : OID_ARRAY_CONTAINED_OP)) &&
			IsA(single, ArrayExpr) && !single->multidims && list_length(single->elements) == 1)
			return list_make2(linitial(single->elements), list_nth(args, 1 - side));
	}
	return NIL;
}

/* Sets the two sides of an equality.  True if it proves that their texts can differ only by their widths. */
static bool
same_text(WaySearch *search, Node *condition, Node **sides)
{
	Oid			operator;
	List	   *args = operands(condition, &operator);
	Oid			collation = exprInputCollation(condition);
	List	   *member = args != NIL && IsA(condition, OpExpr) ? membership(operator, args) : NIL;
	bool		has_array = member != NIL || IsA(condition, ScalarArrayOpExpr);

	if (member != NIL)
		args = member;
	if (args == NIL || (member == NIL && strcmp(get_opname(operator), "=") != 0))
		return false;

	/* Two arrays in one select list would be unnested in step. */
	if (has_array && (search->nparameters > 1 || !IsA(bare(linitial(args)), Param)))
		return false;
	sides[0] = bare(linitial(args));
	sides[1] = bare(lsecond(args));
	if (has_array)
		sides[1] = (Node *) makeFuncExpr(F_UNNEST_ANYARRAY,
										 get_base_element_type(exprType(sides[1])),
										 list_make1(sides[1]), collation, collation,
										 COERCE_EXPLICIT_CALL);
	return operator < FirstNormalObjectId && mlc_equal_is_exact(TEXTOID, collation) &&
		read_alike(exprType(sides[0]), exprType(sides[1]));
}

static bool
is_parameter(WaySearch *search, Node *node, int index)
{
	if (!IsA(node, Param))
		return equal(node, search->own[only_item(node)].values[index]);
	if (((Param *) node)->paramkind != PARAM_EXTERN || ((Param *) node)->paramid != index + 1)
		return false;
	search->types[index] = exprType(node);
	return true;
}

static bool
is_primary_key(WaySearch *search, const Var *column)
{
	Oid			constraint;

	return bms_equal(get_primary_key_attnos(mlc_tree_item(search->tree, column->varno)->relid, true, &constraint),
					 bms_make_singleton(column->varattno - FirstLowInvalidHeapAttributeNumber));
}

/*
 * Does the value tell all keys that it equals?  Equal values of some types have several texts, and
 * mlcache stores any of them.  But an application's key has a usual spelling (model/spellings.h) of
 * the columns that it is compared with.
 */
static bool
spells_key(WaySearch *search, Node *value, int index)
{
	Oid			type = getBaseType(exprType(value));
	int			width = mlc_view_width(value);
	Node	   *speller;

	if (mlc_equal_width(search->types[index], -1) == 0)
		return width == 0;
	speller = mlc_view_speller((Node *) search->spelling, index + 1);
	if (speller == NULL || (type != BPCHAROID && !is_number(type)))
		return false;
	if (width >= 0)
		return width == mlc_view_width(speller);

	/* In any other plain numeric, one row can have 7.5 and another 7.50. */
	return IsA(speller, Var) && equal(strip_implicit_coercions(value), speller) &&
		(type == BPCHAROID || is_primary_key(search, (Var *) speller));
}

/* Fills in the parameters that the conditions give.  True if one was new. */
static bool
learn_values(WaySearch *search, MlcWay *way, List *conditions)
{
	bool		learned = false;
	ListCell   *lc;

	foreach(lc, conditions)
	{
		Node	   *sides[2];

		mlc_tree_step(search->tree);
		if (!same_text(search, lfirst(lc), sides))
			continue;
		for (int side = 0; side < 2; side++)
		{
			if (only_item(sides[side]) != way->item->number || !is_strict(sides[side]))
				continue;
			for (int i = 0; i < search->nparameters; i++)
				if (way->values[i] == NULL && is_parameter(search, sides[1 - side], i) && spells_key(search, sides[side], i))
				{
					way->values[i] = sides[side];
					learned = true;
				}
		}
	}
	return learned;
}

/* Why a row cannot give the value of an expression over its columns, or NULL. */
static const char *
obstacle_in(Node *value)
{
	if (has_gap(value, NULL))
		return NULL;
	if (only_item(value) == 0)
		return "combines columns of several tables";
	value = with_true_volatility(value, NULL);
	if (contain_nonstrict_functions(value))
		return "is not strict: like concat() or coalesce(), and unlike ||, it can turn NULL into a value";
	if (contain_mutable_functions(value))
		return "has a function or a cast that is not immutable, as that of a date or an enum to text";
	return NULL;
}

/* Notes for the user why a condition that looks as if it gave a parameter does not. */
static void
note_obstacles(WaySearch *search, MlcWay *way, Node *condition)
{
	Node	   *sides[2] = {0};
	bool		is_same = same_text(search, condition, sides);

	if (is_andclause(condition) || is_orclause(condition))
	{
		foreach_ptr(Node, arm, ((BoolExpr *) condition)->args)
			note_obstacles(search, way, arm);
	}
	for (int side = 0; side < 2; side++)
	{
		if (!bms_is_member(way->item->number, mlc_tree_numbers(sides[side])))
			continue;
		for (int i = 0; i < search->nparameters; i++)
		{
			if (way->obstacles[i] != NULL || !is_parameter(search, strip_implicit_coercions(sides[1 - side]), i))
				continue;
			way->obstacles[i] = obstacle_in(sides[side]);
			if (way->obstacles[i] == NULL && !(is_same && spells_key(search, sides[side], i)))
				way->obstacles[i] = psprintf("has type %s, and can equal keys that are spelled differently",
											 format_type_with_typemod(exprType(sides[side]), exprTypmod(sides[side])));
		}
	}
}

static bool
is_complete(WaySearch *search, MlcWay *way)
{
	int			known = 0;

	for (int i = 0; i < search->nparameters; i++)
		known += way->values[i] != NULL;
	return known >= search->needed;
}

/* ---- ways through other tables ---- */

/* The one other item that a condition joins this item to, or 0. */
static int
linked_item(MlcItem *item, Node *condition, bool only_equality)
{
	Oid			operator;
	List	   *args = operands(condition, &operator);
	Bitmapset  *numbers = mlc_tree_numbers(condition);

	if (args == NIL || !is_strict((Node *) args) || bms_num_members(numbers) != 2 ||
		!bms_is_member(item->number, numbers) ||
		(only_equality && strcmp(get_opname(operator), "=") != 0))
		return 0;
	return bms_singleton_member(bms_del_member(numbers, item->number));
}

static List *
ways_through(WaySearch *search, MlcWay *own, List *conditions, int other)
{
	List	   *links = NIL;
	List	   *ways = NIL;
	ListCell   *lc;

	foreach(lc, conditions)
	{
		mlc_tree_step(search->tree);
		if (list_length(links) < TERMS_MAX && linked_item(own->item, lfirst(lc), false) == other)
			links = list_append_unique(links, lfirst(lc));
	}
	foreach(lc, search->ways[other])
	{
		MlcWay	   *way = palloc(sizeof(MlcWay));

		*way = *own;
		way->next = lfirst(lc);
		way->links = links;
		memcpy(way->values, way->next->values, sizeof(way->values));
		ways = lappend(ways, way);
	}
	return ways;
}

static List *ways_by(WaySearch *search, MlcWay *known, List *conditions);

/* An OR gives ways only if each of its arms does. */
static List *
ways_by_arms(WaySearch *search, MlcWay *known, List *arms)
{
	List	   *ways = NIL;
	ListCell   *lc;

	foreach(lc, arms)
	{
		List	   *more = ways_by(search, known, make_ands_implicit(lfirst(lc)));

		ways = list_concat(ways, more);
		if (more == NIL || list_length(ways) > WAYS_MAX)
			return NIL;
	}
	return ways;
}

/* The ways of a row that satisfies all of the conditions, or NIL. */
static List *
ways_by(WaySearch *search, MlcWay *known, List *conditions)
{
	MlcWay	   *own = palloc(sizeof(MlcWay));
	Bitmapset  *tried = bms_make_singleton(0);
	List	   *ways = NIL;
	ListCell   *lc;

	mlc_tree_step(search->tree);
	*own = *known;
	(void) learn_values(search, own, conditions);
	if (is_complete(search, own))
		return list_make1(own);

	/* Prefer the table with most links: a tenant's id alone joins too much. */
	foreach(lc, conditions)
	{
		int			other = linked_item(own->item, lfirst(lc), !search->any_link);
		List	   *through = bms_is_member(other, tried) ? NIL : ways_through(search, own, conditions, other);

		tried = bms_add_member(tried, other);
		if (through != NIL &&
			(ways == NIL || list_length(((MlcWay *) linitial(through))->links) >
			 list_length(((MlcWay *) linitial(ways))->links)))
			ways = through;
	}
	foreach(lc, conditions)
	{
		if (ways == NIL && is_orclause(lfirst(lc)))
			ways = ways_by_arms(search, own, ((BoolExpr *) lfirst(lc))->args);
	}
	return ways;
}

/* Takes one step outward from the tables that have ways.  False: none did. */
static bool
widen(WaySearch *search, List *tables)
{
	List	   *found = NIL;
	ListCell   *lc;

	foreach(lc, tables)
	{
		MlcWay	   *own = lfirst(lc);

		if (search->ways[own->item->number] == NIL)
			found = list_concat(found, ways_by(search, own, own->item->conditions));
	}
	foreach(lc, found)
	{
		int			number = ((MlcWay *) lfirst(lc))->item->number;

		search->ways[number] = lappend(search->ways[number], lfirst(lc));
	}
	return found != NIL;
}

static MlcWay *
begin_way(WaySearch *search, MlcItem *item)
{
	MlcWay	   *own = &search->own[item->number];
	ListCell   *lc;

	own->item = item;
	foreach(lc, item->conditions)
	{
		mlc_tree_step(search->tree);
		note_obstacles(search, own, lfirst(lc));
		if (list_length(own->filters) < TERMS_MAX && only_item(lfirst(lc)) == item->number &&
			!may_fail(lfirst(lc), NULL))
			own->filters = list_append_unique(own->filters, lfirst(lc));
	}
	return own;
}

List *
mlc_way_find(MlcTree *tree, int nparameters, bool takes_parts)
{
	WaySearch	search = {.tree = tree,.nparameters = nparameters,.needed = nparameters};
	List	   *tables = NIL;
	List	   *ways = NIL;
	bool		more;
	ListCell   *lc;

	search.own = palloc0(sizeof(MlcWay) * (list_length(tree->items) + 1));
	search.ways = palloc0(sizeof(List *) * (list_length(tree->items) + 1));
	for (int i = 1; takes_parts && i <= list_length(tree->items); i++)
		search.spelling = list_concat(search.spelling, mlc_tree_item(tree, i)->conditions);
	foreach(lc, tree->items)
	{
		if (OidIsValid(((MlcItem *) lfirst(lc))->relid))
			tables = lappend(tables, begin_way(&search, lfirst(lc)));
	}
	do
	{
		more = false;
		foreach(lc, tables)
			more |= learn_values(&search, lfirst(lc), ((MlcWay *) lfirst(lc))->item->conditions);
	} while (more);

	do
	{
		/* A link such as "<" finds many rows, so it comes last. */
		search.any_link = false;
		while ((more = widen(&search, tables)) || !search.any_link)
			search.any_link = !more;
	} while (takes_parts && --search.needed > 0);

	foreach(lc, tables)
	{
		MlcWay	   *own = lfirst(lc);

		own->lost = search.ways[own->item->number] == NIL;
		ways = own->lost ? lappend(ways, own) :
			list_concat(ways, search.ways[own->item->number]);
	}
	return ways;
}
