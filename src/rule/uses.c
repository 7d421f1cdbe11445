/*-------------------------------------------------------------------------
 *
 * rule/uses.c
 *	  What a query uses, through all its views and functions.
 *
 * A hit runs no query, so PostgreSQL checks no rights for it, and nothing tells
 * whether the result was meant for one session.  This finds what a run would
 * touch, and with whose rights.  Stored trees are followed exactly, and bodies
 * that are strings by the names in them (rule/mention.c).  Each view and
 * function is entered once for each role that it can run as.  The policies of
 * tables are followed too, except for rules, which do not cache such tables.
 *
 * Locks: on catalogs only.  Must not: run code of users.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/reloptions.h"
#include "access/sysattr.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/hash.h"
#include "catalog/namespace.h"
#include "catalog/pg_aggregate.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_language.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "common/hashfn.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "model/glob.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_coerce.h"
#include "rewrite/rewriteSupport.h"
#include "rule/bound.h"
#include "rule/disguise.h"
#include "rule/inval.h"
#include "rule/mention.h"
#include "rule/types.h"
#include "rule/uses.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/regproc.h"
#include "utils/rls.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"
#include "utils/varlena.h"

#define WHOLE_ROW (0 - FirstLowInvalidHeapAttributeNumber)
#define RUNS_QUERY (MLC_SEES_UNKNOWN | MLC_SEES_ANY_TABLE)
#define COMMANDS_WITH_EFFECT "notify listen unlisten lock set reset insert update delete merge truncate copy create alter drop"

/* Where in the query the walk stands. */
typedef struct UseScope
{
	MlcUses    *uses;
	HTAB	   *entered;
	Oid			definer;		/* of the SECURITY DEFINER function around */
	Oid			reader;			/* whose rights on relations count */
	bool		bound;			/* names were resolved long ago */
	bool		in_text;
	bool		in_loader;		/* in its own text, which means the owner */
	bool		policies;		/* are followed */
	bool		any_params;		/* parameters are judged when it runs */
	bool		has_zone;		/* a function around sets the time zone */
	struct BodyTraits *body;	/* of the string body around, or NULL */
	const char *immutable;		/* the IMMUTABLE function around, or NULL */
	const char *path;
	Oid			user;			/* what "$user" in the path means */
	List	   *schemas;		/* Oids of the path, in a string body */
} UseScope;

/*
 * PL/pgSQL converts text to a time in any assignment, without a plan that would show it.
 * So a body that has both counts as doing that.
 */
typedef struct BodyTraits
{
	bool		has_time;
	bool		has_text;
} BodyTraits;

static bool walk(Node *node, void *arg);
static void use_function(UseScope *scope, Oid function, bool needs_right);

static void
digest(UseScope *scope, const void *bytes, size_t len)
{
	scope->uses->digest = hash_bytes_extended(bytes, (int) len, scope->uses->digest);
}

/* The reason takes the name of a function. */
static void
note_obstacle(UseScope *scope, MlcReasonCode why, const char *name)
{
	if (scope->uses->obstacle == NULL)
		scope->uses->obstacle = mlc_reason(why, name);
}

/* A plan may hold what an immutable function returned earlier, or to another role. */
static void
note_mutable(UseScope *scope)
{
	scope->uses->misdeclared |= scope->immutable != NULL;
	if (scope->immutable)
		note_obstacle(scope, MLC_WHY_IMMUTABLE_READS,
					  scope->immutable);
}

static void
note_scope(UseScope *scope, const char *name)
{
	note_mutable(scope);
	scope->uses->scope = lappend(scope->uses->scope, pstrdup(name));
}

static void
note_set(UseScope *scope)
{
	note_mutable(scope);
	scope->uses->sees |= MLC_SEES_SETTING;
	scope->uses->has_effect = true;
}

static void
note_seen(UseScope *scope, int sees)
{
	if (sees & (MLC_SEES_ROLE | MLC_SEES_LOGIN | MLC_SEES_ANY_TABLE))
		note_mutable(scope);
	scope->uses->is_dynamic |= (sees & MLC_SEES_ANY_TABLE) != 0;
	if (OidIsValid(scope->definer))
		sees &= ~MLC_SEES_ANY_TABLE;

	/* There the role is meant to be the same for all callers. */
	scope->uses->sees |= OidIsValid(scope->definer) || scope->in_loader ? sees & ~MLC_SEES_ROLE : sees;
}

static bool
reads_setting(Oid function)
{
	return function == F_CURRENT_SETTING_TEXT || function == F_CURRENT_SETTING_TEXT_BOOL;
}

/* Pinned settings are the same for all who share a copy. */
static void
note_setting(UseScope *scope, char *name)
{
	note_scope(scope, name);
	if (strchr(name, '.'))
		scope->uses->settings = lappend(scope->uses->settings, name);
	else if (!mlc_disguise_pins(name))
		note_seen(scope, MLC_SEES_SETTING);
}

MlcReasonCode
mlc_uses_obstacle(MlcOpaque kind)
{
	switch (kind)
	{
		case MLC_OPAQUE_HARMLESS:
		case MLC_OPAQUE_UNTRUSTED:
		case MLC_OPAQUE_INPUT:
			return MLC_WHY_NONE;
		case MLC_OPAQUE_CLOCK:
			return MLC_WHY_CLOCK_FUNCTION;
		case MLC_OPAQUE_SEQUENCE:
			return MLC_WHY_USES_SEQUENCE;
		case MLC_OPAQUE_SETS_SETTING:
		case MLC_OPAQUE_ACTS:
			return MLC_WHY_CALLS_EFFECT;
		case MLC_OPAQUE_VOLATILE:
			return MLC_WHY_VOLATILE;
		case MLC_OPAQUE_GETS_SETTING:
		case MLC_OPAQUE_SERVER:
			return MLC_WHY_READS_SERVER;
		case MLC_OPAQUE_UNLISTED:
			return MLC_WHY_UNLISTED_FUNCTION;
		case MLC_OPAQUE_UNKNOWN:
			break;
	}
	return MLC_WHY_C_FUNCTION;
}

