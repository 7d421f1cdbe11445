/*-------------------------------------------------------------------------
 *
 * depend/policies.c
 *	  Which of a load's reads decide what row security shows.
 *
 * A plan does not say which of its parts came from a policy, so we walk the policies themselves,
 * through their views and the functions that the planner may have inlined.  Any other code of a user
 * runs statements of its own.  We cannot tell those from the statements of the query's functions, so
 * all that any function of the load has read then counts.
 *
 * This may find too much, and must never find too little.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "analysis/call_kind.h"
#include "analysis/inlined_body.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_proc.h"
#include "depend/object_closure.h"
#include "depend/policies.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "rewrite/rowsecurity.h"
#include "rule/watched.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

typedef struct PolicyWalk
{
	const MlcObservations *observed;
	MlcPolicies found;
	bool		runs_code;		/* whose body was not walked */
	List	   *functions;		/* Oids of those that were walked */
	List	   *relations;		/* likewise */
} PolicyWalk;

static void walk_tree(PolicyWalk *walk, Node *tree);

static bool
is_clock_function(Oid function, void *arg)
{
	MlcCallKind kind = mlc_call_kind(function, NULL);

	return kind == MLC_CALLS_NOW || kind == MLC_CALLS_TODAY;
}

static bool
reads_clock(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, reads_clock, NULL, 0);
	if (IsA(node, SQLValueFunction))
		return mlc_stable_is_clock((SQLValueFunction *) node);
	if (check_functions_in_node(node, is_clock_function, NULL))
		return true;
	return expression_tree_walker(node, reads_clock, NULL);
}

static void
walk_function(PolicyWalk *walk, Oid function)
{
	HeapTuple	row;
	MlcInlined	body;
	Datum		defaults;
	bool		isnull;

	if (list_member_oid(walk->functions, function))
		return;
	walk->functions = lappend_oid(walk->functions, function);
	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	if (row == NULL)
	{
		walk->found.unknown = true;
		return;
	}
	body = mlc_inlined_body(row);
	walk->found.unknown |= body.failed;
	walk->runs_code |= body.tree == NULL;

	/*
	 * Below SET search_path or as another "$user", names may have meant other
	 * objects.
	 */
	walk->runs_code |= walk->observed->overridden != NIL || walk->observed->runs_as_definer;
	walk_tree(walk, body.tree);
	defaults = SysCacheGetAttr(PROCOID, row, Anum_pg_proc_proargdefaults, &isnull);
	if (!isnull)
		walk_tree(walk, stringToNode(TextDatumGetCString(defaults)));
}

/* The tables that inherit from one, apart from partitions, which share their root's tags. */
static List *
heirs_of(Relation relation)
{
	if (relation->rd_rel->relkind != RELKIND_RELATION || !relation->rd_rel->relhassubclass)
		return NIL;
	return list_delete_first(find_all_inheritors(RelationGetRelid(relation), NoLock, NULL));
}

/* NULL if the relation is gone, which can be since a caught error releases locks. */
static Relation
open_relation(PolicyWalk *walk, Oid relid)
{
	Relation	relation = RelationIdGetRelation(relid);

	walk->found.unknown |= relation == NULL;
	return relation;
}

static void
add_table(PolicyWalk *walk, Oid relid)
{
	walk->found.tables = list_append_unique_oid(walk->found.tables, mlc_watched_root(relid));
}

/* For a relation that a policy reads.  The policy of another role has not read it in this load. */
static void
walk_relation(PolicyWalk *walk, Oid relid)
{
	Relation	relation;

	if (!list_member_oid(walk->observed->relations, relid) || list_member_oid(walk->relations, relid))
		return;
	walk->relations = lappend_oid(walk->relations, relid);
	relation = open_relation(walk, relid);
	if (relation == NULL)
		return;
	add_table(walk, relid);
	walk->found.tables = list_concat(walk->found.tables, heirs_of(relation));
	if (relation->rd_rel->relkind == RELKIND_VIEW)
		walk_tree(walk, copyObjectImpl(get_view_query(relation)));
	RelationClose(relation);
}

