/*-------------------------------------------------------------------------
 *
 * http/listing.c
 *	  Lists the keys of a purged rule or a pattern, so that a CDN need not be emptied.
 *
 * A CDN cannot purge by prefix.  So a transaction that purges a rule writes the keys
 * of the table's rows into WAL, as they were and as they are, and delivery/relay/edge.c purges
 * those.  Without such a message the relay purges everything, so a list that may be
 * incomplete is not written, and the statement warns.
 *
 * The scan sees the rows that the transaction has deleted or changed.  What removes
 * rows without a trace has them read beforehand, by ddl/listing_ddl.c.
 *
 * Nothing is undone with a savepoint.  The relay ignores the list of a rule that is
 * not purged after all, and a key too many only costs its purge.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/tableam.h"
#include "access/transam.h"
#include "access/xact.h"
#include "base/commit.h"
#include "base/compat.h"
#include "base/guc.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/message.h"
#include "base/utf8.h"
#include "catalog/pg_inherits.h"
#include "commands/extension.h"
#include "common/hashfn.h"
#include "executor/executor.h"
#include "http/listing.h"
#include "http/options.h"
#include "miscadmin.h"
#include "model/glob.h"
#include "parser/parsetree.h"
#include "rule/payload.h"
#include "rule/roster.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

/* What one CDN is told about one rule, or about all patterns. */
typedef struct Listing
{
	const MlcHttpServer *server;
	int32		rule;			/* MLC_RULE_FREE: the patterns */
	List	   *patterns;		/* of C strings */
	List	   *sought;			/* those of them that a scan is for */
	StringInfoData message;
	HTAB	   *seen;			/* hashes of its keys */
	bool		purged;			/* otherwise the keys were read just in case */
	bool		reviewed;
	const char *flaw;			/* why it is incomplete, or NULL */
	bool		warned;
} Listing;

typedef struct Listings
{
	List	   *all;
	List	   *purged_rules;	/* their ids, with or without a CDN */
	bool		types_changed;
	bool		only_removes;	/* see mlc_listing_only_removes() */
	CommandId	removed_at;
	MemoryContextCallback at_end;
} Listings;

static Listings *listings = NULL;	/* in TopTransactionContext */

/* ---- the lists of a transaction ---- */

static void
forget(void *arg)
{
	listings = NULL;
}

static Listings *
need_listings(void)
{
	if (listings == NULL)
	{
		listings = MemoryContextAllocZero(mlc_commit_context(), sizeof(Listings));
		listings->at_end.func = forget;
		MemoryContextRegisterResetCallback(TopTransactionContext, &listings->at_end);
	}
	return listings;
}

List *
mlc_listing_cdns(const MlcRule *rule)
{
	List	   *cdns = NIL;

	foreach_ptr(MlcHttpServer, server, mlc_http_servers())
	{
		if (server->provider->is_cdn && !server->is_foreign &&
			(rule == NULL || mlc_rule_names(rule->servers, rule->nservers, server->name)))
			cdns = lappend(cdns, server);
	}
	return cdns;
}

static Listing *
listing_for(const MlcHttpServer *server, int32 rule)
{
	MlcListingHead head = {0};
	MemoryContext old;
	MlcHttpServer *copy;
	Listing    *listing;

	foreach_ptr(Listing, known, need_listings()->all)
	{
		if (known->server->serverid == server->serverid && known->rule == rule)
			return known;
	}
	old = MemoryContextSwitchTo(TopTransactionContext);
	copy = palloc0(sizeof(MlcHttpServer));
	copy->serverid = server->serverid;
	copy->name = pstrdup(server->name);
	copy->all_key = server->all_key ? pstrdup(server->all_key) : NULL;
	copy->backlog = server->backlog;
	listing = palloc0(sizeof(Listing));
	listing->server = copy;
	listing->rule = rule;
	listing->seen = mlc_hash_create(TopTransactionContext, "mlcache listed keys", 64, sizeof(uint64), sizeof(uint64));
	initStringInfo(&listing->message);
	appendBinaryStringInfo(&listing->message, (char *) &head, sizeof(head));
	listings->all = lappend(listings->all, listing);
	MemoryContextSwitchTo(old);
	return listing;
}

