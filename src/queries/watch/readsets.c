/*-------------------------------------------------------------------------
 *
 * queries/watch/readsets.c
 *	  Turns the tags of commits into removals of the entries that carry them.
 *
 * The removals are ordinary ones, of a rule that stands for all read sets of a
 * server.  So nothing after the intake knows of tags.
 *
 * The entry of a document has its key as text, and is removed under its own rule.
 *
 * Looking a commit up changes the directory, and cannot be repeated.  When it is
 * decoded again, its removals come from the directory's log.  That has no texts, so
 * all documents of the query go then.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/wal.h"
#include "commit/write.h"
#include "delivery/decode/catalogs.h"
#include "delivery/decode/intake.h"
#include "delivery/deliver/destination.h"
#include "miscadmin.h"
#include "queries/shared/directory.h"
#include "queries/shared/queries.h"
#include "queries/shared/watched.h"
#include "queries/watch/readsets.h"
#include "queries/watch/tags.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#define FORGOTTEN "What the entries have read is no longer known, or DDL has changed its meaning."
#define FIRST_RULE (MLC_RULE_FETCHED - 1)

/* Stands for pages.  Its removals are for HTTP caches, and find nothing in Redis. */
static const MlcRule page_rule = {
	.id = FIRST_RULE,.tag = MLC_PAGE_PREFIX,.template = &(MlcTemplate) {0},
	.action = MLC_OP_INVALIDATE,.consistency = MLC_EVENTUAL
};

static MlcDirectoryState *state = NULL;
static bool followed = false;
static List *rules = NIL;		/* MlcRule for the keys of each server */
static List *known = NIL;		/* the same, with those of earlier servers */

/* The logged removals that are to be sent again. */
static MlcReadRemoval *replay = NULL;
static int	nreplay = 0;
static int	replayed = 0;
static XLogRecPtr forgotten = InvalidXLogRecPtr;	/* the last commit that
													 * they lack */

static MlcVersion held_at;		/* nothing past it is applied, */
static XLogRecPtr held_until = InvalidXLogRecPtr;	/* until this is decoded */
static MlcVersion advanced_to;	/* the intake's position at the last advance */
static XLogRecPtr asked_at = InvalidXLogRecPtr; /* our last own commit */
static List *altering = NIL;	/* xids that have changed catalogs */

/* Keys have the namespace in them, so a purge takes none of another database. */
static MlcRule *
rule_for(Oid server, const char *ns)
{
	char	   *key = psprintf(MLC_READ_PREFIX "%s:{key}", ns);
	MlcRule    *rule;
	MlcKeyError error;

	foreach_ptr(MlcRule, other, known)
	{
		if (strcmp(other->key, key) == 0 && mlc_rulebook_names(mlc_rulebook_enter(other), server))
		{
			pfree(key);
			return other;
		}
	}
	rule = palloc0(sizeof(MlcRule));
	known = lappend(known, rule);
	rule->id = FIRST_RULE - list_length(known);
	rule->key = key;
	rule->template = mlc_key_parse_any(key, &error);
	rule->action = MLC_OP_INVALIDATE;
	rule->consistency = MLC_EVENTUAL;
	mlc_rulebook_enter(rule)->servers = list_make1_oid(server);
	mlc_rulebook_enter(rule)->read_sets = true;
	return rule;
}

void
mlc_readsets_load(bool watched)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	list_free(rules);
	rules = NIL;
	foreach_ptr(MlcDestination, destination, mlc_destinations)
		rules = lappend(rules, rule_for(destination->server->serverid, destination->server->ns));

	/* Without a server the keys have an empty namespace, and are in L1 only. */
	if (rules == NIL && watched)
		rules = list_make1(rule_for(InvalidOid, ""));
	MemoryContextSwitchTo(old);
	followed = watched;
	state = mlc_directory_follow(watched, mlc_relay->ready);
}

/* Commits a message of our own, since Redis takes changes only under the version of a commit. */
static XLogRecPtr
commit_message(uint64 flags)
{
	mlc_catalogs_forget();
	mlc_catalogs_begin();
	(void) set_config_option("synchronous_commit", "local", PGC_SUSET, PGC_S_OVERRIDE, GUC_ACTION_SET, true, 0, false);
	(void) GetTopTransactionId();
	mlc_tags_flag(flags);
	mlc_catalogs_end();
	mlc_catalogs_forget();
	XLogFlush(XactLastCommitEnd);
	return asked_at = XactLastCommitEnd;
}

