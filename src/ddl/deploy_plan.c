/*-------------------------------------------------------------------------
 *
 * ddl/deploy_plan.c
 *	  Compares a file of rules with the stored ones, and checks the changes.
 *
 * A rule that equals its entry is still changed if a migration has given its text another
 * meaning (ddl/drift.h).
 *
 * Locks: tables are locked only against migrations, and only while an entry is parsed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "ddl/attach.h"
#include "ddl/check.h"
#include "ddl/deploy_extra.h"
#include "ddl/deploy_plan.h"
#include "ddl/document.h"
#include "ddl/drift.h"
#include "ddl/renamed.h"
#include "model/keytype.h"
#include "rule/ended.h"
#include "rule/kept.h"
#include "rule/spi.h"
#include "rule/template.h"
#include "utils/lsyscache.h"

/* ---- entries and their rules ---- */

static MlcDeployStep *
new_step(MlcDeployChange change, MlcFileEntry *entry)
{
	MlcDeployStep *step = palloc0(sizeof(MlcDeployStep));

	step->change = change;
	step->entry = entry;
	step->group = entry->pattern;
	return step;
}

/* The entries of the caller's rules, newest first, from a new snapshot. */
static List *
stored_entries(void)
{
	MemoryContext caller = CurrentMemoryContext;
	List	   *entries = NIL;

	SPI_connect();
	if (SPI_execute("SELECT entry, relation, id FROM mlcache.rule_entries ORDER BY id DESC", false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read the cache rules");
	MemoryContextSwitchTo(caller);
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		Datum		values[3];
		bool		nulls[3];
		JsonbValue	object;
		MlcFileEntry *entry;

		heap_deform_tuple(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, values, nulls);
		JsonbToJsonbValue(DatumGetJsonbP(values[0]), &object);
		entry = mlc_rule_file_read(&object, 0);
		entry->relid = DatumGetObjectId(values[1]);
		entry->rule = DatumGetInt32(values[2]);
		entries = lappend(entries, entry);
	}
	SPI_finish();
	return entries;
}

static int
compare_identities(const ListCell *a, const ListCell *b)
{
	return strcmp(((MlcDeployStep *) lfirst(a))->entry->identity, ((MlcDeployStep *) lfirst(b))->entry->identity);
}

/* Returns the steps of a file sorted for find_step(), and refuses two for one rule. */
static List *
sort_steps(List *steps)
{
	List	   *sorted = list_copy(steps);
	const MlcFileEntry *previous = NULL;

	list_sort(sorted, compare_identities);
	foreach_ptr(MlcDeployStep, step, sorted)
	{
		const MlcFileEntry *entry = step->entry;
		MlcEntryField field = entry->values[MLC_ENTRY_KEY] ? MLC_ENTRY_KEY : MLC_ENTRY_TAG;

		if (previous && strcmp(previous->identity, entry->identity) == 0)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("entry %d repeats the %s '%s' of entry %d", Max(entry->number, previous->number),
							mlc_rule_file_field_name(field), entry->values[field], Min(entry->number, previous->number))));
		previous = entry;
	}
	return sorted;
}

static int
compare_with_step(const void *identity, const void *cell)
{
	return strcmp(identity, ((MlcDeployStep *) lfirst((const ListCell *) cell))->entry->identity);
}

static MlcDeployStep *
find_step(List *sorted, const char *identity)
{
	const ListCell *cell = NULL;

	if (sorted != NIL)
		cell = bsearch(identity, list_head(sorted), list_length(sorted), sizeof(ListCell), compare_with_step);
	return cell ? lfirst(cell) : NULL;
}

static void
compare_meaning(MlcDeployStep *step, MlcEntryField field, MlcBoundKind kind)
{
	MlcRule    *rule;
	MlcDrift	drift;

	if (step->stored->values[field] == NULL || bms_is_member(field, step->differing))
		return;
	rule = mlc_rule_read(step->stored->rule);
	if (rule == NULL)
		return;
	drift = mlc_drift_of(rule, kind);
	if (drift.differs)
		step->differing = bms_add_member(step->differing, field);
	if (drift.error)
		step->unfit = drift.error;
}

