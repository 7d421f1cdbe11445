/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/object_tags.c
 *	  Adds the tags of the functions, types and schemas that a load uses.
 *
 * A plan no longer shows what was folded or inlined, and may be older than the recording
 * that runs it.  So the objects of its query are listed before planning, and kept among
 * its invalItems, which are copied with it.  PostgreSQL passes over these items, since
 * their cacheId is that of no cache.
 *
 * Locks: those of mlc_closure().  Must not: trust an incomplete closure, or a plan without a
 * list.  The load then depends on a tag that stands for all objects.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/fault.h"
#include "base/list.h"
#include "miscadmin.h"
#include "optimizer/cost.h"
#include "queries/recording/depend/object_cache.h"
#include "queries/recording/depend/object_tags.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/depend/privileges.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/scope.h"
#include "rule/inval.h"

/* An item has this plus its MlcObjectKind as cacheId, and its Oid as hashValue. */
#define FIRST_CACHE_ID 0x6d6c6300

/* How many of the latest items a new one is compared with.  A repetition only costs time. */
#define RECENT_ITEMS 32

static void
list_object(MlcObjectKind kind, Oid object, void *arg)
{
	List	  **items = arg;
	int			id = FIRST_CACHE_ID + (int) kind;
	PlanInvalItem *item;

	for (int i = Max(0, list_length(*items) - RECENT_ITEMS); i < list_length(*items); i++)
	{
		item = list_nth(*items, i);
		if (item->cacheId == id && item->hashValue == object)
			return;
	}
	item = makeNode(PlanInvalItem);
	item->cacheId = id;
	item->hashValue = object;
	*items = lappend(*items, item);
}

List *
mlc_object_tags_list(Query *query)
{
	List	   *items = NIL;

	list_object(MLC_OBJECT_PATH, InvalidOid, &items);
	mlc_closure_objects((Node *) query, list_object, &items);
	return items;
}

void
mlc_object_tags_anything(void)
{
	if (!MLC_FAULT_SKIP("carry-anything"))
		mlc_observations_add_definition(mlc_readtag_any_object(MyDatabaseId));
}

/*
 * Has the session a search_path of its own that the load's key does not hold?  Sessions with
 * other paths share such an entry for as long as its objects have no namesakes
 * (queries/recording/depend/scope_check.c), so a new namesake in any schema must invalidate the entry.
 */
static bool
key_lacks_path(void)
{
	/* A folded call's tags go to whichever load runs its plan. */
	if (mlc_recording_is_lenient(mlc_recording))
		return mlc_recording_was_used && mlc_scope_is_own("search_path");
	foreach_recording(recording)
	{
		if (recording->named == NULL || recording->has_path)
			continue;
		if (mlc_scope_find(recording->scope, "search_path") == NULL)
			return mlc_scope_is_own("search_path");
	}
	return false;
}

/* Adds the tags of an object's closure to the open recordings, and returns its traits. */
static int
add_closure(MlcObjectKind kind, Oid object)
{
	const MlcClosure *closure;
	bool		already_added;
	bool		words_are_stale;
	bool		lacks_path;

	Assert(mlc_recording != NULL);
	Assert(kind < MLC_OBJECT_KINDS);

	/* ddl/depend.c follows the objects of a document. */
	if (mlc_recording->kind == MLC_RECORDING_DOCUMENT && mlc_recording->outer == NULL)
		return 0;
	if (kind == MLC_OBJECT_FUNCTION)
		mlc_privileges_note_function(object);
	closure = mlc_object_cache_closure(kind, object, !mlc_recording_is_stamped(mlc_recording),
									   mlc_recording->serial, &already_added);
	if (already_added)
		return closure->traits;
	if (closure->temporary)
		mlc_recording_refuse(MLC_WHY_TEMPORARY_OBJECT);

	/* A word no longer leads to an object that was renamed during the load. */
	words_are_stale = closure->by_words && mlc_recording->meanings != mlc_inval_meanings;
	if (closure->incomplete || words_are_stale)
	{
		mlc_object_tags_anything();
		return closure->traits;
	}
	lacks_path = key_lacks_path();
	for (int i = 0; i < closure->count; i++)
	{
		if (lacks_path || !closure->tags[i].anywhere)
			mlc_observations_add_definition(closure->tags[i].tag);
	}
	return closure->traits;
}

void
mlc_object_tags_function(Oid function)
{
	if (function >= FirstNormalObjectId)
		(void) add_closure(MLC_OBJECT_FUNCTION, function);
}

void
mlc_object_tags_path(void)
{
	(void) add_closure(MLC_OBJECT_PATH, InvalidOid);
}

void
mlc_object_tags_type(Oid type)
{
	if (type >= FirstNormalObjectId)
		(void) add_closure(MLC_OBJECT_TYPE, type);
}

static void
add_unless_relation(MlcObjectKind kind, Oid object, void *traits)
{
	if (kind == MLC_OBJECT_RELATION)
		return;
	if (MLC_FAULT_SKIP("carry-keyed"))
		return;
	*(int *) traits |= add_closure(kind, object);
}

int
mlc_object_tags_keyed(Query *query)
{
	int			traits = 0;

	mlc_closure_objects((Node *) query, add_unless_relation, &traits);
	return traits;
}

/*
 * Adds the objects that mlc_object_tags_list() has left in a plan, and returns their traits.  A
 * list always has the item of the search path, so a plan without our items was never listed.
 */
static int
add_listed_objects(const PlannedStmt *stmt)
{
	int			traits = 0;
	bool		listed = false;

	foreach_ptr(PlanInvalItem, item, stmt->invalItems)
	{
		if (item->cacheId < FIRST_CACHE_ID || item->cacheId >= FIRST_CACHE_ID + MLC_OBJECT_KINDS)
			continue;
		listed = true;
		traits |= add_closure((MlcObjectKind) (item->cacheId - FIRST_CACHE_ID), item->hashValue);
	}
	if (!listed)
		mlc_object_tags_anything();
	return traits;
}

int
mlc_object_tags_plan(const PlannedStmt *stmt)
{
	int			traits = 0;

	if (stmt != mlc_recording->keyed_plan)
		traits = add_listed_objects(stmt);

	/* The planner may have left out a table whose CHECK calls a function. */
	if (stmt->appendRelations == NIL && constraint_exclusion != CONSTRAINT_EXCLUSION_ON)
		return traits;
	if (MLC_FAULT_SKIP("carry-checks"))
		return traits;
	foreach_ptr(RangeTblEntry, entry, stmt->rtable)
	{
		if (entry->rtekind == RTE_RELATION)
			traits |= add_closure(MLC_OBJECT_CHECKS, entry->relid);
	}
	return traits;
}
