/*-------------------------------------------------------------------------
 *
 * ddl/obstacles.c
 *	  Finds the views and bound functions that would stop a statement.
 *
 * PostgreSQL refuses to drop or retype what a view or a function body uses, and CASCADE
 * drops these along.  Ours must do neither to a migration, so they step aside for it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/compat.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_class.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_type.h"
#include "commands/tablecmds.h"
#include "ddl/obstacles.h"
#include "miscadmin.h"
#include "rule/bound.h"
#include "rule/rule.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

typedef struct ObstacleWalk
{
	MlcObstacles found;
	ObjectAddresses *seen;
	List	   *schemas;		/* Oids, of the objects that a query can name */
	bool		locks;			/* it takes the statement's own locks */
} ObstacleWalk;

static MlcRule *
document_of(Oid relid)
{
	foreach_ptr(MlcRule, rule, mlc_rule_of_table(relid))
	{
		if (rule->document == rule->id)
			return rule;
	}
	return NULL;
}

/* A cast applies everywhere.  InvalidOid if no query can name the object, or it is gone. */
static Oid
schema_of(const ObjectAddress *object)
{
	Oid			class = object->classId;

	if (class == CastRelationId)
		return PG_CATALOG_NAMESPACE;
	if (class != RelationRelationId && class != TypeRelationId && class != ProcedureRelationId && class != OperatorRelationId)
		return InvalidOid;
	return GetSysCacheOid1(get_object_catcache_oid(class), get_object_attnum_namespace(class), ObjectIdGetDatum(object->objectId));
}

static void visit(ObstacleWalk *walk, Oid class, Oid object);

static void
visit_dependents(ObstacleWalk *walk, Oid class, Oid object, int subid)
{
	foreach_ptr(FormData_pg_depend, dependent, mlc_catalog_forms(mlc_catalog_begin_dependents(class, object, subid)))
		visit(walk, dependent->classid, dependent->objid);
}

static void
visit(ObstacleWalk *walk, Oid class, Oid object)
{
	ObjectAddress address;
	MlcHolder	holder;
	MlcRule    *document;
	Form_pg_rewrite rewrite;

	check_stack_depth();
	ObjectAddressSet(address, class, object);
	if (!OidIsValid(object) || object_address_present(&address, walk->seen))
		return;
	add_exact_object_address(&address, walk->seen);
	walk->schemas = list_append_unique_oid(walk->schemas, schema_of(&address));
	if (class == RewriteRelationId && (rewrite = mlc_catalog_form(class, NULL, object)) != NULL)
		visit(walk, RelationRelationId, rewrite->ev_class);
	else if (class == RelationRelationId && (document = document_of(object)) != NULL)
		walk->found.documents = lappend(walk->found.documents, document);
	else if (class == ProcedureRelationId && mlc_bound_identify(object, &holder))
		walk->found.holders = lappend_oid(walk->found.holders, object);
	else
		visit_dependents(walk, class, object, 0);
}

/* A new type may be that of a parameter, which pg_depend knows nothing of. */
static void
visit_column(ObstacleWalk *walk, Oid relid, const AlterTableCmd * command)
{
	ListCell   *lc;

	foreach(lc, find_all_inheritors(relid, walk->locks ? AccessExclusiveLock : NoLock, NULL))
	{
		AttrNumber	attnum = get_attnum(lfirst_oid(lc), command->name);

		if (command->subtype == AT_AlterColumnType)
			visit(walk, RelationRelationId, lfirst_oid(lc));
		if (attnum != InvalidAttrNumber)
			visit_dependents(walk, RelationRelationId, lfirst_oid(lc), attnum);
	}
}