/* Notes what a function depends on that is built in or written in C. */
static void
note_opaque(UseScope *scope, HeapTuple tuple)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(tuple);
	const char *name = NameStr(form->proname);
	MlcOpaque	kind = mlc_opaque_judge(tuple);

	switch (kind)
	{
		case MLC_OPAQUE_HARMLESS:
		case MLC_OPAQUE_UNTRUSTED:
			break;
		case MLC_OPAQUE_INPUT:
			/* In a tree, use_node() knows the type that it makes. */
			if (scope->body)
				scope->body->has_text = true;
			break;
		case MLC_OPAQUE_CLOCK:
			scope->uses->clock = psprintf("%s()", name);
			break;
		case MLC_OPAQUE_GETS_SETTING:
			note_scope(scope, "");
			break;
		case MLC_OPAQUE_SETS_SETTING:
			note_set(scope);
			break;
		default:
			scope->uses->acts |= kind == MLC_OPAQUE_ACTS;
			scope->uses->has_effect |= kind == MLC_OPAQUE_ACTS || kind == MLC_OPAQUE_SEQUENCE;
			scope->uses->is_volatile |= kind == MLC_OPAQUE_VOLATILE || mlc_glob_match_any(MLC_OPAQUE_OF_SERVER, name);
			note_obstacle(scope, mlc_uses_obstacle(kind), name);
	}
}

static MlcUse *
add_use(UseScope *scope, Oid class, Oid object, Oid owner)
{
	MlcUse	   *use = palloc0(sizeof(MlcUse));

	use->class = class;
	use->object = object;
	use->owner = owner;
	use->role = scope->definer;
	use->in_text = scope->in_text;
	scope->uses->all = lappend(scope->uses->all, use);
	digest(scope, &object, sizeof(object));
	digest(scope, &owner, sizeof(owner));
	return use;
}

/* True the first time for an object, a role and a search path. */
static bool
enter(UseScope *scope, Oid class, Oid object)
{
	uint32		key[4] = {scope->immutable ? ~class : class, object, scope->definer,
	hash_bytes((const unsigned char *) scope->path, (int) strlen(scope->path))};
	bool		found;

	(void) hash_search(scope->entered, key, HASH_ENTER, &found);
	return !found;
}

/* A text column of a catalog, which becomes part of the digest; or NULL. */
static char *
read_text(UseScope *scope, int cache, HeapTuple tuple, AttrNumber column)
{
	char	   *content = mlc_catalog_cached_text(cache, tuple, column);

	if (content)
		digest(scope, content, strlen(content));
	return content;
}

/* Walks a column that holds a tree.  False if it is NULL. */
static bool
walk_stored(UseScope *scope, int cache, HeapTuple tuple, AttrNumber column)
{
	char	   *content = read_text(scope, cache, tuple, column);

	if (content)
		(void) walk(stringToNode(content), scope);
	return content != NULL;
}

/* An entry in an array of "name=value", or NULL. */
static DefElem *
listed_option(int cache, HeapTuple tuple, AttrNumber column, const char *name)
{
	bool		isnull;
	Datum		options = SysCacheGetAttr(cache, tuple, column, &isnull);

	foreach_ptr(DefElem, option, isnull ? NIL : untransformRelOptions(options))
	{
		if (strcmp(option->defname, name) == 0)
			return option;
	}
	return NULL;
}

/* ---- types and relations ---- */

/* Notes what a value of this type takes from the catalogs.  True if it holds a date or time. */
static bool
note_type(UseScope *scope, Oid type)
{
	MlcTypeParts parts = mlc_type_parts(type);

	if (parts.naming != NIL)
		note_obstacle(scope, MLC_WHY_NAMING_TYPE,
					  format_type_be(linitial_oid(parts.naming)));
	if (parts.temporary)
		note_obstacle(scope, MLC_WHY_TEMPORARY_TYPE, format_type_be(type));
	scope->uses->naming = list_concat_unique_oid(scope->uses->naming, parts.naming);
	scope->uses->row_types = list_concat_unique_oid(scope->uses->row_types, parts.relations);
	return parts.time;
}

/* Turning a value into JSON calls the casts of its type and of all its parts. */
static void
use_type(UseScope *scope, Oid type)
{
	HeapTuple	tuple;
	Form_pg_type form;
	FormData_pg_attribute column;

	check_stack_depth();
	if (type < FirstNormalObjectId || !enter(scope, TypeRelationId, type) ||
		(tuple = SearchSysCacheCopy1(TYPEOID, ObjectIdGetDatum(type))) == NULL)
		return;
	form = (Form_pg_type) GETSTRUCT(tuple);
	use_type(scope, form->typelem);
	use_type(scope, form->typbasetype);
	for (int attnum = 1; mlc_catalog_column(form->typrelid, attnum, &column); attnum++)
	{
		digest(scope, &column.attname, sizeof(column.attname));
		use_type(scope, column.atttypid);
	}
	tuple = SearchSysCacheCopy2(CASTSOURCETARGET, ObjectIdGetDatum(type), ObjectIdGetDatum(JSONOID));
	if (tuple)
		use_function(scope, ((Form_pg_cast) GETSTRUCT(tuple))->castfunc, false);
}

static void
use_domain(UseScope *scope, Oid type)
{
	Oid			owner = GetSysCacheOid1(TYPEOID, Anum_pg_type_typowner, ObjectIdGetDatum(type));

	if (OidIsValid(owner))
		add_use(scope, TypeRelationId, type, owner)->is_code = !OidIsValid(scope->definer);
}

/* Walks the query of a view.  reader is whose rights count in it. */
static void
enter_view(UseScope scope, Oid view, Oid reader)
{
	HeapTuple	rule = SearchSysCacheCopy2(RULERELNAME, ObjectIdGetDatum(view),
										   CStringGetDatum(ViewSelectRuleName));

	scope.reader = reader;
	scope.in_loader = false;
	if (rule && enter(&scope, RelationRelationId, view))
		(void) walk_stored(&scope, RULERELNAME, rule, Anum_pg_rewrite_ev_action);
}

static bool
policy_applies(Relation catalog, HeapTuple policy, Oid role)
{
	char		command = ((Form_pg_policy) GETSTRUCT(policy))->polcmd;
	bool		isnull;
	ArrayType  *roles = DatumGetArrayTypeP(heap_getattr(policy, Anum_pg_policy_polroles,
														RelationGetDescr(catalog), &isnull));
	Datum	   *elements;
	int			count;

	if (command != '*' && command != ACL_SELECT_CHR)
		return false;
	deconstruct_array(roles, OIDOID, sizeof(Oid), true, TYPALIGN_INT, &elements, NULL, &count);
	for (int i = 0; i < count; i++)
	{
		Oid			named = DatumGetObjectId(elements[i]);

		if (named == ACL_ID_PUBLIC || has_privs_of_role(role, named))
			return true;
	}
	return false;
}

