/*-------------------------------------------------------------------------
 *
 * ddl/depend.c
 *	  Purging the rules whose documents depend on something that DDL changed.
 *
 * Before the commit, pg_depend is followed from each changed object to all that
 * uses it, until it leads to the holder of a loader or filter, or to a column of
 * a table with rules.  PostgreSQL does not know which objects the values of a column
 * such as regclass name, so there any object of that kind counts.
 *
 * Nor does it know what a function uses whose body is a string.  rule/uses.c finds the
 * relations and functions that such a body names.  A change of any other kind of object
 * purges every rule that calls such a function.
 *
 * Locks: those rules may be another tenant's, whose migration is purging ours.  So a purge
 * locks no table or view and writes no row, and a rule's table may be dropped meanwhile.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/catalog.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/hash.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_database.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_type.h"
#include "ddl/depend.h"
#include "ddl/open_writers.h"
#include "ddl/purge.h"
#include "miscadmin.h"
#include "rule/bound.h"
#include "rule/disguise.h"
#include "rule/succession.h"
#include "rule/types.h"
#include "rule/uses.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

typedef struct ChangedObject
{
	Oid			classid;		/* InvalidOid: any body may use it */
	Oid			objectid;
	SubTransactionId subxact;
	bool		lost_name;		/* that is all that has changed */
} ChangedObject;

typedef struct DependWalk
{
	HTAB	   *seen;			/* of class and object */
	List	   *changed;		/* their Oids; with InvalidOid, all bodies */
	List	   *outdated;		/* rules */
} DependWalk;

/* Both are in TopTransactionContext. */
static List *changes = NIL;
static List *gates = NIL;		/* ids of rules */

static void visit(DependWalk *walk, Oid classid, Oid objectid);

List *
mlc_depend_on(Oid classid, Oid objectid)
{
	List	   *objects = NIL;

	foreach_ptr(FormData_pg_depend, form, mlc_catalog_forms(mlc_catalog_begin_dependents(classid, objectid, 0)))
	{
		ObjectAddress *object = palloc(sizeof(ObjectAddress));

		ObjectAddressSubSet(*object, form->classid, form->objid, form->objsubid);
		objects = lappend(objects, object);
	}
	return objects;
}

/*
 * A view's rule and a policy stand for their relation, and a cast to JSON for
 * its type.  False if the object is gone, or is a cast to something else.
 */
static bool
find_subject(Oid *classid, Oid *objectid)
{
	void	   *form;

	if (*classid != RewriteRelationId && *classid != PolicyRelationId &&
		*classid != CastRelationId)
		return true;
	form = mlc_catalog_form(*classid, NULL, *objectid);
	if (form == NULL)
		return false;
	if (*classid == CastRelationId)
	{
		*classid = TypeRelationId;
		*objectid = ((Form_pg_cast) form)->castsource;
		return ((Form_pg_cast) form)->casttarget == JSONOID;
	}
	*objectid = *classid == RewriteRelationId ? ((Form_pg_rewrite) form)->ev_class : ((Form_pg_policy) form)->polrelid;
	*classid = RelationRelationId;
	return true;
}

/* ---- the walk ---- */

/* Values in the rule's table are printed otherwise.  Writers print keys, and under some actions rows. */
static void
values_changed(DependWalk *walk, MlcRule *rule)
{
	bool		printed = mlc_event_has_value(rule->action) || rule->filter;

	for (int i = 0; i < rule->template->ncolumns; i++)
	{
		MlcTypeParts parts = mlc_type_parts(get_atttype(rule->relid, get_attnum(rule->relid, rule->template->columns[i])));

		printed |= parts.types != NIL || parts.catalogs != NIL;
	}
	if (printed)
		mlc_open_writers_note(rule);
	walk->outdated = lappend(walk->outdated, rule);
}

