/*-------------------------------------------------------------------------
 *
 * rule/ended.c
 *	  Tells when DDL ends the deletions of a rule.
 *
 * Under other actions, reads fail once the rule is gone.  Under "delete" the application goes
 * on caching, and nothing else would tell.  A schema tool that drops a view may show no warning,
 * so such a query is also kept in mlcache.dropped_query for health().
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "rule/ended.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "utils/lsyscache.h"

static bool
can_remember(void)
{
	return OidIsValid(get_relname_relid("dropped_query", get_rel_namespace(mlc_rule_relid())));
}

void
mlc_ended_table(const MlcRule *rule)
{
	if (mlc_rule_is_source(rule))
		rule = mlc_rule_read(rule->document);

	/* A query that has gone along has a warning of its own. */
	if (rule == NULL || !rule->template->verbatim || (rule->document && !get_rel_name(rule->relid)))
		return;
	ereport(WARNING,
			(errmsg("the keys '%s' are no longer deleted for a table that is dropped", rule->key),
			 rule->document ? errhint("The query follows a table that gets the same name.") :
			 errhint("If another table takes its place, attach that one.")));
}

void
mlc_ended_name(const MlcRule *rule)
{
	if (rule->template->verbatim && !rule->document)
		ereport(WARNING,
				(errmsg("cache rule '%s' stays with the table that is now \"%s.%s\"", rule->key,
						get_namespace_name(get_rel_namespace(rule->relid)), get_rel_name(rule->relid)),
				 errhint("If another table takes its place, attach that one.")));
}

void
mlc_ended_query(const MlcRule *rule)
{
	if (!rule->template->verbatim)
		return;
	ereport(WARNING,
			(errmsg("the keys '%s' are no longer deleted, since the view of their query is dropped", rule->key),
			 errhint("Attach the query again, with a search_path that begins with a schema which your migration tool leaves alone.")));
	if (can_remember())
		(void) mlc_spi_run(psprintf("INSERT INTO mlcache.dropped_query VALUES (%s)", mlc_spi_text(rule->key)));
}

List *
mlc_ended_queries(void)
{
	return can_remember() ? mlc_spi_run("SELECT DISTINCT key FROM mlcache.dropped_query") : NIL;
}

void
mlc_ended_forget(const char *key)
{
	if (can_remember())
		(void) mlc_spi_run(psprintf("DELETE FROM mlcache.dropped_query WHERE key = %s", mlc_spi_text(key)));
}
