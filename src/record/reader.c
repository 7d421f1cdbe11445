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
#include "miscadmin.h"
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
	static uint64 rights = 0;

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

/* Returns NULL if the scope has the present value, or else the end of a sentence. */
static const char *
check(MlcReader *reader, const char *name)
{
	const MlcScopeItem *item = mlc_scope_find(*reader->scope, name);
	MemoryContext old;

	if (MLC_FAULT_SKIP("reader-scope"))
		return NULL;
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

static const char *
need_settings(MlcReader *reader, const char *pattern)
{
	const char *cause = pattern[0] ? "It reads a setting" : "It reads a setting whose name is known only when it runs";
	const char *why = NULL;

	/* A session that has set one more would compute the same key. */
	if (pattern[0] == '\0' && mlc_scope_find(*reader->scope, MLC_SCOPE_NAMED) && !MLC_FAULT_SKIP("reader-unforeseen"))
		return psprintf("%s, in code that its text does not lead to.", cause);
	foreach_ptr(char, name, mlc_scope_expand(pattern))
		why = why ? why : need(reader, name, cause);

	/* A setting that the scope claims may be read although it is not set. */
	foreach_ptr(MlcScopeItem, item, pattern[0] ? NIL : *reader->scope)
		why = why ? why : need(reader, item->name, cause);

	/* This one shows "none" where the role is the one that logged in. */
	if (why == NULL && pg_strcasecmp(pattern, MLC_SCOPE_ROLE) == 0)
		why = need(reader, MLC_SCOPE_LOGIN, cause);
	return why;
}

const char *
mlc_reader_uses(MlcReader *reader, const MlcUses *uses)
{
	const char *why = NULL;

	if (uses->sees & MLC_SEES_ROLE)
		why = need(reader, MLC_SCOPE_ROLE, "It reads current_user");
	if (why == NULL && (uses->sees & MLC_SEES_LOGIN))
		why = need(reader, MLC_SCOPE_LOGIN, "It reads session_user");
	foreach_ptr(char, pattern, uses->scope)
		why = why ? why : need_settings(reader, pattern);
	reader->unsettled |= uses->sets;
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
	return mlc_known_has_namesake(relid) && RelationIsVisible(relid) ? need_path(reader, relid) : NULL;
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