static void
visit_column(DependWalk *walk, Oid relid, AttrNumber attnum)
{
	char	   *name = get_attname(relid, attnum, true);
	ListCell   *lc;

	foreach(lc, name ? mlc_rule_of_table(relid) : NIL)
	{
		MlcRule    *rule = lfirst(lc);

		if (rule->ncolumns == 0 || mlc_rule_names_column(rule, name))
			values_changed(walk, rule);
	}
}

static void
visit_dependent(DependWalk *walk, Oid used_class, const ObjectAddress *object)
{
	MlcBoundKind kind;
	MlcRule    *rule;

	switch (object->classId)
	{
		case ProcedureRelationId:
			rule = mlc_bound_rule(object->objectId, &kind);
			if (rule == NULL)
				break;
			if (kind == MLC_BOUND_FILTER)
				mlc_open_writers_note(rule);
			walk->outdated = lappend(walk->outdated, rule);
			return;
		case RelationRelationId:
			if (used_class != TypeRelationId || object->objectSubId == 0)
				return;
			visit_column(walk, object->objectId, object->objectSubId);
			break;
		case CastRelationId:
		case OperatorRelationId:
		case PolicyRelationId:
		case RewriteRelationId:
		case TSConfigRelationId:
		case TypeRelationId:
			break;
		default:
			return;
	}
	visit(walk, object->classId, object->objectId);
}

static void
visit(DependWalk *walk, Oid classid, Oid objectid)
{
	Oid			key[2] = {classid, objectid};
	bool		seen;
	ListCell   *lc;

	check_stack_depth();
	CHECK_FOR_INTERRUPTS();
	if (classid == CastRelationId)
		walk->changed = lappend_oid(walk->changed, InvalidOid);
	if (!find_subject(&key[0], &key[1]) || !OidIsValid(key[1]))
		return;
	(void) hash_search(walk->seen, key, HASH_ENTER, &seen);
	if (seen)
		return;
	walk->changed = lappend_oid(walk->changed, key[1]);
	foreach(lc, mlc_depend_on(key[0], key[1]))
		visit_dependent(walk, key[0], lfirst(lc));
	if (key[0] == RelationRelationId)
		visit(walk, TypeRelationId, get_rel_type_id(key[1]));
}

/* ---- bodies that are strings ---- */

/* Does the document, loader or filter call a body that is a string, and may that body use a changed object? */
static bool
calls_changed_body(const MlcRule *rule, MlcBoundKind kind, const List *changed)
{
	Oid			holder = mlc_bound_function(rule, kind);
	MlcUses    *uses;
	List	   *named;

	if (!rule->document && !OidIsValid(holder))
		return false;
	uses = rule->document ? mlc_uses_of_rule(rule) : mlc_uses_of_function(holder, mlc_disguise_path(rule->relid));
	named = lappend_oid(uses->row_types, InvalidOid);
	foreach_ptr(MlcUse, use, uses->all)
	{
		if (use->in_text)
			named = lappend_oid(named, use->object);
	}
	return uses->has_string_body && list_length(list_difference_oid(named, changed)) < list_length(named);
}

/* Returns the rules of which that is true.  The writers of such a filter's table will purge too. */
static List *
find_callers_of_bodies(const List *changed, bool with_documents)
{
	List	   *rules = list_concat(mlc_rule_with_code(), with_documents ? mlc_rule_documents() : NIL);
	List	   *callers = NIL;

	foreach_ptr(MlcRule, rule, rules)
	{
		bool		in_filter = rule->filter && calls_changed_body(rule, MLC_BOUND_FILTER, changed);

		if (in_filter)
			mlc_open_writers_note(rule);
		if (in_filter || calls_changed_body(rule, MLC_BOUND_LOADER, changed))
			callers = lappend(callers, rule);
	}
	return callers;
}

/* ---- columns that show names ---- */

/* A name may come with that of its schema. */
static bool
type_shows_names(Oid type, const List *classes)
{
	List	   *shown = mlc_type_parts(type).catalogs;

	return shown != NIL && (list_member_oid(classes, NamespaceRelationId) ||
							list_length(list_difference_oid(shown, classes)) < list_length(shown));
}

