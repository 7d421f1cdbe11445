/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/object_closure.c
 *	  Finds the tags by which DDL can change what an object means to a query.
 *
 * An object has a tag for its name in its own schema, and one in each schema of the search path
 * where a new object could hide it.  queries/watch/objects.c invalidates these tags on DDL.  The
 * closure of an object adds the tags of all that its definition leads to.
 *
 * No run shows the table of a %TYPE, or the objects of a polymorphic body that was inlined.  For
 * a read set, every word of such a body counts as each schema, function, type and relation of
 * that name.
 *
 * Locks: on catalogs, and on the tables of a body that is analyzed.
 *
 * Must not: miss a tag without marking the closure as incomplete.  Finding too much is safe
 * here, unlike in rule/uses.c, which must not demand a privilege in vain.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/reloptions.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/hash.h"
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
#include "funcapi.h"
#include "miscadmin.h"
#include "model/readtag.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/analysis/compiled_function.h"
#include "queries/recording/analysis/inlined_body.h"
#include "queries/recording/depend/object_closure.h"
#include "rule/mention.h"
#include "rule/types.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/varlena.h"

#define MAX_CLOSURE_TAGS 1000

/* ---- the objects of a tree ---- */

/* The callback of mlc_closure_objects() and its argument. */
typedef struct ClosureVisitor
{
	MlcObjectVisitor visit;
	void	   *arg;
} ClosureVisitor;

static void
visit_one(const ClosureVisitor *visitor, MlcObjectKind kind, Oid object)
{
	if (object >= FirstNormalObjectId)
		visitor->visit(kind, object, visitor->arg);
}

static void
visit_all(const ClosureVisitor *visitor, MlcObjectKind kind, List *objects)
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

/* Does the node look a name up in the search path when it runs? */
static inline bool
searches_path(const Node *node)
{
	if (!IsA(node, CoerceViaIO))
		return false;
	return exprType(node) == REGCONFIGOID || exprType(node) == REGDICTIONARYOID;
}

