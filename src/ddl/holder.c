/*-------------------------------------------------------------------------
 *
 * ddl/holder.c
 *	  Making and dropping the functions that hold loaders and filters.
 *
 * A holder (see rule/bound.c) belongs to the owner of the extension, but is no
 * member of it, since dumps leave members out.  It goes by itself when its table
 * or the extension is dropped, and keeps anything else that it uses from being
 * dropped without CASCADE.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/subxact.h"
#include "catalog/namespace.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/comment.h"
#include "commands/extension.h"
#include "ddl/depend.h"
#include "ddl/holder.h"
#include "ddl/locks.h"
#include "ddl/purge.h"
#include "rule/hint.h"
#include "rule/uses.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

/* A loader or filter while its table is altered. */
typedef struct Aside
{
	MlcRule    *rule;
	MlcBoundKind kind;
	char	   *text;			/* deparsed */
	List	   *authors;		/* see mlc_uses_authors() */
	bool		as_written;		/* the text of attach() is tried first */
} Aside;

void
mlc_holder_drop(const MlcRule *rule, MlcBoundKind kind)
{
	mlc_catalog_drop(ProcedureRelationId, mlc_bound_function(rule, kind));
}

void
mlc_holder_adopt(Oid function)
{
	MlcHolder	holder;

	if (!mlc_bound_identify(function, &holder))
		return;
	mlc_ddl_invalidate(holder.relid);
	mlc_catalog_depend(ProcedureRelationId, function, RelationRelationId, holder.relid, DEPENDENCY_AUTO);
}

void
mlc_holder_adopt_all(const MlcRule *rule)
{
	mlc_holder_adopt(mlc_bound_function(rule, MLC_BOUND_LOADER));
	mlc_holder_adopt(mlc_bound_function(rule, MLC_BOUND_FILTER));
}

static void
create(const MlcBoundSource *source, Query *query)
{
	const MlcHolder *holder = &source->holder;
	int			nargs = holder->kind == MLC_BOUND_LOADER ? source->nargs : 0;
	Oid			types[MLC_KEY_MAX_COLUMNS + 1];
	ObjectAddress self;

	memcpy(types, source->types, sizeof(Oid) * nargs);
	types[nargs] = get_rel_type_id(holder->relid);
	self = MLC_PROCEDURE_CREATE(mlc_bound_name(holder->rule, holder->kind),
								get_namespace_oid("mlcache", false), false, false,
								VOIDOID, mlc_rule_owner(), SQLlanguageId, InvalidOid,
								"", NULL, (Node *) list_make1(list_make1(query)),
								PROKIND_FUNCTION, false, false, false,
								PROVOLATILE_STABLE, PROPARALLEL_UNSAFE,
								buildoidvector(types, nargs + 1));
	CommandCounterIncrement();

	/* Within the script of an extension it has become a member. */
	deleteDependencyRecordsForClass(ProcedureRelationId, self.objectId,
									ExtensionRelationId, DEPENDENCY_EXTENSION);
	mlc_catalog_depend(ProcedureRelationId, self.objectId, ExtensionRelationId, get_extension_oid("mlcache", false),
					   DEPENDENCY_AUTO_EXTENSION);
	CreateComments(self.objectId, ProcedureRelationId, 0,
				   psprintf("holds the %s of cache rule %d; see mlcache.rules",
							mlc_bound_kind_name(holder->kind), holder->rule));
	mlc_holder_adopt(self.objectId);
}

void
mlc_holder_bind(const MlcRule *rule, MlcBoundKind kind)
{
	MlcBoundSource *source = mlc_bound_source(rule, kind);

	create(source, mlc_bound_parse(source));
}

bool
mlc_holder_is_missing(const MlcRule *rule, MlcBoundKind kind)
{
	return !rule->document && mlc_bound_text(rule, kind) &&
		(!OidIsValid(mlc_bound_function(rule, kind)) ||
		 (kind == MLC_BOUND_FILTER && mlc_bound_is_suspended(rule)));
}

void
mlc_holder_lock(void)
{
	LockDatabaseObject(ProcedureRelationId, InvalidOid, 0, ExclusiveLock);
}

typedef struct BindCall
{
	const MlcRule *rule;
	MlcBoundKind kind;
	bool		patient;
} BindCall;

static void
lock_and_bind(void *arg)
{
	BindCall   *call = arg;
	int			nestlevel = NewGUCNestLevel();

	/* The workers of a parallel restore must not deadlock over this. */
	if (!call->patient)
		mlc_locks_limit_waits(100);
	mlc_holder_lock();
	if (call->kind == MLC_BOUND_FILTER)
		mlc_holder_drop(call->rule, MLC_BOUND_FILTER);
	mlc_holder_bind(call->rule, call->kind);
	AtEOXact_GUC(true, nestlevel);
}

