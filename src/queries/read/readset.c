/*-------------------------------------------------------------------------
 *
 * queries/read/readset.c
 *	  Records the load of a document whose tables have no way back.
 *
 * Only the tags of those tables are kept.  That is enough: until a way back removes
 * the document, the rows of the other tables that can matter to it stay as they were.
 *
 * The query was judged when it was attached.  So a load that no recording can follow is
 * cached all the same, under the tags of all rows of those tables.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "queries/read/digest.h"
#include "queries/read/readset.h"
#include "queries/recording/judge/verdict.h"
#include "queries/shared/watched.h"
#include "rule/rule.h"
#include "shm/uncached.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

void
mlc_readset_intend(MlcFillIntent *intent)
{
	intent->since = mlc_directory_since();
	intent->overtaken = false;
}

List *
mlc_readset_tables(const MlcRule *rule)
{
	List	   *sources = rule->document != 0 ? mlc_rule_recorded() : NIL;
	List	   *tables = NIL;

	foreach_ptr(MlcRule, source, sources)
	{
		if (source->document == rule->id)
			tables = list_append_unique_oid(tables, source->relid);
	}
	return tables;
}

MlcRecording *
mlc_readset_begin(List *tables, const MlcFillIntent *intent)
{
	MlcRecording *recording = mlc_verdict_begin();
	MemoryContext old = MemoryContextSwitchTo(recording->context);
	ListCell   *lc;

	recording->kind = MLC_RECORDING_DOCUMENT;
	if (!MLC_FAULT_SKIP("readset-since"))
		recording->since = intent->since;
	foreach(lc, tables)
		recording->only = lappend_oid(recording->only, mlc_watched_root(lfirst_oid(lc)));
	MemoryContextSwitchTo(old);

	/* A plan may have left a table out, and an entry needs a tag. */
	foreach(lc, recording->only)
		mlc_recording_add(mlc_readtag_relation(MyDatabaseId, lfirst_oid(lc)), MLC_COLUMNS_ROWS);
	return recording;
}

/* False if a change of the table could go unnamed. */
static bool
add_all_rows(Oid table, const MlcRule *rule)
{
	ListCell   *lc;

	foreach(lc, find_all_inheritors(table, AccessShareLock, NULL))
	{
		Relation	relation = relation_open(lfirst_oid(lc), AccessShareLock);
		const MlcWatched *watched = mlc_watched(relation);
		bool		is_watched = watched->watched;

		mlc_recording_add_table(watched->relation);
		relation_close(relation, NoLock);
		if (!is_watched)
		{
			char	   *name = quote_qualified_identifier(get_namespace_name(get_rel_namespace(table)), get_rel_name(table));

			mlc_uncached_report(rule->key, strlen(rule->key),
								psprintf("The attached query must record which rows of %s it reads, but that table is not watched.", name),
								psprintf("SELECT mlcache.watch(%s);", quote_literal_cstr(name)));
			return false;
		}
	}
	return true;
}

bool
mlc_readset_end(MlcRecording *recording, List *tables, const MlcRule *rule, const char *key, uint32 keylen,
				MlcFillIntent *intent)
{
	MlcRegistration load = {.text = key,.textlen = keylen};
	StringInfoData parts = {.data = unconstify(char *, key),.len = (int) keylen};
	bool		registered = true;
	ListCell   *lc;

	if (recording->refusal != NULL)
	{
		mlc_recording_start_over(recording);
		foreach(lc, MLC_FAULT_SKIP("readset-all-rows") ? NIL : tables)
			registered = registered && add_all_rows(lfirst_oid(lc), rule);
	}
	mlc_digest_finish(&parts, load.key);
	memcpy(load.key, &rule->id, sizeof(rule->id));
	registered = registered && mlc_recording_register(recording, &load) == NULL;
	intent->overtaken = recording->overtaken;
	mlc_recording_end(recording);
	if (registered)
		mlc_uncached_clear(rule->key, strlen(rule->key));
	if (mlc_read_set_size == 0)
		mlc_uncached_report(rule->key, strlen(rule->key), "The attached query must record which rows it reads, but mlcache.read_set_size is 0.",
							"ALTER SYSTEM SET mlcache.read_set_size = '64 MB'; -- then restart the server");
	return registered;
}
