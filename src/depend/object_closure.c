/*-------------------------------------------------------------------------
 *
 * depend/object_closure.c
 *	  The names under which DDL can change what an object means to a query.
 *
 * An object has its name in its own schema, and in each schema of the search path where
 * a new object could hide it.  commit/objects.c names the same when it changes.
 *
 * Unlike rule/uses.c, which must not demand a right in vain, this may find too much and
 * must never find too little.  No run shows the table of a %TYPE, or the names in a polymorphic
 * body that was inlined.  For a read set, every word of such a body counts as each schema,
 * function, type and relation of that name.
 *
 * Locks: on catalogs, and on the tables of a body that is analyzed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/reloptions.h"
#include "access/transam.h"
#include "analysis/compiled_function.h"
#include "analysis/inlined_body.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/namespace.h"
#include "catalog/pg_amproc.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_language.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "depend/object_closure.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "model/readtag.h"
#include "nodes/nodeFuncs.h"
#include "rule/mention.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/varlena.h"

#define MAX_NAMES 1000

/* ---- the objects of a tree ---- */

typedef struct ReachVisitor
{
	MlcObjectVisitor visit;
	void	   *arg;
} ReachVisitor;

static void
visit_one(const ReachVisitor *visitor, MlcObjectKind kind, Oid object)
{
	if (object >= FirstNormalObjectId)
		visitor->visit(kind, object, visitor->arg);
}

static void
visit_all(const ReachVisitor *visitor, MlcObjectKind kind, List *objects)
{
	ListCell   *lc;

	foreach(lc, objects)
		visit_one(visitor, kind, lfirst_oid(lc));
}

static bool
visit_function(Oid function, void *visitor)
{
	visit_one(visitor, MLC_OBJECT_FUNCTION, function);
	return false;
}

/* The nodes that are not listed have the types of their operands or functions. */
static bool
visit_node(Node *node, void *visitor)
{
	if (node == NULL)
		return false;

	/* This looks a name up when it runs. */
	if (IsA(node, CoerceViaIO) && (exprType(node) == REGCONFIGOID || exprType(node) == REGDICTIONARYOID))
		((ReachVisitor *) visitor)->visit(MLC_OBJECT_PATH, InvalidOid, ((ReachVisitor *) visitor)->arg);
	switch (nodeTag(node))
	{
		case T_Query:
			return query_tree_walker((Query *) node, visit_node, visitor, QTW_EXAMINE_RTES_BEFORE | QTW_EXAMINE_SORTGROUP);
		case T_RangeTblEntry:
			visit_one(visitor, MLC_OBJECT_RELATION, ((RangeTblEntry *) node)->relid);
			return false;
		case T_RangeTblFunction:
			visit_all(visitor, MLC_OBJECT_TYPE, ((RangeTblFunction *) node)->funccoltypes);
			break;
		case T_TableFunc:
			visit_all(visitor, MLC_OBJECT_TYPE, ((TableFunc *) node)->coltypes);
			break;
		case T_DistinctExpr:
		case T_NullIfExpr:
		case T_OpExpr:
			visit_one(visitor, MLC_OBJECT_OPERATOR, ((OpExpr *) node)->opno);
			break;
		case T_ScalarArrayOpExpr:
			visit_one(visitor, MLC_OBJECT_OPERATOR, ((ScalarArrayOpExpr *) node)->opno);
			break;
		case T_RowCompareExpr:
			visit_all(visitor, MLC_OBJECT_OPERATOR, ((RowCompareExpr *) node)->opnos);
			break;
		case T_SortGroupClause:
			visit_one(visitor, MLC_OBJECT_OPERATOR, ((SortGroupClause *) node)->eqop);
			visit_one(visitor, MLC_OBJECT_OPERATOR, ((SortGroupClause *) node)->sortop);
			break;
		case T_Aggref:
		case T_FuncExpr:
		case T_WindowFunc:
			(void) check_functions_in_node(node, visit_function, visitor);
			visit_one(visitor, MLC_OBJECT_TYPE, exprType(node));
			break;
		case T_ArrayCoerceExpr:
		case T_ArrayExpr:
		case T_CoerceToDomain:
		case T_CoerceViaIO:
		case T_Const:
		case T_ConvertRowtypeExpr:
		case T_Param:
		case T_RelabelType:
		case T_RowExpr:
		case T_Var:
			visit_one(visitor, MLC_OBJECT_TYPE, exprType(node));
			break;
		default:
			if (MLC_IS_JSON_QUERY(node))
				visit_one(visitor, MLC_OBJECT_TYPE, exprType(node));
	}
	return expression_tree_walker(node, visit_node, visitor);
}