static bool
try_bind(const MlcRule *rule, MlcBoundKind kind, int elevel, bool patient)
{
	BindCall	call = {rule, kind, patient};
	ErrorData  *error = mlc_subxact_try_ddl(lock_and_bind, &call);

	if (error == NULL)
		return true;
	ereport(elevel,
			(errcode(error->sqlerrcode),
			 errmsg("could not resolve the names in the %s of cache rule '%s': %s",
					mlc_bound_kind_name(kind), rule->key, error->message),
			 errhint("Create the missing objects and call mlcache.repair_rules(), or detach the rule.")));
	return false;
}

int
mlc_holder_bind_missing(int elevel, bool patient)
{
	int			bound = 0;
	ListCell   *lc;

	foreach(lc, mlc_rule_with_code())
	{
		MlcRule    *rule = lfirst(lc);

		for (int kind = MLC_BOUND_LOADER; kind <= MLC_BOUND_FILTER; kind++)
			if (mlc_holder_is_missing(rule, kind))
				bound += try_bind(rule, kind, elevel, patient);
	}
	return bound;
}

List *
mlc_holder_of_relation(Oid relid)
{
	List	   *functions = NIL;
	MlcHolder	holder;

	foreach_ptr(FormData_pg_depend, user, mlc_catalog_forms(mlc_catalog_begin_dependents(RelationRelationId, relid, 0)))
	{
		if (user->classid == ProcedureRelationId && mlc_bound_identify(user->objid, &holder))
			functions = list_append_unique_oid(functions, user->objid);
	}
	return functions;
}

const char *
mlc_holder_missing_column(const MlcRule *rule)
{
	for (int i = 0; i < rule->template->ncolumns; i++)
		if (get_attnum(rule->relid, rule->template->columns[i]) == InvalidAttrNumber)
			return rule->template->columns[i];
	return NULL;
}

static bool
has_arguments(const MlcRule *rule)
{
	return rule->tag || mlc_holder_missing_column(rule) == NULL;
}

List *
mlc_holder_set_aside(List *functions)
{
	List	   *all = NIL;
	ListCell   *lc;

	foreach(lc, functions)
	{
		Aside	   *aside = palloc0(sizeof(Aside));

		/* A partial restore leaves holders without rules. */
		aside->rule = mlc_bound_rule(lfirst_oid(lc), &aside->kind);
		if (aside->rule && has_arguments(aside->rule))
		{
			aside->text = mlc_bound_deparse(aside->rule, mlc_bound_query(aside->rule, aside->kind));
			aside->authors = mlc_uses_authors(aside->rule);
			aside->as_written = mlc_holder_is_missing(aside->rule, aside->kind);
			all = lappend(all, aside);
		}
		mlc_catalog_drop(ProcedureRelationId, lfirst_oid(lc));
	}
	return all;
}

static void
bind_again(void *arg)
{
	Aside	   *aside = arg;
	MlcBoundSource *source = mlc_bound_source(aside->rule, aside->kind);

	create(source, aside->as_written ? mlc_bound_parse(source) : mlc_bound_reparse(source, aside->text));
	mlc_uses_require_authors(aside->rule, aside->authors);
}

/* A loader without a holder fails its readers.  Writers must not fail, so a filter gets one. */
static void
give_up(const Aside *aside, const ErrorData *error)
{
	const MlcRule *rule = aside->rule;
	MlcBoundSource *source = mlc_bound_source(rule, aside->kind);

	if (aside->kind == MLC_BOUND_FILTER)
		create(source, mlc_bound_reparse(source, psprintf("SELECT NULL::boolean FROM %s", mlc_hint_table(rule->relid))));
	ereport(WARNING,
			(errcode(error->sqlerrcode),
			 errmsg("the %s of cache rule '%s' does not fit the schema: %s",
					mlc_bound_kind_name(aside->kind), rule->key, error->message),
			 aside->kind == MLC_BOUND_FILTER ?
			 errdetail("Until the filter fits again, no row is cached, and every changed row gets an event.") :
			 errdetail("Until the loader fits again, reads of the rule's keys fail."),
			 errhint("Unless a later step of the migration fixes this, correct the rule with mlcache.alter_rule().")));
}

void
mlc_holder_put_back(List *all)
{
	foreach_ptr(Aside, aside, all)
	{
		ErrorData  *error = NULL;

		/* It is bound from its text once the key is complete again. */
		if (!mlc_rule_exists(aside->rule->id) || !has_arguments(aside->rule))
			continue;

		/* An event trigger may have had it bound meanwhile. */
		mlc_holder_drop(aside->rule, aside->kind);
		for (int tries = 0; tries < 2 && (error = mlc_subxact_try_lasting(bind_again, aside)) != NULL; tries++)
			aside->as_written = !aside->as_written;
		if (error)
			give_up(aside, error);
		if (error || aside->as_written)
		{
			mlc_depend_close_gate(aside->rule);
			mlc_ddl_purge(aside->rule);
		}
	}
}

void
mlc_holder_rebind(Oid function, bool as_written)
{
	List	   *all = mlc_holder_set_aside(list_make1_oid(function));

	foreach_ptr(Aside, aside, all)
		aside->as_written |= as_written;
	mlc_holder_put_back(all);
}