/* A loader may also read such a column of another table, or cast to such a type. */
static bool
rule_shows_names(const MlcRule *rule, const List *classes)
{
	ListCell   *lc;

	/*
	 * A loader that is not bound would be parsed, and its error would fail
	 * the commit.
	 */
	bool		is_bound = rule->loader && SearchSysCacheExists1(RELOID, ObjectIdGetDatum(rule->relid)) &&
	(rule->document || OidIsValid(mlc_bound_function(rule, MLC_BOUND_LOADER)));

	foreach(lc, is_bound ? mlc_uses_of_rule(rule)->naming : NIL)
	{
		if (type_shows_names(lfirst_oid(lc), classes))
			return true;
	}
	return type_shows_names(get_rel_type_id(rule->relid), classes);
}

/* Roles and databases belong to all databases, and their DDL is seen only in the one where it runs. */
void
mlc_depend_warn_of_shared_names(const MlcRule *rule)
{
	List	   *shared = list_make2_oid(AuthIdRelationId, DatabaseRelationId);
	List	   *types = NIL;
	FormData_pg_attribute column;
	ListCell   *lc;

	for (int attnum = 1; !rule->loader && !rule->tag && mlc_catalog_column(rule->relid, attnum, &column); attnum++)
	{
		if (rule->ncolumns == 0 || mlc_rule_names_column(rule, NameStr(column.attname)))
			types = lappend_oid(types, column.atttypid);
	}
	foreach(lc, types)
	{
		if (!type_shows_names(lfirst_oid(lc), shared))
			continue;
		ereport(WARNING,
				(errmsg("the values of '%s' can hold the name of a role or database, in type %s", rule->key, format_type_be(lfirst_oid(lc))),
				 errdetail("Cached values keep the old name if a session of another database renames or drops that role or database."),
				 errhint("Leave that column out, or call mlcache.invalidate_pattern() after such a command.")));
		return;
	}
}

/* What the rule has cached may be wrong once this transaction commits. */
static void
rule_outdated(MlcRule *rule)
{
	mlc_bound_close_gate(rule);
	if (!SearchSysCacheExists1(RELOID, ObjectIdGetDatum(rule->relid)))
		return;
	mlc_ddl_purge(rule);

	/* Its readers are judged by what the loader reads now. */
	if (rule->loader)
		mlc_succession_rule_stored(rule);
}

static void
purge_dependents(void)
{
	DependWalk	walk = {0};
	List	   *renamed = NIL;	/* Oids of catalogs */
	bool		all_bodies;
	ListCell   *lc;

	if (!mlc_rule_any())
		return;
	walk.seen = mlc_hash_create(CurrentMemoryContext, "mlcache dependents", 64, 2 * sizeof(Oid), 2 * sizeof(Oid));
	foreach_ptr(ChangedObject, change, changes)
	{
		if (!OidIsValid(change->classid))
			walk.changed = lappend_oid(walk.changed, InvalidOid);
		else if (change->lost_name)
			renamed = list_append_unique_oid(renamed, change->classid);
		else
			visit(&walk, change->classid, change->objectid);
	}

	/* ddl/document_ddl.c has seen to the documents that name an object. */
	all_bodies = list_member_oid(walk.changed, InvalidOid);
	walk.outdated = list_concat(walk.outdated, find_callers_of_bodies(walk.changed, all_bodies));

	/* Plans would outlast a collation, so all sessions must plan anew. */
	if (all_bodies && walk.outdated != NIL)
		CacheInvalidateCatalog(OperatorRelationId);
	if (renamed != NIL)
	{
		foreach(lc, mlc_rule_every())
		{
			if (rule_shows_names(lfirst(lc), renamed))
				values_changed(&walk, lfirst(lc));
		}
	}
	mlc_rule_sort(walk.outdated);
	foreach(lc, walk.outdated)
	{
		int			i = foreach_current_index(lc);

		if (i == 0 || ((MlcRule *) lfirst(lc))->id != ((MlcRule *) list_nth(walk.outdated, i - 1))->id)
			rule_outdated(lfirst(lc));
	}
}