/* The conditions of the policies that apply when this role reads the table, as texts. */
static List *
read_policies(Oid relid, Oid role)
{
	SysScanDesc scan = mlc_catalog_begin(PolicyRelationId, PolicyPolrelidPolnameIndexId, NULL, Anum_pg_policy_polrelid, relid);
	List	   *conditions = NIL;

	for (HeapTuple policy; (policy = systable_getnext(scan)) != NULL;)
	{
		char	   *condition = mlc_catalog_text(scan, policy, Anum_pg_policy_polqual);

		if (condition && policy_applies(scan->heap_rel, policy, role))
			conditions = lappend(conditions, condition);
	}
	mlc_catalog_end(scan);
	return conditions;
}

static void
enter_policies(UseScope scope, Oid relid)
{
	Oid			role = OidIsValid(scope.reader) ? scope.reader : scope.user;
	uint32		key[4] = {PolicyRelationId, relid, role, scope.definer};
	bool		found;

	(void) hash_search(scope.entered, key, HASH_ENTER, &found);
	if (found || check_enable_rls(relid, role, true) != RLS_ENABLED)
		return;
	scope.bound = true;
	digest(&scope, &role, sizeof(role));
	foreach_ptr(char, condition, read_policies(relid, role))
	{
		digest(&scope, condition, strlen(condition));
		(void) walk(stringToNode(condition), &scope);
	}
}

static void
use_relation(UseScope *scope, Oid relid, Bitmapset *columns)
{
	HeapTuple	tuple = SearchSysCacheCopy1(RELOID, ObjectIdGetDatum(relid));
	UseScope	inside = *scope;
	Form_pg_class form;
	DefElem    *invoker;
	bool		is_invoker = false;
	MlcUse	   *use;

	if (tuple == NULL)
		return;
	form = (Form_pg_class) GETSTRUCT(tuple);
	use = add_use(scope, RelationRelationId, relid, form->relowner);
	use->role = scope->reader;
	use->schema = scope->bound ? InvalidOid : form->relnamespace;
	use->needs_right = true;
	use->columns = columns;
	note_mutable(scope);
	if (form->relrowsecurity && scope->policies && !MLC_FAULT_SKIP("uses-policies"))
		enter_policies(*scope, relid);
	if (form->relpersistence == RELPERSISTENCE_TEMP)
		note_seen(scope, MLC_SEES_TEMPORARY);

	/* The role decides which user mapping is taken. */
	if (form->relkind == RELKIND_FOREIGN_TABLE && !OidIsValid(scope->reader))
		scope->uses->sees |= MLC_SEES_ROLE;
	if (form->relkind != RELKIND_VIEW)
		return;
	use->is_code = !OidIsValid(scope->definer);
	invoker = listed_option(RELOID, tuple, Anum_pg_class_reloptions, "security_invoker");
	if (invoker)
		(void) parse_bool(defGetString(invoker), &is_invoker);
	inside.bound = true;
	enter_view(inside, relid, is_invoker ? scope->definer : form->relowner);
}

/* ---- functions ---- */

static Oid
schema_named(const UseScope *scope, const char *name)
{
	if (strcmp(name, "$user") == 0)
		name = GetUserNameFromId(OidIsValid(scope->definer) ? scope->definer : scope->user, false);
	else if (strcmp(name, "pg_temp") == 0)
		return LookupNamespaceNoError(name);
	return get_namespace_oid(name, true);
}

static List *
schemas_of_path(const UseScope *scope)
{
	List	   *names;
	List	   *schemas = NIL;

	(void) SplitIdentifierString(psprintf("%spg_catalog, %s", strstr(scope->path, "pg_temp") ? "" : "pg_temp, ", scope->path),
								 ',', &names);
	foreach_ptr(char, name, names)
		schemas = lappend_oid(schemas, schema_named(scope, name));
	return schemas;
}

/* The schemas in which a name in a body is looked for, in order.  "schema" is its qualifier, or NULL. */
static List *
schemas_for(const UseScope *scope, const char *schema)
{
	return schema ? list_make1_oid(schema_named(scope, schema)) : scope->schemas;
}

/* False if there is none of this name. */
static bool
use_mentioned_relation(UseScope *scope, const MlcMention *mention)
{
	ListCell   *lc;

	foreach(lc, schemas_for(scope, mention->schema))
	{
		Oid			relid = get_relname_relid(mention->name, lfirst_oid(lc));

		if (!OidIsValid(relid))
			continue;
		use_relation(scope, relid, bms_make_singleton(WHOLE_ROW));
		use_type(scope, get_rel_type_id(relid));

		/* Other sessions mean the table that a temporary one stands before. */
		if (!isTempNamespace(lfirst_oid(lc)))
			return true;
	}
	return false;
}

static bool
holds_text(Oid type)
{
	Form_pg_type form = mlc_catalog_cached_form(TYPEOID, type);

	if (form && (form->typtype == TYPTYPE_DOMAIN || IsTrueArrayType(form)))
		return holds_text(form->typtype == TYPTYPE_DOMAIN ? form->typbasetype : form->typelem);
	return form && (form->typcategory == TYPCATEGORY_STRING || type == JSONOID || type == JSONBOID || IsPolymorphicType(type));
}

/* The words of a body do not tell from which type it casts. */
static void
use_casts_to(UseScope *scope, Oid type)
{
	SysScanDesc scan = mlc_catalog_begin(CastRelationId, InvalidOid, NULL, 0, InvalidOid);
	List	   *functions = NIL;
	HeapTuple	tuple;
	ListCell   *lc;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_cast cast = (Form_pg_cast) GETSTRUCT(tuple);

		if (cast->casttarget == type && cast->castfunc >= FirstNormalObjectId)
			functions = lappend_oid(functions, cast->castfunc);
	}
	mlc_catalog_end(scan);
	foreach(lc, functions)
		use_function(scope, lfirst_oid(lc), false);
}

/* The name may be that of a type, or of a table before %ROWTYPE or before a column and %TYPE. */
static void
use_mentioned_type(UseScope *scope, char *schema, const char *name)
{
	ListCell   *lc;

	foreach(lc, schemas_for(scope, schema))
	{
		Oid			type = GetSysCacheOid2(TYPENAMENSP, Anum_pg_type_oid, CStringGetDatum(name),
										   ObjectIdGetDatum(lfirst_oid(lc)));

		if (!OidIsValid(type))
			continue;
		scope->body->has_time |= note_type(scope, type);
		if (enter(scope, ConstraintRelationId, type))
			(void) walk((Node *) mlc_type_checks(type), scope);
		if (type >= FirstNormalObjectId && enter(scope, CastRelationId, type))
			use_casts_to(scope, type);

		/* "name" is a type, but mostly a column. */
		scope->body->has_text |= type != NAMEOID && holds_text(type);
		if (isTempNamespace(lfirst_oid(lc)))
			note_seen(scope, MLC_SEES_TEMPORARY);
		return;
	}
}