static void
visit_altered(ObstacleWalk *walk, AlterTableStmt *stmt)
{
	foreach_ptr(AlterTableCmd, command, stmt->cmds)
	{
		Oid			relid;

		walk->found.adds_column |= command->subtype == AT_AddColumn;
		if (command->subtype != AT_AlterColumnType && command->subtype != AT_DropColumn &&
			command->subtype != AT_DropConstraint)
			continue;

		/* This is the statement's own lock, and its check of ownership. */
		relid = AlterTableLookupRelation(stmt, walk->locks ? AccessExclusiveLock : NoLock);
		if (!OidIsValid(relid))
			return;
		walk->found.tables = list_append_unique_oid(walk->found.tables, relid);
		if (command->subtype == AT_DropConstraint)
			visit(walk, ConstraintRelationId, get_relation_constraint_oid(relid, command->name, true));
		else
			visit_column(walk, relid, command);
	}
}

static bool
owns_schema_of(const ObjectAddress *object)
{
	Oid			schema = get_object_namespace(object);

	return has_privs_of_role(GetUserId(), GetSysCacheOid1(NAMESPACEOID, Anum_pg_namespace_nspowner, ObjectIdGetDatum(schema)));
}

static int
count_found(const ObstacleWalk *walk)
{
	return list_length(walk->found.documents) + list_length(walk->found.holders);
}

/* A role that may not drop the object must not get to lock the views of documents. */
static void
visit_dropped(ObstacleWalk *walk, DropStmt * stmt)
{
	ObjectType	type = stmt->removeType;
	bool		relations = type == OBJECT_TABLE || type == OBJECT_VIEW || type == OBJECT_MATVIEW ||
	type == OBJECT_FOREIGN_TABLE || type == OBJECT_SEQUENCE;
	bool		others = type == OBJECT_FUNCTION || type == OBJECT_ROUTINE || type == OBJECT_AGGREGATE ||
	type == OBJECT_TYPE || type == OBJECT_DOMAIN || type == OBJECT_COLLATION;

	foreach_ptr(Node, name, relations || others ? stmt->objects : NIL)
	{
		Relation	unused;
		ObjectAddress object;
		int			known = count_found(walk);

		if (relations)
			ObjectAddressSet(object, RelationRelationId,
							 RangeVarGetRelid(makeRangeVarFromNameList((List *) name), NoLock, true));
		else
			object = get_object_address(type, name, &unused, AccessShareLock, true);
		visit(walk, object.classId, object.objectId);
		if (count_found(walk) == known)
			continue;
		if (!relations && !owns_schema_of(&object))
			check_object_ownership(GetUserId(), type, object, name, NULL);
		else if (relations && !owns_schema_of(&object) && !mlc_is_table_owner(object.objectId, GetUserId()))
			aclcheck_error(ACLCHECK_NOT_OWNER, type, get_rel_name(object.objectId));

		/*
		 * This is the statement's own lock.  Loads, too, take it before that
		 * of the view.
		 */
		if (relations && walk->locks)
			LockRelationOid(object.objectId, AccessExclusiveLock);
		if (relations)
			walk->found.tables = lappend_oid(walk->found.tables, object.objectId);
	}

	/* A loader or filter keeps the functions and types that it needs. */
	if (!relations)
		walk->found.holders = NIL;
}

MlcObstacles
mlc_obstacles_find(const MlcStatement *statement, bool locks)
{
	ObstacleWalk walk = {.locks = locks};

	if (IsBinaryUpgrade || (statement->alter == NULL && !IsA(statement->node, DropStmt)))
		return walk.found;
	walk.seen = new_object_addresses();
	if (statement->alter)
		visit_altered(&walk, statement->alter);
	else if (mlc_rule_any())
		visit_dropped(&walk, (DropStmt *) statement->node);
	free_object_addresses(walk.seen);
	mlc_rule_sort(walk.found.documents);
	return walk.found;
}

List *
mlc_obstacles_documents_of(Oid relid)
{
	ObstacleWalk walk = {.seen = new_object_addresses()};

	visit(&walk, RelationRelationId, relid);
	free_object_addresses(walk.seen);
	return walk.found.documents;
}

List *
mlc_obstacles_add_dependents(ObjectAddresses * objects, Oid class, Oid object)
{
	ObstacleWalk walk = {.seen = objects};

	visit(&walk, class, object);
	walk.schemas = list_delete_oid(walk.schemas, InvalidOid);
	return list_delete_oid(walk.schemas, get_rel_namespace(mlc_rule_relid()));
}