void
mlc_readsets_new_slot(void)
{
	mlc_directory_purge();
	state->lost = false;
}

/* A commit has removed the entries that the directory had then.  Its log knows which. */
void
mlc_readsets_rewound(void)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	bool		lost = state->lost;

	held_at = advanced_to = mlc_intake_position();
	if (replay)
		pfree(replay);
	replay = mlc_directory_log(held_at.lsn, &nreplay, &forgotten);
	replayed = 0;
	MemoryContextSwitchTo(old);

	/*
	 * If the last table was unwatched before the restart, a message has said
	 * so.
	 */
	if (lost && !followed)
		state->doubted = mlc_wal_insert_end();
	else if (lost && !MLC_FAULT_SKIP("readsets-lost"))
		state->purged = commit_message(MLC_TAGS_PURGE);
	if (lost)
		state->lost = false;
	held_until = state->purged;

	/* WAL may have been passed over. */
	mlc_directory_interrupt();
	state = mlc_directory_follow(followed, true);
}

MlcVersion
mlc_readsets_limit(MlcVersion end)
{
	if (mlc_intake_position().lsn >= held_until || MLC_FAULT_SKIP("readsets-hold"))
		return end;
	return mlc_version_compare(held_at, end) < 0 ? held_at : end;
}

/* ---- while a transaction is decoded ---- */

static void
send_key(const MlcRule *rule, const char *prefix, int len, const MlcReadRemoval *removal, MlcTakeEvent take)
{
	char		key[2 * NAMEDATALEN + 2 * MLC_READ_KEY_LEN];
	MlcEvent	event = {.op = MLC_OP_INVALIDATE,.rule = rule->id,.key = key,.keylen = len};

	memcpy(key, prefix, len);
	if (removal)
		event.keylen += hex_encode((const char *) removal->key, MLC_READ_KEY_LEN, key + len);
	key[event.keylen] = '\0';
	take(&event, rule);
}

/* Also adds the name by which other entries depend on this one to outer. */
static void
send_removal(const MlcReadRemoval *removal, StringInfo outer, MlcTakeEvent take)
{
	uint64		name = mlc_readtag_entry(MyDatabaseId, removal->key);

	appendBinaryStringInfo(outer, (char *) &name, sizeof(name));
	foreach_ptr(MlcRule, rule, rules)
		send_key(rule, rule->key, (int) strcspn(rule->key, "{"), removal, take);
	if (removal->page)
		send_key(&page_rule, MLC_PAGE_PREFIX ":", strlen(MLC_PAGE_PREFIX ":"), removal, take);
}

/* Skips the filter for purged rules.  A batch that is full goes out with the next event. */
static void
take_despite_purge(const MlcEvent *event, const MlcRule *rule)
{
	(void) mlc_intake_add(event, rule);
}

/*
 * Clients keep previous values, which have no read sets, under an epoch that they store in
 * the key of all zeros.  That key has no guard, so no pattern finds it and no floor hides it.
 */
void
mlc_readsets_end_epoch(void)
{
	const MlcReadRemoval epoch = {0};

	foreach_ptr(MlcRule, rule, rules)
		send_key(rule, rule->key, (int) strcspn(rule->key, "{"), &epoch, take_despite_purge);
}

void
mlc_readsets_hear_pattern(const char *glob)
{
	size_t		literal = strcspn(glob, "*?[\\");

	if (strncmp(glob, MLC_FETCH_GLOB, strlen(MLC_FETCH_GLOB)) == 0)
		return;
	if (followed && strncmp(glob, MLC_READ_PREFIX, Min(literal, strlen(MLC_READ_PREFIX))) == 0)
		mlc_readsets_end_epoch();
}

/* A NULL key means all of them.  The rule may be gone, and has been purged then. */
static void
send_document(int32 id, const char *key, bool evicted, MlcTakeEvent take)
{
	MlcRule    *rule = mlc_rule_by_id(id);
	MlcEvent	event = {.op = MLC_OP_TRUNCATE,.rule = id,.key = key,.keylen = key ? strlen(key) : 0};

	if (rule == NULL)
		return;
	if (key)
		event.op = evicted ? MLC_OP_INVALIDATE : rule->action;
	else
		event.payload = FORGOTTEN;
	if (rule->stat)
		pg_atomic_fetch_add_u64(key ? &rule->stat->events : &rule->stat->purges, 1);
	take(&event, rule);
}

