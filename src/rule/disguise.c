/*-------------------------------------------------------------------------
 *
 * rule/disguise.c
 *	  As whom, and with which settings, what belongs to a rule is run: its
 *	  loader and filter, and the functions that make text of its columns.
 *
 * Keys and payloads must read the same whoever makes them, a session, a loader
 * or the relay.  So what their text depends on is pinned: formats and, for types
 * whose text depends on names or on functions of users, search_path and the
 * role, since a schema that a role may not use is not in its search_path.
 *
 * Some code cannot be seen beforehand: the planner runs the expressions of indexes,
 * the parser the checks of domains, and a function whatever its names mean by then.
 * A guard stops such calls where the role must not make them.  It is a bit of the
 * security context, so that an abort ends it along with the role.
 *
 * Every disguise has one guard.  The owner of a table can add code to it at any time:
 * indexes, statistics, constraints, policies.  So while a role reads the table of
 * another that lacks its rights, it runs only functions of authors that have them,
 * or that it has chosen by naming them in its query.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/parallel.h"
#include "access/transam.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/formats.h"
#include "base/guc.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "rule/disguise.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/regproc.h"
#include "utils/syscache.h"

#define MORE_CHOICES 32

#define GUARD_UNCHOSEN 0x8000
#define GUARDS (MLC_GUARD_FOREIGN | MLC_GUARD_MUTABLE | MLC_GUARD_VOLATILE | GUARD_UNCHOSEN)

/* A table that a role reads, or an author whose code it has chosen. */
typedef struct Choice
{
	Oid			role;
	Oid			table;
	Oid			author;
} Choice;

/* Those since the outermost disguise was put on. */
static Choice *choices = NULL;
static int	nchoices = 0;
static int	choices_size = 0;
static bool ever_guarded = false;

int
mlc_disguise_pin_formats(void)
{
	int			nestlevel = NewGUCNestLevel();

	foreach_format(format)
	{
		if (format->pinned)
			mlc_guc_pin(format->name, format->pinned);
	}
	return nestlevel;
}

bool
mlc_disguise_pins(const char *name)
{
	const MlcFormat *format = mlc_formats_find(name);

	return format ? format->pinned != NULL : pg_strcasecmp(name, "search_path") == 0;
}

void
mlc_disguise_unpin(int nestlevel)
{
	AtEOXact_GUC(true, nestlevel);
}

void
mlc_disguise_pin_formats_for_process(void)
{
	foreach_format(format)
	{
		if (format->pinned)
			SetConfigOption(format->name, format->pinned, PGC_USERSET, PGC_S_OVERRIDE);
	}
}

/* The owner of a relation, and the search_path of what belongs to its rules. */
static Oid
look_up(Oid relid, char **path)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	Form_pg_class class;
	char	   *nsp;
	Oid			owner;

	if (!HeapTupleIsValid(tuple))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("relation with OID %u does not exist", relid)));
	class = (Form_pg_class) GETSTRUCT(tuple);
	owner = class->relowner;
	nsp = get_namespace_name(class->relnamespace);

	/* Whoever may create in our own schema must not get at our statements. */
	*path = nsp == NULL || strcmp(nsp, "mlcache") == 0 ? pstrdup("pg_catalog, pg_temp") :
		psprintf("pg_catalog, %s, pg_temp", quote_identifier(nsp));
	ReleaseSysCache(tuple);
	return owner;
}

char *
mlc_disguise_path(Oid relid)
{
	char	   *path = pstrdup("pg_catalog");

	/* Its callers hold no lock, so the relation may have been dropped. */
	if (SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relid)))
		(void) look_up(relid, &path);
	return path;
}

/* The guards are bits that PostgreSQL does not use.  Should it drop them, nothing may run. */
static void
set_role(Oid role, int context)
{
	int			kept;

	ever_guarded = true;
	SetUserIdAndSecContext(role, MLC_FAULT_SKIP("disguise-bits") ? context & ~GUARDS : context);
	GetUserIdAndSecContext(&role, &kept);
	if (kept != context)
		elog(ERROR, "this PostgreSQL does not keep the security context of mlcache");
}

static void
become(MlcDisguise *disguise, Oid owner)
{
	GetUserIdAndSecContext(&disguise->userid, &disguise->sec_context);
	if ((disguise->sec_context & GUARD_UNCHOSEN) == 0)
		nchoices = 0;
	set_role(owner, (disguise->sec_context & ~GUARDS) | GUARD_UNCHOSEN | SECURITY_RESTRICTED_OPERATION);
}

void
mlc_disguise_become(MlcDisguise *disguise, Oid role)
{
	become(disguise, role);
	disguise->nestlevel = NewGUCNestLevel();
}

void
mlc_disguise_put_on(MlcDisguise *disguise, Oid relid)
{
	char	   *path;
	Oid			owner = look_up(relid, &path);

	become(disguise, owner);
	mlc_disguise_reads(relid);
	disguise->nestlevel = mlc_disguise_pin_formats();
	mlc_guc_pin("search_path", path);
}

void
mlc_disguise_put_on_decoding(MlcDisguise *disguise, Oid relid)
{
	char	   *path;
	Oid			owner = look_up(relid, &path);

	Assert(IsTransactionState());
	become(disguise, owner);
	mlc_disguise_reads(relid);
	disguise->nestlevel = -1;
	if (strcmp(namespace_search_path, path) != 0)
		(void) set_config_option("search_path", path, PGC_USERSET,
								 PGC_S_SESSION, GUC_ACTION_SET, true, 0, false);
}

