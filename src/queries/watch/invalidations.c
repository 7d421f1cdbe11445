/*-------------------------------------------------------------------------
 *
 * queries/watch/invalidations.c
 *	  Which read sets the DDL of a transaction voids.
 *
 * Whatever changes the catalogs sends invalidation messages, also where no
 * statement runs, as in a TRUNCATE by logical replication.  So a transaction reads
 * its own messages before it commits.  One for a relation names that relation's
 * tag, if commit/definition.c finds a change that a query can notice.  queries/watch/objects.c
 * follows the others.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "commit/definition.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/shared/watched.h"
#include "queries/watch/invalidations.h"
#include "queries/watch/objects.h"
#include "queries/watch/tags.h"
#include "storage/sinval.h"
#include "utils/inval.h"
#include "utils/memutils.h"

/* What the messages do not tell, in TopTransactionContext. */
typedef struct Touched
{
	List	   *in_column;		/* relations with an altered column */
	bool		trigger_dropped;
} Touched;

static Touched touched;

void
mlc_invalidations_object(ObjectAccessType access, Oid classid, Oid objectid, int subid)
{
	if (access != OAT_POST_CREATE && access != OAT_POST_ALTER && access != OAT_DROP)
		return;
	mlc_objects_note(classid, objectid);
	if (classid == RelationRelationId && subid > 0 && access == OAT_POST_ALTER)
	{
		MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

		touched.in_column = lappend_oid(touched.in_column, objectid);
		MemoryContextSwitchTo(old);
	}
	else if (classid == TriggerRelationId && access == OAT_DROP)
		touched.trigger_dropped = true;
}

void
mlc_invalidations_forget(void)
{
	MLC_ASSERT_ANNOUNCED(touched.in_column != NIL || touched.trigger_dropped);
	memset(&touched, 0, sizeof(touched));
	mlc_objects_forget();
}

/* Entries that read a partition carry the tag of its root, which may have been another. */
static void
name_with_ancestors(MlcWhen when, Oid relid)
{
	mlc_tags_name_relation(relid);
	mlc_writes_ddl_tag(mlc_readtag_altered(MyDatabaseId, relid), MLC_COLUMNS_ALL);
	foreach_ptr(HeapTupleData, row, mlc_definition_rows(when, InheritsRelationId, InheritsRelidSeqnoIndexId,
														Anum_pg_inherits_inhrelid, relid))
		name_with_ancestors(when, ((Form_pg_inherits) GETSTRUCT(row))->inhparent);
}

/* Returns the MLC_CHANGED_ bits. */
static int
follow_relation(Oid relid, bool in_vacuum)
{
	Form_pg_class was = mlc_definition_form(MLC_BEFORE, RelationRelationId, relid);
	Form_pg_class is = mlc_definition_form(MLC_AFTER, RelationRelationId, relid);
	Form_pg_class class = is ? is : was;
	int			changes;

	/* Indexes, sequences and TOAST tables have no row type. */
	if (class == NULL || class->relpersistence == RELPERSISTENCE_TEMP || !OidIsValid(class->reltype))
		return 0;
	if (was == NULL)
		return mlc_definition_changes(relid, MLC_CHANGED_WATCH);

	/* VACUUM FULL writes the same rows into a new file. */
	changes = in_vacuum ? 0 : mlc_definition_changes(relid, ~0);
	if (in_vacuum && is && was->relfilenode != is->relfilenode)
		mlc_tags_name_moved(mlc_watched_root(relid));

	/*
	 * Writers name an expression only while it has an index, and a load may
	 * be older than that.
	 */
	if ((changes & MLC_CHANGED_EXPRESSIONS) && !MLC_FAULT_SKIP("watch-expressions"))
	{
		mlc_tags_name(mlc_watched_any_expression(mlc_readtag_relation(MyDatabaseId, mlc_watched_root(relid))));
		mlc_writes_ddl_tag(mlc_readtag_altered(MyDatabaseId, mlc_watched_root(relid)), MLC_COLUMNS_ALL);
	}
	changes &= ~MLC_CHANGED_EXPRESSIONS;

	/* Rows written while a column had another type were hashed as that. */
	if (list_member_oid(touched.in_column, relid) && !MLC_FAULT_SKIP("watch-column"))
		changes |= MLC_CHANGED_OTHER;
	if (changes & MLC_CHANGED_COLUMNS)
		mlc_objects_name_row_type(was);
	if (changes != 0)
	{
		name_with_ancestors(MLC_BEFORE, relid);
		name_with_ancestors(MLC_AFTER, relid);
	}
	return changes;
}

static List *
relations_of(const SharedInvalidationMessage *messages, int n)
{
	List	   *relids = NIL;

	for (int i = 0; i < n; i++)
		if (messages[i].id == SHAREDINVALRELCACHE_ID && messages[i].rc.relId >= FirstNormalObjectId)
			relids = lappend_oid(relids, messages[i].rc.relId);
	list_sort(relids, list_oid_cmp);
	list_deduplicate_oid(relids);
	return relids;
}

static int
follow_relations(List *relids, bool in_vacuum)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache definition",
												  ALLOCSET_DEFAULT_SIZES);
	int			changes = 0;
	ListCell   *lc;

	foreach(lc, relids)
	{
		MemoryContext old = MemoryContextSwitchTo(scratch);

		CHECK_FOR_INTERRUPTS();
		changes |= follow_relation(lfirst_oid(lc), in_vacuum);
		MemoryContextSwitchTo(old);
		MemoryContextReset(scratch);
	}
	MemoryContextDelete(scratch);
	return changes;
}

/* Has this transaction dropped the trigger of one of the relations? */
static bool
has_unwatched(List *relids)
{
	ListCell   *lc;

	foreach(lc, touched.trigger_dropped ? relids : NIL)
		if (mlc_definition_changes(lfirst_oid(lc), MLC_CHANGED_WATCH) != 0)
		return true;
	return false;
}

bool
mlc_invalidations_name(bool prepare, bool in_vacuum, bool roles_changed)
{
	SharedInvalidationMessage *messages;
	bool		init_file;
	int			n;
	List	   *relids;
	bool		watching;
	bool		changed = false;

	if (!OidIsValid(MyDatabaseId) || IsBinaryUpgrade)
		return false;
	n = xactGetCommittedInvalidationMessages(&messages, &init_file);
	MLC_ASSERT_ANNOUNCED(n > 0);
	if (n == 0 || !OidIsValid(mlc_watched_function()) || MLC_FAULT_SKIP("watch-ddl"))
		return false;
	relids = relations_of(messages, n);
	watching = mlc_watched_any();
	if ((watching || prepare) && roles_changed)
		mlc_tags_flag(MLC_TAGS_PURGE | MLC_TAGS_DDL);
	mlc_definition_begin(FirstCommandId);

	/* Nothing is voided while no table is watched, so all goes with the last. */
	if (!watching && has_unwatched(relids))
	{
		mlc_objects_void_all();
		changed = true;
	}

	/* The first table may be watched while this transaction is prepared. */
	else if (watching || prepare || mlc_writes_are_stamped())
	{
		mlc_objects_name(messages, n, prepare, watching);
		changed = (follow_relations(relids, in_vacuum) & MLC_CHANGED_WATCH) != 0;
	}
	mlc_definition_end();
	return changed;
}
