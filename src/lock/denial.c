/*-------------------------------------------------------------------------
 *
 * lock/denial.c
 *	  Tells a role that may not call a lock function which GRANT it lacks.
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
#include "lock/denial.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/regproc.h"
#include "utils/syscache.h"

#define LOCKER_ROLE "mlcache_locker"

static const char *const lock_functions[] = {
	"lock_acquire", "lock_acquire_xact", "lock_release", "lock_renew", "lock_holders",
	"lock_token", "lock_namespace", "fence_check", "fence_guard"
};

static bool
may_execute(Oid role, Oid function)
{
	return DatumGetBool(DirectFunctionCall3(has_function_privilege_id_id, ObjectIdGetDatum(role),
											ObjectIdGetDatum(function), CStringGetTextDatum("EXECUTE")));
}

/* A function of ours by this name that the current role may not call, or InvalidOid. */
static Oid
find_denied(const char *name)
{
	Oid			schema = get_namespace_oid("mlcache", true);
	CatCList   *namesakes = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
	Oid			denied = InvalidOid;

	for (int i = 0; i < namesakes->n_members; i++)
	{
		Form_pg_proc function = (Form_pg_proc) GETSTRUCT(&namesakes->members[i]->tuple);

		if (function->pronamespace == schema && !may_execute(GetUserId(), function->oid))
			denied = function->oid;
	}
	ReleaseSysCacheList(namesakes);
	return denied;
}

static char *
grant_for(Oid function)
{
	const char *user = quote_identifier(GetUserNameFromId(GetUserId(), false));
	Oid			locker = get_role_oid(LOCKER_ROLE, true);

	if (OidIsValid(locker) && may_execute(locker, function))
		return psprintf("GRANT " LOCKER_ROLE " TO %s;", user);

	/* The extension's objects are older than the role. */
	return psprintf("GRANT EXECUTE ON FUNCTION %s TO %s;", format_procedure_qualified(function), user);
}

void
mlc_denial_add_hint(ErrorData *error)
{
	if (error->sqlerrcode != ERRCODE_INSUFFICIENT_PRIVILEGE || error->elevel != ERROR)
		return;
	if (error->message == NULL || error->hint != NULL || !IsTransactionState())
		return;
	for (size_t i = 0; i < lengthof(lock_functions); i++)
	{
		Oid			function;

		if (strcmp(error->message, psprintf(_("permission denied for function %s"), lock_functions[i])) != 0)
			continue;
		function = find_denied(lock_functions[i]);
		if (OidIsValid(function))
			error->hint = grant_for(function);
	}
}