void
mlc_disguise_take_off(MlcDisguise *disguise)
{
	if (disguise->nestlevel >= 0)
		AtEOXact_GUC(false, disguise->nestlevel);
	SetUserIdAndSecContext(disguise->userid, disguise->sec_context);
}

/* ---- what a role has chosen ---- */

static void
choose(Oid table, Oid author)
{
	Choice		choice = {GetUserId(), table, author};

	for (int i = 0; i < nchoices; i++)
		if (memcmp(&choices[i], &choice, sizeof(Choice)) == 0)
			return;
	if (nchoices == choices_size)
	{
		Size		bytes = sizeof(Choice) * (choices_size + MORE_CHOICES);

		choices = choices ? repalloc(choices, bytes) : MemoryContextAlloc(TopMemoryContext, bytes);
		choices_size += MORE_CHOICES;
	}
	choices[nchoices++] = choice;
}

void
mlc_disguise_reads(Oid relid)
{
	choose(relid, InvalidOid);
}

void
mlc_disguise_admit(Oid author)
{
	choose(InvalidOid, author);
}

static bool
admit_function(Oid function, void *context)
{
	if (function >= FirstNormalObjectId)
		mlc_disguise_admit(GetSysCacheOid1(PROCOID, Anum_pg_proc_proowner, ObjectIdGetDatum(function)));
	return false;
}

/* The policies of a table, which the walker comes to next, are not the query's choice. */
static bool
choose_from(Node *node, void *context)
{
	List	  **policies = context;

	if (node == NULL || node == (Node *) *policies)
		return false;
	if (IsA(node, RangeTblEntry))
	{
		if (((RangeTblEntry *) node)->rtekind == RTE_RELATION)
			mlc_disguise_reads(((RangeTblEntry *) node)->relid);
		*policies = ((RangeTblEntry *) node)->securityQuals;
		return false;
	}
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, choose_from, context, QTW_EXAMINE_RTES_BEFORE);
	(void) check_functions_in_node(node, admit_function, NULL);
	return expression_tree_walker(node, choose_from, context);
}

/* Can a role without this one's rights add code to the table, or to one below it? */
static bool
is_foreign_table(Oid relid, Oid role)
{
	ListCell   *lc;

	if (!SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relid)))
		return false;
	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
	{
		Oid			owner = mlc_catalog_owner(lfirst_oid(lc));

		if (OidIsValid(owner) && !has_privs_of_role(owner, role))
			return true;
	}
	return false;
}

static bool
is_unchosen(Oid author, Oid role)
{
	for (int i = 0; i < nchoices; i++)
		if (choices[i].role == role && choices[i].author == author)
			return false;
	for (int i = 0; i < nchoices; i++)
		if (choices[i].role == role && OidIsValid(choices[i].table) && is_foreign_table(choices[i].table, role))
			return true;
	return false;
}

/* ---- guards ---- */

bool
mlc_disguise_bars(Oid function)
{
	HeapTuple	tuple;
	Form_pg_proc form;
	Oid			role;
	int			context;
	bool		barred;

	GetUserIdAndSecContext(&role, &context);
	if ((context & GUARDS) == 0 ||
		(tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function))) == NULL)
		return false;
	form = (Form_pg_proc) GETSTRUCT(tuple);
	barred = !form->prosecdef && !has_privs_of_role(form->proowner, role) &&
		((context & (MLC_GUARD_FOREIGN | MLC_GUARD_MUTABLE)) || is_unchosen(form->proowner, role));
	if (context & MLC_GUARD_VOLATILE)
		barred |= form->provolatile == PROVOLATILE_VOLATILE && form->prolang == INTERNALlanguageId;
	if ((context & MLC_GUARD_MUTABLE) && form->provolatile != PROVOLATILE_IMMUTABLE)
		barred |= form->proowner != role || superuser_arg(role);
	ReleaseSysCache(tuple);
	return barred;
}

pg_attribute_hot void
mlc_disguise_check_call(Oid function)
{
	/* A parallel worker has the security context of its leader. */
	if ((ever_guarded || IsParallelWorker()) && mlc_disguise_bars(function))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("mlcache does not run function %s as role \"%s\"",
						format_procedure_qualified(function), GetUserNameFromId(GetUserId(), false)),
				 errdetail("A role with fewer privileges can control what this call does, and could thus act with this role's privileges.")));
}

/*
 * Dynamic SQL and triggers read tables that nobody has announced.  They count while
 * they are planned, which is when their indexes, statistics and constraints run.
 */
pg_attribute_hot int
mlc_disguise_planning(Query *query)
{
	int			outer = nchoices;
	List	   *policies = NIL;
	Oid			role;
	int			context;

	GetUserIdAndSecContext(&role, &context);
	if (context & GUARD_UNCHOSEN)
		(void) choose_from((Node *) query, &policies);
	return outer;
}

pg_attribute_hot void
mlc_disguise_planned(int mark)
{
	nchoices = mark;
}

void
mlc_disguise_narrow(Oid role, int guards)
{
	Oid			former;
	int			context;

	GetUserIdAndSecContext(&former, &context);
	set_role(role, context | guards);
}