/* Follows the names that may be types.  "next" is the mention after this one, or NULL. */
static void
use_mentioned_types(UseScope *scope, const MlcMention *mention, const MlcMention *next)
{
	if (mention->kind == MLC_MENTION_OPERATOR)
		scope->body->has_text |= mlc_glob_match_any("->> #>> ||", mention->name);
	else if (mention->kind == MLC_MENTION_FIELD && mention->schema && next && strcmp(next->name, "%") == 0)
		use_mentioned_type(scope, mention->outer, mention->schema);
	if (mention->kind != MLC_MENTION_OPERATOR && mention->kind != MLC_MENTION_RELATION)
		use_mentioned_type(scope, mention->schema, mention->name);
	scope->body->has_text |= mlc_glob_match_any("character current_setting", mention->name);
}

List *
mlc_uses_add_relations(List *relids, const MlcUses *uses)
{
	foreach_ptr(MlcUse, use, uses->all)
	{
		if (use->class == RelationRelationId)
			relids = list_append_unique_oid(relids, use->object);
	}
	return relids;
}

/* Does a body name a text column of a table that is used? */
static bool
mentions_text(const UseScope *scope, List *mentions)
{
	size_t		count = list_length(mentions);
	char	  **names = palloc(sizeof(char *) * count);
	List	   *relids = list_copy(scope->uses->row_types);
	FormData_pg_attribute column;
	const char *name = NameStr(column.attname);
	ListCell   *lc;

	foreach(lc, mentions)
		names[foreach_current_index(lc)] = ((MlcMention *) lfirst(lc))->name;
	qsort(names, count, sizeof(char *), pg_qsort_strcmp);
	foreach(lc, mlc_uses_add_relations(relids, scope->uses))
	{
		for (int attnum = 1; mlc_catalog_column(lfirst_oid(lc), attnum, &column); attnum++)
			if (!column.attisdropped && bsearch(&name, names, count, sizeof(char *), pg_qsort_strcmp) && holds_text(column.atttypid))
				return true;
	}
	return false;
}

/*
 * Any overload may be meant, so a right is asked only where there is one.  False
 * if there is none.
 */
static bool
use_mentioned_function(UseScope *scope, const MlcMention *mention)
{
	List	   *schemas = schemas_for(scope, mention->schema);
	CatCList   *named = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(mention->name));
	List	   *functions = NIL;
	ListCell   *lc;

	for (int i = 0; i < named->n_members; i++)
	{
		Form_pg_proc form = (Form_pg_proc) GETSTRUCT(&named->members[i]->tuple);

		if (list_member_oid(schemas, form->pronamespace))
			functions = lappend_oid(functions, form->oid);
	}
	ReleaseSysCacheList(named);
	foreach(lc, functions)
	{
		if (reads_setting(lfirst_oid(lc)) && mention->argument)
			note_setting(scope, mention->argument);
		else
			use_function(scope, lfirst_oid(lc), list_length(functions) == 1);
	}
	return functions != NIL;
}

/* "t.name" calls name(t), unless t has such a column. */
static void
use_mentioned_field(UseScope *scope, const MlcMention *mention)
{
	CatCList   *named = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(mention->name));

	for (int i = 0; i < named->n_members; i++)
	{
		Form_pg_proc form = (Form_pg_proc) GETSTRUCT(&named->members[i]->tuple);
		Oid			type = form->pronargs > 0 ? form->proargtypes.values[0] : InvalidOid;
		Oid			table = get_typ_typrelid(type);

		if (form->oid >= FirstNormalObjectId && form->pronargs - form->pronargdefaults <= 1 &&
			list_member_oid(scope->schemas, form->pronamespace) &&
			(OidIsValid(table) ? get_attnum(table, mention->name) == InvalidAttrNumber :
			 type == RECORDOID || IsPolymorphicType(type)))
			use_function(scope, form->oid, OidIsValid(table));
	}
	ReleaseSysCacheList(named);
}

/* The types of the operands are not known, so all of this name are taken. */
static void
use_mentioned_operator(UseScope *scope, const MlcMention *mention)
{
	List	   *schemas = schemas_for(scope, mention->schema);
	CatCList   *named = SearchSysCacheList1(OPERNAMENSP, CStringGetDatum(mention->name));

	for (int i = 0; i < named->n_members; i++)
	{
		Form_pg_operator form = (Form_pg_operator) GETSTRUCT(&named->members[i]->tuple);

		if (form->oid >= FirstNormalObjectId && list_member_oid(schemas, form->oprnamespace) &&
			enter(scope, OperatorRelationId, form->oid))
			use_function(scope, form->oprcode, false);
	}
	ReleaseSysCacheList(named);
}

/* Follows a keyword that stands for a value, as current_user does. */
static void
use_mentioned_word(UseScope *scope, const char *word)
{
	if (strcmp(word, "user") == 0)
		note_seen(scope, MLC_SEES_ROLE);
	else if (strstr(word, "_user") || strstr(word, "_role"))
		note_seen(scope, mlc_opaque_sees(word));
	if (mlc_glob_match_any("system_user current_schema current_catalog", word))
		note_obstacle(scope, MLC_WHY_READS_SERVER, word);
	else if (mlc_glob_match_any("current_date current_time current_timestamp localtime localtimestamp", word))
	{
		scope->uses->clock = word;
		scope->uses->zone |= !scope->has_zone && strcmp(word, "current_timestamp") != 0;
	}
}

