/*-------------------------------------------------------------------------
 *
 * ddl/unique.c
 *	  The unique index that makes a key one row's, as some rules need it.
 *
 * No dependency would do: which index it is does not matter, as long as there
 * is one, and ALTER TABLE drops indexes to build them again.  So a transaction
 * may drop them as it likes (its lock on the table keeps others out), and what
 * it leaves is looked at before it commits: by hooks, which run whatever is set
 * for event triggers and session_replication_role.
 *
 * DROP INDEX CONCURRENTLY commits on its way, so it is asked beforehand.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "base/catalog.h"
#include "base/commit.h"
#include "base/extras.h"
#include "base/list.h"
#include "catalog/dependency.h"
#include "catalog/pg_class.h"
#include "catalog/pg_index.h"
#include "ddl/detach_hint.h"
#include "ddl/unique.h"
#include "rule/rule.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/syscache.h"

/* A table that has lost a unique index in this transaction. */
typedef struct Loss
{
	Oid			relid;
	NameData	index;
} Loss;

static List *losses = NIL;		/* in TopTransactionContext */

/* As mlc_unique_covers(), with one of the indexes left out. */
static bool
covers_without(Relation relation, Oid without, const AttrNumber *attnums, int n)
{
	List	   *indexes = RelationGetIndexList(relation);
	bool		unique = false;
	ListCell   *lc;

	foreach(lc, indexes)
	{
		Relation	index = RelationIdGetRelation(lfirst_oid(lc));
		Form_pg_index form = index->rd_index;
		bool		covered = form->indisunique && form->indisvalid &&
		form->indisready && lfirst_oid(lc) != without &&
		heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, NULL) &&
		heap_attisnull(index->rd_indextuple, Anum_pg_index_indexprs, NULL);

		for (int i = 0; i < form->indnkeyatts && covered; i++)
		{
			bool		found = false;

			for (int j = 0; j < n; j++)
				found |= form->indkey.values[i] == attnums[j];
			covered = found;
		}
		unique |= covered;
		RelationClose(index);
	}
	return unique;
}

bool
mlc_unique_covers(Relation relation, const AttrNumber *attnums, int n)
{
	return covers_without(relation, InvalidOid, attnums, n);
}

/* Does the rule take one row as what its key is about? */
static bool
is_needed(const MlcRule *rule)
{
	return mlc_event_has_value(rule->action) ||
		(rule->action == MLC_OP_REFRESH && rule->loader == NULL) ||
		mlc_extras_rule_merges(rule->id);
}

/* What cannot be looked at is no reason to refuse anything. */
static bool
has_index_without(MlcRule *rule, Oid without)
{
	Relation	relation;
	MlcBinding	binding;
	const char *missing;
	bool		kept = true;

	relation = try_table_open(rule->relid, AccessShareLock);
	if (relation == NULL)
		return true;
	if (mlc_bind_rule(rule, relation, &binding, &missing))
		kept = covers_without(relation, without, binding.attnums,
							  rule->template->ncolumns);
	table_close(relation, AccessShareLock);
	return kept;
}

static bool
is_kept_without(MlcRule *rule, Oid without)
{
	return !is_needed(rule) || has_index_without(rule, without);
}

bool
mlc_unique_has_index(MlcRule *rule)
{
	return has_index_without(rule, InvalidOid);
}

bool
mlc_unique_is_kept(MlcRule *rule)
{
	return is_kept_without(rule, InvalidOid);
}

/* Raises where a rule of the table needs what it has lost, or is to lose. */
static void
check_table(Loss *loss, Oid without)
{
	char	   *table = get_rel_name(loss->relid);
	List	   *lacking = NIL;
	const char *key;
	const char *hint;

	foreach_ptr(MlcRule, rule, mlc_rule_of_table(loss->relid))
	{
		if (!rule->document && !is_kept_without(rule, without))
			lacking = lappend(lacking, rule);
	}
	if (lacking == NIL)
		return;
	key = ((MlcRule *) linitial(lacking))->key;
	hint = mlc_detach_hint(lacking);
	ereport(ERROR,
			(errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
			 NameStr(loss->index)[0] == '\0' ?
			 errmsg("cache rule '%s' of table \"%s\" needs a unique index on the new columns of its key", key, table) :
			 errmsg("cannot drop index \"%s\" because cache rule '%s' of table \"%s\" needs it",
					NameStr(loss->index), key, table),
			 errdetail("No other unique index consists of columns of the template only, so several rows could have the same key."
					   " A rule with the action \"invalidate\" needs none."),
			 errhint("%s", hint)));
}

void
mlc_unique_index_dropped(Oid indexid, int dropflags)
{
	Form_pg_index form = mlc_catalog_cached_form(INDEXRELID, indexid);
	MemoryContext old;
	Loss	   *loss;

	/* what is not valid has made nothing unique: REINDEX CONCURRENTLY */
	if (form == NULL || !form->indisunique || !form->indisvalid || get_rel_persistence(indexid) == RELPERSISTENCE_TEMP)
		return;
	old = MemoryContextSwitchTo(mlc_commit_context());
	loss = palloc(sizeof(Loss));
	loss->relid = form->indrelid;
	namestrcpy(&loss->index, get_rel_name(indexid));
	if ((dropflags & PERFORM_DELETION_CONCURRENTLY) == 0)
		losses = lappend(losses, loss);
	MemoryContextSwitchTo(old);
	if ((dropflags & PERFORM_DELETION_CONCURRENTLY) != 0)
		check_table(loss, indexid);
}

void
mlc_unique_key_changed(Oid relid)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());
	Loss	   *loss = palloc0(sizeof(Loss));

	loss->relid = relid;
	losses = lappend(losses, loss);
	MemoryContextSwitchTo(old);
}

void
mlc_unique_xact_event(bool committing)
{
	MLC_ASSERT_ANNOUNCED(losses != NIL);
	if (losses != NIL && committing && OidIsValid(mlc_rule_relid()))
	{
		foreach_ptr(Loss, loss, losses)
			check_table(loss, InvalidOid);
	}
	losses = NIL;
}
