/*-------------------------------------------------------------------------
 *
 * ddl/rebind.c
 *	  Keeps the view of a document equal to its text.
 *
 * The text and its settings are the truth, and the view is derived from them.  Where
 * the text no longer parses, as after a rename, the view keeps its last query and the
 * document has drifted.  Where that query is gone too, the view stays empty and reads
 * fail.  A document of 1.1 prefers its last query, so that it shows nothing new.
 *
 * Locks: a query is stored under an AccessExclusiveLock on the view, as by CREATE OR
 * REPLACE VIEW, which cannot be used since it changes no column's type.  Looking at a
 * query takes no lock, so it holds up no other migration.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/dependency.h"
#include "catalog/indexing.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_type.h"
#include "commands/tablecmds.h"
#include "ddl/broad.h"
#include "ddl/carrier.h"
#include "ddl/clock.h"
#include "ddl/locks.h"
#include "ddl/rebind.h"
#include "document/source.h"
#include "document/view.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "nodes/nodeFuncs.h"
#include "parser/analyze.h"
#include "parser/parse_relation.h"
#include "rewrite/rewriteManip.h"
#include "rewrite/rewriteSupport.h"
#include "rule/access.h"
#include "rule/disguise.h"
#include "rule/ended.h"
#include "rule/rule.h"
#include "rule/settings.h"
#include "rule/spi.h"
#include "rule/uses.h"
#include "rule/written.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/ruleutils.h"
#include "utils/syscache.h"

/* One attempt to parse a query for a view. */
typedef struct Rebinding
{
	const MlcRule *rule;
	const MlcWritten *written;
	const char *sql;			/* deparsed; NULL: the written text */
	List	   *authors;		/* as in MlcViewAside */
	bool		differs;		/* from what the view had */
	bool		fits;			/* only a confirmation can be missing */
} Rebinding;

static List *worsened = NIL;	/* ids of documents, in TopTransactionContext */

/* ---- the view in the catalogs ---- */

static HeapTuple
select_rule(Oid view)
{
	HeapTuple	tuple = SearchSysCacheCopy2(RULERELNAME, ObjectIdGetDatum(view), CStringGetDatum(ViewSelectRuleName));

	if (tuple == NULL)
		elog(ERROR, "cache lookup failed for the rule of view %u", view);
	return tuple;
}

/* It locks neither the view nor the query's tables. */
static Query *
stored_query(Oid view)
{
	return linitial_node(Query, (List *) mlc_catalog_cached_tree(RULERELNAME, select_rule(view), Anum_pg_rewrite_ev_action));
}

bool
mlc_rebind_is_empty(Oid view)
{
	return mlc_view_is_stand_in(stored_query(view));
}

static void
depend_on(const ObjectAddress *object, Oid class, Oid referenced, DependencyType type)
{
	ObjectAddress address;

	ObjectAddressSet(address, class, referenced);
	recordDependencyOn(object, &address, type);
}

static void
store_column_type(Relation view, int attnum, Oid type, int32 typmod)
{
	HeapTuple	tuple = SearchSysCacheCopy2(ATTNUM, ObjectIdGetDatum(RelationGetRelid(view)), Int16GetDatum(attnum));
	Form_pg_attribute column = (Form_pg_attribute) GETSTRUCT(tuple);
	Relation	catalog;

	if (column->atttypid == type && column->atttypmod == typmod)
		return;
	find_composite_type_dependencies(view->rd_rel->reltype, view, NULL);
	column->atttypid = type;
	column->atttypmod = typmod;
	column->attcollation = get_typcollation(type);
	column->attstorage = get_typstorage(type);
	get_typlenbyvalalign(type, &column->attlen, &column->attbyval, &column->attalign);
	catalog = table_open(AttributeRelationId, RowExclusiveLock);
	CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	table_close(catalog, RowExclusiveLock);
}

