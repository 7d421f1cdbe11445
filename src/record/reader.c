/*-------------------------------------------------------------------------
 *
 * record/reader.c
 *	  Checks that the scope holds what a load has seen of its session.
 *
 * A value is compared before the statement that may read it.  A cursor or a
 * function may read it later, so after SET or set_config() all names that have
 * been needed are compared again.
 *
 * Must not: put a value into a reason, since it may be a secret.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_namespace.h"
#include "miscadmin.h"
#include "record/defined.h"
#include "record/known.h"
#include "record/reader.h"
#include "rule/inval.h"
#include "utils/lsyscache.h"
#include "utils/plancache.h"

struct MlcReader
{
	MemoryContext context;
	List	   *const *scope;
	List	   *needed;			/* the items that the load has depended on */
	Oid			definer;		/* the role of a SECURITY DEFINER function
								 * around the whole load, or InvalidOid */
	bool		unsettled;
	bool		learns;			/* although it has a scope */
	List	   *learned;		/* names that no scope holds */
};

static bool
runs_as_owner(void)
{
	return InLocalUserIdChange() || InSecurityRestrictedOperation();
}

/* A cached plan may keep the policies of memberships that its role has lost since. */
static void
drop_outdated_plans(void)
{
	static uint64 rights = 1;

	mlc_inval_catch_up();
	if (rights != mlc_inval_rights)
		ResetPlanCache();
	rights = mlc_inval_rights;
}

MlcReader *
mlc_reader_create(MemoryContext context, List *const *scope)
{
	MlcReader  *reader = MemoryContextAllocZero(context, sizeof(MlcReader));

	reader->context = context;
	reader->scope = scope;
	reader->definer = runs_as_owner() ? GetUserId() : InvalidOid;
	if (scope != NULL)
		drop_outdated_plans();
	return reader;
}

/* The role that called the load, also while a SECURITY DEFINER function of it runs. */
static char *
caller_name(const MlcReader *reader)
{
	return GetUserNameFromId(OidIsValid(reader->definer) && runs_as_owner() ? reader->definer : GetOuterUserId(), true);
}

static bool
holds(const MlcReader *reader, const MlcScopeItem *item)
{
	const char *value;

	if (pg_strcasecmp(item->name, MLC_SCOPE_ROLE) == 0)
		value = caller_name(reader);
	else if (pg_strcasecmp(item->name, MLC_SCOPE_LOGIN) == 0)
		value = GetUserNameFromId(GetSessionUserId(), true);
	else
		value = mlc_scope_setting(item->name);

	/* A custom setting is empty once it has been set and reset. */
	return strcmp(value ? value : "", item->value ? item->value : "") == 0;
}

void
mlc_reader_learn(MlcReader *reader)
{
	reader->learns = true;
}

static void
learn(MlcReader *reader, const char *name)
{
	MemoryContext old;

	foreach_ptr(char, known, reader->learned)
	{
		if (strcmp(known, name) == 0)
			return;
	}
	old = MemoryContextSwitchTo(reader->context);
	reader->learned = lappend(reader->learned, pstrdup(name));
	MemoryContextSwitchTo(old);
}

/* Returns NULL if the scope has the present value, or else the end of a sentence. */
static const char *
check(MlcReader *reader, const char *name)
{
	const MlcScopeItem *item = mlc_scope_find(*reader->scope, name);
	MemoryContext old;

	if (MLC_FAULT_SKIP("reader-scope"))
		return NULL;
	if (item == NULL && reader->learns)
	{
		learn(reader, name);
		return NULL;
	}
	if (item == NULL)
		return psprintf("and the scope lacks \"%s\".", name);
	if (!holds(reader, item))
		return psprintf("and the scope has another value for \"%s\".", name);
	old = MemoryContextSwitchTo(reader->context);
	reader->needed = list_append_unique_ptr(reader->needed, unconstify(MlcScopeItem *, item));
	MemoryContextSwitchTo(old);
	return NULL;
}

/* The cause is the beginning of a sentence. */
static const char *
need(MlcReader *reader, const char *name, const char *cause)
{
	const char *fault = check(reader, name);

	return fault ? psprintf("%s, %s", cause, fault) : NULL;
}

static bool
is_automatic(const MlcReader *reader)
{
	return mlc_scope_find(*reader->scope, MLC_SCOPE_ALL) || mlc_scope_find(*reader->scope, MLC_SCOPE_NAMED);
}

/* The key of a recording has current_user.  The setting shows that, or "none" for the role that logged in. */
static const char *
need_role_setting(MlcReader *reader, const char *cause)
{
	const char *why;

	if (is_automatic(reader))
		return need(reader, MLC_SCOPE_SET_ROLE, cause);
	if (OidIsValid(reader->definer) || GetCurrentRoleId() == GetSessionUserId())
		return "It reads the setting \"role\", which the current role does not tell.";
	why = need(reader, MLC_SCOPE_ROLE, cause);
	return why ? why : need(reader, MLC_SCOPE_LOGIN, cause);
}