void
mlc_closure_objects(Node *tree, MlcObjectVisitor visit, void *arg)
{
	ReachVisitor visitor = {visit, arg};

	(void) visit_node(tree, &visitor);
}

/* ---- names ---- */

typedef struct ReachWalk
{
	MlcClosure	found;
	bool		by_words;
	HTAB	   *entered;
	bool		knows_implicit;
	List	   *implicit;		/* see read_implicit() */
} ReachWalk;

/* Where the walk stands. */
typedef struct ReachScope
{
	ReachWalk  *walk;
	const char *path;
	Oid			role;
	List	   *schemas;		/* Oids of those in the path that exist */
	bool		immutable;		/* a plan may hold what this code returned */
} ReachScope;

static void follow(MlcObjectKind kind, Oid object, void *arg);

static void
add_name(const ReachScope *scope, uint64 name, bool anywhere)
{
	MlcClosure *found = &scope->walk->found;
	MlcClosureTag added = {name, anywhere};

	for (int i = 0; i < found->count; i++)
		if (found->names[i].name == name)
			return;
	if (found->count < MAX_NAMES)
		found->names[found->count++] = added;
	found->unsure |= found->count == MAX_NAMES;
}

/* Nearly every load would carry pg_catalog and public, so a change of these voids all. */
static void
add_schema(const ReachScope *scope, Oid schema)
{
	if (schema >= FirstNormalObjectId && !MLC_FAULT_SKIP("reach-schema"))
		add_name(scope, mlc_readtag_schema(MyDatabaseId, schema), false);
}

/*
 * A function can lose to a better match anywhere in the path, and a type's name can be
 * called like a function.  A relation loses only to earlier schemas, and has its own tag.
 */
static void
add_object(const ReachScope *scope, Oid schema, const NameData *name, bool is_relation)
{
	ListCell   *lc;

	add_schema(scope, schema);
	if (!is_relation)
	{
		add_name(scope, mlc_readtag_object(MyDatabaseId, schema, NameStr(*name)), false);
		scope->walk->found.temporary |= isAnyTempNamespace(schema);
	}
	if (!list_member_oid(scope->schemas, schema) || MLC_FAULT_SKIP("reach-hidden"))
		return;
	add_name(scope, mlc_readtag_object(MyDatabaseId, InvalidOid, NameStr(*name)), true);
	foreach(lc, scope->schemas)
	{
		if (is_relation && lfirst_oid(lc) == schema)
			break;
		add_name(scope, mlc_readtag_object(MyDatabaseId, lfirst_oid(lc), NameStr(*name)), false);
	}
}