static void
give_up(Listing *listing, const char *flaw)
{
	if (listing->flaw == NULL)
		listing->flaw = MemoryContextStrdup(TopTransactionContext, flaw);
}

/* ---- reading tables ---- */

static bool
is_wanted(const Listing *listing, StringInfo key)
{
	foreach_ptr(char, pattern, listing->sought)
	{
		if (mlc_utf8_test(mlc_glob_match, pattern, strlen(pattern), key->data, key->len))
			return true;
	}
	return listing->rule != MLC_RULE_FREE;
}

static void
add_key(Listing *listing, const char *key, int len)
{
	char		spelled[MLC_SURROGATE_LEN + 1];
	uint64		hash;
	bool		seen;

	mlc_provider_spell(key, len, spelled);
	hash = hash_bytes_extended((unsigned char *) spelled, strlen(spelled), 0);
	(void) hash_search(listing->seen, &hash, HASH_ENTER, &seen);
	if (!seen)
		appendBinaryStringInfo(&listing->message, spelled, strlen(spelled) + 1);
}

static void
add_wanted_keys(Listing *listing, StringInfo keys)
{
	for (char *at = keys->data; at < keys->data + keys->len; at += strlen(at) + 1)
	{
		StringInfoData key = {.data = at,.len = (int) strlen(at)};

		if (is_wanted(listing, &key))
			add_key(listing, key.data, key.len);
	}
}

/* Returns false once the list is given up. */
static bool
add_row(MlcRendering *job, void *arg)
{
	Listing    *listing = arg;
	MlcBinding *binding = job->binding;

	/* A key in TOAST may be gone with its row. */
	if (mlc_payload_lacks_key(binding, job->tuple, job->desc) ||
		(!mlc_render_key(job) && job->failure != MLC_FAILURE_DATA))
		give_up(listing, psprintf("A key of rule '%s' cannot be read.", binding->rule->key));
	else if (job->failure == MLC_FAILURE_NONE && job->key == MLC_RENDER_OK)
		add_wanted_keys(listing, job->out);
	if (hash_get_num_entries(listing->seen) > listing->server->backlog)
		give_up(listing, psprintf("Rule '%s' has more keys than the option \"backlog\" allows, which is %d.",
								  binding->rule->key, listing->server->backlog));
	return listing->flaw == NULL;
}

/* Has a type been altered that may spell the keys, or give the table its columns? */
static bool
may_be_respelled(Relation relation, const MlcBinding *binding)
{
	bool		users = OidIsValid(relation->rd_rel->reloftype);

	for (int i = 0; i < binding->rule->template->ncolumns; i++)
		users |= getBaseType(TupleDescAttr(RelationGetDescr(relation),
										   binding->attnums[i] - 1)->atttypid) >= FirstNormalObjectId;
	return users && listings->types_changed;
}

/* Returns how many blocks it has, and reads it if they are not too many. */
static int64
read_relation(Listing *listing, const MlcRule *rule, Relation relation, int64 blocks_left)
{
	MlcBinding	binding;
	const char *missing;
	int64		blocks;

	if (relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE)
		return 0;
	if (relation->rd_tableam != GetHeapamTableAmRoutine() ||
		!mlc_bind_rule(unconstify(MlcRule *, rule), relation, &binding, &missing) || binding.broken ||
		may_be_respelled(relation, &binding))
	{
		give_up(listing, psprintf("The keys that rule '%s' has had cannot be listed.", rule->key));
		return 0;
	}
	blocks = RelationGetNumberOfBlocks(relation);
	if (blocks > blocks_left)
		give_up(listing, psprintf("The table of rule '%s' is larger than mlcache.purge_roster_size.",
								  rule->key));
	else
		mlc_roster_visit(relation, &binding, 0, InvalidBlockNumber, add_row, listing);
	return blocks;
}

