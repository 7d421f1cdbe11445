/*-------------------------------------------------------------------------
 *
 * ddl/deploy_extra.c
 *	  Decides about the rules that a file lacks, if they are in an entry's way.
 *
 * Such an extra rule would load the entry's keys, or has options that conflict with the entry's.
 * It may be the previous release's, or that of another team with the same role, and nothing tells
 * which.  So without prune a key must not come to show other rows: deploy_rules() detaches the
 * rule if the file keeps the key on its tables, and otherwise refuses the entry.
 *
 * The file also lacks the rules of other roles, which a deploy can never detach.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "ddl/deploy_extra.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "rule/ended.h"
#include "rule/match.h"
#include "rule/rule.h"
#include "utils/lsyscache.h"

static bool
is_set_to(const MlcFileEntry *entry, MlcEntryField field, const char *value)
{
	return strcmp(entry->values[field], value) == 0;
}

static bool
deletes(const MlcFileEntry *entry)
{
	return is_set_to(entry, MLC_ENTRY_ACTION, "delete");
}

static bool
shares_pattern(const MlcDeployStep *a, const MlcDeployStep *b)
{
	return strcmp(a->entry->pattern, b->entry->pattern) == 0;
}

/* ---- is it in the way? ---- */

static bool
needs_keys_alone(const MlcFileEntry *entry)
{
	if (deletes(entry))
		return false;
	return entry->values[MLC_ENTRY_QUERY] || is_set_to(entry, MLC_ENTRY_ACTION, "update") || is_set_to(entry, MLC_ENTRY_ACTION, "replicate");
}

bool
mlc_deploy_extra_conflicts(const MlcFileEntry *a, const MlcFileEntry *b)
{
	bool		is_strong = is_set_to(a, MLC_ENTRY_CONSISTENCY, "strong");

	if (deletes(a) != deletes(b) || is_strong != is_set_to(b, MLC_ENTRY_CONSISTENCY, "strong"))
		return true;
	if (is_strong && !is_set_to(a, MLC_ENTRY_ON_UNREACHABLE, b->values[MLC_ENTRY_ON_UNREACHABLE]))
		return true;
	return needs_keys_alone(a) || needs_keys_alone(b);
}

/* Is there an older rule with the pattern of this one, among the steps that attach nothing? */
static bool
has_older_sharer(const MlcDeployStep *extra, List *steps)
{
	foreach_ptr(MlcDeployStep, step, steps)
	{
		if (step->change != MLC_DEPLOY_ATTACH && step->age > extra->age && shares_pattern(step, extra))
			return true;
	}
	return false;
}

/* Does the other template match every key of the entry, as 'page_{slug}' does those of 'page_v2_{slug}'? */
static bool
is_matched_by(const MlcFileEntry *entry, const MlcFileEntry *other)
{
	return entry->sample_key && other->template && mlc_key_gives(other->template, entry->sample_key, strlen(entry->sample_key));
}

/* The types of their columns can keep two templates apart. */
static bool
types_overlap(const MlcDeployStep *step, int32 other_id)
{
	MlcRule    *own = step->stored ? mlc_rule_read(step->stored->rule) : mlc_rule_file_check(step->entry, NULL);
	MlcRule    *other = mlc_rule_read(other_id);

	return other && mlc_keytype_overlap(own ? own->template : step->entry->template, other->template);
}

static bool
would_load(const MlcDeployStep *extra, const MlcDeployStep *step, List *listed)
{
	if (deletes(step->entry))
		return false;
	if (step->change != MLC_DEPLOY_ATTACH && step->age > extra->age)
		return false;
	return !has_older_sharer(extra, listed);
}

static bool
is_in_the_way(const MlcDeployStep *extra, const MlcDeployStep *step, List *listed)
{
	if (shares_pattern(step, extra))
		return (mlc_deploy_extra_conflicts(step->entry, extra->entry) || would_load(extra, step, listed)) && types_overlap(step, extra->entry->rule);
	return is_matched_by(step->entry, extra->entry) && would_load(extra, step, listed) && types_overlap(step, extra->entry->rule);
}

/* ---- may it go? ---- */

/* The table of a stored rule, or the one that has taken its name.  For a query, all that it reads. */
static List *
tables_of_rule(const MlcFileEntry *stored)
{
	List	   *tables = NIL;

	foreach_ptr(MlcEndedRule, ended, mlc_ended_rules())
	{
		if (ended->id == stored->rule)
			return list_make1_oid(ended->namesake);
	}
	if (stored->values[MLC_ENTRY_QUERY] == NULL)
		return list_make1_oid(stored->relid);
	foreach_ptr(MlcRule, source, mlc_rule_sources(stored->rule))
		tables = lappend_oid(tables, source->relid);
	return tables;
}

static bool
shows_whole_rows(const MlcFileEntry *entry)
{
	return !deletes(entry) && !mlc_rule_file_has_loader(entry) && entry->values[MLC_ENTRY_COLUMNS] == NULL;
}