static void
enter_path(ReachScope *scope)
{
	List	   *entries;

	scope->schemas = NIL;
	(void) SplitIdentifierString(pstrdup(scope->path), ',', &entries);
	foreach_ptr(char, entry, entries)
	{
		const char *name = strcmp(entry, "$user") == 0 ? GetUserNameFromId(scope->role, true) : entry;
		Oid			schema;

		if (strcmp(entry, "pg_catalog") == 0 && list_member_oid(scope->schemas, PG_PUBLIC_NAMESPACE))
			add_name(scope, mlc_readtag_schema(MyDatabaseId, PG_PUBLIC_NAMESPACE), false);
		if (name == NULL || strcmp(name, "pg_temp") == 0 || strcmp(name, "pg_catalog") == 0)
			continue;
		schema = get_namespace_oid(name, true);
		if ((!OidIsValid(schema) || mlc_schema_aclcheck(schema, scope->role, ACL_USAGE) != ACLCHECK_OK) &&
			!MLC_FAULT_SKIP("reach-skipped"))
			add_name(scope, mlc_readtag_skipped(MyDatabaseId, name), false);
		if (OidIsValid(schema))
			scope->schemas = lappend_oid(scope->schemas, schema);
		add_schema(scope, schema);
	}
}

/* A copy of an object's row.  NULL if it has just been dropped, and its name is lost. */
static HeapTuple
look_up(const ReachScope *scope, int cache, Oid object)
{
	HeapTuple	row = SearchSysCacheCopy1(cache, ObjectIdGetDatum(object));

	scope->walk->found.unsure |= row == NULL;
	return row;
}

/* ---- what objects lead to ---- */

static void
follow_stored(ReachScope *scope, const char *tree)
{
	if (tree && !MLC_FAULT_SKIP("reach-stored"))
		mlc_closure_objects(stringToNode(tree), follow, scope);
}

/* Follows a column of trees in all rows of the scan, and ends it. */
static void
follow_rows(ReachScope *scope, SysScanDesc scan, AttrNumber column)
{
	List	   *trees = NIL;

	for (HeapTuple row; (row = systable_getnext(scan)) != NULL;)
		trees = lappend(trees, mlc_catalog_text(scan, row, column));
	mlc_catalog_end(scan);
	for (int i = 0; i < list_length(trees); i++)
		follow_stored(scope, list_nth(trees, i));
}

/* For each cast, operator and support function that is not built in, a list of its function and its two types. */
static List *
read_implicit(void)
{
	static const struct
	{
		Oid			catalog;
		AttrNumber	columns[3];
	}			sources[] = {
		{CastRelationId, {Anum_pg_cast_castfunc, Anum_pg_cast_castsource, Anum_pg_cast_casttarget}},
		{OperatorRelationId, {Anum_pg_operator_oprcode, Anum_pg_operator_oprleft, Anum_pg_operator_oprright}},
		{AccessMethodProcedureRelationId, {Anum_pg_amproc_amproc, Anum_pg_amproc_amproclefttype, Anum_pg_amproc_amprocrighttype}}
	};
	List	   *all = NIL;

	for (int i = 0; i < (int) lengthof(sources); i++)
	{
		const AttrNumber *columns = sources[i].columns;
		Oid			catalog = sources[i].catalog;
		ScanKeyData key;
		SysScanDesc scan;

		ScanKeyInit(&key, get_object_attnum_oid(catalog), BTGreaterEqualStrategyNumber, F_OIDGE,
					ObjectIdGetDatum(FirstNormalObjectId));
		scan = mlc_catalog_begin_keys(catalog, get_object_oid_index(catalog), NULL, 1, &key);
		for (HeapTuple row; (row = systable_getnext(scan)) != NULL;)
		{
			List	   *oids = NIL;
			bool		isnull;

			for (int j = 0; j < (int) lengthof(sources[i].columns); j++)
				oids = lappend_oid(oids, DatumGetObjectId(heap_getattr(row, columns[j], RelationGetDescr(scan->heap_rel), &isnull)));
			all = lappend(all, oids);
		}
		mlc_catalog_end(scan);
	}
	return all;
}

/* For a function that is not called by its name.  A change of one in C voids all. */
static void
follow_unnamed(ReachScope *scope, Oid function)
{
	Oid			language = function < FirstNormalObjectId ? INTERNALlanguageId :
	GetSysCacheOid1(PROCOID, Anum_pg_proc_prolang, ObjectIdGetDatum(function));

	if (language != ClanguageId && language != INTERNALlanguageId)
		follow(MLC_OBJECT_FUNCTION, function, scope);
}

