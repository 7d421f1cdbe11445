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
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_class.h"
#include "catalog/pg_proc.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"
#include "utils/syscache.h"

#define GUARDS (MLC_GUARD_FOREIGN | MLC_GUARD_MUTABLE)

static needs_fmgr_hook_type prev_needs_fmgr_hook = NULL;
static fmgr_hook_type prev_fmgr_hook = NULL;
static object_access_hook_type prev_object_access = NULL;

static const char *const format_settings[][2] = {
	{"DateStyle", "ISO, YMD"},
	{"IntervalStyle", "postgres"},
	{"TimeZone", "UTC"},
	{"extra_float_digits", "1"},
	{"bytea_output", "hex"},
	{"lc_monetary", "C"},
	{"xmlbinary", "base64"},
};

int
mlc_disguise_pin_formats(void)
{
	int			nestlevel = NewGUCNestLevel();

	for (int i = 0; i < (int) lengthof(format_settings); i++)
		(void) set_config_option(format_settings[i][0], format_settings[i][1],
								 PGC_USERSET, PGC_S_SESSION,
								 GUC_ACTION_SAVE, true, 0, false);
	return nestlevel;
}

bool
mlc_disguise_pins(const char *name)
{
	for (int i = 0; i < (int) lengthof(format_settings); i++)
		if (pg_strcasecmp(name, format_settings[i][0]) == 0)
			return true;
	return pg_strcasecmp(name, "search_path") == 0;
}

void
mlc_disguise_unpin(int nestlevel)
{
	AtEOXact_GUC(true, nestlevel);
}

void
mlc_disguise_pin_formats_for_process(void)
{
	for (int i = 0; i < (int) lengthof(format_settings); i++)
		SetConfigOption(format_settings[i][0], format_settings[i][1],
						PGC_USERSET, PGC_S_OVERRIDE);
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
	char	   *path;

	(void) look_up(relid, &path);
	return path;
}

static void
become(MlcDisguise *disguise, Oid owner)
{
	GetUserIdAndSecContext(&disguise->userid, &disguise->sec_context);
	SetUserIdAndSecContext(owner,
						   (disguise->sec_context & ~GUARDS) | SECURITY_RESTRICTED_OPERATION);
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
	disguise->nestlevel = mlc_disguise_pin_formats();
	(void) set_config_option("search_path", path, PGC_USERSET, PGC_S_SESSION,
							 GUC_ACTION_SAVE, true, 0, false);
}

void
mlc_disguise_put_on_decoding(MlcDisguise *disguise, Oid relid)
{
	char	   *path;
	Oid			owner = look_up(relid, &path);

	Assert(IsTransactionState());
	become(disguise, owner);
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

/* ---- guards ---- */

static bool
is_barred(Oid function)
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
	barred = !form->prosecdef && !has_privs_of_role(form->proowner, role);
	if ((context & MLC_GUARD_MUTABLE) && form->provolatile != PROVOLATILE_IMMUTABLE)
		barred |= form->proowner != role || superuser_arg(role);
	ReleaseSysCache(tuple);
	return barred;
}

static void
check_call(Oid function)
{
	if (is_barred(function))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("mlcache does not run function %s as role \"%s\"",
						format_procedure_qualified(function), GetUserNameFromId(GetUserId(), false)),
				 errdetail("A role with fewer rights can decide what this call does.")));
}

/* Saying yes also keeps a function in SQL from being inlined. */
static bool
needs_guard(Oid function)
{
	return is_barred(function) || (prev_needs_fmgr_hook && prev_needs_fmgr_hook(function));
}

static void
guard_call(FmgrHookEventType event, FmgrInfo *flinfo, Datum *arg)
{
	if (event == FHET_START)
		check_call(flinfo->fn_oid);
	if (prev_fmgr_hook)
		prev_fmgr_hook(event, flinfo, arg);
}

/* The function manager has no hook for built-in functions. */
static void
guard_expression(ObjectAccessType access, Oid class, Oid object, int subid, void *arg)
{
	if (access == OAT_FUNCTION_EXECUTE)
		check_call(object);
	if (prev_object_access)
		prev_object_access(access, class, object, subid, arg);
}

void
mlc_disguise_narrow(Oid role, int guards)
{
	static bool hooked = false;
	Oid			former;
	int			context;

	/* Only processes that need a guard get the hooks. */
	if (!hooked)
	{
		prev_needs_fmgr_hook = needs_fmgr_hook;
		needs_fmgr_hook = needs_guard;
		prev_fmgr_hook = fmgr_hook;
		fmgr_hook = guard_call;
		prev_object_access = object_access_hook;
		object_access_hook = guard_expression;
		hooked = true;
	}
	GetUserIdAndSecContext(&former, &context);
	SetUserIdAndSecContext(role, context | guards);
}