/* "traits" has what is known beforehand, from a function's signature. */
static void
enter_text(UseScope *scope, const char *body, bool is_sql, BodyTraits *traits)
{
	List	   *mentions = mlc_mention_all(body, false);
	bool		dynamic = !is_sql;
	List	   *strings = NIL;
	bool		has_gap = false;
	bool		filled = false;

	foreach_ptr(MlcMention, mention, mentions)
	{
		dynamic |= strcmp(mention->name, "execute") == 0;
		if (mention->schema == NULL && (strcmp(mention->name, "fetch") == 0 || strcmp(mention->name, "move") == 0))
			scope->uses->fetches = true;
		scope->uses->has_effect |= mention->is_command && mlc_glob_match_any(COMMANDS_WITH_EFFECT, mention->name);
	}
	scope->uses->is_dynamic |= dynamic;
	if (dynamic)
		note_seen(scope, MLC_SEES_UNKNOWN);
	scope->bound = false;
	scope->in_text = true;
	scope->body = traits;
	scope->schemas = schemas_of_path(scope);
	foreach_ptr(MlcClockString, string, mlc_mention_clock_strings(body))
	{
		if (mlc_type_input_is_clock(string->content))
			scope->uses->clock = MLC_CLOCK_LITERAL;
		else
			scope->uses->parses_time = true;
	}
	if (dynamic)
		mentions = mlc_mention_all(body, true);
	for (int i = 0; i < list_length(mentions); i++)
	{
		MlcMention *mention = list_nth(mentions, i);

		use_mentioned_types(scope, mention, i + 1 < list_length(mentions) ? list_nth(mentions, i + 1) : NULL);
		if (mention->kind == MLC_MENTION_QUOTED)
			continue;

		/* A value follows FROM too, as in IS DISTINCT FROM current_user. */
		if (mention->kind == MLC_MENTION_RELATION)
		{
			if (!use_mentioned_relation(scope, mention))
				use_mentioned_word(scope, mention->name);
		}
		else if (mention->kind == MLC_MENTION_FIELD)
			use_mentioned_field(scope, mention);
		else if (mention->kind == MLC_MENTION_STRING)
			strings = lappend(strings, mention);
		else if (mention->kind == MLC_MENTION_GAP)
			has_gap = true;
		else if (mention->kind == MLC_MENTION_FUNCTION)
		{
			if (!use_mentioned_function(scope, mention))
				use_mentioned_word(scope, mention->name);
		}
		else if (mention->kind == MLC_MENTION_OPERATOR)
			use_mentioned_operator(scope, mention);
		else if (strcmp(mention->name, "show") == 0)
			note_seen(scope, MLC_SEES_SETTING);
		else
			use_mentioned_word(scope, mention->name);
	}

	traits->has_text = traits->has_text || (traits->has_time && mentions_text(scope, mentions));

	/* As in format('... FROM %I', 'name'). */
	foreach_ptr(MlcMention, string, has_gap ? strings : NIL)
	{
		MlcMention	spelled = {.name = string->argument};

		filled |= use_mentioned_relation(scope, string);
		filled |= use_mentioned_relation(scope, &spelled);
	}
	if (has_gap && !filled)
		note_seen(scope, MLC_SEES_ANY_TABLE);
	scope->body = NULL;
}

static void
enter_aggregate(UseScope *scope, Oid function)
{
	HeapTuple	tuple = SearchSysCacheCopy1(AGGFNOID, ObjectIdGetDatum(function));
	ListCell   *lc;

	if (tuple)
		(void) read_text(scope, AGGFNOID, tuple, Anum_pg_aggregate_agginitval);
	foreach(lc, mlc_catalog_aggregate(function))
		use_function(scope, lfirst_oid(lc), false);
}

/* Our own reads, and those functions of contrib that take a query. */
static bool
runs_query(Form_pg_proc form)
{
	if (mlc_glob_match_any("get mget exists get_row fetch", NameStr(form->proname)))
		return form->pronamespace == get_namespace_oid("mlcache", true);
	return mlc_glob_match_any("crosstab* dblink* connectby", NameStr(form->proname));
}

static void
enter_body(UseScope *scope, HeapTuple tuple, const char *body)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(tuple);
	bool		is_sql = form->prolang == SQLlanguageId || strcmp(get_language_name(form->prolang, false), "plpgsql") == 0;
	BodyTraits	traits = {0};
	Oid		   *types;
	char	  **names;
	char	   *modes;

	scope->uses->has_body = true;
	if (!is_sql)
		note_obstacle(scope, MLC_WHY_LANGUAGE, NameStr(form->proname));
	if (form->provolatile == PROVOLATILE_IMMUTABLE)
		scope->immutable = NameStr(form->proname);
	if (walk_stored(scope, PROCOID, tuple, Anum_pg_proc_prosqlbody))
		return;

	/* Each document calls mlcache.parameter(), whose body names nothing. */
	scope->uses->has_string_body |= form->pronamespace != get_rel_namespace(mlc_rule_relid());
	for (int i = get_func_arg_info(tuple, &types, &names, &modes) - 1; i >= 0; i--)
	{
		bool		has_time = note_type(scope, types[i]);

		traits.has_time |= has_time && modes && modes[i] != PROARGMODE_IN;
		traits.has_text |= holds_text(types[i]) && (modes == NULL || modes[i] != PROARGMODE_TABLE);
	}
	traits.has_time |= note_type(scope, form->prorettype);
	enter_text(scope, body, is_sql, &traits);

	/* A function in SQL has plans for all that it does. */
	scope->uses->parses_time |= traits.has_time && traits.has_text && form->prolang != SQLlanguageId;
}

static void
enter_function(UseScope scope, HeapTuple tuple)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(tuple);
	DefElem    *path = listed_option(PROCOID, tuple, Anum_pg_proc_proconfig, "search_path");
	char	   *body = read_text(&scope, PROCOID, tuple, Anum_pg_proc_prosrc);
	bool		isnull;
	Datum		settings = SysCacheGetAttr(PROCOID, tuple, Anum_pg_proc_proconfig, &isnull);

	if (!isnull)
		digest(&scope, VARDATA_ANY(PG_DETOAST_DATUM(settings)), VARSIZE_ANY_EXHDR(PG_DETOAST_DATUM(settings)));
	digest(&scope, &form->prosecdef, sizeof(form->prosecdef));
	digest(&scope, &form->proisstrict, sizeof(form->proisstrict));
	(void) walk_stored(&scope, PROCOID, tuple, Anum_pg_proc_proargdefaults);
	scope.definer = scope.reader = form->prosecdef ? form->proowner : scope.definer;
	scope.path = path ? defGetString(path) : scope.path;
	scope.has_zone |= listed_option(PROCOID, tuple, Anum_pg_proc_proconfig, "TimeZone") != NULL;
	scope.bound = true;
	scope.in_loader = scope.any_params = false;
	if (form->prokind == PROKIND_AGGREGATE)
		enter_aggregate(&scope, form->oid);
	else if (form->prolang == ClanguageId || form->prolang == INTERNALlanguageId)
	{
		note_seen(&scope, runs_query(form) ? RUNS_QUERY : form->provolatile == PROVOLATILE_IMMUTABLE ? 0 : MLC_SEES_UNKNOWN);
		note_opaque(&scope, tuple);
	}
	else
		enter_body(&scope, tuple, body);
}

