/*-------------------------------------------------------------------------
 *
 * rule/hint.c
 *	  Tables and rules as the statements in hints have to spell them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/extras.h"
#include "miscadmin.h"
#include "rule/hint.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

char *
mlc_hint_table(Oid relid)
{
	char	   *name = get_rel_name(relid);

	if (name == NULL)
		return psprintf("%u", relid);
	return quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)), name);
}

char *
mlc_hint_regclass(Oid relid)
{
	Oid			schema = get_rel_namespace(relid);

	/* Looking a name up takes USAGE, which an operator of the cache may lack. */
	if (OidIsValid(schema) && mlc_schema_aclcheck(schema, GetOuterUserId(), ACL_USAGE) != ACLCHECK_OK)
		return psprintf("'%u'", relid);
	return quote_literal_cstr(mlc_hint_table(relid));
}

static char *
detach_statement(const MlcRule *rule)
{
	const MlcRule *document = rule->document ? mlc_rule_read(rule->document) : NULL;

	if (document)
		return psprintf("SELECT mlcache.detach_query(%s);", quote_literal_cstr(document->key));
	return psprintf("SELECT mlcache.detach(%s, %s%s);", mlc_hint_regclass(rule->relid),
					rule->tag ? "tag => " : "", quote_literal_cstr(rule->key));
}

char *
mlc_hint_detach(const MlcRule *rule)
{
	return psprintf("%s%s", detach_statement(rule), mlc_extras_rule_merges(rule->id) ? MLC_HINT_ATTACH_AGAIN : "");
}

char *
mlc_hint_detach_if_unused(const MlcRule *rule)
{
	return psprintf("%s -- if nobody reads or caches its keys any more%s", detach_statement(rule),
					mlc_extras_rule_merges(rule->id) ? ", and neither merge() nor another site needs its merge rules" : "");
}
