/*-------------------------------------------------------------------------
 *
 * rule/trust.c
 *	  Whether the owner of a server may see what is sent there.
 *
 * The owner says where a server is, and so can read all that arrives.  Servers
 * usually belong to a superuser.  Only where one does not are rights on tables
 * looked at, and their changes watched.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/list.h"
#include "catalog/pg_foreign_server.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "rule/bound.h"
#include "rule/trust.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

uint64		mlc_trust_changes = 0;

static bool any_ordinary_owner = false;

void
mlc_trust_invalidated(int cache)
{
	mlc_trust_changes += cache == AUTHOID || any_ordinary_owner;
}

/* The server, unless it has gone or belongs to a superuser. */
static ForeignServer *
find_ordinary(Oid serverid)
{
	Oid			owner = GetSysCacheOid1(FOREIGNSERVEROID, Anum_pg_foreign_server_srvowner, ObjectIdGetDatum(serverid));

	if (!OidIsValid(owner) || superuser_arg(owner))
		return NULL;
	any_ordinary_owner = true;
	return GetForeignServerExtended(serverid, FSV_MISSING_OK);
}

static char *
missing_for_uses(List *uses, Oid owner)
{
	foreach_ptr(MlcUse, use, uses)
	{
		char	   *grant = mlc_use_missing_grant(use, owner);

		if (grant)
			return grant;
	}
	return NULL;
}

/*
 * The owner of a table can lift its policies anyway.  Behind a view or a SECURITY DEFINER
 * function they apply to another role, whoever asks.
 */
static char *
missing_for_policies(List *tables, Oid owner)
{
	foreach_ptr(MlcUse, use, tables)
	{
		if (!OidIsValid(use->role) && mlc_use_has_row_security(use, owner) &&
			!has_privs_of_role(owner, mlc_catalog_owner(use->object)))
			return psprintf("ALTER ROLE %s BYPASSRLS; -- only if it may see what policies hide in all tables; otherwise give the rule other servers",
							quote_identifier(GetUserNameFromId(owner, false)));
	}
	return NULL;
}

static char *
missing_for_rule(const ForeignServer *server, const MlcRule *rule)
{
	List	   *uses = NIL;
	char	   *grant;

	if (!mlc_rule_names(rule->servers, rule->nservers, server->servername) || mlc_rule_is_source(rule))
		return NULL;
	foreach_ptr(MlcRule, source, rule->document ? mlc_rule_sources(rule->id) : NIL)
		uses = lappend(uses, mlc_use_of_table(source->relid));
	if (!rule->document)
		uses = list_make1(mlc_use_of_table(rule->relid));

	/* Keys have the values of all rows. */
	if (rule->template->verbatim && (grant = missing_for_policies(uses, server->owner)) != NULL)
		return grant;

	/* A loader that is not bound would have to be parsed, which may fail. */
	if (rule->document || (rule->loader && OidIsValid(mlc_bound_function(rule, MLC_BOUND_LOADER))))
		uses = list_concat(uses, mlc_uses_of_rule(rule)->all);
	return missing_for_uses(uses, server->owner);
}

char *
mlc_trust_missing_grant(Oid serverid)
{
	ForeignServer *server = find_ordinary(serverid);

	foreach_ptr(MlcRule, rule, server ? mlc_rule_every() : NIL)
	{
		char	   *grant = missing_for_rule(server, rule);

		if (grant)
			return grant;
	}
	return NULL;
}

void
mlc_trust_check_rule(Oid serverid, const MlcRule *rule)
{
	ForeignServer *server = find_ordinary(serverid);
	char	   *grant = server ? missing_for_rule(server, rule) : NULL;

	if (grant)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("the owner of server \"%s\" may not read what cache rule '%s' would store in it",
						server->servername, rule->key),
				 errdetail("The owner of a server can read all that is cached there. Grant the missing privilege, or name other servers with the argument \"servers\"."),
				 errhint("%s", grant)));
}

void
mlc_trust_check_creator(void)
{
	ForeignServer server = {.owner = GetUserId(),.servername = ""};

	foreach_ptr(MlcRule, rule, superuser() ? NIL : mlc_rule_every())
	{
		char	   *grant = missing_for_rule(&server, rule);

		if (grant)
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("permission denied to create or alter a server of mlcache"),
					 errdetail("The server would get the entries of a cache rule that this role may not read."),
					 errhint("%s", grant)));
	}
}

bool
mlc_trust_may_hold(Oid serverid, const MlcUses *uses)
{
	ForeignServer *server = find_ordinary(serverid);

	return server == NULL || has_privs_of_role(server->owner, GetUserId()) ||
		(!(uses->sees & (MLC_SEES_ROLE | MLC_SEES_LOGIN | MLC_SEES_UNKNOWN)) &&
		 missing_for_uses(uses->all, server->owner) == NULL &&
		 missing_for_policies(uses->all, server->owner) == NULL);
}
