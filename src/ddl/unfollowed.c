/*-------------------------------------------------------------------------
 *
 * ddl/unfollowed.c
 *	  Which tables an unfollowed document may read.
 *
 * The sources of such a document are those of a former query.  The answers here come from the
 * catalogs instead, and take no lock on a table or view.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/catalog.h"
#include "catalog/pg_class.h"
#include "ddl/document.h"
#include "ddl/unfollowed.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "rule/disguise.h"
#include "rule/spi.h"
#include "rule/uses.h"
#include "rule/written.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"

/* Adds the relation, and all that it reads if it is a view. */
static List *
add_relation(List *relids, Oid relid, const MlcRule *document)
{
	foreach_ptr(void, row, mlc_spi_run(psprintf("SELECT ev_action FROM pg_rewrite WHERE ev_class = %u AND ev_type = '1'", relid)))
	{
		List	   *action = stringToNode(((char **) row)[0]);

		relids = mlc_uses_add_relations(relids, mlc_uses_of_query(linitial(action), mlc_disguise_path(document->relid)));
	}
	return list_append_unique_oid(relids, relid);
}

List *
mlc_unfollowed_relations(const MlcRule *document)
{
	List	   *relids = mlc_uses_add_relations(NIL, mlc_uses_of_rule(document));
	List	   *named = mlc_spi_run(psprintf("SELECT to_regclass(name)::oid FROM mlcache.document, unnest(reads) name"
											 " WHERE rule = %d AND to_regclass(name) IS NOT NULL", document->id));

	foreach_ptr(void, row, named)
		relids = add_relation(relids, atooid(((char **) row)[0]), document);
	return relids;
}

List *
mlc_unfollowed_namesakes(const MlcRule *document)
{
	List	   *relids = mlc_unfollowed_relations(document);
	List	   *names = NIL;

	foreach_ptr(MlcRule, source, mlc_rule_sources(document->id))
		relids = lappend_oid(relids, source->relid);
	foreach_ptr(void, row, mlc_spi_run(psprintf("SELECT nspname, relname FROM pg_class known JOIN pg_class other USING (relname)"
												" JOIN pg_namespace n ON n.oid = other.relnamespace"
												" WHERE known.oid = ANY (%s) AND other.oid <> known.oid", mlc_spi_relations(relids))))
		names = lappend(names, makeRangeVar(((char **) row)[0], ((char **) row)[1], -1));
	return names;
}

/* A document trusts the owners of its sources, so this asks for the rights that an analysis does. */
static bool
may_become_source(Oid relid, const MlcRule *document, bool by_user)
{
	Oid			owner = mlc_catalog_owner(document->relid);
	Form_pg_class table = mlc_catalog_form(RelationRelationId, NULL, relid);

	if (table == NULL || (table->relkind != RELKIND_RELATION && table->relkind != RELKIND_PARTITIONED_TABLE))
		return false;
	if (table->relpersistence != RELPERSISTENCE_PERMANENT || IsCatalogRelationOid(relid) ||
		table->relnamespace == get_rel_namespace(mlc_rule_relid()))
		return false;
	if (!mlc_is_table_owner(relid, owner) && !(by_user && mlc_is_table_owner(relid, GetUserId())))
		return false;
	return list_member_oid(mlc_unfollowed_relations(document), relid) ||
		list_member_oid(mlc_uses_authors(document), table->relowner) || has_privs_of_role(table->relowner, owner);
}

void
mlc_unfollowed_add_stopgaps(const MlcRule *document, List *relations, List *functions, bool by_user)
{
	List	   *relids = mlc_unfollowed_relations(document);
	ListCell   *lc;

	foreach(lc, relations)
		relids = add_relation(relids, lfirst_oid(lc), document);
	foreach(lc, functions)
	{
		if (get_func_name(lfirst_oid(lc)))
			relids = mlc_uses_add_relations(relids, mlc_uses_of_function(lfirst_oid(lc), mlc_disguise_path(document->relid)));
	}
	foreach_ptr(MlcRule, source, mlc_rule_sources(document->id))
	{
		if (get_rel_name(source->relid))
			mlc_document_add_stopgap(document, source->relid);
	}
	foreach(lc, relids)
	{
		if (may_become_source(lfirst_oid(lc), document, by_user))
			mlc_document_add_stopgap(document, lfirst_oid(lc));
	}
}

bool
mlc_unfollowed_is_obsolete(const MlcRule *rule)
{
	const MlcRule *document = mlc_rule_is_source(rule) ? mlc_rule_read(rule->document) : NULL;

	return document && mlc_written_is_put_off(document->id) &&
		!list_member_oid(mlc_unfollowed_relations(document), rule->relid);
}