/* The nodes that are not listed have the types of their operands or functions. */
static bool
visit_node(Node *node, void *arg)
{
	ClosureVisitor *visitor = arg;

	if (node == NULL)
		return false;
	if (searches_path(node))
		visitor->visit(MLC_OBJECT_PATH, InvalidOid, visitor->arg);
	switch (nodeTag(node))
	{
		case T_Query:
			return query_tree_walker((Query *) node, visit_node, visitor,
									 QTW_EXAMINE_RTES_BEFORE | QTW_EXAMINE_SORTGROUP);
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
	ClosureVisitor visitor = {visit, arg};

	(void) visit_node(tree, &visitor);
}

/* ---- tags ---- */

/* The state of one call of mlc_closure(). */
typedef struct ClosureWalk
{
	MlcClosure	closure;		/* the result so far */
	bool		by_words;		/* see mlc_closure() */
	HTAB	   *visited;		/* see is_first_visit() */
	bool		knows_implicit; /* "implicit" has been read */
	List	   *implicit;		/* see read_implicit() */
} ClosureWalk;

/* How names are resolved where the walk stands.  follow_body() begins a new frame. */
typedef struct ClosureFrame
{
	ClosureWalk *walk;
	const char *path;			/* the text of search_path */
	Oid			role;			/* current_user */
	List	   *schemas;		/* Oids of those in the path that exist */
	bool		immutable;		/* a plan may hold what this code returned */
} ClosureFrame;

static void follow_object(MlcObjectKind kind, Oid object, void *arg);

static void
add_tag(const ClosureFrame *frame, uint64 tag, bool anywhere)
{
	MlcClosure *closure = &frame->walk->closure;
	MlcClosureTag added = {tag, anywhere};

	Assert(closure->count <= MAX_CLOSURE_TAGS);
	for (int i = 0; i < closure->count; i++)
	{
		if (closure->tags[i].tag == tag)
			return;
	}
	if (closure->count < MAX_CLOSURE_TAGS)
		closure->tags[closure->count++] = added;
	if (closure->count == MAX_CLOSURE_TAGS)
		closure->incomplete = true;
}

/*
 * Nearly every load would depend on pg_catalog and public.  So they get no tag here, and a
 * change of either invalidates everything.
 */
static void
add_schema(const ClosureFrame *frame, Oid schema)
{
	if (schema < FirstNormalObjectId)
		return;
	if (MLC_FAULT_SKIP("reach-schema"))
		return;
	add_tag(frame, mlc_readtag_schema(MyDatabaseId, schema), false);
}

/*
 * Adds the tags of an object, and of the new objects that could hide it.
 *
 * A function can lose to a better match anywhere in the path, and a type's name can be called
 * like a function.  A relation loses only to earlier schemas, and has its own tag.
 */
static void
add_object(const ClosureFrame *frame, Oid schema, const NameData *name, bool is_relation)
{
	ListCell   *lc;

	add_schema(frame, schema);
	if (!is_relation)
	{
		add_tag(frame, mlc_readtag_object(MyDatabaseId, schema, NameStr(*name)), false);
		if (isAnyTempNamespace(schema))
			frame->walk->closure.temporary = true;
	}
	if (!list_member_oid(frame->schemas, schema))
		return;
	if (MLC_FAULT_SKIP("reach-hidden"))
		return;
	add_tag(frame, mlc_readtag_object(MyDatabaseId, InvalidOid, NameStr(*name)), true);
	foreach(lc, frame->schemas)
	{
		if (is_relation && lfirst_oid(lc) == schema)
			break;
		add_tag(frame, mlc_readtag_object(MyDatabaseId, lfirst_oid(lc), NameStr(*name)), false);
	}
}

/* PostgreSQL skips a schema of the path until the schema exists and the role may use it. */
static void
add_schema_if_skipped(const ClosureFrame *frame, Oid schema, const char *name)
{
	if (OidIsValid(schema) && mlc_schema_aclcheck(schema, frame->role, ACL_USAGE) == ACLCHECK_OK)
		return;
	if (MLC_FAULT_SKIP("reach-skipped"))
		return;
	add_tag(frame, mlc_readtag_skipped(MyDatabaseId, name), false);
}

/* Resolves the frame's path into frame->schemas, and adds the tags of the path itself. */
static void
enter_path(ClosureFrame *frame)
{
	List	   *entries;

	frame->schemas = NIL;
	(void) SplitIdentifierString(pstrdup(frame->path), ',', &entries);
	foreach_ptr(char, entry, entries)
	{
		const char *name = entry;
		bool		is_catalog = strcmp(entry, "pg_catalog") == 0;
		Oid			schema;

		if (strcmp(entry, "$user") == 0)
			name = GetUserNameFromId(frame->role, true);

		/* Ahead of pg_catalog, public can hide built-in objects. */
		if (is_catalog && list_member_oid(frame->schemas, PG_PUBLIC_NAMESPACE))
			add_tag(frame, mlc_readtag_schema(MyDatabaseId, PG_PUBLIC_NAMESPACE), false);
		if (name == NULL)
			continue;
		if (strcmp(name, "pg_temp") == 0 || strcmp(name, "pg_catalog") == 0)
			continue;
		schema = get_namespace_oid(name, true);
		add_schema_if_skipped(frame, schema, name);
		if (OidIsValid(schema))
			frame->schemas = lappend_oid(frame->schemas, schema);
		add_schema(frame, schema);
	}
}

/* Returns NULL if the object has just been dropped.  Without its name, its tags are unknown. */
static HeapTuple
copy_catalog_row(const ClosureFrame *frame, int cache, Oid object)
{
	HeapTuple	row = SearchSysCacheCopy1(cache, ObjectIdGetDatum(object));

	if (row == NULL)
		frame->walk->closure.incomplete = true;
	return row;
}

/* ---- what objects lead to ---- */

/* Follows the objects in the text of a pg_node_tree, which may be NULL. */
static void
follow_stored_tree(ClosureFrame *frame, const char *tree)
{
	if (tree == NULL)
		return;
	if (MLC_FAULT_SKIP("reach-stored"))
		return;
	mlc_closure_objects(stringToNode(tree), follow_object, frame);
}

/* Follows the pg_node_tree "column" in all rows that a catalog has for a relation. */
static void
follow_rows(ClosureFrame *frame, Oid catalog, Oid index, AttrNumber relid_column, Oid relid,
			AttrNumber column)
{
	SysScanDesc scan = mlc_catalog_begin(catalog, index, NULL, relid_column, relid);
	List	   *trees = NIL;

	for (HeapTuple row = systable_getnext(scan); row != NULL; row = systable_getnext(scan))
		trees = lappend(trees, mlc_catalog_text(scan, row, column));
	mlc_catalog_end(scan);
	for (int i = 0; i < list_length(trees); i++)
		follow_stored_tree(frame, list_nth(trees, i));
}

/* Appends a list of three Oid columns for each row of the catalog that is not built in. */
static List *
append_implicit(List *all, Oid catalog, AttrNumber function, AttrNumber left, AttrNumber right)
{
	const AttrNumber columns[] = {function, left, right};
	ScanKeyData key;
	SysScanDesc scan;

	ScanKeyInit(&key, get_object_attnum_oid(catalog), BTGreaterEqualStrategyNumber, F_OIDGE,
				ObjectIdGetDatum(FirstNormalObjectId));
	scan = mlc_catalog_begin_keys(catalog, get_object_oid_index(catalog), NULL, 1, &key);
	for (HeapTuple row = systable_getnext(scan); row != NULL; row = systable_getnext(scan))
	{
		TupleDesc	desc = RelationGetDescr(scan->heap_rel);
		List	   *oids = NIL;
		bool		isnull;

		for (int i = 0; i < (int) lengthof(columns); i++)
			oids = lappend_oid(oids,
							   DatumGetObjectId(heap_getattr(row, columns[i], desc, &isnull)));
		all = lappend(all, oids);
	}
	mlc_catalog_end(scan);
	return all;
}

/*
 * Returns a list (function, left type, right type) for each cast, operator and support function
 * that is not built in.
 */
static List *
read_implicit(void)
{
	List	   *all = NIL;

	if (MLC_FAULT_SKIP("reach-implicit"))
		return NIL;
	all = append_implicit(all, CastRelationId, Anum_pg_cast_castfunc,
						  Anum_pg_cast_castsource, Anum_pg_cast_casttarget);
	all = append_implicit(all, OperatorRelationId, Anum_pg_operator_oprcode,
						  Anum_pg_operator_oprleft, Anum_pg_operator_oprright);
	return append_implicit(all, AccessMethodProcedureRelationId, Anum_pg_amproc_amproc,
						   Anum_pg_amproc_amproclefttype, Anum_pg_amproc_amprocrighttype);
}

/* Follows a function that is not called by name.  A change of one in C invalidates everything. */
static void
follow_unnamed(ClosureFrame *frame, Oid function)
{
	Oid			language;

	if (function < FirstNormalObjectId)
		return;
	language = GetSysCacheOid1(PROCOID, Anum_pg_proc_prolang, ObjectIdGetDatum(function));

	if (language != ClanguageId && language != INTERNALlanguageId)
		follow_object(MLC_OBJECT_FUNCTION, function, frame);
}

/*
 * Sorting, assigning and to_json() call functions that no tree or word shows.  Follows
 * those of a type, or with InvalidOid those that take only built-in types.
 */
static void
follow_implicit(ClosureFrame *frame, Oid type)
{
	ClosureWalk *walk = frame->walk;

	if (!walk->knows_implicit)
		walk->implicit = read_implicit();
	walk->knows_implicit = true;
	foreach_ptr(List, oids, walk->implicit)
	{
		Oid			left = lsecond_oid(oids);
		Oid			right = lthird_oid(oids);
		bool		applies;

		Assert(list_length(oids) == 3);
		if (OidIsValid(type))
			applies = left == type || right == type;
		else
			applies = Max(left, right) < FirstNormalObjectId;
		if (applies)
			follow_unnamed(frame, linitial_oid(oids));
	}
}

static void
follow_type(ClosureFrame *frame, Oid type)
{
	HeapTuple	row = copy_catalog_row(frame, TYPEOID, type);
	Form_pg_type form;
	ListCell   *lc;

	if (row == NULL)
		return;
	if (MLC_FAULT_SKIP("reach-type"))
		return;
	form = (Form_pg_type) GETSTRUCT(row);
	add_object(frame, form->typnamespace, &form->typname, false);
	foreach(lc, mlc_type_parts(type).types)
		follow_object(MLC_OBJECT_TYPE, lfirst_oid(lc), frame);
	if (form->typtype == TYPTYPE_DOMAIN)
		mlc_closure_objects((Node *) mlc_type_checks(type), follow_object, frame);
	if (form->typtype == TYPTYPE_RANGE)
		follow_implicit(frame, InvalidOid);
	follow_implicit(frame, type);
}

/* A rewritten query has its views and policies in it already. */
static void
follow_relation(ClosureFrame *frame, Oid relid, bool rewritten)
{
	HeapTuple	row = copy_catalog_row(frame, RELOID, relid);
	Form_pg_class form;

	if (row == NULL)
		return;
	form = (Form_pg_class) GETSTRUCT(row);
	add_object(frame, form->relnamespace, &form->relname, true);
	if (rewritten)
		return;
	if (form->relkind == RELKIND_VIEW)
		follow_rows(frame, RewriteRelationId, RewriteRelRulenameIndexId,
					Anum_pg_rewrite_ev_class, relid, Anum_pg_rewrite_ev_action);
	if (form->relrowsecurity)
		follow_rows(frame, PolicyRelationId, PolicyPolrelidPolnameIndexId,
					Anum_pg_policy_polrelid, relid, Anum_pg_policy_polqual);
}

static void
follow_checks(ClosureFrame *frame, Oid relid)
{
	HeapTuple	row = copy_catalog_row(frame, RELOID, relid);

	if (row && ((Form_pg_class) GETSTRUCT(row))->relchecks > 0)
		follow_rows(frame, ConstraintRelationId, ConstraintRelidTypidNameIndexId,
					Anum_pg_constraint_conrelid, relid, Anum_pg_constraint_conbin);
}

/*
 * The planner may replace an operator with its negator or commutator.  Following the operand
 * types finds the functions of all three.
 */
static void
follow_operator(ClosureFrame *frame, Oid opno)
{
	HeapTuple	row = copy_catalog_row(frame, OPEROID, opno);
	Form_pg_operator form;

	if (row == NULL)
		return;
	if (MLC_FAULT_SKIP("reach-operator"))
		return;
	form = (Form_pg_operator) GETSTRUCT(row);
	add_object(frame, form->oprnamespace, &form->oprname, false);
	follow_object(MLC_OBJECT_TYPE, form->oprresult, frame);
	if (Max(form->oprleft, form->oprright) < FirstNormalObjectId)
		follow_implicit(frame, InvalidOid);
	follow_object(MLC_OBJECT_TYPE, form->oprleft, frame);
	follow_object(MLC_OBJECT_TYPE, form->oprright, frame);
}

/* Follows every function, type and relation in "schemas" whose name is this word. */
static void
follow_word(ClosureFrame *frame, const char *word, List *schemas)
{
	CatCList   *functions = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(word));
	ListCell   *lc;

	for (int i = 0; i < functions->n_members; i++)
	{
		Form_pg_proc form = (Form_pg_proc) GETSTRUCT(&functions->members[i]->tuple);

		if (list_member_oid(schemas, form->pronamespace))
			follow_object(MLC_OBJECT_FUNCTION, form->oid, frame);
	}
	ReleaseSysCacheList(functions);
	foreach(lc, schemas)
	{
		Oid			type = GetSysCacheOid2(TYPENAMENSP, Anum_pg_type_oid, CStringGetDatum(word),
										   ObjectIdGetDatum(lfirst_oid(lc)));

		if (type < FirstNormalObjectId)
			continue;
		follow_object(MLC_OBJECT_TYPE, type, frame);
		follow_object(MLC_OBJECT_RELATION, get_typ_typrelid(type), frame);
	}
}

