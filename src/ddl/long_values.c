/*-------------------------------------------------------------------------
 *
 * ddl/long_values.c
 *	  The notice that long values will leave a rule's events without their row.
 *
 * An update logs an unchanged value in TOAST only as a part of the replica identity.  A cache
 * just loads such a row again, so the notice is only for rules that have a stream.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heaptoast.h"
#include "base/catalog.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "ddl/long_values.h"
#include "redis/server.h"
#include "rule/hint.h"
#include "utils/builtins.h"
#include "utils/rel.h"
#include "utils/syscache.h"

static bool
is_streamed(const MlcRule *rule)
{
	List	   *servers = mlc_server_all();
	ListCell   *lc;

	foreach(lc, servers)
	{
		ForeignServer *server = GetForeignServerExtended(lfirst_oid(lc), FSV_MISSING_OK);
		const char *cap = server ? mlc_server_option(server->options, "stream") : NULL;

		if (cap && strtol(cap, NULL, 10) > 0 && mlc_rule_names(rule->servers, rule->nservers, server->servername))
			return true;
	}
	return false;
}

/* The first column of the payload that is likely to have values in TOAST, or NULL.  Keys and numbers are not. */
static const char *
find_long_column(const MlcBinding *binding, TupleDesc desc)
{
	for (int i = 0; i < binding->npayload; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, binding->payload_attnums[i] - 1);
		int32		most = type_maximum_size(att->atttypid, att->atttypmod);

		if (att->attstorage == TYPSTORAGE_PLAIN || att->atttypid == NUMERICOID ||
			mlc_rule_key_has_column(binding->rule, NameStr(att->attname)))
			continue;
		if (most < 0 || (Size) most > TOAST_TUPLE_THRESHOLD)
			return NameStr(att->attname);
	}
	return NULL;
}

/* The table, or its first partition, that has TOAST and does not log whole rows; or InvalidOid. */
static Oid
find_partly_logged(Oid relid)
{
	List	   *tables = find_all_inheritors(relid, NoLock, NULL);
	Oid			found = InvalidOid;

	for (int i = 0; i < list_length(tables) && !OidIsValid(found); i++)
	{
		Form_pg_class form = mlc_catalog_cached_form(RELOID, list_nth_oid(tables, i));

		if (form && OidIsValid(form->reltoastrelid) && form->relreplident != REPLICA_IDENTITY_FULL)
			found = form->oid;
	}
	return found;
}

void
mlc_long_values_notify(MlcRule *rule, Relation relation)
{
	MlcBinding	binding;
	const char *missing;
	const char *column;
	Oid			table;

	if (!mlc_event_has_value(rule->action))
		return;
	if (!is_streamed(rule) || !mlc_bind_rule(rule, relation, &binding, &missing))
		return;
	column = find_long_column(&binding, RelationGetDescr(relation));
	table = column ? find_partly_logged(rule->relid) : InvalidOid;
	if (OidIsValid(table))
		ereport(NOTICE,
				(errmsg("events of cache rule '%s' will lack the row when an update leaves a TOAST value unchanged", rule->key),
				 errdetail("PostgreSQL does not log unchanged values of about 2 kB or more, which column \"%s\" can hold.", column),
				 errhint("To log them with every update: ALTER TABLE %s REPLICA IDENTITY FULL;", mlc_hint_table(table))));
}