static void
compare_with_stored(MlcDeployStep *step, MlcFileEntry *stored, int age)
{
	for (int field = 0; field < MLC_ENTRY_FIELDS; field++)
	{
		if (mlc_rule_file_differs(step->entry, stored, field))
			step->differing = bms_add_member(step->differing, field);
	}
	if (bms_is_member(MLC_ENTRY_MERGE, step->differing))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("entry %d, field \"merge\": the option \"merge\" of an existing rule cannot be altered", step->entry->number),
				 errhint("Call mlcache.detach() and then mlcache.apply_rules() in one transaction, so that no write finds the table without its rule.")));
	step->stored = stored;
	step->age = age;
	compare_meaning(step, MLC_ENTRY_LOADER, MLC_BOUND_LOADER);
	compare_meaning(step, MLC_ENTRY_FILTER, MLC_BOUND_FILTER);
	step->change = step->differing ? MLC_DEPLOY_ALTER : MLC_DEPLOY_KEEP;
}

/* The key that the rule would have with the new column that has taken an old name, or NULL. */
static const char *
replaced_key(const MlcFileEntry *stored, const Bitmapset *renamed)
{
	MlcRule    *rule = bms_is_member(stored->rule, renamed) ? mlc_rule_read(stored->rule) : NULL;

	return rule ? mlc_renamed_replaced_key(rule) : NULL;
}

/* Has the file an entry for this rule on the table or column that has taken the name of the rule's own? */
static bool
is_superseded(const MlcFileEntry *stored, const char *new_key, List *ended, List *sorted)
{
	bool		by_tag = stored->values[MLC_ENTRY_TAG] != NULL;

	if (new_key && find_step(sorted, mlc_rule_file_identity(stored->relid, by_tag, new_key)))
		return true;

	/*
	 * A rule that only deletes does no harm on the former table, and one that
	 * merges has queued changes.
	 */
	if (mlc_template_is_verbatim(stored->values[MLC_ENTRY_ACTION]) || stored->values[MLC_ENTRY_MERGE])
		return false;
	foreach_ptr(MlcEndedRule, rule, ended)
	{
		if (rule->id == stored->rule)
			return find_step(sorted, mlc_rule_file_identity(rule->namesake, by_tag, mlc_rule_file_name(stored))) != NULL;
	}
	return false;
}

/* Does the file replace a rule that has only followed, in a way that no alteration can?  step is the rule's own, or NULL. */
static bool
replaces_follower(const MlcFileEntry *stored, const MlcDeployStep *step, List *listed)
{
	MlcRule    *rule = mlc_rule_read(stored->rule);

	if (step)
		return step->entry->values[MLC_ENTRY_MERGE] != NULL;
	foreach_ptr(MlcDeployStep, other, listed)
	{
		const MlcFileEntry *entry = other->entry;
		MlcAttach	attach = {.relid = entry->relid,.key = entry->values[MLC_ENTRY_KEY],.action = entry->values[MLC_ENTRY_ACTION]};

		if (rule && (entry->relid == stored->relid || entry->values[MLC_ENTRY_QUERY]) && mlc_attach_replaces(&attach, rule))
			return true;
	}
	return false;
}

/* ---- rules that share their keys ---- */

static bool
changes_whether(const MlcDeployStep *step, MlcEntryField field, const char *value)
{
	return (strcmp(step->entry->values[field], value) == 0) != (strcmp(step->stored->values[field], value) == 0);
}

/*
 * Must this stored rule be attached anew, for the sake of the first entry with its keys?  It must
 * if it would load them in that one's place, or changes an option on which both must agree.  Merely
 * sorting a file does not take the keys from a loader.
 */
static bool
is_in_the_way(const MlcDeployStep *step, const MlcDeployStep *first)
{
	const char *const *values = first->entry->values;
	bool		is_to_load = first->stored == NULL || mlc_rule_file_has_loader(first->entry) || !mlc_rule_file_has_loader(step->entry);

	if (is_to_load && step->age > first->age && !mlc_template_is_verbatim(values[MLC_ENTRY_ACTION]))
		return true;
	return changes_whether(step, MLC_ENTRY_ACTION, "delete") || changes_whether(step, MLC_ENTRY_CONSISTENCY, "strong") ||
		changes_whether(step, MLC_ENTRY_ON_UNREACHABLE, "degrade");
}

