/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/role_tags.c
 *	  The roles whose privileges and policies a stamped load depends on.
 *
 * A load acts as the current role, and as the owners of its views, its aggregates and its
 * SECURITY DEFINER functions.  It depends on these and on all that they inherit from.  So
 * a commit stamps only the roles that it has changed (queries/watch/roles.c), and need not know
 * their members, which another transaction may be adding to.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/fault.h"
#include "catalog/pg_auth_members.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/depend/role_tags.h"
#include "utils/acl.h"
#include "utils/catcache.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#define MAX_ROLES 32			/* for one role; each hit reads their stamps */

void
mlc_role_tags_any(void)
{
	mlc_observations_add_definition(mlc_readtag_role(InvalidOid));
}

/* Appends the roles that "member" inherits from directly, until the list is too long. */
static List *
add_groups(List *roles, Oid member)
{
	CatCList   *grants = SearchSysCacheList1(AUTHMEMMEMROLE, ObjectIdGetDatum(member));

	for (int i = 0; i < grants->n_members && list_length(roles) <= MAX_ROLES; i++)
	{
		Oid			group = ((Form_pg_auth_members) GETSTRUCT(&grants->members[i]->tuple))->roleid;

		if (has_privs_of_role(member, group))
			roles = list_append_unique_oid(roles, group);
	}
	ReleaseSysCacheList(grants);
	return roles;
}

static void
depend_on_role(Oid role)
{
	List	   *roles = list_make1_oid(role);
	bool		needs_groups = !superuser_arg(role);
	ListCell   *lc;

	if (MLC_FAULT_SKIP("roles-groups"))
		needs_groups = false;
	for (int i = 0; needs_groups && i < list_length(roles); i++)
		roles = add_groups(roles, list_nth_oid(roles, i));
	if (list_length(roles) > MAX_ROLES)
	{
		mlc_role_tags_any();
		return;
	}
	foreach(lc, roles)
		mlc_observations_add_definition(mlc_readtag_role(lfirst_oid(lc)));
}

void
mlc_role_tags_function(Oid function)
{
	HeapTuple	row;
	Form_pg_proc form;

	if (MLC_FAULT_SKIP("roles-definer"))
		return;
	row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
	if (row == NULL)
		return;
	form = (Form_pg_proc) GETSTRUCT(row);

	/* An aggregate's owner needs the privilege to call its support functions. */
	if (form->prosecdef || form->prokind == PROKIND_AGGREGATE)
		depend_on_role(form->proowner);
	ReleaseSysCache(row);
}

void
mlc_role_tags_setting(const char *name)
{
	if (pg_strcasecmp(name, "role") == 0 || pg_strcasecmp(name, "session_authorization") == 0)
		mlc_role_tags_any();
}

void
mlc_role_tags_finish(void)
{
	const MlcObservations *observed = mlc_recording->observed;
	ListCell   *lc;

	depend_on_role(GetUserId());

	/* Unknown relations may be views, and unknown code may change the role. */
	if (observed->any_definition || observed->runs_untrusted)
		mlc_role_tags_any();
	if (MLC_FAULT_SKIP("roles-views"))
		return;
	foreach(lc, observed->relations)
	{
		if (get_rel_relkind(lfirst_oid(lc)) == RELKIND_VIEW)
			depend_on_role(mlc_catalog_owner(lfirst_oid(lc)));
	}
}
