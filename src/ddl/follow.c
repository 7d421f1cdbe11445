/*-------------------------------------------------------------------------
 *
 * ddl/follow.c
 *	  Moves a rule to the table that has taken the name of its own.
 *
 * That is decided before the commit, so a migration may pass through any names on its way, and may
 * still move the rule itself.  A move has two halves.  First the rule is removed, and its definition
 * is kept (rule/kept.h), as when its table is dropped.  Then the definition is attached to the new
 * table.  If it does not fit, it waits, and each later commit with DDL tries again.
 *
 * The rule keeps its id, and so its place among the rules that share its keys, its lack of a
 * confirmation, and whether it is disabled.  No Redis is asked, so a migration does not depend on one.
 *
 * Locks: those of detach() on the old table, and those of attach() on the new one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/dry_run.h"
#include "base/extras.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/namespace.h"
#include "commit/xact.h"
#include "ddl/attach.h"
#include "ddl/broad.h"
#include "ddl/carrier.h"
#include "ddl/firing.h"
#include "ddl/follow.h"
#include "ddl/holder.h"
#include "ddl/locks.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "rule/ended.h"
#include "rule/hint.h"
#include "rule/kept.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "rule/unconfirmed.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

/* A kept definition on its way to a table. */
typedef struct Arrival
{
	MlcAttach	attach;
	uint32		confirmed;		/* columns of the template that may be broad */
} Arrival;

static bool noted = false;
static bool tells_all = false;

/* Has the table been given its own rule in this one's place? */
static bool
is_replaced(const MlcRule *rule, Oid relid)
{
	Bitmapset  *followers = mlc_kept_followers();

	foreach_ptr(MlcRule, own, mlc_rule_of_table(relid))
	{
		MlcAttach	attach = mlc_attach_describe(own);

		/* One table can have had both rules, if their templates differ. */
		if (strcmp(own->key, rule->key) != 0 && (own->id < rule->id || bms_is_member(own->id, followers)))
			continue;
		if (!own->document && mlc_attach_replaces(&attach, rule))
			return true;
	}
	return false;
}

/* ---- leaving the old table ---- */

/* Removes the rule, and has its definition wait for this table. */
static void
set_aside(const MlcRule *rule, Oid relid)
{
	mlc_ended_wait_for(rule, relid);
	mlc_attach_remove_rule(rule);
}

/* Nothing reports the old table's changes any more, so other tables' loaders must not go on reading it. */
static void
rebind_readers(Oid relid)
{
	ListCell   *lc;

	foreach(lc, mlc_holder_of_relation(relid))
	{
		MlcBoundKind kind;
		MlcRule    *reader = mlc_bound_rule(lfirst_oid(lc), &kind);

		if (reader && reader->relid != relid)
			mlc_holder_rebind(lfirst_oid(lc), true);
	}
}

/*
 * Might the name merely be used again, as a scratch name is?  That is so if this transaction has
 * created the table, and an earlier one has renamed the rule's own, which may be in service.
 */
static bool
may_be_reuse(const MlcRule *rule, Oid relid)
{
	Relation	relation = RelationIdGetRelation(relid);
	bool		is_new = relation && relation->rd_createSubid != InvalidSubTransactionId;

	if (relation)
		RelationClose(relation);
	return is_new && !mlc_locks_holds(rule->relid, AccessExclusiveLock);
}

/*
 * Either table may be the rule's, so it stays where it is.  A deletion too many does no harm, so
 * the new table gets a copy of a rule that deletes.  The copy of an unconfirmed rule would be purged.
 */
static void
stay_in_doubt(const MlcRule *rule, Oid relid)
{
	if (rule->template->verbatim && !mlc_unconfirmed_is_held(rule))
	{
		mlc_ended_wait_for(rule, relid);
		mlc_ended_record(rule);
		return;
	}
	mlc_ended_stay(rule->id);
	ereport(WARNING,
			(errmsg("cache rule '%s' stays with %s, although the new table %s has that table's former name",
					rule->key, mlc_hint_table(rule->relid), mlc_hint_table(relid)),
			 errhint("To move the rule, drop the old table, or deploy your rules again.")));
}