/* Of built-in functions.  Those that need no time zone are immutable, or take nothing. */
static bool
needs_zone(Form_pg_proc form)
{
	bool		needs = form->pronargs > 0 && form->prorettype == TIMESTAMPTZOID;

	needs |= mlc_glob_match_any("jsonb_path_*_tz", NameStr(form->proname));

	for (int i = 0; i < form->pronargs; i++)
		needs |= form->proargtypes.values[i] == TIMESTAMPTZOID;
	return needs && form->provolatile == PROVOLATILE_STABLE;
}

bool
mlc_uses_needs_today(Form_pg_proc form)
{
	return form->provolatile == PROVOLATILE_STABLE && form->prorettype == TIMETZOID && form->pronargs > 0 &&
		mlc_type_parts(form->proargtypes.values[form->pronargs - 1]).time && !needs_zone(form);
}

/* Notes the locale settings that a built-in function reads, and that no disguise pins. */
static void
note_locale(MlcUses *uses, Form_pg_proc form)
{
	static char *const readers[][2] = {
		{"default_text_search_config", "get_current_ts_config *to_tsvector *to_tsquery ts_headline ts_match_t?"},
		{"lc_numeric", "to_char to_number"},
		{"lc_time", "to_char to_date to_timestamp"},
	};

	if (form->provolatile == PROVOLATILE_IMMUTABLE)
		return;
	for (size_t i = 0; i < lengthof(readers); i++)
		if (mlc_glob_match_any(readers[i][1], NameStr(form->proname)))
			uses->locale = list_append_unique_ptr(uses->locale, readers[i][0]);
}

static void
use_function(UseScope *scope, Oid function, bool needs_right)
{
	HeapTuple	tuple = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	Form_pg_proc form;
	MlcUse	   *use;

	check_stack_depth();
	if (tuple == NULL)
		return;
	form = (Form_pg_proc) GETSTRUCT(tuple);
	if (function < FirstNormalObjectId)
	{
		note_seen(scope, mlc_opaque_sees(NameStr(form->proname)));
		note_opaque(scope, tuple);
		note_locale(scope->uses, form);
		if (!scope->in_text && mlc_uses_needs_today(form))
			scope->uses->clock = "the zone of a time without a date";
	}
	else if (scope->body && form->prolang != ClanguageId && form->prolang != INTERNALlanguageId && form->prokind == PROKIND_FUNCTION)
		scope->body->has_text |= holds_text(form->prorettype);
	if (isTempNamespace(form->pronamespace))
		note_obstacle(scope, MLC_WHY_TEMPORARY_FUNCTION, NameStr(form->proname));

	/* Everybody may call a built-in function that has no privileges listed. */
	if (function < FirstNormalObjectId && heap_attisnull(tuple, Anum_pg_proc_proacl, NULL))
		return;
	use = add_use(scope, ProcedureRelationId, function, form->proowner);
	use->needs_right = needs_right;
	use->schema = scope->in_text && !scope->bound ? form->pronamespace : InvalidOid;
	use->is_code = !OidIsValid(scope->definer) && !form->prosecdef;
	if (function >= FirstNormalObjectId && enter(scope, ProcedureRelationId, function))
		enter_function(*scope, tuple);
}

/* ---- trees ---- */

/* Does this argument spare a function the time zone?  'epoch' does, and an interval without days or months. */
static bool
spares_zone(Node *node)
{
	Const	   *value = (Const *) node;

	if (!IsA(node, Const) || value->constisnull)
		return false;
	if (value->consttype == INTERVALOID)
		return DatumGetIntervalP(value->constvalue)->month == 0 && DatumGetIntervalP(value->constvalue)->day == 0;
	return value->consttype == TEXTOID && pg_strcasecmp(TextDatumGetCString(value->constvalue), "epoch") == 0;
}

static bool
prints_instant(Node *node)
{
	return IsA(node, CoerceViaIO) && exprType((Node *) ((CoerceViaIO *) node)->arg) == TIMESTAMPTZOID;
}

static bool
computes_in_zone(Oid function, void *call)
{
	HeapTuple	tuple;
	List	   *arguments = IsA(call, FuncExpr) ? ((FuncExpr *) call)->args : IsA(call, OpExpr) ? ((OpExpr *) call)->args : NIL;

	if (function == F_DATE_TRUNC_TEXT_TIMESTAMPTZ_TEXT || function == F_MAKE_TIMESTAMPTZ_INT4_INT4_INT4_INT4_INT4_FLOAT8_TEXT)
		return false;

	/*
	 * A function of a time's text computes with it, unless it only joins
	 * texts.
	 */
	if (arguments != NIL && prints_instant(linitial(arguments)))
		return function != F_TEXTCAT && !OidIsValid(get_func_variadictype(function));
	if (arguments != NIL && (spares_zone(linitial(arguments)) || spares_zone(llast(arguments))))
		return false;
	tuple = function < FirstNormalObjectId ? SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function)) : NULL;
	return tuple && needs_zone((Form_pg_proc) GETSTRUCT(tuple));
}

static bool
use_called(Oid function, void *scope)
{
	use_function(scope, function, true);
	return false;
}

static bool
takes_query(Oid function)
{
	return function == F_QUERY_TO_XML || function == F_QUERY_TO_XML_AND_XMLSCHEMA;
}

/* Notes a call of current_setting() or set_config() with a constant name.  False if it is none. */
static bool
use_named_setting(UseScope *scope, Node *node)
{
	FuncExpr   *call = (FuncExpr *) node;
	Const	   *name;

	if (!IsA(node, FuncExpr) || !(reads_setting(call->funcid) || call->funcid == F_SET_CONFIG) ||
		!IsA(linitial(call->args), Const))
		return false;
	name = linitial(call->args);
	if (name->constisnull)
		return true;
	if (call->funcid == F_SET_CONFIG)
		note_set(scope);
	else
		note_setting(scope, TextDatumGetCString(name->constvalue));
	return true;
}

static void
use_value(UseScope *scope, SQLValueFunctionOp op)
{
	if (op == SVFOP_SESSION_USER)
		note_seen(scope, MLC_SEES_LOGIN);
	else if (op == SVFOP_CURRENT_ROLE || op == SVFOP_CURRENT_USER || op == SVFOP_USER)
		note_seen(scope, MLC_SEES_ROLE);
	else if (op == SVFOP_CURRENT_SCHEMA || op == SVFOP_CURRENT_CATALOG)
		note_obstacle(scope, MLC_WHY_READS_SERVER, op == SVFOP_CURRENT_SCHEMA ? "current_schema" : "current_catalog");
	else
	{
		scope->uses->clock = op == SVFOP_CURRENT_DATE ? "current_date" : "the current time";
		scope->uses->zone |= !scope->has_zone && op != SVFOP_CURRENT_TIMESTAMP && op != SVFOP_CURRENT_TIMESTAMP_N;
	}
}