/* A parameter takes the type of the column that it is compared with. */
static void
store_column_types(Oid view, Query *query)
{
	Relation	relation = relation_open(view, NoLock);
	ObjectAddress column;

	if (list_length(query->targetList) != RelationGetNumberOfAttributes(relation))
		elog(ERROR, "view \"%s\" has other columns than its attached query", RelationGetRelationName(relation));
	deleteDependencyRecordsForClass(RelationRelationId, view, TypeRelationId, DEPENDENCY_NORMAL);
	deleteDependencyRecordsForClass(RelationRelationId, view, CollationRelationId, DEPENDENCY_NORMAL);
	foreach_ptr(TargetEntry, target, query->targetList)
	{
		store_column_type(relation, target->resno, exprType((Node *) target->expr), exprTypmod((Node *) target->expr));
		ObjectAddressSubSet(column, RelationRelationId, view, target->resno);
		depend_on(&column, TypeRelationId, exprType((Node *) target->expr), DEPENDENCY_NORMAL);
	}
	relation_close(relation, NoLock);
}

/* Up to PostgreSQL 15 the query of a view lists the view twice, as OLD and NEW. */
static Query *
as_stored(Oid view, Query *query)
{
	List	   *former = stored_query(view)->rtable;

	if (former != NIL && linitial_node(RangeTblEntry, former)->relid == view)
	{
		query->rtable = list_concat(list_truncate(former, 2), query->rtable);
		OffsetVarNodes((Node *) query, 2, 0);
	}
	return query;
}

static void
store_query(Oid view, Query *query)
{
	Relation	catalog;
	HeapTuple	tuple;
	List	   *action = list_make1(query);
	Datum		value = CStringGetTextDatum(nodeToString(action));
	int			attnum = Anum_pg_rewrite_ev_action;
	bool		isnull = false;
	ObjectAddress rule;

	mlc_locks_need_one(view, AccessExclusiveLock);
	catalog = table_open(RewriteRelationId, RowExclusiveLock);
	tuple = select_rule(view);
	store_column_types(view, query);
	CatalogTupleUpdate(catalog, &tuple->t_self,
					   heap_modify_tuple_by_cols(tuple, RelationGetDescr(catalog), 1, &attnum, &value, &isnull));
	ObjectAddressSet(rule, RewriteRelationId, ((Form_pg_rewrite) GETSTRUCT(tuple))->oid);
	deleteDependencyRecordsFor(RewriteRelationId, rule.objectId, false);
	depend_on(&rule, RelationRelationId, view, DEPENDENCY_INTERNAL);
	recordDependencyOnExpr(&rule, (Node *) action, NIL, DEPENDENCY_NORMAL);
	table_close(catalog, RowExclusiveLock);
	CacheInvalidateRelcacheByRelid(view);
	CommandCounterIncrement();
}

/* ---- between text and tree ---- */

static char *
deparse(Oid view, Query *query)
{
	MlcDisguise disguise;
	char	   *sql;

	mlc_disguise_put_on(&disguise, view);
	mlc_source_pin_names();
	sql = pg_get_querydef(copyObject(query), false);
	mlc_disguise_take_off(&disguise);
	return sql;
}

/* Release 1.1 did not note the search path.  It had the schemas of what the view uses. */
static List *
guess_path(const MlcRule *rule)
{
	char	   *path = psprintf("search_path=%s", quote_identifier(get_namespace_name(get_rel_namespace(rule->relid))));

	foreach_ptr(MlcUse, use, mlc_uses_of_rule(rule)->all)
	{
		char	   *schema = get_namespace_name(use->class == RelationRelationId ?
												get_rel_namespace(use->object) : get_func_namespace(use->object));

		if (schema && !use->in_text && strcmp(schema, "pg_catalog") != 0)
			path = psprintf("%s, %s", path, quote_identifier(schema));
	}
	return list_make1(psprintf("%s, public, pg_temp", path));
}

