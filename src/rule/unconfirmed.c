/*-------------------------------------------------------------------------
 *
 * rule/unconfirmed.c
 *	  Which rules wait for a confirmation before they purge a Redis.
 *
 * Where the keys that a template matches seem not to be its own (audit/health/takeover.c), the relay
 * leaves out the purges that stand in for no known change: the first, the last, and those in doubt.
 * A row of mlcache.held_rule outlives its rule, since the relay comes to that last purge later.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "catalog/namespace.h"
#include "rule/unconfirmed.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#define ATT_RULE 1
#define ATT_SERVER 2

/* InvalidOid in old catalogs, which decoding and the DDL before an update can see. */
static Oid
held_relid(void)
{
	return get_relname_relid("held_rule", get_namespace_oid("mlcache", true));
}

List *
mlc_unconfirmed_servers(int32 rule)
{
	Oid			relid = held_relid();
	List	   *servers = NIL;
	Snapshot	present;

	if (!OidIsValid(relid))
		return NIL;
	present = RegisterSnapshot(GetNonHistoricCatalogSnapshot(relid));

	/* Decoding may see a table that has been dropped since. */
	if (mlc_catalog_form(RelationRelationId, present, relid) != NULL)
	{
		SysScanDesc scan = mlc_catalog_begin(relid, InvalidOid, present, ATT_RULE, (Oid) rule);

		for (HeapTuple row = systable_getnext(scan); row; row = systable_getnext(scan))
			servers = lappend(servers, mlc_catalog_text(scan, row, ATT_SERVER));
		mlc_catalog_end(scan);
	}
	UnregisterSnapshot(present);
	return servers;
}

bool
mlc_unconfirmed_on(int32 rule, const char *server)
{
	foreach_ptr(char, name, mlc_unconfirmed_servers(rule))
	{
		if (strcmp(name, server) == 0)
			return true;
	}
	return false;
}

bool
mlc_unconfirmed_is_held(const MlcRule *rule)
{
	foreach_ptr(char, name, mlc_unconfirmed_servers(rule->id))
	{
		if (mlc_rule_names(rule->servers, rule->nservers, name))
			return true;
	}
	return false;
}

void
mlc_unconfirmed_set(int32 rule, const char *server, const char *reason)
{
	if (reason == NULL && !mlc_unconfirmed_on(rule, server))
		return;
	(void) mlc_spi_run(psprintf("DELETE FROM mlcache.held_rule WHERE rule = %d AND server = %s",
								rule, mlc_spi_text(server)));
	if (reason)
		(void) mlc_spi_run(psprintf("INSERT INTO mlcache.held_rule VALUES (%d, %s, %s)",
									rule, mlc_spi_text(server), mlc_spi_text(reason)));
	CacheInvalidateRelcacheByRelid(mlc_rule_relid());
}

char *
mlc_unconfirmed_detail(const char *reason)
{
	return psprintf("%s The rule still deletes the key of each changed row."
					" Until you confirm the rule, its purges at attach and detach and most purges of the whole server are held back, so its other keys may be stale."
					" Any other purge, as after alter_rule, TRUNCATE, a migration or a write to a table with the reach \"all\","
					" deletes all keys that match.", reason);
}

char *
mlc_unconfirmed_advice(const char *key)
{
	return psprintf("If some matching keys are not cached rows, detach the rule. Otherwise confirm it, which deletes them all: SELECT mlcache.confirm(%s);",
					quote_literal_cstr(key));
}
