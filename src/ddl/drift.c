/*-------------------------------------------------------------------------
 *
 * ddl/drift.c
 *	  Finds loaders and filters that no longer mean what their text says.
 *
 * A bound query stays with its tables and functions when they are renamed.  If others then take
 * their names, the same text would give another query.  So the text is parsed again, and both
 * queries are compared as PostgreSQL prints them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/dry_run.h"
#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "ddl/drift.h"
#include "ddl/locks.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "utils/lsyscache.h"

typedef struct DriftCall
{
	const MlcRule *rule;
	MlcBoundKind kind;
	bool		differs;		/* the result */
	bool		has_renamed_table;	/* does the bound query use a table that
									 * the text does not name? */
} DriftCall;

/* A literal such as 'now' gives another constant each time that it is parsed. */
static bool
clear_times(Node *node, void *context)
{
	if (node && IsA(node, Query))
		return query_tree_walker((Query *) node, clear_times, context, 0);
	if (node && IsA(node, Const) && TypeCategory(exprType(node)) == TYPCATEGORY_DATETIME)
		((Const *) node)->constisnull = true;
	return expression_tree_walker(node, clear_times, context);
}

static char *
printed(const MlcRule *rule, Query *query)
{
	(void) clear_times((Node *) query, NULL);
	return mlc_bound_deparse(rule, query);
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

/* A dump or an ALTER TABLE parses the printed query again, which can move its casts. */
static char *
reprinted(const MlcRule *rule, const MlcBoundSource *source, const char *text)
{
	return mlc_bound_deparse(rule, mlc_bound_reparse(source, text));
}

static void
compare(void *arg)
{
	DriftCall  *call = arg;
	const MlcRule *rule = call->rule;
	MlcBoundSource *source = mlc_bound_source(rule, call->kind);
	Query	   *query;
	char	   *written;
	char	   *bound;

	mlc_locks_limit_waits(1);
	query = mlc_bound_query(rule, call->kind);
	call->has_renamed_table = call->kind == MLC_BOUND_LOADER && uses_renamed_table(query, source->text);
	written = printed(rule, mlc_bound_parse(source));
	bound = printed(rule, query);
	if (!OidIsValid(mlc_bound_function(rule, call->kind)))
		call->differs = true;
	else if (strcmp(written, bound) != 0)
		call->differs = strcmp(reprinted(rule, source, written), reprinted(rule, source, bound)) != 0;

	/* Our own timeout must not reach the user's statement. */
	CHECK_FOR_INTERRUPTS();
}

static void
compare_and_unlock(void *call)
{
	mlc_dry_run(compare, call);
}

MlcDrift
mlc_drift_of(const MlcRule *rule, MlcBoundKind kind)
{
	DriftCall	call = {.rule = rule,.kind = kind};
	MlcDrift	drift = {0};
	ErrorData  *error;

	if (rule->document || mlc_bound_text(rule, kind) == NULL)
		return drift;
	error = mlc_subxact_try(compare_and_unlock, &call);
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