static int32
document_of(const MlcReadRemoval *removal)
{
	int32		id;

	memcpy(&id, removal->key, sizeof(id));
	return id;
}

static void
purge_documents(List *ids, MlcTakeEvent take)
{
	ListCell   *lc;

	foreach(lc, MLC_FAULT_SKIP("readsets-documents") ? NIL : ids)
		send_document(lfirst_int(lc), NULL, false, take);
}

static void
send_purge(MlcTakeEvent take)
{
	List	   *documents = NIL;

	foreach_ptr(MlcRule, source, mlc_rule_recorded())
		documents = list_append_unique_int(documents, source->document);
	purge_documents(documents, take);
	foreach_ptr(MlcRule, rule, rules)
	{
		MlcEvent	event = {.op = MLC_OP_TRUNCATE,.rule = rule->id,.payload = FORGOTTEN};

		take(&event, rule);
	}
	mlc_readsets_end_epoch();
	send_key(&page_rule, MLC_PAGE_PREFIX, strlen(MLC_PAGE_PREFIX), NULL, take);
}

/* texts has the keys of the documents among them, in their order. */
static void
send_removals(const MlcReadRemoval *removals, int count, const char *texts, bool evicted, StringInfo outer,
			  MlcTakeEvent take)
{
	for (int i = 0; i < count; i++)
	{
		if (removals[i].document)
		{
			send_document(document_of(&removals[i]), texts, evicted, take);
			texts += strlen(texts) + 1;
		}
		else
			send_removal(&removals[i], outer, take);
	}
}

/* relid is the table that has changed, or InvalidOid. */
static void
remove_named(const char *names, uint32 count, uint64 columns, Oid relid, StringInfo outer, MlcTakeEvent take)
{
	MlcReadRemoval removals[MLC_REMOVALS];
	StringInfoData texts;

	initStringInfo(&texts);
	while (count > 0)
	{
		int			removed = mlc_directory_remove(&names, &count, columns, mlc_intake_version().lsn, removals, &texts);

		if (removed > 0)
			MLC_FAULT("readsets-removed");
		for (int i = 0; i < removed; i++)
			mlc_queries_removed(removals[i].query, relid);
		send_removals(removals, removed, texts.data, false, outer, take);
		resetStringInfo(&texts);
		CHECK_FOR_INTERRUPTS();
	}
	pfree(texts.data);
}

/* Removes the entries that have used the hits of removed ones, and so on outwards. */
static void
remove_outer(StringInfo outer, MlcTakeEvent take)
{
	while (outer->len > 0 && !MLC_FAULT_SKIP("readsets-outer"))
	{
		StringInfoData names = *outer;

		initStringInfo(outer);
		remove_named(names.data, names.len / sizeof(uint64), MLC_COLUMNS_ALL, InvalidOid, outer, take);
		pfree(names.data);
	}
}

/* A transaction without MLC_TAGS_EXPRESSIONS lacks names that readers now rely on, so it names "whole" tables. */
static void
look_up(const char *sections, Size len, bool whole, StringInfo outer, MlcTakeEvent take)
{
	MlcTagsSection section;

	while (len >= sizeof(section))
	{
		const char *names = sections + sizeof(section);
		uint64		relation;
		Size		size;

		memcpy(&section, sections, sizeof(section));
		size = sizeof(section) + section.count * sizeof(uint64);
		if (size > len)
			break;
		if (whole)
		{
			relation = mlc_readtag_relation(MyDatabaseId, section.relid);
			names = (const char *) &relation;
			section.count = 1;
		}
		mlc_directory_name(names, section.count, section.columns);
		remove_named(names, section.count, section.columns, section.relid, outer, take);
		sections += size;
		len -= size;
	}
}

static void
evict(StringInfo outer, MlcTakeEvent take)
{
	MlcReadRemoval removals[MLC_REMOVALS];

	while (mlc_directory_is_crowded())
	{
		StringInfo	texts = makeStringInfo();
		int			evicted = mlc_directory_evict(mlc_intake_version().lsn, removals, texts);

		for (int i = 0; i < evicted; i++)
			mlc_queries_evicted(removals[i].query);
		send_removals(removals, evicted, texts->data, true, outer, take);
		pfree(texts->data);
	}
}