static int
compare_patterns(const ListCell *a, const ListCell *b)
{
	const MlcDeployStep *left = lfirst(a);
	const MlcDeployStep *right = lfirst(b);
	int			order = strcmp(left->group, right->group);

	if (order != 0)
		return order;
	if (left->entry->number != right->entry->number)
		return left->entry->number - right->entry->number;

	/* The oldest rule loads the keys, so it is the last to be detached. */
	return right->entry->rule - left->entry->rule;
}

/* Has those rules attached anew, and returns the steps that detach them.  Rules that merge stay. */
static List *
renew_sharers(List *listed)
{
	List	   *sorted = list_copy(listed);
	List	   *detaching = NIL;
	const MlcDeployStep *first = NULL;

	list_sort(sorted, compare_patterns);
	foreach_ptr(MlcDeployStep, step, sorted)
	{
		if (first == NULL || strcmp(first->entry->pattern, step->entry->pattern) != 0)
			first = step;
		else if (step->stored && step->stored->values[MLC_ENTRY_MERGE] == NULL && is_in_the_way(step, first))
		{
			step->change = MLC_DEPLOY_ATTACH;
			step->differing = NULL;
			detaching = lappend(detaching, new_step(MLC_DEPLOY_DETACH, step->stored));
		}
	}
	return detaching;
}

/* ---- the plan ---- */

/* A rule as it would be after some of the steps. */
typedef struct RuleBeside
{
	const MlcDeployStep *step;
	MlcRule    *rule;
	List	   *others;			/* the rules that give keys at that moment */
	bool		moves_keys;
} RuleBeside;

/* The older 'page_{slug}' would take each key of 'page_v2_{slug}' for a slug that has no row. */
static void
check_not_hidden(const MlcFileEntry *entry, const MlcRule *rule, const MlcRule *older)
{
	if (rule->template->verbatim || entry->sample_key == NULL)
		return;
	if (!mlc_key_gives(older->template, entry->sample_key, strlen(entry->sample_key)))
		return;
	if (mlc_keytype_same_literals(rule->template, older->template))
		return;
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the template of the older rule '%s' also matches this entry's keys, so reads would use that rule", older->key),
			 errhint("Give this entry a key with another prefix.")));
}

static void
check_beside(void *arg)
{
	const RuleBeside *beside = arg;
	const MlcDeployStep *step = beside->step;
	const MlcRule *rule = beside->rule;

	foreach_ptr(MlcRule, other, beside->others)
	{
		if (step->entry->values[MLC_ENTRY_QUERY] == NULL)
			mlc_check_beside(rule, other);
		else if (step->change == MLC_DEPLOY_ATTACH || changes_whether(step, MLC_ENTRY_ACTION, "delete"))
			mlc_document_check_beside(rule->key, rule->template, other);
		if (beside->moves_keys && step->change == MLC_DEPLOY_ATTACH)
			check_not_hidden(step->entry, rule, other);
	}
}

static List *
without_rule(List *rules, int32 id)
{
	foreach_ptr(MlcRule, rule, rules)
	{
		if (rule->id == id)
			return list_delete_ptr(rules, rule);
	}
	return rules;
}

/* Checks each new or altered rule, alone and beside those that will be there when its turn comes. */
static void
check_steps(List *steps, bool moves_keys)
{
	RuleBeside	beside = {.others = mlc_rule_all(),.moves_keys = moves_keys};

	foreach_ptr(MlcDeployStep, step, steps)
	{
		MlcRule    *former = NULL;

		if (step->change == MLC_DEPLOY_DETACH)
			beside.others = without_rule(beside.others, step->entry->rule);
		if (step->change != MLC_DEPLOY_ATTACH && step->change != MLC_DEPLOY_ALTER)
			continue;
		if (step->change == MLC_DEPLOY_ALTER)
		{
			former = mlc_rule_read(step->stored->rule);
			beside.others = without_rule(beside.others, step->stored->rule);
		}
		beside.step = step;
		beside.rule = step->draft = mlc_rule_file_check(step->entry, former);
		if (beside.rule->tag)
			continue;
		mlc_rule_file_run(step->entry, check_beside, &beside);
		beside.others = lappend(beside.others, beside.rule);
	}
}

