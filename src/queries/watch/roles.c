/*-------------------------------------------------------------------------
 *
 * queries/watch/roles.c
 *	  Which changes of roles void the read sets of all databases.
 *
 * Roles and their memberships decide which rights and policies apply, in every
 * database.  The owner of a database counts as a member of pg_database_owner.  A
 * relay decodes only the commits of its own, so it hears of the others through
 * shared memory, and then purges its read sets.  A crash purges them anyway.
 *
 * Only what an existing role sees counts.  Where credentials are rotated, roles come,
 * go and get new passwords all the time.  Stamped entries know their roles
 * (queries/recording/depend/role_tags.c), so a change costs only the entries of the changed role.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_auth_members.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "commit/definition.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/shared/directory.h"
#include "queries/watch/roles.h"
#include "rule/inval.h"
#include "storage/sinval.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#define MAX_STAMPED_ROLES 1000

/* The shared catalogs that say what a role may read, by one of their caches. */
static const int role_caches[] = {AUTHOID, AUTHMEMROLEMEM, DATABASEOID};

static TransactionId changer = InvalidTransactionId;	/* this transaction, if
														 * it counts */
static bool finishes_change = false;	/* this is the COMMIT PREPARED of one */

static bool
has_written_roles(void)
{
	SharedInvalidationMessage *messages;
	bool		init_file;
	int			n = xactGetCommittedInvalidationMessages(&messages, &init_file);

	for (int i = 0; i < n; i++)
		for (int j = 0; j < (int) lengthof(role_caches); j++)
			if (messages[i].id == role_caches[j])
				return true;
	return false;
}

static Form_pg_authid
role_at(MlcWhen when, Oid role)
{
	return mlc_definition_form(when, AuthIdRelationId, role);
}

static bool
sees_the_same(Form_pg_authid was, Form_pg_authid is)
{
	return strcmp(NameStr(was->rolname), NameStr(is->rolname)) == 0 && was->rolsuper == is->rolsuper &&
		was->rolinherit == is->rolinherit && was->rolbypassrls == is->rolbypassrls;
}

/*
 * The key of a recording has its role's name, so a new role would get the values of a
 * dropped one of that name.  The directory remembers these names, but would lose one
 * in a restart while its transaction is prepared.
 */
static bool
has_changed_role(bool prepare)
{
	bool		changed = false;

	foreach_ptr(HeapTupleData, row, mlc_definition_written(MLC_BEFORE, AuthIdRelationId))
	{
		Form_pg_authid was = (Form_pg_authid) GETSTRUCT(row);
		Form_pg_authid is = role_at(MLC_AFTER, was->oid);

		if (is == NULL)
			mlc_directory_drop_role(NameStr(was->rolname));
		changed |= is ? !sees_the_same(was, is) : prepare;
	}
	foreach_ptr(HeapTupleData, row, mlc_definition_written(MLC_AFTER, AuthIdRelationId))
	{
		Form_pg_authid is = (Form_pg_authid) GETSTRUCT(row);

		if (role_at(MLC_BEFORE, is->oid) == NULL && !MLC_FAULT_SKIP("roles-namesake"))
			changed |= mlc_directory_had_role(NameStr(is->rolname));
	}
	return changed;
}

/* Returns "otherwise" where the catalog lacks the column. */
static bool
has_option(HeapTuple membership, const char *column, bool otherwise)
{
	AttrNumber	attnum = get_attnum(AuthMemRelationId, column);
	Relation	catalog = table_open(AuthMemRelationId, AccessShareLock);
	bool		isnull;
	bool		has = attnum == InvalidAttrNumber ? otherwise :
	DatumGetBool(heap_getattr(membership, attnum, RelationGetDescr(catalog), &isnull));

	table_close(catalog, AccessShareLock);
	return has;
}

/* From PostgreSQL 16 on, a role's creator becomes a member that may only administer it. */
static bool
has_lost_membership(void)
{
	foreach_ptr(HeapTupleData, row, mlc_definition_written(MLC_BEFORE, AuthMemRelationId))
	{
		if (role_at(MLC_AFTER, ((Form_pg_auth_members) GETSTRUCT(row))->member) &&
			(has_option(row, "inherit_option", true) || has_option(row, "set_option", true)))
			return true;
	}
	return false;
}

/*
 * May an existing role now inherit from another existing one, also through new roles?  The
 * policies and objects of a new role are DDL of this transaction, which names them.
 */
