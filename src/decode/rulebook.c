/*-------------------------------------------------------------------------
 *
 * decode/rulebook.c
 *	  The relay's copies of all rules that it has met.
 *
 * Events outlive the catalogs that they were decoded with, and the keys of a rule
 * must be purged after the rule is gone.  So a copy is never dropped.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "decode/rulebook.h"
#include "model/keytype.h"
#include "model/tag.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

static HTAB *by_id = NULL;
static List *all = NIL;
static List *deleting = NIL;	/* those that have ever had that action */

/* While a column is missing, the types stay as they were last known. */
static void
renew_template(MlcRelayRule *entry, const MlcTemplate *template)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	char	   *signature = mlc_keytype_signature(entry->key, template);

	if (entry->signature && (template->untyped || strcmp(signature, entry->signature) == 0))
		pfree(signature);
	else
	{
		/*
		 * A relay begins with today's types, and may then decode a purge of
		 * before.
		 */
		bool		goes_back = entry->former && strcmp(entry->former, signature) == 0;

		entry->former = goes_back ? NULL : entry->signature;
		entry->signature = signature;
		entry->template = mlc_keytype_parse(signature);
		if (mlc_rulebook_deletes(entry))
			deleting = list_append_unique_ptr(deleting, entry);
	}
	MemoryContextSwitchTo(old);
}

MlcRelayRule *
mlc_rulebook_variant(const MlcRelayRule *entry, const char *signature)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	MlcRelayRule *variant = palloc(sizeof(MlcRelayRule));

	*variant = *entry;
	variant->signature = signature;
	variant->template = mlc_keytype_parse(signature);
	MemoryContextSwitchTo(old);
	return variant;
}

void
mlc_rulebook_renew(MlcRelayRule *entry, const MlcRule *rule)
{
	if (entry->key)
		renew_template(entry, rule->template);
	entry->ttl = rule->ttl;
	entry->stale = rule->stale;
	entry->consistency = rule->consistency;
	entry->degrade = rule->degrade;
	entry->invalidate = rule->action == MLC_OP_INVALIDATE &&
		rule->id != MLC_RULE_FREE;
	entry->refresh = rule->action == MLC_OP_REFRESH;
	entry->replicate = rule->action == MLC_OP_REPLICATE ||
		rule->id == MLC_RULE_FREE;
}

MlcRelayRule *
mlc_rulebook_enter(const MlcRule *rule)
{
	MlcRelayRule *entry;
	bool		found;
	MemoryContext old;
	StringInfoData glob;

	if (by_id == NULL)
	{
		HASHCTL		ctl = {.keysize = sizeof(int32),.entrysize = sizeof(MlcRelayRule)};

		by_id = hash_create("mlcache relay rules", 64, &ctl, HASH_ELEM | HASH_BLOBS);
	}
	entry = hash_search(by_id, &rule->id, HASH_ENTER, &found);
	if (found)
		return entry;

	old = MemoryContextSwitchTo(TopMemoryContext);
	all = lappend(all, entry);
	memset((char *) entry + sizeof(entry->id), 0,
		   sizeof(*entry) - sizeof(entry->id));
	if (rule->id != MLC_RULE_FREE && rule->tag == NULL && !mlc_rule_is_source(rule))
	{
		entry->key = pstrdup(rule->key);
		initStringInfo(&glob);
		mlc_key_names_glob(rule->template, &glob);
		entry->names_glob = glob.data;
	}
	if (mlc_rule_tags_rows(rule))
		entry->tag_glob = mlc_tag_glob(rule->tag);
	mlc_rulebook_renew(entry, rule);
	entry->nservers = rule->nservers;
	if (rule->nservers > 0)
	{
		entry->servers = palloc(sizeof(char *) * rule->nservers);
		for (int i = 0; i < rule->nservers; i++)
			entry->servers[i] = pstrdup(rule->servers[i]);
	}
	MemoryContextSwitchTo(old);
	return entry;
}

List *
mlc_rulebook_all(void)
{
	return all;
}

List *
mlc_rulebook_deleting(const char *server)
{
	List	   *rules = NIL;

	foreach_ptr(MlcRelayRule, rule, deleting)
	{
		if (mlc_rulebook_deletes(rule) && !rule->gone && mlc_rulebook_names(rule, server))
			rules = lappend(rules, rule);
	}
	return rules;
}

bool
mlc_rulebook_any_gives(List *rules, const char *key)
{
	foreach_ptr(MlcRelayRule, rule, rules)
	{
		if (mlc_key_gives(rule->template, key, strlen(key)))
			return true;
	}
	return false;
}

bool
mlc_rulebook_same_servers(const MlcRelayRule *a, const MlcRelayRule *b)
{
	if (a->nservers != b->nservers)
		return false;
	for (int i = 0; i < a->nservers; i++)
	{
		if (strcmp(a->servers[i], b->servers[i]) != 0)
			return false;
	}
	return true;
}