static void
read_table(Listing *listing, const MlcRule *rule, Oid relid)
{
	int64		blocks_left = mlc_purge_roster_size;
	ListCell   *lc;

	if (rule->document != 0)
		give_up(listing, "The keys of attached queries cannot be listed.");
	if (listing->flaw)
		return;
	foreach(lc, find_all_inheritors(relid, AccessShareLock, NULL))
	{
		Relation	relation = try_relation_open(lfirst_oid(lc), AccessShareLock);

		if (relation == NULL)
			continue;
		if (listing->flaw == NULL)
			blocks_left -= read_relation(listing, rule, relation, blocks_left);
		relation_close(relation, NoLock);
	}
}

/* ---- patterns ---- */

/* The length of the text that all matches of a glob begin with. */
static int
plain_length(const char *glob)
{
	return strcspn(glob, "*?[\\");
}

static char *
glob_of(const MlcRule *rule)
{
	StringInfoData glob;

	initStringInfo(&glob);
	mlc_key_glob(rule->template, &glob);
	return glob.data;
}

static bool
may_match(const char *pattern, const MlcRule *rule)
{
	char	   *glob = glob_of(rule);

	return strncmp(pattern, glob, Min(plain_length(pattern), plain_length(glob))) == 0;
}

/* A text that the glob matches, or nearly so: a digit stands for each wildcard. */
static char *
sample_of(const char *glob)
{
	StringInfoData sample;

	initStringInfo(&sample);
	for (const char *c = glob; *c; c++)
	{
		bool		wild = strchr("*?[", *c) != NULL;

		if (*c == '[')
			while (c[1] && *c != ']')
				c += c[0] == '\\' && c[2] ? 2 : 1;
		else if (*c == '\\' && c[1])
			c++;
		appendStringInfoChar(&sample, wild ? '0' : *c);
	}
	return sample.data;
}

/*
 * Is the pattern meant for the rule's keys, and not for free ones?  It is if it
 * begins with the template's text and has its form.  A last star may stand for
 * any end of the template.
 */
static bool
is_meant_for(const char *pattern, const MlcRule *rule)
{
	char	   *glob = glob_of(rule);
	char	   *sample = sample_of(pattern);
	char	   *values[MLC_KEY_MAX_COLUMNS];

	if (plain_length(glob) == 0 || strncmp(pattern, glob, plain_length(glob)) != 0)
		return false;
	if (pattern[strlen(pattern) - 1] != '*')
		return mlc_key_match(rule->template, sample, strlen(sample), values);
	sample[strlen(sample) - 1] = '\0';
	for (const char *end = sample_of(glob);; end++)
	{
		char	   *key = psprintf("%s%s", sample, end);
		bool		matches = mlc_key_match(rule->template, key, strlen(key), values);

		pfree(key);
		if (matches || *end == '\0')
			return matches;
	}
}

static void
read_patterns(Listing *listing, List *patterns)
{
	listing->sought = patterns;
	foreach_ptr(MlcRule, rule, patterns != NIL ? mlc_rule_all() : NIL)
	{
		bool		concerned = false;

		foreach_ptr(char, pattern, patterns)
			concerned |= may_match(pattern, rule);
		if (concerned && mlc_rule_names(rule->servers, rule->nservers, listing->server->name))
			read_table(listing, rule, rule->relid);
	}
}

static void
add_pattern(Listing *listing, char *pattern)
{
	MemoryContext old;
	bool		of_rule = false;

	if (pattern[plain_length(pattern)] == '\0')
	{
		add_key(listing, pattern, strlen(pattern));
		return;
	}
	old = MemoryContextSwitchTo(TopTransactionContext);
	listing->patterns = lappend(listing->patterns, pstrdup(pattern));
	MemoryContextSwitchTo(old);
	foreach_ptr(MlcRule, rule, mlc_rule_all())
		of_rule |= is_meant_for(pattern, rule);
	if (!of_rule)
		give_up(listing, "The pattern may match keys of no rule, which cannot be listed.");
	read_patterns(listing, list_make1(pattern));
}