/*
 * Sorting, assigning and to_json() call functions that no tree or word shows.  Follows
 * those of a type, or with InvalidOid those that take only built-in types.
 */
static void
follow_implicit(ReachScope *scope, Oid type)
{
	ReachWalk  *walk = scope->walk;

	if (!walk->knows_implicit && !MLC_FAULT_SKIP("reach-implicit"))
		walk->implicit = read_implicit();
	walk->knows_implicit = true;
	foreach_ptr(List, oids, walk->implicit)
	{
		Oid			left = lsecond_oid(oids);
		Oid			right = lthird_oid(oids);

		if (OidIsValid(type) ? left == type || right == type : Max(left, right) < FirstNormalObjectId)
			follow_unnamed(scope, linitial_oid(oids));
	}
}

static void
follow_type(ReachScope *scope, Oid type)
{
	HeapTuple	row = look_up(scope, TYPEOID, type);
	Form_pg_type form;
	ListCell   *lc;

	if (row == NULL || MLC_FAULT_SKIP("reach-type"))
		return;
	form = (Form_pg_type) GETSTRUCT(row);
	add_object(scope, form->typnamespace, &form->typname, false);
	foreach(lc, mlc_type_parts(type).types)
		follow(MLC_OBJECT_TYPE, lfirst_oid(lc), scope);
	if (form->typtype == TYPTYPE_DOMAIN)
		mlc_closure_objects((Node *) mlc_type_checks(type), follow, scope);
	if (form->typtype == TYPTYPE_RANGE)
		follow_implicit(scope, InvalidOid);
	follow_implicit(scope, type);
}

/* A rewritten query has its views and policies in it already. */
static void
follow_relation(ReachScope *scope, Oid relid, bool rewritten)
{
	HeapTuple	row = look_up(scope, RELOID, relid);
	Form_pg_class form;

	if (row == NULL)
		return;
	form = (Form_pg_class) GETSTRUCT(row);
	add_object(scope, form->relnamespace, &form->relname, true);
	if (!rewritten && form->relkind == RELKIND_VIEW)
		follow_rows(scope, mlc_catalog_begin(RewriteRelationId, RewriteRelRulenameIndexId, NULL, Anum_pg_rewrite_ev_class, relid),
					Anum_pg_rewrite_ev_action);
	if (!rewritten && form->relrowsecurity)
		follow_rows(scope, mlc_catalog_begin(PolicyRelationId, PolicyPolrelidPolnameIndexId, NULL, Anum_pg_policy_polrelid, relid),
					Anum_pg_policy_polqual);
}

static void
follow_checks(ReachScope *scope, Oid relid)
{
	HeapTuple	row = look_up(scope, RELOID, relid);

	if (row && ((Form_pg_class) GETSTRUCT(row))->relchecks > 0)
		follow_rows(scope, mlc_catalog_begin(ConstraintRelationId, ConstraintRelidTypidNameIndexId, NULL,
											 Anum_pg_constraint_conrelid, relid), Anum_pg_constraint_conbin);
}

/* The planner may put the negator or commutator in its place. */
static void
follow_operator(ReachScope *scope, Oid opno)
{
	HeapTuple	row = look_up(scope, OPEROID, opno);
	Form_pg_operator form;

	if (row == NULL || MLC_FAULT_SKIP("reach-operator"))
		return;
	form = (Form_pg_operator) GETSTRUCT(row);
	add_object(scope, form->oprnamespace, &form->oprname, false);
	follow(MLC_OBJECT_TYPE, form->oprresult, scope);
	if (Max(form->oprleft, form->oprright) < FirstNormalObjectId)
		follow_implicit(scope, InvalidOid);
	follow(MLC_OBJECT_TYPE, form->oprleft, scope);
	follow(MLC_OBJECT_TYPE, form->oprright, scope);
}

