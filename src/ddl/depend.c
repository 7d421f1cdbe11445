/*-------------------------------------------------------------------------
 *
 * ddl/depend.c
 *	  Purging the rules whose documents depend on something that DDL changed.
 *
 * Before the commit, pg_depend is followed from each changed object to all that
 * uses it, until it leads to the holder of a loader or filter, or to a column of
 * a table with rules.  PostgreSQL does not know what a function uses whose body
 * is a string.  Such a function counts as using every object whose name is a word
 * of that string, which may purge more than is needed.  Nor does it know which
 * objects the values of a column such as regclass name, so there any object of
 * that kind counts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/hash.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_database.h"
#include "catalog/pg_language.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "ddl/depend.h"
#include "ddl/open_writers.h"
#include "ddl/purge.h"
#include "miscadmin.h"
#include "rule/bound.h"
#include "rule/mention.h"
#include "rule/succession.h"
#include "rule/types.h"
#include "rule/uses.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/formatting.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

typedef struct ChangedObject
{
	Oid			classid;
	Oid			objectid;
	SubTransactionId subxact;
	bool		by_name;		/* look for its name in function bodies */
	char	   *old_name;		/* if that is all that has changed */
} ChangedObject;

/* A function whose body is a string. */
typedef struct StringBody
{
	Oid			function;
	char	   *text;			/* in lower case */
} StringBody;

typedef struct DependWalk
{
	HTAB	   *seen;			/* of class and object */
	List	   *bodies;
	List	   *outdated;		/* rules */
	const ChangedObject *origin;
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

/* ---- bodies that are strings ---- */

static List *
read_bodies(void)
{
	Oid			ours = get_namespace_oid("mlcache", true);
	List	   *bodies = NIL;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, Anum_pg_proc_oid, BTGreaterEqualStrategyNumber, F_OIDGE,
				ObjectIdGetDatum(FirstNormalObjectId));
	scan = mlc_catalog_begin_keys(ProcedureRelationId, ProcedureOidIndexId, NULL, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_proc form = (Form_pg_proc) GETSTRUCT(tuple);
		StringBody *body;

		if (form->prolang == ClanguageId || form->prolang == INTERNALlanguageId ||
			form->pronamespace == ours || form->prorettype == TRIGGEROID)
			continue;
		body = palloc(sizeof(StringBody));
		body->function = form->oid;
		body->text = mlc_catalog_text(scan, tuple, Anum_pg_proc_prosrc);
		for (char *c = body->text; *c; c++)
			*c = pg_ascii_tolower(*c);
		bodies = lappend(bodies, body);
	}
	mlc_catalog_end(scan);
	return bodies;
}

/* The name in lower case; NULL if it is gone, temporary or one of ours. */
static char *
name_of(Oid classid, Oid objectid)
{
	int			cache = get_object_catcache_oid(classid);
	HeapTuple	tuple = SearchSysCacheCopy1(cache, ObjectIdGetDatum(objectid));
	bool		isnull;
	Oid			nsp = InvalidOid;
	Name		name;

	if (!HeapTupleIsValid(tuple))
		return NULL;
	if (get_object_attnum_namespace(classid) != InvalidAttrNumber)
		nsp = DatumGetObjectId(SysCacheGetAttr(cache, tuple,
											   get_object_attnum_namespace(classid), &isnull));
	if (isTempNamespace(nsp) || nsp == get_namespace_oid("mlcache", true))
		return NULL;
	name = DatumGetName(SysCacheGetAttr(cache, tuple, get_object_attnum_name(classid), &isnull));
	return asc_tolower(NameStr(*name), strlen(NameStr(*name)));
}

static void
visit_bodies(DependWalk *walk, const char *name)
{
	foreach_ptr(StringBody, body, name ? walk->bodies : NIL)
	{
		if (mlc_mention_has_lower(body->text, name))
			visit(walk, ProcedureRelationId, body->function);
	}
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
	if (!find_subject(&key[0], &key[1]) || !OidIsValid(key[1]))
		return;
	(void) hash_search(walk->seen, key, HASH_ENTER, &seen);
	if (seen)
		return;
	foreach(lc, mlc_depend_on(key[0], key[1]))
		visit_dependent(walk, key[0], lfirst(lc));
	if (key[0] == RelationRelationId)
		visit(walk, TypeRelationId, get_rel_type_id(key[1]));
	if (walk->origin->by_name && key[0] != OperatorRelationId)
		visit_bodies(walk, name_of(key[0], key[1]));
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
	List	   *types = rule->loader ? mlc_uses_of_rule(rule)->naming : NIL;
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
	ListCell   *lc;

	if (!mlc_rule_any())
		return;
	walk.bodies = mlc_rule_any_with_code() ? read_bodies() : NIL;
	walk.seen = mlc_hash_create(CurrentMemoryContext, "mlcache dependents", 64, 2 * sizeof(Oid), 2 * sizeof(Oid));
	foreach(lc, changes)
	{
		walk.origin = lfirst(lc);
		if (walk.origin->old_name == NULL)
		{
			visit(&walk, walk.origin->classid, walk.origin->objectid);
			continue;
		}
		renamed = list_append_unique_oid(renamed, walk.origin->classid);
		visit_bodies(&walk, walk.origin->by_name ? walk.origin->old_name : NULL);
	}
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

	/* The thousand names of an extension would match something by chance. */
	change->by_name = !creating_extension;
	changes = lappend(changes, change);
	MemoryContextSwitchTo(old);
}

void
mlc_depend_dropping(Oid classid, Oid objectid)
{
	if (find_subject(&classid, &objectid))
		mlc_depend_changed(classid, objectid);
}

void
mlc_depend_name_going(Oid classid, Oid objectid)
{
	char		kind = classid == RelationRelationId ? get_rel_relkind(objectid) : '\0';
	char	   *name;

	/* These come and go with any rewrite of a table. */
	if (kind == RELKIND_INDEX || kind == RELKIND_TOASTVALUE)
		return;
	name = mlc_type_prints_names_of(classid) ? name_of(classid, objectid) : NULL;
	if (name == NULL)
		return;
	mlc_depend_changed(classid, objectid);
	((ChangedObject *) llast(changes))->old_name = MemoryContextStrdup(TopTransactionContext, name);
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