void
mlc_readsets_hear(const char *message, Size len, TransactionId xid, MlcTakeEvent take)
{
	XLogRecPtr	commit = mlc_intake_version().lsn;
	MlcTagsHeader header;
	StringInfoData outer;
	List	   *documents = NIL;
	bool		purges;

	memcpy(&header, message, sizeof(header));
	purges = (header.flags & MLC_TAGS_PURGE) != 0 || commit <= state->doubted;
	initStringInfo(&outer);
	if (commit == held_until)
		MLC_FAULT("readsets-purge");
	if (purges)
		send_purge(take);
	for (; replayed < nreplay && replay[replayed].commit <= commit; replayed++)
	{
		if (replay[replayed].document)
			documents = list_append_unique_int(documents, document_of(&replay[replayed]));
		else if (!MLC_FAULT_SKIP("readsets-replay"))
			send_removal(&replay[replayed], &outer, take);
	}
	purge_documents(documents, take);
	if (header.flags & MLC_TAGS_DDL)
	{
		MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

		altering = lappend_oid(altering, xid);
		MemoryContextSwitchTo(old);
		mlc_readsets_end_epoch();
	}

	/*
	 * A relay may have died in the middle of the highest commit.  But a
	 * server that has applied it would skip the removal of what was loaded
	 * since.
	 */
	if (commit < state->highest || (commit == state->finished && !MLC_FAULT_SKIP("readsets-once")))
		return;
	state->highest = commit;
	if (purges)
	{
		state->purged = Max(state->purged, commit);
		mlc_directory_purge();
	}
	look_up(message + sizeof(header), len - sizeof(header), (header.flags & MLC_TAGS_EXPRESSIONS) == 0, &outer, take);
	evict(&outer, take);
	remove_outer(&outer, take);
}

/* ---- between transactions ---- */

/* Whoever waits until the first watch() is applied expects the next load to be cached. */
static void
notice_first_table(void)
{
	mlc_catalogs_forget();
	mlc_catalogs_begin();
	mlc_readsets_load(mlc_watched_any());
	mlc_catalogs_end();
	mlc_catalogs_forget();
}

/* Sessions hear of DDL a moment after it is visible, but before its locks are released. */
static void
await_invalidations(void)
{
	ListCell   *lc;

	mlc_catalogs_begin();
	foreach(lc, altering)
		XactLockTableWait(lfirst_oid(lc), NULL, NULL, XLTW_None);
	mlc_catalogs_end();
	list_free(altering);
	altering = NIL;

	/* The last table may be gone, and COMMIT PREPARED asks for no reload. */
	pg_atomic_fetch_add_u32(&mlc_relay->generation, 1);
	if (!followed)
		notice_first_table();
}

/* Nothing that was decoded since the last advance is applied before this purge. */
static void
purge_and_hold(void)
{
	if (advanced_to.lsn >= held_until)
		held_at = advanced_to;
	held_until = state->purged = commit_message(MLC_TAGS_PURGE);
}

/*
 * A new relay decodes from the slot's position, which may be far behind every server.
 * So removals that the log has lost count only if somebody lacks them.
 */
void
mlc_readsets_catch_up(XLogRecPtr lowest)
{
	if (forgotten > Max(Max(lowest, mlc_intake_position().lsn), state->purged) &&
		!MLC_FAULT_SKIP("readsets-forgotten"))
		purge_and_hold();
}

/* See queries/watch/roles.c.  The request stays until the purge is committed. */
static void
follow_roles(void)
{
	TransactionId xid = InvalidTransactionId;

	while (followed && TransactionIdIsValid(xid = mlc_directory_roles_told(xid)))
	{
		mlc_catalogs_begin();
		XactLockTableWait(xid, NULL, NULL, XLTW_None);
		mlc_catalogs_end();
		purge_and_hold();
	}
}

void
mlc_readsets_advance(void)
{
	MlcVersion	position = mlc_intake_position();

	if (altering != NIL)
		await_invalidations();
	follow_roles();
	if (position.lsn >= state->highest)
	{
		state->finished = state->highest;
		mlc_directory_seen();
	}

	/*
	 * Another database has dropped our entries, so the last commits found
	 * none.
	 */
	if (state->lost)
	{
		purge_and_hold();
		state->lost = false;
	}
	if (mlc_directory_is_crowded() && position.lsn >= asked_at)
		(void) commit_message(0);
	advanced_to = position;
}

void
mlc_readsets_retire(void)
{
	state = mlc_directory_follow(false, false);
	mlc_directory_purge();
	state->lost = true;
}