static bool
has_gained_membership(void)
{
	bool		old_member = false;
	bool		old_role = false;

	foreach_ptr(HeapTupleData, row, mlc_definition_written(MLC_AFTER, AuthMemRelationId))
	{
		Form_pg_auth_members grant = (Form_pg_auth_members) GETSTRUCT(row);
		Form_pg_authid member = role_at(MLC_AFTER, grant->member);

		if (member == NULL || !has_option(row, "inherit_option", member->rolinherit))
			continue;
		old_member |= role_at(MLC_BEFORE, grant->member) != NULL;
		old_role |= role_at(MLC_BEFORE, grant->roleid) != NULL;
	}
	return old_member && old_role;
}

static bool
has_changed_database_owner(void)
{
	foreach_ptr(HeapTupleData, row, mlc_definition_written(MLC_BEFORE, DatabaseRelationId))
	{
		Form_pg_database was = (Form_pg_database) GETSTRUCT(row);
		Form_pg_database is = mlc_definition_form(MLC_AFTER, DatabaseRelationId, was->oid);

		if (is && is->datdba != was->datdba)
			return true;
	}
	return false;
}

/* Lists the roles that are gone or have other attributes.  Sets *renamed if one has a new name. */
static List *
altered_roles(bool *renamed)
{
	List	   *roles = NIL;

	foreach_ptr(HeapTupleData, row, mlc_definition_written(MLC_BEFORE, AuthIdRelationId))
	{
		Form_pg_authid was = (Form_pg_authid) GETSTRUCT(row);
		Form_pg_authid is = role_at(MLC_AFTER, was->oid);

		if (is == NULL || !sees_the_same(was, is))
			roles = lappend_oid(roles, was->oid);
		if (is != NULL && strcmp(NameStr(was->rolname), NameStr(is->rolname)) != 0)
			*renamed = true;
	}
	return roles;
}

/* Appends the existing roles that have lost (MLC_BEFORE) or gained a role to inherit from. */
static List *
add_heirs(List *roles, MlcWhen when)
{
	foreach_ptr(HeapTupleData, row, mlc_definition_written(when, AuthMemRelationId))
	{
		Oid			member = ((Form_pg_auth_members) GETSTRUCT(row))->member;
		Form_pg_authid was = role_at(MLC_BEFORE, member);

		if (was != NULL && has_option(row, "inherit_option", was->rolinherit))
			roles = lappend_oid(roles, member);
	}
	return roles;
}

/* "changed" says that an existing role may see other rows. */
static void
stamp_roles(bool prepare, bool changed)
{
	bool		renamed = false;
	List	   *roles = add_heirs(add_heirs(altered_roles(&renamed), MLC_BEFORE), MLC_AFTER);
	bool		lacks_room = list_length(roles) > MAX_STAMPED_ROLES;
	ListCell   *lc;

	if (prepare)
		lacks_room = changed || roles != NIL;

	/* No entry has a tag for the name of its login, or for pg_database_owner. */
	if (lacks_room || renamed || has_changed_database_owner())
	{
		mlc_writes_shared(MLC_TAG_SERVER);
		return;
	}
	mlc_writes_shared(MLC_TAG_MEMBERSHIPS);
	if (changed)
		mlc_writes_shared(mlc_readtag_role(InvalidOid));
	foreach(lc, roles)
		mlc_writes_shared(mlc_readtag_role(lfirst_oid(lc)));
}

bool
mlc_roles_before_commit(bool prepare)
{
	bool		changed = false;

	MLC_ASSERT_ANNOUNCED(finishes_change || has_written_roles());
	if (has_written_roles())
	{
		mlc_definition_begin(FirstCommandId);
		changed = has_changed_role(prepare) || has_lost_membership() || has_gained_membership() ||
			has_changed_database_owner();
		stamp_roles(prepare, changed);
		mlc_definition_end();
	}
	if (finishes_change)
		mlc_writes_shared(MLC_TAG_SERVER);
	if (changed || finishes_change)
		changer = GetTopTransactionId();
	return changed;
}

/*
 * What the prepared transaction has changed can no longer be compared, so any of its
 * messages for these catalogs counts.  The relays are told at the end of the
 * statement's own transaction, which needs an xid for that.
 */
void
mlc_roles_commit_prepared(void)
{
	uint64		before = mlc_inval_roles;

	AcceptInvalidationMessages();
	finishes_change = mlc_inval_roles != before;
	if (finishes_change)
	{
		mlc_commit_has_work = true;
		(void) GetTopTransactionId();
	}
}

void
mlc_roles_end(bool committed)
{
	MLC_ASSERT_ANNOUNCED(finishes_change || TransactionIdIsValid(changer));
	if (committed && TransactionIdIsValid(changer) && !MLC_FAULT_SKIP("roles-tell"))
		mlc_directory_tell_roles(changer);
	changer = InvalidTransactionId;
	finishes_change = false;
}
