/*-------------------------------------------------------------------------
 *
 * record/policies.c
 *	  Which of a load's reads decide what row security shows.
 *
 * A plan does not say which of its parts came from a policy.  But a policy's subqueries always
 * become subplans, and its functions run their statements deeper than the scan that they guard.
 * So this may find too much, and never too little.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "access/transam.h"
#include "analysis/calls.h"
#include "analysis/inlined.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "record/observed.h"
#include "record/policies.h"
#include "rewrite/rowsecurity.h"
#include "rule/watched.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

typedef struct ScannedRoot
{
	Oid			root;
	int			least_depth;
	int			most_depth;
	bool		in_subplan;
} ScannedRoot;

typedef struct PolicyWalk
{
	MlcPolicies found;
	int			depth;			/* of the relation at hand */
	int			code_depth;		/* the least at which a policy may call a
								 * function */
	bool		has_clock;		/* the load may have read it */
	bool		any_table;		/* a subquery reads what its text does not
								 * name */
	List	   *functions;		/* Oids of those that it has entered */
} PolicyWalk;

static bool walk_policy(Node *node, void *arg);

static ScannedRoot *
find_root(const MlcRecording *recording, Oid root)
{
	foreach_ptr(ScannedRoot, scanned, recording->scanned)
	{
		if (scanned->root == root)
			return scanned;
	}
	return NULL;
}

void
mlc_policies_note_scan(MlcRecording *recording, Oid root, int depth, bool in_subplan)
{
	ScannedRoot *scanned = find_root(recording, root);

	if (scanned == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(recording->context);

		scanned = palloc0(sizeof(ScannedRoot));
		scanned->root = root;
		scanned->least_depth = depth;
		recording->scanned = lappend(recording->scanned, scanned);
		MemoryContextSwitchTo(old);
	}
	scanned->least_depth = Min(scanned->least_depth, depth);
	scanned->most_depth = Max(scanned->most_depth, depth);
	scanned->in_subplan |= in_subplan;
}

static void
note_code(PolicyWalk *walk)
{
	walk->code_depth = Min(walk->code_depth, walk->depth);
}

/* What the planner may have put in the place of a call. */
static void
walk_inlined(PolicyWalk *walk, Oid function)
{
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	MlcInlined	body;
	Datum		defaults;
	bool		isnull;

	if (row == NULL)
		return;
	walk->functions = lappend_oid(walk->functions, function);
	body = mlc_inlined_body(row);
	walk->found.read_clock |= body.failed;
	(void) walk_policy(body.tree, walk);
	defaults = SysCacheGetAttr(PROCOID, row, Anum_pg_proc_proargdefaults, &isnull);
	if (!isnull)
		(void) walk_policy(stringToNode(TextDatumGetCString(defaults)), walk);
}

static bool
note_function(Oid function, void *arg)
{
	PolicyWalk *walk = arg;
	MlcCallKind kind = mlc_calls_judge(function, NULL);

	walk->found.read_clock |= kind == MLC_CALLS_NOW || kind == MLC_CALLS_TODAY;
	if (function >= FirstNormalObjectId && kind != MLC_CALLS_PURE)
	{
		note_code(walk);
		if (walk->has_clock && !list_member_oid(walk->functions, function))
			walk_inlined(walk, function);
	}
	return false;
}

static bool
walk_policy(Node *node, void *arg)
{
	PolicyWalk *walk = arg;
	const RangeTblEntry *entry = (const RangeTblEntry *) node;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, walk_policy, walk, QTW_EXAMINE_RTES_BEFORE);
	walk->found.read_clock |= IsA(node, SQLValueFunction) && mlc_values_is_clock((SQLValueFunction *) node);
	if (!IsA(node, RangeTblEntry))
		return check_functions_in_node(node, note_function, walk) || expression_tree_walker(node, walk_policy, walk);

	if (entry->relkind == RELKIND_VIEW)
		note_code(walk);
	walk->found.read_clock |= entry->relkind == RELKIND_VIEW;
	walk->any_table |= entry->rtekind == RTE_FUNCTION || entry->relkind == RELKIND_VIEW ||
		(entry->relkind == RELKIND_RELATION && has_subclass(entry->relid));
	if (entry->rtekind == RTE_RELATION)
		walk->found.tables = list_append_unique_oid(walk->found.tables, mlc_watched_root(entry->relid));
	return false;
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

static uint64
columns_of(Relation relation, Expr *qual)
{
	uint64		columns = 0;

	foreach_ptr(Var, column, pull_vars_of_level((Node *) qual, 0))
		columns |= column->varattno > 0 ? mlc_watched(relation)->columns[column->varattno - 1].bit : MLC_COLUMNS_ALL;
	return columns;
}

/* A view or a function may read it as another role, so the policies of all roles count. */
static void
walk_table(PolicyWalk *walk, Relation relation)
{
	List	   *quals = NIL;
	List	   *heirs = NIL;
	uint64		columns = 0;

	foreach_ptr(RowSecurityPolicy, policy, relation->rd_rsdesc ? relation->rd_rsdesc->policies : NIL)
	{
		if (policy->qual != NULL && (policy->polcmd == '*' || policy->polcmd == ACL_SELECT_CHR))
			quals = lappend(quals, copyObject(policy->qual));
	}
	(void) walk_policy((Node *) quals, walk);
	foreach_ptr(Expr, qual, quals)
		columns |= columns_of(relation, qual);
	if (columns == 0)
		return;
	add_tags(walk, mlc_watched(relation)->relation, columns);
	if (relation->rd_rel->relkind == RELKIND_RELATION && relation->rd_rel->relhassubclass)
		heirs = find_all_inheritors(RelationGetRelid(relation), NoLock, NULL);
	for (int i = 1; i < list_length(heirs); i++)
		add_tags(walk, mlc_readtag_relation(MyDatabaseId, list_nth_oid(heirs, i)), MLC_COLUMNS_ALL);
}

static void
walk_relations(PolicyWalk *walk, const MlcRecording *recording, List *relids, int depth)
{
	for (int i = 0; i < list_length(relids); i++)
	{
		/*
		 * A constant of type regclass is listed too, and a caught error
		 * releases locks.
		 */
		Relation	relation = RelationIdGetRelation(list_nth_oid(relids, i));

		if (relation == NULL)
			continue;
		walk->found.hide_rows |= relation->rd_rel->relrowsecurity || (relation->rd_rel->relkind == RELKIND_VIEW && RelationIsSecurityView(relation));
		if (relation->rd_rel->relrowsecurity)
		{
			const ScannedRoot *scanned = find_root(recording, mlc_watched(relation)->root);

			walk->depth = depth > 0 && scanned ? scanned->least_depth : depth;
			walk_table(walk, relation);
		}
		RelationClose(relation);
	}
}

MlcPolicies
mlc_policies_find(const MlcRecording *recording, List *own, bool has_clock)
{
	PolicyWalk	walk = {.code_depth = PG_INT32_MAX,.has_clock = has_clock};

	walk_relations(&walk, recording, own, 0);
	walk_relations(&walk, recording, recording->observed->inner_relations, 1);
	foreach_ptr(ScannedRoot, scanned, recording->scanned)
	{
		if (scanned->most_depth > walk.code_depth || (scanned->in_subplan && walk.any_table))
			walk.found.tables = list_append_unique_oid(walk.found.tables, scanned->root);
	}
	walk.found.read_clock |= walk.code_depth < PG_INT32_MAX && recording->observed->inner_clock;
	return walk.found;
}