static void
leave(void *arg)
{
	const MlcNamesake *namesake = arg;
	MlcRule    *rule = mlc_rule_read(namesake->rule);

	if (rule == NULL || mlc_extras_rule_merges(rule->id))
		return;

	/*
	 * Whoever has attached both tables may need both, and a deletion too many
	 * does no harm.
	 */
	if (rule->template->verbatim && is_replaced(rule, namesake->relid))
	{
		mlc_ended_stay(rule->id);
		return;
	}

	/*
	 * A copy passes on, so that a name which is used often gives no more of
	 * them.
	 */
	if (may_be_reuse(rule, namesake->relid) && !(rule->template->verbatim && bms_is_member(rule->id, mlc_kept_followers())))
	{
		stay_in_doubt(rule, namesake->relid);
		return;
	}

	/* A renamed schema has locked neither table. */
	mlc_firing_lock_writers(rule->relid);
	mlc_firing_lock_writers(namesake->relid);
	if (!mlc_rule_exists(rule->id))
		return;
	mlc_kept_note_departure(rule);
	set_aside(rule, namesake->relid);
	rebind_readers(rule->relid);
	ereport(WARNING,
			(errmsg("cache rule '%s' moves from %s to %s, which has taken that table's name",
					rule->key, mlc_hint_table(rule->relid), mlc_hint_table(namesake->relid)),
			 errhint("If the rule belongs to the renamed table, detach it, and attach that table again.")));
}

/* ---- arriving at the new one ---- */

static void
check_fit(void *arg)
{
	const Arrival *arrival = arg;
	MlcRule    *draft = mlc_check_alone(&arrival->attach);

	/* An unconfirmed rule is never purged whole, however broad it becomes. */
	if (!mlc_unconfirmed_is_held(arrival->attach.kept))
		mlc_broad_check(draft, arrival->confirmed);
}

static void
attach_as_owner(void *arg)
{
	const Arrival *arrival = arg;
	MlcDisguise disguise;

	mlc_disguise_put_on(&disguise, arrival->attach.relid);

	/* The first attach() has given its notices and warnings. */
	mlc_guc_pin("client_min_messages", "error");

	/*
	 * A rule that does not fit must not lock out the table's writers at each
	 * attempt.
	 */
	mlc_dry_run(check_fit, arg);
	(void) mlc_attach_rule(&arrival->attach, NULL);
	mlc_disguise_take_off(&disguise);
}

/* The original of a copy keeps the name, by which the copy counts as its successor. */
static void
end_wait(const MlcNamesake *namesake)
{
	MlcRule    *original = mlc_rule_read(namesake->rule);

	if (original && original->relid != namesake->relid && strcmp(original->key, namesake->key) == 0)
		mlc_ended_stay(namesake->rule);
	else
		mlc_ended_forget(namesake->rule);
}

/* is_used: this transaction has had to do with the table. */
static void
arrive(const MlcNamesake *namesake, bool is_used)
{
	Arrival		arrival;
	MlcRule    *rule;
	ErrorData  *error;

	rule = mlc_kept_read(namesake->rule, &arrival.confirmed);
	if (rule == NULL)
		return;
	if (is_replaced(rule, namesake->relid))
	{
		end_wait(namesake);
		return;
	}

	/* This may be a copy, or a restore may have given the id to another rule. */
	if (mlc_rule_exists(rule->id))
		rule->id = mlc_attach_new_id();
	arrival.attach = mlc_attach_describe(rule);
	arrival.attach.former = NULL;
	arrival.attach.kept = rule;
	arrival.attach.relid = namesake->relid;
	error = mlc_subxact_try_ddl(attach_as_owner, &arrival);
	if (error == NULL)
	{
		end_wait(namesake);
		mlc_ended_record(rule);
		mlc_kept_set_follower(rule->id, true);
		ereport(NOTICE, (errmsg("cache rule '%s' is attached to the new table %s", rule->key, mlc_hint_table(namesake->relid))));
		return;
	}

	/* Readers are to ask mlc_kept_check_reader() again. */
	CacheInvalidateRelcacheByRelid(mlc_rule_relid());
	if (!is_used && !tells_all)
		return;

	/*
	 * A database without rules gets its monitor, and so the alert, by way of
	 * a relay.
	 */
	(void) mlc_segment_relay(MyDatabaseId, true);
	mlc_xact_wake_at_commit();
	ereport(WARNING,
			(errcode(error->sqlerrcode),
			 errmsg("cache rule '%s' does not fit the new table %s: %s", rule->key, mlc_hint_table(namesake->relid), error->message),
			 errdetail("Until the rule fits or is detached, changes of the table delete none of its keys, and reads of them fail."),
			 error->hint ? errhint("%s", error->hint) : 0));
}

/* ---- when ---- */

static List *
find_namesakes(void)
{
	CommandCounterIncrement();
	return !XactReadOnly && mlc_objects_are_current() ? mlc_kept_namesakes(false) : NIL;
}