/* Follows a body by its words.  Any word may be a schema that qualifies any other. */
static void
follow_text(ClosureFrame *frame, const char *body)
{
	MlcClosure *closure = &frame->walk->closure;
	List	   *words = mlc_mention_words(body, &closure->incomplete);
	List	   *schemas = lappend_oid(list_copy(frame->schemas), PG_CATALOG_NAMESPACE);

	closure->by_words = true;
	foreach_ptr(char, word, words)
	{
		Oid			schema = get_namespace_oid(word, true);

		if (OidIsValid(schema))
			schemas = list_append_unique_oid(schemas, schema);
		add_schema(frame, schema);

		/* Dynamic SQL shows its objects when it runs, unless it was folded. */
		if (frame->immutable && strcmp(word, "execute") == 0)
			closure->incomplete = true;

		/* The body may switch to a path that we do not know. */
		if (strcmp(word, "search_path") == 0)
			closure->incomplete = true;
	}
	if (MLC_FAULT_SKIP("reach-words"))
		words = NIL;
	foreach_ptr(char, word, words)
		follow_word(frame, word, schemas);
	follow_implicit(frame, InvalidOid);
}

/* Follows a body under the role and path that its function sets, in a copy of the frame. */
static void
follow_body(ClosureFrame frame, HeapTuple function)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(function);
	char	   *tree = mlc_catalog_cached_text(PROCOID, function, Anum_pg_proc_prosqlbody);
	bool		isnull;
	Datum		proconfig = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_proconfig, &isnull);
	List	   *settings = NIL;

	Assert(frame.walk->by_words);
	if (form->provolatile == PROVOLATILE_IMMUTABLE)
		frame.immutable = true;
	if (form->prosecdef)
		frame.role = form->proowner;
	if (!isnull)
		settings = untransformRelOptions(proconfig);
	foreach_ptr(DefElem, setting, settings)
	{
		if (strcmp(setting->defname, "search_path") == 0)
			frame.path = defGetString(setting);
		else if (strcmp(setting->defname, "role") == 0 ||
				 strcmp(setting->defname, "session_authorization") == 0)
			frame.walk->closure.incomplete = true;
	}
	enter_path(&frame);
	if (tree)
		follow_stored_tree(&frame, tree);
	else
		follow_text(&frame, mlc_catalog_cached_text(PROCOID, function, Anum_pg_proc_prosrc));
}

