/*-------------------------------------------------------------------------
 *
 * ddl/rule_servers.c
 *	  Changes the servers that rules name.
 *
 * Rules hold names, so that they survive a dump and a server that is created anew.  The relay
 * sees the changed row, and purges the rule only on the servers that it gains or loses.
 *
 * For a rename the rows change first.  They then name a server that does not exist yet, by
 * which the relay knows that there is nothing to purge (delivery/relay/feed.c).
 *
 * Locks: the writers of strong rules are held off at the commit, since each remembers the names.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/list.h"
#include "ddl/locks.h"
#include "ddl/open_writers.h"
#include "ddl/ready.h"
#include "ddl/rule_servers.h"
#include "delivery/decode/rulebook.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "redis/claim.h"
#include "redis/server.h"
#include "rule/spi.h"
#include "rule/succession.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"

static void
exclude_strong_writers(const MlcRule *rule)
{
	if (rule->consistency == MLC_STRONG && rule->document != rule->id)
		mlc_open_writers_exclude(rule);
}

/* The rules with this key or tag, and behind them the sources of a document. */
static List *
owned_rules(const char *key, Oid relid, int32 id)
{
	List	   *every = mlc_rule_every();
	List	   *rules = NIL;

	foreach_ptr(MlcRule, rule, every)
	{
		if (mlc_rule_is_source(rule) || strcmp(rule->key, key) != 0 ||
			(OidIsValid(relid) && rule->relid != relid))
			continue;
		if (id != 0 && rule->id != id)
			continue;
		if (!mlc_is_table_owner(rule->relid, GetUserId()))
			aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, get_rel_name(rule->relid));
		if (rules != NIL && !equal(mlc_rulebook_servers_of(rule), mlc_rulebook_servers_of(linitial(rules))))
			ereport(ERROR,
					(errcode(ERRCODE_AMBIGUOUS_PARAMETER),
					 errmsg("the cache rules with '%s' have different servers", key),
					 errhint("Choose one by its table, with the argument \"relation\".")));
		foreach_ptr(MlcRule, part, every)
		{
			if (part == rule || part->document == rule->id)
				rules = part == rule ? lcons(part, rules) : lappend(rules, part);
		}
	}
	if (rules == NIL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("there is no cache rule with the key or tag '%s'", key),
				 errhint("SELECT relation, key, tag, servers FROM mlcache.rules;")));
	return rules;
}

int
mlc_rule_servers_set(const char *key, Oid relid, int32 id, char **servers, int nservers)
{
	List	   *rules = owned_rules(key, relid, id);
	MlcRule    *first = linitial(rules);
	List	   *names = NIL;
	List	   *ids = NIL;
	int			count = 0;

	mlc_ready_servers(servers, nservers, first->tag ? NULL : mlc_claim_template(key, first->template, first->origin));
	mlc_locks_need_one(mlc_rule_relid(), ShareUpdateExclusiveLock);
	foreach_ptr(MlcRule, rule, owned_rules(key, relid, id))
	{
		ids = lappend(ids, psprintf("%d", rule->id));
		exclude_strong_writers(rule);
		if (mlc_rule_is_source(rule))
			continue;
		rule->servers = servers;
		rule->nservers = nservers;
		mlc_server_check_rule(rule);
		mlc_succession_rule_stored(rule);
		count++;
	}
	for (int i = 0; i < nservers; i++)
		names = lappend(names, servers[i]);
	(void) mlc_spi_run(psprintf("UPDATE mlcache.rule SET servers = new"
								" FROM (SELECT nullif(%s, '{}')::name[] AS new) n"
								" WHERE id::text = ANY (%s) AND servers IS DISTINCT FROM new",
								mlc_spi_texts(names), mlc_spi_texts(ids)));
	return count;
}

static List *
rules_naming(const char *server)
{
	List	   *rules = NIL;

	foreach_ptr(MlcRule, rule, mlc_rule_every())
	{
		if (rule->nservers > 0 && mlc_rule_names(rule->servers, rule->nservers, server))
			rules = lappend(rules, rule);
	}
	return rules;
}