static const char *
need_any_setting(MlcReader *reader)
{
	const char *cause = "It reads a setting whose name is known only when it runs";
	const char *why = NULL;

	/* A session that has set one more would compute the same key. */
	if (mlc_scope_find(*reader->scope, MLC_SCOPE_NAMED) && !MLC_FAULT_SKIP("reader-unforeseen"))
		return psprintf("%s, in code that its text does not lead to.", cause);
	if (OidIsValid(reader->definer) && !is_automatic(reader))
		return need_role_setting(reader, cause);
	foreach_ptr(char, name, reader->learns ? list_make1(pstrdup(MLC_READER_ANY)) : mlc_scope_any_name(false))
		why = why ? why : need(reader, name, cause);

	/* A setting that the scope claims may be read although it is not set. */
	foreach_ptr(MlcScopeItem, item, *reader->scope)
		why = why ? why : need(reader, item->name, cause);
	return why;
}

static const char *
need_setting(MlcReader *reader, const char *name)
{
	const char *cause = "It reads a setting";

	if (name[0] == '\0')
		return need_any_setting(reader);
	return pg_strcasecmp(name, "role") == 0 ? need_role_setting(reader, cause) : need(reader, name, cause);
}

static const char *
learn_uses(MlcReader *reader, const MlcUses *uses)
{
	/* An audit cannot become the login, and notices that by this setting. */
	if (uses->sees & MLC_SEES_LOGIN)
		learn(reader, MLC_SCOPE_LOGIN);
	foreach_ptr(char, name, uses->scope)
	{
		if (name[0] == '\0')
			return "It reads a setting whose name is known only when it runs.";
		learn(reader, name);
	}
	return NULL;
}

List *
mlc_reader_learned(const MlcReader *reader)
{
	return reader->learned;
}

const char *
mlc_reader_uses(MlcReader *reader, const MlcUses *uses)
{
	const char *why = NULL;

	if (reader->scope == NULL)
		return learn_uses(reader, uses);
	if (uses->sees & MLC_SEES_ROLE)
		why = need(reader, MLC_SCOPE_ROLE, "It reads current_user");
	if (why == NULL && (uses->sees & MLC_SEES_LOGIN))
		why = need(reader, MLC_SCOPE_LOGIN, "It reads session_user");
	foreach_ptr(char, name, uses->scope)
		why = why ? why : need_setting(reader, name);
	return why;
}

const char *
mlc_reader_zone(MlcReader *reader)
{
	return mlc_scope_is_own("TimeZone") ? need(reader, "TimeZone", "It computes in the session's own time zone") : NULL;
}

/* Where each tenant has a schema, one name means another table for each. */
static const char *
need_path(MlcReader *reader, Oid relid)
{
	char	   *schema = get_namespace_name(get_rel_namespace(relid));
	char	   *role = caller_name(reader);
	const char *fault = mlc_scope_is_own("search_path") ? check(reader, "search_path") : NULL;

	/* The path may have "$user". */
	if (fault == NULL && schema && role && strcmp(schema, role) == 0)
		fault = check(reader, MLC_SCOPE_ROLE);
	return fault ? psprintf("Several schemas have a \"%s\", %s", get_rel_name(relid), fault) : NULL;
}

const char *
mlc_reader_relation(MlcReader *reader, Oid relid, bool row_security)
{
	/* The rows of a role that bypasses the policies are no less its own. */
	const char *fault = row_security ? check(reader, MLC_SCOPE_ROLE) : NULL;

	if (fault)
		return psprintf("Table \"%s\" has row security, %s", get_rel_name(relid), fault);
	return mlc_known_has_namesake(RelationRelationId, relid) && RelationIsVisible(relid) ? need_path(reader, relid) : NULL;
}

/* A plan does not show the functions that were inlined, so any name in the path's schemas counts. */
static const char *
need_own_path(MlcReader *reader)
{
	ListCell   *lc;

	if (!mlc_scope_is_own("search_path") || check(reader, "search_path") == NULL)
		return NULL;
	foreach(lc, fetch_search_path(false))
	{
		Oid			schema = lfirst_oid(lc);

		if (schema != PG_CATALOG_NAMESPACE && !isTempNamespace(schema) && mlc_known_has_namesake(NamespaceRelationId, schema))
			return need(reader, "search_path",
						psprintf("Schema \"%s\" has a function or type whose name is not unique", get_namespace_name(schema)));
	}
	return NULL;
}

const char *
mlc_reader_statement(MlcReader *reader)
{
	const char *why = mlc_reader_settle(reader);

	/* Such a key holds all defined settings. */
	if (reader->learns)
		return why;
	foreach_ptr(struct config_generic, setting, mlc_defined_settings()->scoped)
	{
		if (why == NULL && mlc_defined_is_own(setting))
			why = need(reader, setting->name, "Its session has set a setting that may change results");
	}
	return why ? why : need_own_path(reader);
}

void
mlc_reader_unsettle(MlcReader *reader)
{
	reader->unsettled = true;
}

const char *
mlc_reader_settle(MlcReader *reader)
{
	if (!reader->unsettled || MLC_FAULT_SKIP("reader-settle"))
		return NULL;
	foreach_ptr(MlcScopeItem, item, reader->needed)
	{
		if (!holds(reader, item))
			return psprintf("It depends on \"%s\", and changes it.", item->name);
	}
	return NULL;
}
