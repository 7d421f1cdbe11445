/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/policies.c
 *	  Which of a load's reads decide what row security shows.
 *
 * A maximum age forgives changed rows, but not the changes that decide who may see a row.
 *
 * A plan does not say which of its parts came from a policy, so we walk the policies themselves,
 * through their views and the functions that the planner may have inlined.  Any other code of a
 * user runs statements of its own.  We cannot tell those from the statements of the query's
 * functions, so all that any function of the load has read then counts.
 *
 * Locks: waits for none.  Must not: find too little.  Finding too much only costs hits.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/analysis/clock_search.h"
#include "queries/recording/analysis/inlined_body.h"
#include "queries/recording/depend/object_closure.h"
#include "queries/recording/depend/policies.h"
#include "queries/shared/watched.h"
#include "rewrite/rewriteHandler.h"
#include "rewrite/rowsecurity.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

typedef struct PolicyWalk
{
	const MlcObservations *observed;	/* of the load */
	MlcPolicies found;			/* the result so far */
	bool		runs_code;		/* a policy runs code that we cannot walk */
	List	   *functions;		/* Oids of the functions walked so far */
	List	   *relations;		/* Oids of the relations walked so far */
} PolicyWalk;

static void walk_tree(PolicyWalk *walk, Node *tree);

static bool
is_clock_function(Oid function, void *arg)
{
	MlcCallKind kind = mlc_call_kind(function, NULL);

	return kind == MLC_CALLS_NOW || kind == MLC_CALLS_TODAY;
}

static void
walk_function(PolicyWalk *walk, Oid function)
{
	HeapTuple	row;
	MlcInlined	body;
	Node	   *defaults;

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
	if (body.failed)
		walk->found.unknown = true;
	if (body.tree == NULL)
		walk->runs_code = true;

	/*
	 * Below SET search_path or as another "$user", names may have meant other
	 * objects.
	 */
	if (walk->observed->overridden != NIL || walk->observed->runs_as_definer)
		walk->runs_code = true;
	walk_tree(walk, body.tree);
	defaults = mlc_catalog_cached_tree(PROCOID, row, Anum_pg_proc_proargdefaults);
	if (defaults)
		walk_tree(walk, defaults);
}

/* The tables that inherit from one, apart from partitions, which share their root's tags. */
static List *
inheritors_of(Relation relation)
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

	if (relation == NULL)
		walk->found.unknown = true;
	return relation;
}

static void
add_table(PolicyWalk *walk, Oid relid)
{
	walk->found.tables = list_append_unique_oid(walk->found.tables, mlc_watched_root(relid));
}

/* Adds a relation that a policy reads, with its inheritors or the query of its view. */
static void
walk_relation(PolicyWalk *walk, Oid relid)
{
	Relation	relation;

	/* The policy may be another role's, which this load has not run. */
	if (!list_member_oid(walk->observed->relations, relid))
		return;
	if (list_member_oid(walk->relations, relid))
		return;
	walk->relations = lappend_oid(walk->relations, relid);
	relation = open_relation(walk, relid);
	if (relation == NULL)
		return;
	add_table(walk, relid);
	walk->found.tables = list_concat(walk->found.tables, inheritors_of(relation));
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
	if (mlc_clock_search(tree, is_clock_function))
		walk->found.read_clock = true;
	mlc_closure_objects(tree, walk_object, walk);
}

/* Adds the tags that an update of these columns may invalidate. */
static void
add_update_tags(PolicyWalk *walk, uint64 relation, uint64 columns)
{
	const uint64 names[] = {
		mlc_readtag_revised(relation),
		mlc_readtag_unseen(relation),
		mlc_readtag_unseen_in(relation, InvalidOid)
	};

	Assert(columns != 0);
	for (int i = 0; i < (int) lengthof(names); i++)
	{
		MlcReadTag *tag = palloc(sizeof(MlcReadTag));

		tag->name = names[i];
		tag->columns = columns;
		walk->found.tags = lappend(walk->found.tags, tag);
	}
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
		bool		applies_to_select = policy->polcmd == '*' || policy->polcmd == ACL_SELECT_CHR;

		if (policy->qual != NULL && applies_to_select)
			quals = lappend(quals, copyObject(policy->qual));
	}
	walk_tree(walk, (Node *) quals);
	foreach_ptr(Var, column, pull_vars_of_level((Node *) quals, 0))
		columns |= mask_of_column(relation, column->varattno);
	if (columns == 0)
		return;
	add_update_tags(walk, mlc_watched(relation)->relation, columns);
	foreach(lc, inheritors_of(relation))
		add_update_tags(walk, mlc_readtag_relation(MyDatabaseId, lfirst_oid(lc)), MLC_COLUMNS_ALL);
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
	if (observed->any_definition)
		walk.found.unknown = true;
	if (!walk.runs_code)
		return walk.found;
	foreach(lc, observed->inner_relations)
		add_table(&walk, lfirst_oid(lc));
	if (observed->inner_clock)
		walk.found.read_clock = true;
	return walk.found;
}