static bool
may_detach(const MlcDeployStep *extra, const MlcDeployStep *step, List *listed, List *unlisted)
{
	const MlcFileEntry *rule = extra->entry;
	List	   *tables = NIL;
	bool		has_loader = false;
	bool		only_invalidates = has_older_sharer(extra, listed) || has_older_sharer(extra, unlisted);

	/* A release that is still running may store these keys itself. */
	if (deletes(rule))
		return false;

	/* Writes to these keys must go on working. */
	if (rule->values[MLC_ENTRY_MERGE] && step->entry->values[MLC_ENTRY_MERGE] == NULL)
		return false;

	/* That is how an entry looks which is meant only to invalidate the key. */
	if (!only_invalidates && shows_whole_rows(step->entry) && !shows_whole_rows(rule))
		return false;

	foreach_ptr(MlcDeployStep, sharer, listed)
	{
		if (!shares_pattern(sharer, step))
			continue;
		tables = list_concat(tables, mlc_rule_file_tables(sharer->entry));
		has_loader |= sharer->entry->values[MLC_ENTRY_LOADER] != NULL;
	}
	if (list_member_oid(tables, rule->relid) || list_difference_oid(tables_of_rule(rule), tables) == NIL)
		return true;

	/* A rule that only invalidates is of use only to a loader. */
	return only_invalidates && !has_loader;
}

/* ---- the decision ---- */

static void
refuse(const MlcDeployStep *extra, const MlcDeployStep *step, List *listed)
{
	const MlcFileEntry *entry = step->entry;
	const char *table = get_rel_name(extra->entry->relid);

	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 would_load(extra, step, listed) ?
			 errmsg("entry %d, field \"key\": reads of '%s' would use a rule on \"%s\" that is not in the file, instead of this entry",
					entry->number, entry->values[MLC_ENTRY_KEY], table) :
			 errmsg("entry %d, field \"key\": a rule that is not in the file has conflicting options for '%s' on \"%s\"",
					entry->number, entry->values[MLC_ENTRY_KEY], table),
			 shares_pattern(step, extra) ? errhint("Add that existing rule to the file, or pass prune => true to detach all rules that the file lacks.") :
			 errhint("Give this entry a key with another prefix, or pass prune => true to detach all rules that the file lacks.")));
}

static void
resolve_one(MlcDeployStep *extra, const MlcDeployStep *step, List *listed, List *unlisted)
{
	if (!is_in_the_way(extra, step, listed))
		return;
	if (!may_detach(extra, step, listed, unlisted))
		refuse(extra, step, listed);
	extra->change = MLC_DEPLOY_DETACH;
	extra->successor = step->entry;
}

void
mlc_deploy_extra_resolve(List *listed, List *unlisted, bool moves_keys)
{
	foreach_ptr(MlcDeployStep, step, listed)
	{
		CHECK_FOR_INTERRUPTS();
		if (step->entry->values[MLC_ENTRY_KEY] == NULL)
			continue;
		foreach_ptr(MlcDeployStep, extra, unlisted)
		{
			if (extra->change != MLC_DEPLOY_EXTRA)
				continue;
			if (moves_keys)
				resolve_one(extra, step, listed, unlisted);
			else if (step->stored == NULL && shares_pattern(step, extra) && would_load(extra, step, listed))
				refuse(extra, step, listed);
		}
	}
}

/* ---- who inherits a key ---- */

/* The oldest rule of a key loads it.  Returns the rule of another table that takes the place of one that goes, or NULL. */
static MlcRule *
find_heir(const MlcRule *going, const Bitmapset *detached)
{
	foreach_ptr(MlcRule, rule, mlc_match_sharers(going->key, going->template))
	{
		if (!bms_is_member(rule->id, detached))
			return rule->id > going->id && rule->relid != going->relid ? rule : NULL;
	}
	return NULL;
}

/*
 * The caller's own rule may inherit if it has a loader, or if the file only puts the other behind it.
 * Another role's may if the file gives the keys up, and then reads fail.
 */
static bool
may_inherit(const MlcRule *heir, const MlcDeployStep *going, List *steps)
{
	bool		is_own = mlc_is_table_owner(heir->relid, GetUserId());
	bool		has_loader = heir->loader != NULL;

	foreach_ptr(MlcDeployStep, step, steps)
	{
		if (step->entry->number > 0 && shares_pattern(step, going) && (!is_own || step->stored == going->entry))
			return is_own;
		if (step->stored && step->stored->rule == heir->id)
			has_loader = step->entry->values[MLC_ENTRY_LOADER] != NULL;
	}
	return has_loader || !is_own;
}

void
mlc_deploy_extra_check_heirs(List *steps)
{
	Bitmapset  *detached = NULL;

	foreach_ptr(MlcDeployStep, step, steps)
	{
		if (step->change == MLC_DEPLOY_DETACH)
			detached = bms_add_member(detached, step->entry->rule);
	}
	foreach_ptr(MlcDeployStep, step, steps)
	{
		MlcRule    *going = step->entry->values[MLC_ENTRY_KEY] && step->change == MLC_DEPLOY_DETACH ? mlc_rule_read(step->entry->rule) : NULL;
		MlcRule    *heir = going ? find_heir(going, detached) : NULL;

		CHECK_FOR_INTERRUPTS();
		if (heir && !may_inherit(heir, step, steps))
			mlc_ended_refuse_heir(heir);
	}
}