/* ---- warnings ---- */

void
mlc_listing_warn(const MlcHttpServer *server, const char *reason)
{
	if (server->all_key == NULL)
		ereport(WARNING,
				(errmsg("server \"%s\" will be told to drop everything that it has cached", server->name),
				 errdetail("%s", reason),
				 errhint("To spare pictures and scripts, put one key on all pages and name it: ALTER SERVER %s OPTIONS (ADD all_key 'page');",
						 quote_identifier(server->name))));
}

/* Warns once for each server.  The lists of one server share its backlog. */
static void
warn(Listing *listing)
{
	int64		keys = 0;

	foreach_ptr(Listing, other, listings->all)
	{
		if (other->server->serverid != listing->server->serverid || !other->purged)
			continue;
		if (other->warned)
			return;
		keys += hash_get_num_entries(other->seen);
	}
	if (keys > listing->server->backlog)
		give_up(listing, psprintf("The transaction purges more keys than the option \"backlog\" allows, which is %d.",
								  listing->server->backlog));
	if (listing->flaw)
		mlc_listing_warn(listing->server, listing->flaw);
	listing->warned = listing->flaw != NULL;
}

/* ---- what sessions do ---- */

/* A tag that names no column is purged by that name. */
static bool
needs_listing(const MlcRule *rule)
{
	return mlc_shared && (rule->tag == NULL || mlc_rule_tags_rows(rule));
}

void
mlc_listing_purge(const MlcRule *rule)
{
	MemoryContext old;

	if (!needs_listing(rule) || list_member_int(need_listings()->purged_rules, rule->id))
		return;
	foreach_ptr(MlcHttpServer, server, mlc_listing_cdns(rule))
	{
		Listing    *listing = listing_for(server, rule->id);

		listing->purged = true;
		if (rule->document != 0)
			read_table(listing, rule, rule->relid);
	}
	old = MemoryContextSwitchTo(TopTransactionContext);
	listings->purged_rules = lappend_int(listings->purged_rules, rule->id);
	MemoryContextSwitchTo(old);
}

void
mlc_listing_read(const MlcRule *rule, Oid relid)
{
	foreach_ptr(MlcHttpServer, server, needs_listing(rule) ? mlc_listing_cdns(rule) : NIL)
	{
		Listing    *listing = listing_for(server, rule->id);

		read_table(listing, rule, relid);
		listing->reviewed = false;
	}
}

static void
review(Listing *listing, const MlcRule *rule)
{
	bool		others_stay = listings->only_removes && listings->removed_at == GetCurrentCommandId(false);

	if (rule && (!others_stay || rule->loader || rule->filter))
	{
		/* Whoever has locked the table may be waiting for one of ours. */
		if (rule->document == 0 && (!ConditionalLockRelationOid(rule->relid, AccessShareLock) || get_rel_name(rule->relid) == NULL))
			give_up(listing, "Another transaction has locked the table.");
		read_table(listing, rule, rule->relid);
	}
	listing->reviewed = true;
	warn(listing);
}

void
mlc_listing_detach(const MlcRule *rule)
{
	mlc_listing_purge(rule);
	foreach_ptr(MlcHttpServer, server, needs_listing(rule) ? mlc_listing_cdns(rule) : NIL)
		review(listing_for(server, rule->id), rule);
}

void
mlc_listing_attach(const MlcRule *rule)
{
	List	   *cdns = mlc_listing_cdns(NULL);
	bool		first = need_listings()->purged_rules == NIL;

	/*
	 * Without rules there was no relay, so nobody knows what the CDNs have
	 * missed.
	 */
	foreach_ptr(MlcRule, other, cdns != NIL ? mlc_rule_every() : NIL)
		first &= other->id == rule->id;
	foreach_ptr(MlcHttpServer, server, first ? cdns : NIL)
	{
		Listing    *listing = listing_for(server, rule->id);

		listing->purged = true;
		give_up(listing, "This is the first rule of the database, so earlier changes are not known.");
		warn(listing);
	}
	mlc_listing_detach(rule);
}

