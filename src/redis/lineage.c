/*-------------------------------------------------------------------------
 *
 * redis/lineage.c
 *	  The databases that this one is a copy of.
 *
 * Shards may delete the same keys, but a copy must leave those of its original alone.  Equal
 * origins of two rules show a copy only until one of them is attached anew.  So a database with
 * such rules writes its identity into mlcache.lineage, and a dump or a clone takes that along.
 * Only the copy finds the other there, so this never keeps the original out.
 *
 * A database that is built from migrations cannot be told from a shard.  So the user marks it, or
 * its template, with for_tests().  It then counts as a copy of every other database.
 *
 * Locks: rows are only added, unless a copy stops being one.  So migrations do not wait here.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/catalog.h"
#include "base/list.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "redis/lineage.h"
#include "redis/server.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

typedef struct LineageRow
{
	uint64		system_identifier;
	Oid			database;
	bool		for_tests;
} LineageRow;

/* What their names as holders begin with, in TopMemoryContext. */
static List *originals = NIL;
static bool for_tests = false;

static char *
own_row(void)
{
	return psprintf("'" INT64_FORMAT "'::bigint, %u::oid", (int64) GetSystemIdentifier(), MyDatabaseId);
}

static void
add_row(const char *row)
{
	(void) mlc_spi_run(psprintf("INSERT INTO mlcache.lineage SELECT %s, false"
								" WHERE EXISTS (SELECT FROM mlcache.rule WHERE action = 'delete') EXCEPT TABLE mlcache.lineage", row));
}

void
mlc_lineage_restored(bool schema_only)
{
	add_row(schema_only ? "0::bigint, 0::oid" : own_row());
}

static void
forget_originals(const char *condition)
{
	if (!XactReadOnly)
		(void) mlc_spi_run(psprintf("DELETE FROM mlcache.lineage WHERE (system_identifier, database) <> (%s) AND %s", own_row(), condition));
}

void
mlc_lineage_forget(void)
{
	forget_originals("true");
}

static bool
has_named_namespace(const MlcRule *rule)
{
	List	   *servers = mlc_server_all();

	for (int i = 0; i < list_length(servers); i++)
	{
		ForeignServer *server = GetForeignServer(list_nth_oid(servers, i));

		if (mlc_rule_names(rule->servers, rule->nservers, server->servername) && mlc_server_option(server->options, "namespace"))
			return true;
	}
	return false;
}

void
mlc_lineage_attached(const MlcRule *rule, bool is_new)
{
	if (!rule->template->verbatim)
		return;
	add_row(own_row());

	/*
	 * A copy becomes a shard by a namespace of its own and new rules.  If the
	 * namespace is still the original's, that keeps the copy out.
	 */
	if (is_new && has_named_namespace(rule))
		forget_originals("NOT for_tests");
}

/* Workers also call this when the extension is gone or outdated. */
void
mlc_lineage_load(void)
{
	Oid			relid = get_relname_relid("lineage", get_rel_namespace(mlc_rule_relid()));
	List	   *rows = OidIsValid(relid) ? mlc_catalog_forms(mlc_catalog_begin(relid, InvalidOid, NULL, 0, InvalidOid)) : NIL;
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	list_free_deep(originals);
	originals = NIL;
	for_tests = false;
	foreach_ptr(LineageRow, row, rows)
	{
		char	   *prefix = OidIsValid(row->database) ?
		psprintf("%016llx-%08x", (unsigned long long) row->system_identifier, row->database) : pstrdup("");

		originals = lappend(originals, prefix);
		for_tests |= row->for_tests;
	}
	MemoryContextSwitchTo(old);
}

bool
mlc_lineage_is_for_tests(void)
{
	return for_tests;
}

bool
mlc_lineage_includes(const char *holder)
{
	foreach_ptr(char, prefix, originals)
	{
		if (strncmp(holder, prefix, strlen(prefix)) == 0)
			return true;
	}
	return false;
}