static void
follow_names(void *namesakes)
{
	int			nestlevel = NewGUCNestLevel();

	/* PostgreSQL has stopped the statement's timer before the commit. */
	mlc_locks_limit_waits(StatementTimeout);
	PushActiveSnapshot(GetTransactionSnapshot());
	foreach_ptr(MlcNamesake, namesake, (List *) namesakes)
	{
		if (!namesake->waits)
			mlc_locks_run(leave, namesake);
	}
	foreach_ptr(MlcNamesake, namesake, find_namesakes())
	{
		bool		is_used = mlc_locks_holds(namesake->relid, AccessShareLock);

		/* If another migration has the table, its commit will try. */
		if (!namesake->waits || !(is_used || ConditionalLockRelationOid(namesake->relid, AccessShareLock)))
			continue;
		arrive(namesake, is_used);
		if (!is_used)
			UnlockRelationOid(namesake->relid, AccessShareLock);
	}
	CommandCounterIncrement();
	PopActiveSnapshot();
	AtEOXact_GUC(true, nestlevel);
}

void
mlc_follow_note(bool tell_all)
{
	mlc_commit_has_work = true;
	noted = true;
	tells_all |= tell_all;
}

void
mlc_follow_xact_event(bool committing)
{
	List	   *namesakes = noted && committing ? find_namesakes() : NIL;

	MLC_ASSERT_ANNOUNCED(noted);
	if (namesakes != NIL)
		follow_names(namesakes);
	noted = tells_all = false;
}

/* The transaction is committed, so its caller must get no error. */
void
mlc_follow_after_prepared(void)
{
	List	   *namesakes;
	ErrorData  *error;

	AcceptInvalidationMessages();
	namesakes = find_namesakes();
	error = namesakes != NIL ? mlc_subxact_catch(follow_names, namesakes) : NULL;
	if (error)
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("could not move cache rules to their new tables: %s", error->message),
				 errhint("SELECT mlcache.repair_rules();")));
}

/* The restored rules may need these ids.  A rule that the dump lacks returns with the commit. */
void
mlc_follow_before_restore(const Node *statement)
{
	Bitmapset  *followers;

	if (!mlc_carrier_brings_rules(statement))
		return;
	followers = mlc_kept_followers();
	for (int id = -1; (id = bms_next_member(followers, id)) >= 0;)
	{
		MlcRule    *rule = mlc_rule_read(id);

		if (rule)
			set_aside(rule, rule->relid);
	}
	mlc_follow_note(false);
}

static bool
replaces_column(const AlterTableStmt *alter, const MlcRule *rule)
{
	foreach_ptr(AlterTableCmd, command, alter->cmds)
	{
		if ((command->subtype == AT_AlterColumnType || command->subtype == AT_DropColumn) && mlc_rule_names_column(rule, command->name))
			return true;
	}
	return false;
}

/* Migrations that are replayed pass through tables that the last rule was never meant for. */
void
mlc_follow_before_alter(AlterTableStmt *alter)
{
	Oid			relid = RangeVarGetRelid(alter->relation, NoLock, true);

	if (!OidIsValid(relid) || !mlc_objects_are_current() || mlc_rule_of_table(relid) == NIL || !mlc_is_table_owner(relid, GetUserId()))
		return;
	foreach_ptr(MlcRule, rule, mlc_rule_of_table(relid))
	{
		if (!replaces_column(alter, rule) || !bms_is_member(rule->id, mlc_kept_followers()))
			continue;
		LockRelationOid(relid, AccessExclusiveLock);
		if (mlc_rule_exists(rule->id))
			set_aside(rule, relid);
	}
}

int
mlc_follow_forget(Oid relid, const char *name)
{
	int			forgotten = 0;

	foreach_ptr(MlcNamesake, namesake, mlc_kept_namesakes(false))
	{
		uint32		confirmed;
		MlcRule    *rule;

		if (!namesake->waits || namesake->relid != relid || (name && strcmp(namesake->key, name) != 0))
			continue;

		/*
		 * A rule has a row for each of its names, and all went with the
		 * first.
		 */
		if ((rule = mlc_kept_read(namesake->rule, &confirmed)) == NULL)
			continue;
		rule->relid = relid;
		mlc_ended_forget(namesake->rule);
		mlc_ended_detached(list_make1(rule));
		forgotten++;
	}
	return forgotten;
}

int
mlc_follow_detach_departed(Oid relid, const char *name)
{
	Bitmapset  *departed = mlc_kept_departures(relid, name);
	Bitmapset  *followers = bms_intersect(departed, mlc_kept_followers());

	for (int id = -1; (id = bms_next_member(followers, id)) >= 0;)
	{
		MlcRule    *rule = mlc_rule_read(id);

		if (rule == NULL || !mlc_is_table_owner(rule->relid, GetUserId()))
			continue;
		mlc_attach_remove_rule(rule);
		mlc_ended_detached(list_make1(rule));
	}
	return bms_num_members(departed);
}