static void
note_known_text(UseScope *scope, Oid type, Datum value, bool isnull)
{
	if (isnull)
		return;

	/* The planner turns a constant into a cstring. */
	if (type != TEXTOID && type != VARCHAROID && type != BPCHAROID && type != CSTRINGOID)
		scope->uses->parses_time = true;
	else if (mlc_type_input_has_clock(type == CSTRINGOID ? DatumGetCString(value) : TextDatumGetCString(value)))
		scope->uses->clock = MLC_CLOCK_LITERAL;
}

/* A date or time is made of this text when the query runs.  Only what passes a text on is looked into. */
static void
note_time_input(UseScope *scope, Node *text)
{
	int			id = IsA(text, Param) && ((Param *) text)->paramkind == PARAM_EXTERN ? ((Param *) text)->paramid : 0;

	check_stack_depth();
	if (IsA(text, Const))
		note_known_text(scope, exprType(text), ((Const *) text)->constvalue, ((Const *) text)->constisnull);
	else if (IsA(text, RelabelType))
		note_time_input(scope, (Node *) ((RelabelType *) text)->arg);
	else if (IsA(text, NullIfExpr))
		note_time_input(scope, linitial(((NullIfExpr *) text)->args));
	else if (IsA(text, CoalesceExpr))
	{
		foreach_ptr(Node, argument, ((CoalesceExpr *) text)->args)
			note_time_input(scope, argument);
	}
	else if (id == 0 || !scope->any_params)
		scope->uses->parses_time = true;
}

static bool
makes_from_text(Node *node)
{
	HeapTuple	tuple = IsA(node, FuncExpr) ? SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(((FuncExpr *) node)->funcid)) : NULL;

	return tuple ? mlc_opaque_judge(tuple) == MLC_OPAQUE_INPUT : IsA(node, TableFunc) || MLC_IS_JSON_QUERY(node);
}

/* The columns that a node in FROM declares. */
static void
note_columns(UseScope *scope, Node *maker, List *types)
{
	ListCell   *lc;

	foreach(lc, types)
		if (note_type(scope, lfirst_oid(lc)) && makes_from_text(maker))
		scope->uses->parses_time = true;
}

/* The checks of domains that this node may run. */
static List *
checks_of(Node *node)
{
	List	   *types = IsA(node, RangeTblFunction) ? ((RangeTblFunction *) node)->funccoltypes :
	IsA(node, TableFunc) ? ((TableFunc *) node)->coltypes : NIL;
	List	   *checks = NIL;
	ListCell   *lc;

	if (IsA(node, CoerceToDomain) || IsA(node, CoerceViaIO) || IsA(node, Const) || IsA(node, FuncExpr) ||
		(IsA(node, Param) && ((Param *) node)->paramkind == PARAM_EXTERN) || MLC_IS_JSON_QUERY(node))
		return mlc_type_checks(exprType(node));
	foreach(lc, types)
		checks = list_concat(checks, mlc_type_checks(lfirst_oid(lc)));
	return checks;
}

/* Notes what a node sees without its operands.  True if that accounts for its calls. */
static bool
use_node(UseScope *scope, Node *node)
{
	Node	   *converted = IsA(node, CoerceViaIO) ? (Node *) ((CoerceViaIO *) node)->arg : NULL;

	if (IsA(node, Const) || (converted && IsA(converted, Const)))
		scope->uses->has_instant |= exprType(node) == TIMESTAMPTZOID;
	else if (converted && !scope->has_zone)
		scope->uses->zone |= exprType(node) == TIMESTAMPTZOID || prints_instant(converted);
	if (IsA(node, SQLValueFunction))
		use_value(scope, ((SQLValueFunction *) node)->op);
	else if (IsA(node, TableSampleClause))
		note_obstacle(scope, MLC_WHY_TABLESAMPLE, NULL);
	else if (IsA(node, RangeTblFunction))
		note_columns(scope, ((RangeTblFunction *) node)->funcexpr, ((RangeTblFunction *) node)->funccoltypes);
	else if (IsA(node, TableFunc))
		note_columns(scope, node, ((TableFunc *) node)->coltypes);
	else if (IsA(node, CoerceViaIO))
	{
		if (note_type(scope, exprType(node)))
			note_time_input(scope, (Node *) ((CoerceViaIO *) node)->arg);
	}
	else if (IsA(node, Var) || IsA(node, Const) || IsA(node, Param) || IsA(node, RelabelType) || IsA(node, RowExpr) ||
			 IsA(node, ArrayCoerceExpr) || IsA(node, CoerceToDomain) || MLC_IS_JSON_QUERY(node) ||
			 (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid != F_PG_TYPEOF))
		scope->uses->parses_time |= note_type(scope, exprType(node)) && makes_from_text(node);
	return use_named_setting(scope, node);
}

static bool
walk(Node *node, void *arg)
{
	UseScope   *scope = arg;

	CHECK_FOR_INTERRUPTS();
	if (node == NULL)
		return false;
	switch (nodeTag(node))
	{
		case T_Query:
			scope->uses->has_effect |= ((Query *) node)->commandType != CMD_SELECT;
			foreach_ptr(RangeTblEntry, rte, ((Query *) node)->rtable)
			{
				/* Up to PostgreSQL 15 a view's query lists the view itself. */
				if (rte->rtekind == RTE_RELATION && rte->inFromCl)
					use_relation(scope, rte->relid, MLC_SELECTED_COLUMNS((Query *) node, rte));
			}
			return query_tree_walker((Query *) node, walk, scope, 0);
		case T_CoerceToDomain:
			use_domain(scope, exprType(node));
			break;
		case T_Var:
		case T_Const:
		case T_FuncExpr:
		case T_CoerceViaIO:
		case T_RowExpr:
			use_type(scope, exprType(node));

			/* Parsing has run its checks. */
			if (IsA(node, Const) && get_typtype(exprType(node)) == TYPTYPE_DOMAIN)
				use_domain(scope, exprType(node));
			break;
		default:
			break;
	}

	foreach_ptr(Node, check, checks_of(node))
		(void) walk(check, scope);

	/* A query that is given as a constant may look at the session. */
	foreach_ptr(Const, query, IsA(node, FuncExpr) && takes_query(((FuncExpr *) node)->funcid) ?
				((FuncExpr *) node)->args : NIL)
	{
		UseScope	inside = *scope;
		BodyTraits	traits = {0};

		if (IsA(query, Const) && query->consttype == TEXTOID && !query->constisnull)
			enter_text(&inside, text_to_cstring(DatumGetTextPP(query->constvalue)), true, &traits);
	}

	/* Nobody needs a right on the input and output functions of a type. */
	if (!use_node(scope, node) && !IsA(node, CoerceViaIO))
	{
		(void) check_functions_in_node(node, use_called, scope);
		scope->uses->zone |= !scope->has_zone && check_functions_in_node(node, computes_in_zone, node);
	}
	return expression_tree_walker(node, walk, scope);
}