/* ---- the changes of a transaction ---- */

void
mlc_depend_changed(Oid classid, Oid objectid)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());
	ChangedObject *change = palloc0(sizeof(ChangedObject));

	change->classid = classid;
	change->objectid = objectid;
	change->subxact = GetCurrentSubTransactionId();
	changes = lappend(changes, change);
	MemoryContextSwitchTo(old);
}

void
mlc_depend_dropping(Oid classid, Oid objectid)
{
	if (find_subject(&classid, &objectid))
		mlc_depend_changed(classid, objectid);
}

/* False if the object is gone, temporary or one of ours. */
static bool
has_lasting_name(Oid classid, Oid objectid)
{
	int			cache = get_object_catcache_oid(classid);
	HeapTuple	tuple = SearchSysCacheCopy1(cache, ObjectIdGetDatum(objectid));
	bool		isnull;
	Oid			nsp = InvalidOid;

	if (!HeapTupleIsValid(tuple))
		return false;
	if (get_object_attnum_namespace(classid) != InvalidAttrNumber)
		nsp = DatumGetObjectId(SysCacheGetAttr(cache, tuple,
											   get_object_attnum_namespace(classid), &isnull));
	return !isTempNamespace(nsp) && nsp != get_namespace_oid("mlcache", true);
}

void
mlc_depend_name_going(Oid classid, Oid objectid, bool search_bodies)
{
	char		kind = classid == RelationRelationId ? get_rel_relkind(objectid) : '\0';
	Form_pg_class relation = classid == TypeRelationId ? mlc_catalog_cached_form(RELOID, get_typ_typrelid(objectid)) : NULL;

	/* These come and go with any rewrite of a table. */
	if (kind == RELKIND_INDEX || kind == RELKIND_TOASTVALUE)
		return;
	if (!mlc_type_prints_names_of(classid) || !has_lasting_name(classid, objectid))
		return;
	mlc_depend_changed(classid, objectid);
	((ChangedObject *) llast(changes))->lost_name = true;

	/* A row type is dropped before its relation, and so stands for it. */
	if (relation && !relation->relispartition && !OidIsValid(relation->relrewrite))
		objectid = relation->oid;
	else if (classid != ProcedureRelationId)
		return;

	/* At the commit its name will no longer lead to it. */
	if (search_bodies && find_callers_of_bodies(list_make1_oid(objectid), true) != NIL)
		mlc_depend_changed(InvalidOid, InvalidOid);
}

void
mlc_depend_close_gate(const MlcRule *rule)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

	/* Without the hooks nobody hears of the commit, and nothing is filled. */
	if (mlc_shared)
		gates = list_append_unique_int(gates, rule->id);
	MemoryContextSwitchTo(old);
}

void
mlc_depend_xact_event(bool committing)
{
	MLC_ASSERT_ANNOUNCED(changes != NIL || gates != NIL);
	if (changes != NIL && !IsBinaryUpgrade && committing && !MLC_FAULT_SKIP("ddl-dependents"))
	{
		MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

		CommandCounterIncrement();
		PushActiveSnapshot(GetTransactionSnapshot());
		purge_dependents();
		PopActiveSnapshot();
		MemoryContextSwitchTo(old);
	}
	for (int i = 0; committing && i < list_length(gates); i++)
	{
		MlcRule		rule = {.id = list_nth_int(gates, i)};

		mlc_bound_close_gate(&rule);
	}
	changes = gates = NIL;
}

void
mlc_depend_abort_subxact(SubTransactionId subxact)
{
	while (changes != NIL && ((ChangedObject *) llast(changes))->subxact >= subxact)
		changes = list_delete_last(changes);
}