/* Gives the steps of the file their stored rules, and returns steps for the other rules. */
static List *
match_stored(List *listed, bool prune, bool moves_keys)
{
	List	   *sorted = sort_steps(listed);
	Bitmapset  *renamed = mlc_renamed_rules();
	Bitmapset  *moved = mlc_ended_with_former_names();
	Bitmapset  *followers = mlc_kept_followers();
	List	   *ended = mlc_ended_rules();
	List	   *unlisted = NIL;
	int			age = 0;

	foreach_ptr(MlcFileEntry, stored, stored_entries())
	{
		MlcDeployStep *step = find_step(sorted, stored->identity);
		bool		has_followed = bms_is_member(stored->rule, followers);
		bool		is_replaced = has_followed && replaces_follower(stored, step, listed);

		age++;
		if (step && !is_replaced)
		{
			compare_with_stored(step, stored, age);
			step->has_former_names = bms_is_member(stored->rule, renamed) || bms_is_member(stored->rule, moved) || has_followed;
			continue;
		}
		step = new_step(MLC_DEPLOY_EXTRA, stored);
		if (prune || is_replaced || (moves_keys && is_superseded(stored, replaced_key(stored, renamed), ended, sorted)))
			step->change = MLC_DEPLOY_DETACH;
		step->age = age;
		unlisted = lappend(unlisted, step);
	}
	return unlisted;
}

/* A table must have merge rules at each commit, or merge() fails and sites miss its writes. */
static void
pair_merging_rules(List *listed, List *unlisted)
{
	foreach_ptr(MlcDeployStep, going, unlisted)
	{
		if (going->change != MLC_DEPLOY_DETACH || going->entry->values[MLC_ENTRY_MERGE] == NULL)
			continue;
		foreach_ptr(MlcDeployStep, step, listed)
		{
			if (step->entry->values[MLC_ENTRY_MERGE] && step->entry->relid == going->entry->relid)
				going->next_merging = step->entry;
		}
	}
}

static void
join_groups(List *steps, const char *from, const char *to)
{
	foreach_ptr(MlcDeployStep, step, steps)
	{
		if (strcmp(step->group, from) == 0)
			step->group = to;
	}
}

/*
 * A rule that makes way for an entry is committed with that one.  If its table gets merge rules under
 * a new key, all steps of both keys go together, since another entry may need the old key.
 */
static void
assign_groups(List *steps)
{
	foreach_ptr(MlcDeployStep, step, steps)
	{
		if (step->successor)
			step->group = step->successor->pattern;
	}
	foreach_ptr(MlcDeployStep, going, steps)
	{
		if (going->next_merging == NULL)
			continue;
		foreach_ptr(MlcDeployStep, step, steps)
		{
			if (step->entry == going->next_merging)
				join_groups(steps, going->group, step->group);
		}
	}
}

/* Rules that the file lacks come first, since detaching frees their templates. */
List *
mlc_deploy_plan(Jsonb *file, bool prune, bool moves_keys)
{
	List	   *listed = NIL;
	List	   *unlisted;
	List	   *renewed;
	List	   *steps;

	if (file == NULL || !JB_ROOT_IS_ARRAY(file) || JB_ROOT_IS_SCALAR(file))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("rules must be a JSON array")));
	for (int i = 0; i < (int) JB_ROOT_COUNT(file); i++)
	{
		JsonbValue *object = getIthJsonbValueFromContainer(&file->root, i);

		listed = lappend(listed, new_step(MLC_DEPLOY_ATTACH, mlc_rule_file_read(object, i + 1)));
	}
	unlisted = match_stored(listed, prune, moves_keys);
	renewed = renew_sharers(listed);
	mlc_deploy_extra_resolve(listed, unlisted, moves_keys);
	pair_merging_rules(listed, unlisted);
	steps = list_concat(list_concat(unlisted, renewed), listed);
	check_steps(steps, moves_keys);
	mlc_deploy_extra_check_heirs(steps);
	assign_groups(steps);
	return steps;
}