static UseScope
begin(const char *path, Oid user)
{
	UseScope	scope = {.uses = palloc0(sizeof(MlcUses)),.path = path,.user = user};

	scope.entered = mlc_hash_create(CurrentMemoryContext, "mlcache uses", 16, 4 * sizeof(uint32), 4 * sizeof(uint32));
	return scope;
}

MlcUses *
mlc_uses_of_query(Node *query, const char *path)
{
	UseScope	scope = begin(path, GetUserId());

	scope.policies = scope.any_params = true;
	(void) walk(query, &scope);
	hash_destroy(scope.entered);
	return scope.uses;
}

MlcUses *
mlc_uses_of_function(Oid function, const char *path)
{
	UseScope	scope = begin(path, GetUserId());

	scope.policies = true;
	use_function(&scope, function, true);
	hash_destroy(scope.entered);
	return scope.uses;
}

void
mlc_uses_add_node(MlcUses *uses, Node *node)
{
	UseScope	scope = {.uses = uses};

	(void) use_node(&scope, node);
}

MlcUses *
mlc_uses_of_rule(const MlcRule *rule)
{
	UseScope	scope = begin(mlc_disguise_path(rule->relid), mlc_catalog_owner(rule->relid));

	scope.in_loader = true;
	if (rule->document)
		enter_view(scope, rule->relid, InvalidOid);
	else if (rule->loader)
		(void) walk((Node *) mlc_bound_peek(rule), &scope);
	hash_destroy(scope.entered);
	return scope.uses;
}

/* ---- rights ---- */

List *
mlc_uses_authors(const MlcRule *rule)
{
	List	   *authors = NIL;

	foreach_ptr(MlcUse, use, mlc_uses_of_rule(rule)->all)
		authors = list_append_unique_oid(authors, use->owner);
	foreach_ptr(MlcRule, source, rule->document ? mlc_rule_sources(rule->id) : NIL)
		authors = list_append_unique_oid(authors, mlc_catalog_owner(source->relid));
	return authors;
}

void
mlc_uses_require_authors(const MlcRule *rule, List *authors)
{
	foreach_ptr(MlcUse, use, mlc_uses_of_rule(rule)->all)
	{
		if (!list_member_oid(authors, use->owner) && !has_privs_of_role(use->owner, mlc_catalog_owner(rule->relid)))
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("a name in its query now refers to an object that belongs to role \"%s\"",
							GetUserNameFromId(use->owner, false))));
	}
}

MlcUse *
mlc_use_of_table(Oid relid)
{
	MlcUse	   *use = palloc0(sizeof(MlcUse));

	use->class = RelationRelationId;
	use->object = relid;
	use->schema = get_rel_namespace(relid);
	use->needs_right = true;
	use->columns = bms_make_singleton(WHOLE_ROW);
	return use;
}

/* The same test as the executor's.  A relation that is gone passes. */
static bool
may_select(const MlcUse *use, Oid role)
{
	bool		gone = false;

	if (pg_class_aclcheck_ext(use->object, role, ACL_SELECT, &gone) == ACLCHECK_OK || gone)
		return true;
	if (bms_is_empty(use->columns) || bms_is_member(WHOLE_ROW, use->columns))
		return pg_attribute_aclcheck_all(use->object, role, ACL_SELECT,
										 bms_is_empty(use->columns) ? ACLMASK_ANY : ACLMASK_ALL) == ACLCHECK_OK;
	for (int bit = -1; (bit = bms_next_member(use->columns, bit)) >= 0;)
		if (pg_attribute_aclcheck_ext(use->object, (AttrNumber) (bit - WHOLE_ROW), role, ACL_SELECT, &gone) != ACLCHECK_OK)
			return gone;
	return true;
}

static char *
grant(const char *what, const char *object, Oid role)
{
	return psprintf("GRANT %s %s TO %s;", what, object, quote_identifier(GetUserNameFromId(role, false)));
}

char *
mlc_use_missing_grant(const MlcUse *use, Oid caller)
{
	Oid			role = OidIsValid(use->role) ? use->role : caller;
	char	   *schema = get_namespace_name(use->schema);

	if (!use->needs_right)
		return NULL;
	if (schema && mlc_schema_aclcheck(use->schema, role, ACL_USAGE) != ACLCHECK_OK)
		return grant("USAGE ON SCHEMA", quote_identifier(schema), role);
	if (use->class == RelationRelationId && !may_select(use, role))
		return grant("SELECT ON", quote_qualified_identifier(get_namespace_name(get_rel_namespace(use->object)),
															 get_rel_name(use->object)), role);
	if (use->class == ProcedureRelationId && SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(use->object)) &&
		mlc_function_aclcheck(use->object, role, ACL_EXECUTE) != ACLCHECK_OK)
		return grant("EXECUTE ON FUNCTION", format_procedure_qualified(use->object), role);
	return NULL;
}

bool
mlc_use_has_row_security(const MlcUse *use, Oid caller)
{
	return use->class == RelationRelationId &&
		check_enable_rls(use->object, OidIsValid(use->role) ? use->role : caller, true) == RLS_ENABLED;
}

bool
mlc_uses_tell_reads(Oid function, List **relids)
{
	MlcUses    *uses = mlc_uses_of_function(function, namespace_search_path);

	*relids = mlc_uses_add_relations(*relids, uses);

	/* An IMMUTABLE body may wrap a STABLE function in C, such as unaccent(). */
	if (!uses->is_dynamic && func_volatile(function) == PROVOLATILE_IMMUTABLE)
		uses->sees &= ~MLC_SEES_UNKNOWN;
	return uses->sees == 0 && uses->settings == NIL && uses->scope == NIL && !uses->fetches && uses->obstacle == NULL;
}