/* As the view's owner, who must not be made to run the checks of others' domains. */
static Query *
parse(const Rebinding *rebinding)
{
	const MlcRule *rule = rebinding->rule;
	const MlcWritten *written = rebinding->written;
	const char *sql = rebinding->sql;
	MlcDisguise disguise;
	Query	   *query;

	mlc_disguise_put_on(&disguise, rule->relid);
	mlc_source_pin_names();
	if (sql == NULL)
	{
		mlc_settings_apply(written->parser != NIL ? written->parser : guess_path(rule));
		sql = mlc_view_select(mlc_view_draft(rule->key, written->select, rule->template->verbatim), written->shape);
	}
	mlc_disguise_narrow(GetUserId(), MLC_GUARD_MUTABLE);
	query = parse_analyze_fixedparams(linitial(pg_parse_query(sql)), sql, NULL, 0, NULL);
	if (rebinding->sql == NULL)
		query = mlc_clock_unfreeze(query, sql);
	mlc_disguise_take_off(&disguise);
	if (query->commandType != CMD_SELECT || mlc_query_uses_temp(query))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("an attached query cannot use temporary relations")));
	return as_stored(rule->relid, query);
}

/* The view's columns are kept, but not their types where these could be dropped. */
static void
store_empty(const MlcRule *rule)
{
	Rebinding	rebinding = {.rule = rule,.sql = "SELECT"};

	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		Oid			type = getBaseType(get_atttype(rule->relid, (AttrNumber) (i + 1)));

		rebinding.sql = psprintf("%s%s NULL::%s AS %s", rebinding.sql, i > 0 ? "," : "",
								 mlc_view_type_name(type < FirstNormalObjectId ? type : TEXTOID),
								 quote_identifier(rule->template->columns[i]));
	}
	store_query(rule->relid, parse(&rebinding));
}

/* ---- attempts ---- */

/* Two overloads of a function may read the same. */
static bool
differs(Oid view, Query *query)
{
	Query	   *stored = stored_query(view);
	char	   *path = mlc_disguise_path(view);

	return strcmp(deparse(view, query), deparse(view, stored)) != 0 ||
		mlc_uses_of_query((Node *) query, path)->digest != mlc_uses_of_query((Node *) stored, path)->digest;
}

static void
compare(void *arg)
{
	Rebinding  *rebinding = arg;

	rebinding->differs = differs(rebinding->rule->relid, parse(rebinding));
}

static void
replace(void *arg)
{
	Rebinding  *rebinding = arg;
	Oid			view = rebinding->rule->relid;
	Query	   *query = parse(rebinding);

	rebinding->differs = differs(view, query);
	if (!rebinding->differs)
		return;
	store_query(view, query);
	mlc_uses_require_authors(rebinding->rule, rebinding->authors);
	rebinding->fits = true;
	mlc_broad_check(mlc_rule_read(rebinding->rule->id), mlc_keytype_broad_columns(rebinding->rule->template));
}

/*
 * The statement that makes the template broad is refused, if its role could detach the document.  If that
 * statement has got through, as by leaving the document to the monitor, the document drifts and holds up no DDL.
 */
static ErrorData *
try_replace(Rebinding *rebinding)
{
	const char *drift = rebinding->written->drift;
	ErrorData  *error;

	rebinding->fits = false;
	error = mlc_subxact_try_lasting(replace, rebinding);
	if (error == NULL || !rebinding->fits || !mlc_access_may_detach(rebinding->rule, GetUserId()))
		return error;
	if (mlc_written_is_put_off(rebinding->rule->id) || (drift && strcmp(drift, error->message) == 0))
		return error;
	ReThrowError(error);
}

/* Why the view is not what the text would give, or NULL. */
static const char *
find_drift(Rebinding rebinding)
{
	ErrorData  *error;

	rebinding.sql = NULL;
	if ((error = mlc_subxact_try_lasting(compare, &rebinding)) != NULL)
		return error->message;
	return rebinding.differs ? "its text would now give other columns or values" : NULL;
}