static void
follow_word(ReachScope *scope, const char *word, List *schemas)
{
	CatCList   *functions = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(word));
	ListCell   *lc;

	for (int i = 0; i < functions->n_members; i++)
	{
		Form_pg_proc form = (Form_pg_proc) GETSTRUCT(&functions->members[i]->tuple);

		if (list_member_oid(schemas, form->pronamespace))
			follow(MLC_OBJECT_FUNCTION, form->oid, scope);
	}
	ReleaseSysCacheList(functions);
	foreach(lc, schemas)
	{
		Oid			type = GetSysCacheOid2(TYPENAMENSP, Anum_pg_type_oid, CStringGetDatum(word), ObjectIdGetDatum(lfirst_oid(lc)));

		if (type < FirstNormalObjectId)
			continue;
		follow(MLC_OBJECT_TYPE, type, scope);
		follow(MLC_OBJECT_RELATION, get_typ_typrelid(type), scope);
	}
}

static void
follow_text(ReachScope *scope, const char *body)
{
	MlcClosure *found = &scope->walk->found;
	List	   *words = mlc_mention_words(body, &found->unsure);
	List	   *schemas = lappend_oid(list_copy(scope->schemas), PG_CATALOG_NAMESPACE);

	found->by_words = true;
	foreach_ptr(char, word, words)
	{
		Oid			schema = get_namespace_oid(word, true);

		if (OidIsValid(schema))
			schemas = list_append_unique_oid(schemas, schema);
		add_schema(scope, schema);

		/* Dynamic SQL shows its objects when it runs, unless it was folded. */
		found->unsure |= (scope->immutable && strcmp(word, "execute") == 0) || strcmp(word, "search_path") == 0;
	}
	foreach_ptr(char, word, MLC_FAULT_SKIP("reach-words") ? NIL : words)
		follow_word(scope, word, schemas);
	follow_implicit(scope, InvalidOid);
}

/* A text column of a function's row, or NULL. */
static char *
text_of(HeapTuple function, AttrNumber column)
{
	bool		isnull;
	Datum		value = SysCacheGetAttr(PROCOID, function, column, &isnull);

	return isnull ? NULL : TextDatumGetCString(value);
}

static void
follow_body(ReachScope scope, HeapTuple function)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(function);
	char	   *tree = text_of(function, Anum_pg_proc_prosqlbody);
	bool		isnull;
	Datum		settings = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_proconfig, &isnull);

	scope.immutable |= form->provolatile == PROVOLATILE_IMMUTABLE;
	if (form->prosecdef)
		scope.role = form->proowner;
	foreach_ptr(DefElem, setting, isnull ? NIL : untransformRelOptions(settings))
	{
		if (strcmp(setting->defname, "search_path") == 0)
			scope.path = defGetString(setting);
		else if (strcmp(setting->defname, "role") == 0 || strcmp(setting->defname, "session_authorization") == 0)
			scope.walk->found.unsure = true;
	}
	enter_path(&scope);
	if (tree)
		follow_stored(&scope, tree);
	else
		follow_text(&scope, text_of(function, Anum_pg_proc_prosrc));
}

/* False if it may be inlined, and cannot be analyzed. */
static bool
follow_inlined(ReachScope *scope, HeapTuple function)
{
	MlcInlined	body = mlc_inlined_body(function);

	scope->walk->found.traits |= MLC_CLOSURE_BODY | body.literals | (body.failed ? MLC_CLOSURE_DENIED : 0);
	if (body.tree || body.failed)
		scope->walk->found.traits |= MLC_CLOSURE_FROZEN;
	if (!MLC_FAULT_SKIP("reach-inlined"))
		mlc_closure_objects(body.tree, follow, scope);
	return !body.failed;
}

