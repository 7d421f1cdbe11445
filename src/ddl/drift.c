/*-------------------------------------------------------------------------
 *
 * ddl/drift.c
 *	  Finds loaders and filters that no longer mean what their text says.
 *
 * A bound query stays with its tables and functions when they are renamed.  If others then take
 * their names, the same text would give another query.  So the text is parsed again, and must use
 * all that the bound query uses, in the same order.  It may use more, since "*" takes in the columns
 * that were added.  Built-in casts and operators do not count, since they change with a column's type.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "base/dry_run.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "ddl/drift.h"
#include "ddl/holder.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "rule/access.h"
#include "utils/lsyscache.h"

typedef struct DriftCall
{
	const MlcRule *rule;
	MlcBoundKind kind;
	bool		differs;		/* the result */
	bool		has_renamed_table;	/* does the bound query use a table that
									 * the text does not name? */
} DriftCall;

typedef struct DriftWalk
{
	List	   *queries;		/* around the node, the innermost first */
	List	   *uses;			/* the result: a string for each */
} DriftWalk;

static void
add_use(DriftWalk *walk, const char *kind, Oid object, int part)
{
	walk->uses = lappend(walk->uses, psprintf("%s %u %d", kind, object, part));
}

static void
add_if_users(DriftWalk *walk, const char *kind, Oid object)
{
	if (object >= FirstNormalObjectId)
		add_use(walk, kind, object, 0);
}

/* An added column moves those of a subquery or join, whose own names are compared instead. */
static void
add_column(DriftWalk *walk, const Var *var)
{
	const Query *query = list_nth(walk->queries, var->varlevelsup);
	const RangeTblEntry *source = rt_fetch(var->varno, query->rtable);
	bool		is_numbered = source->rtekind == RTE_RELATION || source->rtekind == RTE_FUNCTION;

	add_use(walk, psprintf("column %u", var->varlevelsup), var->varno, is_numbered ? var->varattno : 0);
}

static void
add_constant(DriftWalk *walk, const Const *constant)
{
	add_if_users(walk, "type", constant->consttype);
	if (!constant->constisnull && (constant->consttype == REGCLASSOID || constant->consttype == REGCONFIGOID))
		add_use(walk, "object", DatumGetObjectId(constant->constvalue), 0);
}

static bool
add_function(Oid function, void *walk)
{
	add_if_users(walk, "function", function);
	return false;
}

static void
add_uses_of(DriftWalk *walk, Node *node)
{
	if (IsA(node, Var))
		add_column(walk, (Var *) node);
	else if (IsA(node, Const))
		add_constant(walk, (Const *) node);
	else if (IsA(node, FieldSelect))
		add_use(walk, "field", InvalidOid, ((FieldSelect *) node)->fieldnum);
	else if (IsA(node, CollateExpr))
		add_if_users(walk, "collation", ((CollateExpr *) node)->collOid);
	else if (IsA(node, CoerceToDomain) || IsA(node, RowExpr))
		add_if_users(walk, "type", exprType(node));
	else if (IsA(node, TargetEntry))
	{
		const TargetEntry *target = (TargetEntry *) node;

		if (target->resname && OidIsValid(target->resorigtbl))
			add_use(walk, psprintf("output %s", target->resname), target->resorigtbl, target->resorigcol);
	}
	else if (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcformat == COERCE_EXPLICIT_CALL &&
			 ((FuncExpr *) node)->funcid < FirstNormalObjectId)
		add_use(walk, "built-in function", InvalidOid, 0);
	else
		(void) check_functions_in_node(node, add_function, walk);
}

static bool collect_uses(Node *node, void *context);

static void
collect_in_query(DriftWalk *walk, Query *query)
{
	walk->queries = lcons(query, walk->queries);
	(void) query_tree_walker(query, collect_uses, walk, QTW_EXAMINE_RTES_BEFORE | QTW_IGNORE_JOINALIASES);
	walk->queries = list_delete_first(walk->queries);
}

static bool
collect_uses(Node *node, void *context)
{
	DriftWalk  *walk = context;

	if (node == NULL)
		return false;
	if (IsA(node, RangeTblEntry))
		add_use(walk, "table", ((RangeTblEntry *) node)->relid, 0);
	else if (IsA(node, Query))
		collect_in_query(walk, (Query *) node);
	else
	{
		add_uses_of(walk, node);
		(void) expression_tree_walker(node, collect_uses, walk);
	}
	return false;
}

static List *
uses_of(Query *query)
{
	DriftWalk	walk = {0};

	collect_in_query(&walk, query);
	return walk.uses;
}

static bool
is_subsequence(List *part, List *whole)
{
	int			found = 0;

	foreach_ptr(char, use, whole)
	{
		if (found < list_length(part) && strcmp(use, list_nth(part, found)) == 0)
			found++;
	}
	return found == list_length(part);
}

static bool
uses_renamed_table(Query *query, const char *text)
{
	List	   *relations;
	List	   *functions;
	bool		has_policies;
	ListCell   *lc;

	extract_query_dependencies((Node *) query, &relations, &functions, &has_policies);
	foreach(lc, relations)
	{
		const char *name = get_rel_name(lfirst_oid(lc));

		if (name && strcasestr(text, name) == NULL)
			return true;
	}
	return false;
}

static void
compare(void *arg)
{
	DriftCall  *call = arg;
	const MlcRule *rule = call->rule;
	MlcBoundSource *source = mlc_bound_source(rule, call->kind);
	Query	   *query;
	Query	   *written;

	if (call->kind == MLC_BOUND_LOADER)
		mlc_access_lock_reads_now(rule);
	query = mlc_bound_query(rule, call->kind);
	call->has_renamed_table = call->kind == MLC_BOUND_LOADER && uses_renamed_table(query, source->text);
	written = mlc_bound_parse(source);
	call->differs = mlc_holder_is_missing(rule, call->kind) || !is_subsequence(uses_of(query), uses_of(written));
}

MlcDrift
mlc_drift_of(const MlcRule *rule, MlcBoundKind kind)
{
	DriftCall	call = {.rule = rule,.kind = kind};
	MlcDrift	drift = {0};
	ErrorData  *error;

	if (rule->document || mlc_bound_text(rule, kind) == NULL)
		return drift;
	error = mlc_dry_run_look(compare, &call);
	if (error == NULL)
		drift.differs = call.differs;
	else if (!mlc_subxact_is_transient(error))
	{
		drift.error = error;

		/* The text got past its tables, so another one has the former name. */
		drift.has_other_table = call.has_renamed_table && error->sqlerrcode != ERRCODE_UNDEFINED_TABLE;
	}
	return drift;
}