/* Follows a body that the planner may inline.  Returns false if such a body cannot be analyzed. */
static bool
follow_inlined(ClosureFrame *frame, HeapTuple function)
{
	MlcInlined	body = mlc_inlined_body(function);

	frame->walk->closure.traits |= MLC_CLOSURE_BODY | body.literals;
	if (body.failed)
		frame->walk->closure.traits |= MLC_CLOSURE_DENIED;
	if (body.tree || body.failed)
		frame->walk->closure.traits |= MLC_CLOSURE_FROZEN;
	if (!MLC_FAULT_SKIP("reach-inlined"))
		mlc_closure_objects(body.tree, follow_object, frame);
	return !body.failed;
}

static void
follow_function(ClosureFrame *frame, Oid function)
{
	HeapTuple	row = copy_catalog_row(frame, PROCOID, function);
	Form_pg_proc form;
	Oid		   *types;
	char	  **names;
	char	   *modes;
	bool		is_analyzed;
	ListCell   *lc;

	if (row == NULL)
		return;
	form = (Form_pg_proc) GETSTRUCT(row);
	if (mlc_function_aclcheck(function, frame->role, ACL_EXECUTE) != ACLCHECK_OK)
		frame->walk->closure.traits |= MLC_CLOSURE_DENIED;

	/* Every recording of a client calls end_recording(). */
	if (form->prolang == ClanguageId && form->pronamespace == get_namespace_oid("mlcache", true))
		return;
	add_object(frame, form->pronamespace, &form->proname, false);
	follow_object(MLC_OBJECT_TYPE, form->prorettype, frame);
	for (int i = get_func_arg_info(row, &types, &names, &modes) - 1; i >= 0; i--)
		follow_object(MLC_OBJECT_TYPE, types[i], frame);
	follow_stored_tree(frame, mlc_catalog_cached_text(PROCOID, row, Anum_pg_proc_proargdefaults));
	if (form->prokind == PROKIND_AGGREGATE)
	{
		foreach(lc, mlc_catalog_aggregate(function))
			follow_unnamed(frame, lfirst_oid(lc));
	}
	if (form->prolang == ClanguageId || form->prolang == INTERNALlanguageId)
		return;
	is_analyzed = follow_inlined(frame, row);
	if (!frame->walk->by_words)
	{
		if (!is_analyzed)
			frame->walk->closure.incomplete = true;
	}
	else if (!is_analyzed || mlc_compiled_copies_types(function))
		follow_body(*frame, row);
}