void
mlc_rebind_text(const MlcRule *rule, bool same_authors)
{
	Rebinding	rebinding = {.rule = rule,.written = mlc_written_read(rule->id)};

	rebinding.authors = same_authors ? mlc_uses_authors(rule) : NIL;
	store_query(rule->relid, parse(&rebinding));
	if (same_authors)
		mlc_uses_require_authors(rule, rebinding.authors);
}

MlcViewAside *
mlc_rebind_step_aside(MlcRule *rule, bool adds_column)
{
	Rebinding	rebinding = {.rule = rule,.written = mlc_written_read(rule->id)};
	MlcViewAside *aside;

	if (rebinding.written == NULL || mlc_rebind_is_empty(rule->relid))
		return NULL;
	aside = palloc(sizeof(MlcViewAside));
	aside->rule = rule;
	aside->query = deparse(rule->relid, stored_query(rule->relid));
	aside->authors = mlc_uses_authors(rule);
	aside->same = rebinding.written->parser == NIL && !adds_column && find_drift(rebinding) == NULL;
	aside->path = guess_path(rule);
	store_empty(rule);
	return aside;
}

static void
record_drift(const MlcRule *rule, const MlcWritten *written, const char *drift, const char *last_query)
{
	bool		worse = (drift && !written->drift) || (last_query && !written->last_query);

	if (drift == NULL && written->drift == NULL)
		return;
	(void) mlc_spi_run(psprintf("UPDATE mlcache.document SET drift = %s, last_query = %s WHERE rule = %d",
								mlc_spi_text(drift), mlc_spi_text(last_query), rule->id));
	mlc_carrier_note(rule->id);
	if (worse)
	{
		MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

		worsened = list_append_unique_int(worsened, rule->id);
		MemoryContextSwitchTo(old);
	}

	/* Without the hooks nobody hears of the commit. */
	if (mlc_shared == NULL)
		mlc_rebind_xact_event(true);
}

/* A later statement of the migration often makes up for an earlier one. */
void
mlc_rebind_xact_event(bool committing)
{
	List	   *ids = committing ? worsened : NIL;

	MLC_ASSERT_ANNOUNCED(worsened != NIL);
	worsened = NIL;
	for (int i = 0; i < list_length(ids); i++)
	{
		MlcRule    *rule = mlc_rule_read(list_nth_int(ids, i));
		MlcWritten *written = rule ? mlc_written_read(rule->id) : NULL;

		if (written && written->drift)
			ereport(WARNING,
					(errcode(ERRCODE_WARNING),
					 written->last_query ?
					 errmsg("attached query '%s' cannot be read until it fits the schema: %s", rule->key, written->drift) :
					 errmsg("attached query '%s' keeps working as before, but its definition is out of date: %s", rule->key, written->drift),
					 written->last_query && rule->template->verbatim ? errdetail(MLC_ENDED_BROKEN) : errdetail(MLC_ENDED_OWN_LOADS),
					 errhint("Unless a later step of the migration fixes this, correct the query with mlcache.alter_query().")));
	}
}

bool
mlc_rebind(const MlcRule *rule, const MlcViewAside *aside)
{
	MlcWritten *written = mlc_written_read(rule->id);
	MlcWritten	tried = *written;
	Rebinding	rebinding = {.rule = rule,.written = &tried};
	const char *last_query = aside ? aside->query : written->last_query;
	bool		follows = written->parser != NIL;
	const char *drift = NULL;
	ErrorData  *error = NULL;

	rebinding.authors = aside ? aside->authors : mlc_uses_authors(rule);
	if (!follows && aside)
		tried.parser = aside->path;
	if (follows || (aside && aside->same))
	{
		if ((error = try_replace(&rebinding)) == NULL)
		{
			record_drift(rule, written, NULL, NULL);
			return rebinding.differs;
		}
		drift = error->message;
	}
	rebinding.sql = last_query;
	error = last_query ? try_replace(&rebinding) : NULL;
	if (drift == NULL)
		drift = error ? error->message : find_drift(rebinding);
	record_drift(rule, written, drift, error ? last_query : NULL);
	return aside || (last_query && error == NULL);
}