static void
follow_rename(const char *from, const char *to)
{
	List	   *rules = list_concat(rules_naming(from), rules_naming(to));
	const char *was = mlc_spi_text(from);
	const char *is = mlc_spi_text(to);

	foreach_ptr(MlcRule, rule, rules)
	{
		exclude_strong_writers(rule);
		if (!mlc_rule_names(rule->servers, rule->nservers, from))
			mlc_succession_rule_stored(rule);
	}
	if (rules != NIL)
	{
		/* A rule that has lost a server of the new name first gains this one. */
		(void) mlc_spi_run(psprintf("UPDATE mlcache.rule SET servers = array_replace(servers, %s::name, %s::name)"
									" WHERE %s::name = ANY (servers) AND %s::name <> ALL (servers)", is, was, is, was));
		(void) mlc_spi_run(psprintf("UPDATE mlcache.rule SET servers ="
									" array_replace(array_remove(servers, %s::name), %s::name, %s::name)"
									" WHERE %s::name = ANY (servers)", is, was, is, was));
	}

	/* The update to 2.0 confirms a rule that is held on no present server. */
	(void) mlc_spi_run(psprintf("UPDATE mlcache.held_rule SET server = %s WHERE server = %s", is, was));
	if (mlc_server_is_paused(to))
		(void) mlc_spi_run(psprintf("DELETE FROM mlcache.paused_server WHERE server = %s", is));
	if (mlc_server_is_paused(from))
		(void) mlc_spi_run(psprintf("UPDATE mlcache.paused_server SET server = %s WHERE server = %s",
									is, was));
}

void
mlc_rule_servers_before_ddl(const Node *node)
{
	const RenameStmt *stmt = (const RenameStmt *) node;
	ForeignServer *server;

	if (!IsA(node, RenameStmt) || stmt->renameType != OBJECT_FOREIGN_SERVER)
		return;
	server = GetForeignServerByName(strVal(stmt->object), true);

	/* The statement itself refuses whoever does not own the server. */
	if (server && server->fdwid == get_foreign_data_wrapper_oid("mlcache", true) &&
		has_privs_of_role(GetUserId(), server->owner))
		follow_rename(server->servername, stmt->newname);
}

Oid
mlc_rule_servers_first(const Node *node)
{
	bool		renames = IsA(node, RenameStmt) && ((const RenameStmt *) node)->renameType == OBJECT_FOREIGN_SERVER;
	bool		drops = IsA(node, DropStmt) && ((const DropStmt *) node)->removeType == OBJECT_FOREIGN_SERVER;
	List	   *servers = renames || drops ? mlc_server_all() : NIL;

	return servers != NIL ? linitial_oid(servers) : InvalidOid;
}

/*
 * fetch() stores in the first Redis, which gets the tags of rules that do not name it only
 * while it is the first.  It may have been that before, and kept results.  So those rules
 * gain it and leave it again, which purges them there and nowhere else.
 */
void
mlc_rule_servers_after_ddl(const Node *node, Oid former)
{
	Oid			first;
	const char *name;

	if (!OidIsValid(former))
		return;
	CommandCounterIncrement();
	first = mlc_rule_servers_first(node);
	if (!OidIsValid(first) || first == former)
		return;
	name = mlc_spi_text(GetForeignServer(first)->servername);
	foreach_ptr(MlcRule, rule, mlc_rule_every())
	{
		List	   *servers = rule->tag ? mlc_rulebook_servers_of(rule) : NIL;

		if (list_member_oid(servers, first) || list_difference_oid(servers, mlc_server_all_http()) == NIL)
			continue;
		(void) mlc_spi_run(psprintf("UPDATE mlcache.rule SET servers = array_append(servers, %s::name) WHERE id = %d",
									name, rule->id));
		(void) mlc_spi_run(psprintf("UPDATE mlcache.rule SET servers = array_remove(servers, %s::name) WHERE id = %d",
									name, rule->id));
	}
}