/*
 * Marks an object as visited, and returns true if it was not yet.  An object is visited again in
 * a frame that differs, since the names in a body may mean other objects there.
 */
static bool
is_first_visit(const ClosureFrame *frame, MlcObjectKind kind, Oid object)
{
	ClosureWalk *walk = frame->walk;
	uint32		parts[] = {kind, object, frame->role, frame->immutable};
	uint64		key;
	bool		found;

	key = hash_bytes_extended((const unsigned char *) parts, sizeof(parts), 0);
	key = hash_bytes_extended((const unsigned char *) frame->path, (int) strlen(frame->path), key);
	if (walk->visited == NULL)
		walk->visited = mlc_hash_create(CurrentMemoryContext, "mlcache reach", 16, sizeof(uint64), sizeof(uint64));
	(void) hash_search(walk->visited, &key, HASH_ENTER, &found);
	return !found;
}

/* Adds an object and all that it leads to.  An MlcObjectVisitor, whose "arg" is the frame. */
static void
follow_object(MlcObjectKind kind, Oid object, void *arg)
{
	ClosureFrame *frame = arg;

	check_stack_depth();
	CHECK_FOR_INTERRUPTS();
	if (object < FirstNormalObjectId)
		return;
	if (frame->walk->closure.count == MAX_CLOSURE_TAGS)
	{
		Assert(frame->walk->closure.incomplete);
		return;
	}
	if (!is_first_visit(frame, kind, object))
		return;
	if (kind == MLC_OBJECT_TYPE || kind == MLC_OBJECT_OPERATOR)
		frame->walk->closure.traits |= MLC_CLOSURE_FROZEN;
	if (kind == MLC_OBJECT_RELATION)
		follow_relation(frame, object, false);
	else if (kind == MLC_OBJECT_FUNCTION)
		follow_function(frame, object);
	else if (kind == MLC_OBJECT_TYPE)
		follow_type(frame, object);
	else if (kind == MLC_OBJECT_OPERATOR)
		follow_operator(frame, object);
	else
	{
		Assert(kind == MLC_OBJECT_CHECKS);
		follow_checks(frame, object);
	}
}

MlcClosure
mlc_closure(MlcObjectKind kind, Oid object, bool by_words)
{
	ClosureWalk walk = {.by_words = by_words};
	ClosureFrame frame = {.walk = &walk,.path = namespace_search_path,.role = GetUserId()};

	walk.closure.tags = palloc(MAX_CLOSURE_TAGS * sizeof(MlcClosureTag));
	enter_path(&frame);
	if (kind == MLC_OBJECT_RELATION)
		follow_relation(&frame, object, true);
	else if (kind != MLC_OBJECT_PATH)
		follow_object(kind, object, &frame);
	return walk.closure;
}
