/*-------------------------------------------------------------------------
 *
 * sql/denial.c
 *	  Tells a role that may not use a function or view of ours which GRANT it lacks.
 *
 * PostgreSQL checks EXECUTE before any code of ours runs.  To check it ourselves we would
 * have to grant it to PUBLIC, and users' own GRANT and REVOKE would lose their meaning.  So the
 * check stays PostgreSQL's, and its error gets a hint on the way out.  The transaction is not
 * aborted yet then, so the catalogs can be read.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "sql/denial.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"
#include "utils/syscache.h"

/* Those for applications first. */
static const char *const roles[] = {"mlcache_locker", "mlcache_writer", "pg_monitor", "mlcache_admin"};

static bool
may_execute(Oid role, Oid function)
{
	return DatumGetBool(DirectFunctionCall3(has_function_privilege_id_id, ObjectIdGetDatum(role),
											ObjectIdGetDatum(function), CStringGetTextDatum("EXECUTE")));
}

static bool
may_select(Oid role, Oid view)
{
	return pg_class_aclcheck(view, role, ACL_SELECT) == ACLCHECK_OK;
}

/* What stands in the message for the format's %s, or NULL if the message has another format. */
static char *
name_in(const char *message, const char *format)
{
	size_t		before = strcspn(format, "%");
	const char *ending = format + before + strlen("%s");
	size_t		around = before + strlen(ending);
	size_t		len = strlen(message);

	if (len <= around || len - around >= NAMEDATALEN)
		return NULL;
	if (strncmp(message, format, before) != 0 || strcmp(message + len - strlen(ending), ending) != 0)
		return NULL;
	return pnstrdup(message + before, len - around);
}

static const char *
current_role_name(void)
{
	return quote_identifier(GetUserNameFromId(GetUserId(), false));
}

/* The GRANT of the first role that may use the object, or NULL. */
static char *
grant_of_role(bool (*may_use) (Oid, Oid), Oid object)
{
	for (size_t i = 0; i < lengthof(roles); i++)
	{
		Oid			role = get_role_oid(roles[i], true);

		if (OidIsValid(role) && may_use(role, object))
			return psprintf("GRANT %s TO %s;", roles[i], current_role_name());
	}
	return NULL;
}

/* Our function of this name that was denied.  InvalidOid if it may have been that of another schema. */
static Oid
find_denied(const char *name)
{
	Oid			schema = get_namespace_oid("mlcache", true);
	CatCList   *namesakes = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
	Oid			denied = InvalidOid;
	bool		is_ours = true;

	for (int i = 0; i < namesakes->n_members; i++)
	{
		Form_pg_proc function = (Form_pg_proc) GETSTRUCT(&namesakes->members[i]->tuple);

		if (may_execute(GetUserId(), function->oid))
			continue;
		denied = function->oid;
		is_ours &= function->pronamespace == schema;
	}
	ReleaseSysCacheList(namesakes);
	return is_ours ? denied : InvalidOid;
}

static char *
hint_for_function(const char *name)
{
	Oid			function = find_denied(name);

	return OidIsValid(function) ? grant_of_role(may_execute, function) : NULL;
}

static char *
hint_for_view(const char *name)
{
	Oid			view = get_relname_relid(name, get_namespace_oid("mlcache", true));
	Oid			visible = RelnameGetRelid(name);

	if (!OidIsValid(view) || may_select(GetUserId(), view))
		return NULL;

	/* The error may be about the user's own view of that name. */
	if (OidIsValid(visible) && visible != view && !may_select(GetUserId(), visible))
		return NULL;
	return grant_of_role(may_select, view);
}

void
mlc_denial_add_hint(ErrorData *error)
{
	const char *function;
	const char *view;

	if (error->sqlerrcode != ERRCODE_INSUFFICIENT_PRIVILEGE || error->elevel != ERROR)
		return;
	if (error->message == NULL || error->hint != NULL || !IsTransactionState())
		return;
	function = name_in(error->message, _("permission denied for function %s"));
	view = name_in(error->message, _("permission denied for view %s"));
	if (function)
		error->hint = hint_for_function(function);
	else if (view)
		error->hint = hint_for_view(view);
}