static int
compare_groups(const ListCell *a, const ListCell *b)
{
	const MlcFileEntry *first_a = ((MlcDeployStep *) linitial(lfirst(a)))->entry;
	const MlcFileEntry *first_b = ((MlcDeployStep *) linitial(lfirst(b)))->entry;

	/* A stored rule has the number 0. */
	if (first_a->number != first_b->number)
		return first_a->number - first_b->number;
	return ((MlcDeployStep *) llast(lfirst(a)))->entry->number - ((MlcDeployStep *) llast(lfirst(b)))->entry->number;
}

List *
mlc_deploy_groups(List *steps)
{
	List	   *sorted = list_copy(steps);
	List	   *groups = NIL;
	const char *pattern = NULL;

	list_sort(sorted, compare_patterns);
	foreach_ptr(MlcDeployStep, step, sorted)
	{
		if (!mlc_deploy_step_changes(step) && !step->has_former_names)
			continue;
		if (pattern == NULL || strcmp(pattern, step->group) != 0)
			groups = lappend(groups, NIL);
		pattern = step->group;
		llast(groups) = lappend(llast(groups), step);
	}
	list_sort(groups, compare_groups);
	return groups;
}

/* Can the entry's rule be attached or altered while the stored one is still there? */
static bool
can_coexist(const MlcFileEntry *entry, const MlcFileEntry *stored)
{
	if (strcmp(entry->identity, stored->identity) == 0 || entry->values[MLC_ENTRY_MERGE])
		return false;

	/* Two rules that refresh must have the same loader. */
	if (strcmp(entry->values[MLC_ENTRY_ACTION], "refresh") == 0 && strcmp(stored->values[MLC_ENTRY_ACTION], "refresh") == 0)
		return false;
	return !mlc_deploy_extra_conflicts(entry, stored);
}

List *
mlc_deploy_attach_first(List *group)
{
	List	   *detaching = NIL;

	foreach_ptr(MlcDeployStep, step, group)
	{
		if (step->next_merging)
			return NIL;
		if (step->change == MLC_DEPLOY_DETACH)
		{
			detaching = lappend(detaching, step->entry);
			continue;
		}
		if (!mlc_deploy_step_changes(step))
			continue;
		foreach_ptr(MlcFileEntry, stored, detaching)
		{
			if (can_coexist(step->entry, stored))
				continue;

			/* In between, the rule would load the keys with its old options. */
			if (step->change == MLC_DEPLOY_ALTER && step->stored->rule > ((MlcFileEntry *) llast(detaching))->rule)
				return NIL;
			return group;
		}
		return lcons(step, list_delete_ptr(list_copy(group), step));
	}
	return group;
}

void
mlc_deploy_warn(List *steps)
{
	foreach_ptr(MlcDeployStep, step, steps)
	{
		const MlcFileEntry *entry = step->entry;

		if (step->successor)
			ereport(WARNING,
					(errmsg("entry %d ('%s') replaces the rule '%s', which is not in the file", step->successor->number,
							mlc_rule_file_name(step->successor), mlc_rule_file_name(entry)),
					 errhint("If a program still needs the replaced rule, add it to the file, and give the entry a key with another prefix.")));
		if (step->unfit)
			ereport(WARNING,
					(errmsg("entry %d ('%s') does not fit the schema: %s", entry->number, mlc_rule_file_name(entry), step->unfit->message),
					 errdetail("The existing rule is kept unchanged. But deploying this entry into a new database would fail, so correct its loader or filter.")));

		/* An entry that loses its action by mistake gets the default. */
		if (step->stored && changes_whether(step, MLC_ENTRY_ACTION, "delete") && strcmp(entry->values[MLC_ENTRY_ACTION], "invalidate") == 0)
			ereport(WARNING,
					(errmsg("entry %d changes the action of '%s' from delete to invalidate", entry->number, entry->values[MLC_ENTRY_KEY]),
					 errhint("If your application stores these keys itself, put \"action\": \"delete\" back into the entry, or they can stay stale.")));
	}
}