void
mlc_listing_pattern(const char *glob, uint32 len)
{
	foreach_ptr(MlcHttpServer, server, mlc_listing_cdns(NULL))
	{
		Listing    *listing = listing_for(server, MLC_RULE_FREE);

		listing->purged = listing->reviewed = true;
		add_pattern(listing, pnstrdup(glob, len));
		warn(listing);
	}
}

/* Does every changed row give a key of its own? */
static bool
has_key_for_each_row(const MlcRule *rule)
{
	return rule->tag == NULL && rule->loader == NULL && rule->filter == NULL &&
		(rule->ncolumns == 0 || rule->capture == MLC_CAPTURE_WAL);
}

void
mlc_listing_count(Oid relid, uint64 rows)
{
	foreach_ptr(MlcHttpServer, server, mlc_listing_cdns(NULL))
	{
		foreach_ptr(MlcRule, rule, rows > (uint64) server->backlog ? mlc_rule_with_ancestors(relid) : NIL)
		{
			Listing    *listing;

			if (!has_key_for_each_row(rule) || !mlc_rule_names(rule->servers, rule->nservers, server->name))
				continue;
			listing = listing_for(server, rule->id);
			listing->purged = true;
			give_up(listing, psprintf("The statement has changed more rows than the option \"backlog\" allows, which is %d.",
									  server->backlog));
			warn(listing);
		}
	}
}

void
mlc_listing_types_changed(void)
{
	need_listings()->types_changed = true;
}

void
mlc_listing_only_removes(void)
{
	if (listings == NULL)
		return;
	CommandCounterIncrement();
	listings->only_removes = true;
	listings->removed_at = GetCurrentCommandId(false);
}

void
mlc_listing_review(void)
{
	foreach_ptr(Listing, listing, listings ? listings->all : NIL)
	{
		if (listing->purged && !listing->reviewed)
			review(listing, mlc_rule_read(listing->rule));
	}
}

void
mlc_listing_write(bool prepare)
{
	MlcRule    *free_rule;
	int64		secret;

	MLC_ASSERT_ANNOUNCED(listings != NULL);
	if (listings == NULL || listings->all == NIL)
		return;
	CommandCounterIncrement();
	if (!OidIsValid(mlc_rule_relid()) || (free_rule = mlc_rule_by_id(MLC_RULE_FREE)) == NULL)
		return;
	secret = free_rule->secret;
	PushActiveSnapshot(GetTransactionSnapshot());
	foreach_ptr(Listing, listing, listings->all)
	{
		MlcListingHead head = {secret, listing->server->serverid, listing->rule};

		if (!listing->purged)
			continue;
		if (prepare)
			give_up(listing, "Rows may be added while the transaction is prepared.");
		read_patterns(listing, listing->patterns);
		review(listing, listing->rule == MLC_RULE_FREE ? NULL : mlc_rule_read(listing->rule));
		memcpy(listing->message.data, &head, sizeof(head));
		if (listing->flaw == NULL)
			mlc_message_write(MLC_LISTING_PREFIX, listing->message.data, listing->message.len);
	}
	PopActiveSnapshot();
}

bool
mlc_listing_is_active(void)
{
	return IsTransactionState() && !XactReadOnly && !IsBinaryUpgrade && !creating_extension &&
		OidIsValid(mlc_rule_relid());
}

pg_attribute_hot void
mlc_listing_statement_end(QueryDesc *query)
{
	PlannedStmt *stmt = query->plannedstmt;

	if (query->estate->es_processed >= MLC_LISTING_MANY_ROWS && IsA(stmt->planTree, ModifyTable) &&
		mlc_listing_is_active())
		mlc_listing_count(rt_fetch(((ModifyTable *) stmt->planTree)->nominalRelation, stmt->rtable)->relid,
						  query->estate->es_processed);
}