static void
walk_object(MlcObjectKind kind, Oid object, void *arg)
{
	PolicyWalk *walk = arg;

	CHECK_FOR_INTERRUPTS();
	if (kind == MLC_OBJECT_RELATION)
		walk_relation(walk, object);
	else if (kind == MLC_OBJECT_FUNCTION)
		walk_function(walk, object);
	else if (kind == MLC_OBJECT_OPERATOR)
		walk_function(walk, get_opcode(object));
	else
		walk->runs_code = true; /* the checks and casts of a type */
}

static void
walk_tree(PolicyWalk *walk, Node *tree)
{
	walk->found.read_clock |= reads_clock(tree, NULL);
	mlc_closure_objects(tree, walk_object, walk);
}

static void
add_tags(PolicyWalk *walk, uint64 relation, uint64 columns)
{
	MlcReadTag *tags = palloc(2 * sizeof(MlcReadTag));

	tags[0].name = mlc_readtag_revised(relation);
	tags[1].name = mlc_readtag_unseen(relation);
	tags[0].columns = tags[1].columns = columns;
	walk->found.tags = lappend(lappend(walk->found.tags, &tags[0]), &tags[1]);
}

/* The mask of the columns whose update may change this one. */
static uint64
mask_of_column(Relation relation, AttrNumber attno)
{
	char		generated;

	if (attno <= 0)
		return MLC_COLUMNS_ALL;

	/* A virtual column is in no row, so writers never see it change. */
	generated = TupleDescAttr(RelationGetDescr(relation), attno - 1)->attgenerated;
	if (generated != '\0' && generated != ATTRIBUTE_GENERATED_STORED)
		return MLC_COLUMNS_ALL;
	return mlc_watched(relation)->columns[attno - 1].bit;
}

/* A view or a function may read the table as another role, so the policies of all roles count. */
static void
walk_policies(PolicyWalk *walk, Relation relation)
{
	List	   *quals = NIL;
	uint64		columns = 0;
	ListCell   *lc;

	if (relation->rd_rsdesc == NULL)
		return;
	foreach_ptr(RowSecurityPolicy, policy, relation->rd_rsdesc->policies)
	{
		if (policy->qual != NULL && (policy->polcmd == '*' || policy->polcmd == ACL_SELECT_CHR))
			quals = lappend(quals, copyObject(policy->qual));
	}
	walk_tree(walk, (Node *) quals);
	foreach_ptr(Var, column, pull_vars_of_level((Node *) quals, 0))
		columns |= mask_of_column(relation, column->varattno);
	if (columns == 0)
		return;
	add_tags(walk, mlc_watched(relation)->relation, columns);
	foreach(lc, heirs_of(relation))
		add_tags(walk, mlc_readtag_relation(MyDatabaseId, lfirst_oid(lc)), MLC_COLUMNS_ALL);
}

MlcPolicies
mlc_policies_find(const MlcObservations *observed)
{
	PolicyWalk	walk = {.observed = observed};
	ListCell   *lc;

	foreach(lc, observed->relations)
	{
		Relation	relation = open_relation(&walk, lfirst_oid(lc));

		if (relation == NULL)
			continue;
		if (relation->rd_rel->relkind == RELKIND_VIEW && RelationIsSecurityView(relation))
			walk.found.hide_rows = true;
		if (relation->rd_rel->relrowsecurity)
		{
			walk.found.hide_rows = true;
			walk_policies(&walk, relation);
		}
		RelationClose(relation);
	}

	/*
	 * A statement that has failed in the planner has shown none of its
	 * policies.
	 */
	walk.found.unknown |= observed->any_definition;
	if (!walk.runs_code)
		return walk.found;
	foreach(lc, observed->inner_relations)
		add_table(&walk, lfirst_oid(lc));
	walk.found.read_clock |= observed->inner_clock;
	return walk.found;
}