static void
follow_function(ReachScope *scope, Oid function)
{
	HeapTuple	row = look_up(scope, PROCOID, function);
	Form_pg_proc form;
	Oid		   *types;
	char	  **names;
	char	   *modes;
	bool		is_analyzed;
	ListCell   *lc;

	if (row == NULL)
		return;
	form = (Form_pg_proc) GETSTRUCT(row);
	if (mlc_function_aclcheck(function, scope->role, ACL_EXECUTE) != ACLCHECK_OK)
		scope->walk->found.traits |= MLC_CLOSURE_DENIED;

	/* Every recording of a client calls end_recording(). */
	if (form->prolang == ClanguageId && form->pronamespace == get_namespace_oid("mlcache", true))
		return;
	add_object(scope, form->pronamespace, &form->proname, false);
	follow(MLC_OBJECT_TYPE, form->prorettype, scope);
	for (int i = get_func_arg_info(row, &types, &names, &modes) - 1; i >= 0; i--)
		follow(MLC_OBJECT_TYPE, types[i], scope);
	follow_stored(scope, text_of(row, Anum_pg_proc_proargdefaults));
	foreach(lc, form->prokind == PROKIND_AGGREGATE ? mlc_catalog_aggregate(function) : NIL)
		follow_unnamed(scope, lfirst_oid(lc));
	if (form->prolang == ClanguageId || form->prolang == INTERNALlanguageId)
		return;
	is_analyzed = follow_inlined(scope, row);
	if (!scope->walk->by_words)
		scope->walk->found.unsure |= !is_analyzed;
	else if (!is_analyzed || mlc_compiled_copies_types(function))
		follow_body(*scope, row);
}

/* True the first time for an object in such a scope. */
static bool
enter(const ReachScope *scope, MlcObjectKind kind, Oid object)
{
	HASHCTL		ctl = {.keysize = sizeof(uint64),.entrysize = sizeof(uint64),.hcxt = CurrentMemoryContext};
	uint32		parts[] = {kind, object, scope->role, scope->immutable};
	uint64		key = hash_bytes_extended((const unsigned char *) scope->path, (int) strlen(scope->path),
										  hash_bytes_extended((const unsigned char *) parts, sizeof(parts), 0));
	bool		found;

	if (scope->walk->entered == NULL)
		scope->walk->entered = hash_create("mlcache reach", 16, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	(void) hash_search(scope->walk->entered, &key, HASH_ENTER, &found);
	return !found;
}

static void
follow(MlcObjectKind kind, Oid object, void *arg)
{
	ReachScope *scope = arg;

	check_stack_depth();
	CHECK_FOR_INTERRUPTS();
	if (object < FirstNormalObjectId || scope->walk->found.count == MAX_NAMES || !enter(scope, kind, object))
		return;
	if (kind == MLC_OBJECT_TYPE || kind == MLC_OBJECT_OPERATOR)
		scope->walk->found.traits |= MLC_CLOSURE_FROZEN;
	if (kind == MLC_OBJECT_RELATION)
		follow_relation(scope, object, false);
	else if (kind == MLC_OBJECT_FUNCTION)
		follow_function(scope, object);
	else if (kind == MLC_OBJECT_TYPE)
		follow_type(scope, object);
	else if (kind == MLC_OBJECT_OPERATOR)
		follow_operator(scope, object);
	else
		follow_checks(scope, object);
}

MlcClosure
mlc_closure(MlcObjectKind kind, Oid object, bool by_words)
{
	ReachWalk	walk = {.by_words = by_words,.found.names = palloc(MAX_NAMES * sizeof(MlcClosureTag))};
	ReachScope	scope = {.walk = &walk,.path = namespace_search_path,.role = GetUserId()};

	enter_path(&scope);
	if (kind == MLC_OBJECT_RELATION)
		follow_relation(&scope, object, true);
	else if (kind != MLC_OBJECT_PATH)
		follow(kind, object, &scope);
	return walk.found;
}
