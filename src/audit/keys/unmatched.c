/*-------------------------------------------------------------------------
 *
 * audit/keys/unmatched.c
 *	  Finds the rules that match no key, although their keys seem to be in Redis.
 *
 * Under the action "delete" a wrong template or database number raises no error.  That nothing
 * matches is no fault by itself, since a cache may be empty.  So a rule is reported only with
 * evidence: a sample has its keys in another database, or spelled a little differently.  Only then
 * is Redis searched for a key that would clear it.  Nothing is stored, so the report lasts as long
 * as the evidence does.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/keys/keyspace.h"
#include "audit/keys/preview.h"
#include "audit/keys/spelling.h"
#include "audit/keys/unmatched.h"
#include "base/list.h"
#include "base/subxact.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "redis/cursor.h"
#include "rule/hint.h"
#include "rule/match.h"
#include "rule/placeholder.h"
#include "rule/rule.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"

#define CHECK_KEYS 10000		/* in the sample of one database */
#define POLL_KEYS (MLC_SCAN_COUNT / 2)	/* one page */
#define POLL_TIMEOUT 200		/* ms */
#define POLL_EVIDENCE 3			/* keys that are spelled differently */
#define NEAR_KEYS 20			/* that are kept of those */
#define LEAST_TIMEOUT 10		/* ms */
#define PATIENCE 1000			/* ms for an answer of Redis */

#define PLACEHOLDER_ADVICE MLC_PLACEHOLDER_ADVICE " Attach that template, and detach this one."
#define DATABASE_ADVICE "If those keys are your application's cache, end the server's url with that database's number. If the application uses both databases, create a second server instead."
#define CLUSTER_ADVICE "mlcache can use only database 0 of a cluster. If those keys are your application's cache, have it keep them in database 0."

/* A rule, and what the samples say of it. */
typedef struct UnmatchedRule
{
	MlcRule    *rule;
	MlcPlaceholder *placeholder;
	bool		is_cleared;		/* a key matches, or one might unseen */
	List	   *unfinished;		/* Oids of servers that were seen in part */
	Oid			serverid;		/* where the evidence is */
	int			database;		/* another that has its keys, or -1 */
	bool		in_cluster;		/* that database is a cluster's */
	bool		fits_placeholder;
	List	   *corrected;		/* its keys for the names that are near */
	int			same_prefix;	/* how many of those names have its prefix */
} UnmatchedRule;

typedef struct UnmatchedSearch
{
	bool		is_new_query;	/* which cannot be loaded before it is stored */
	bool		is_poll;
	int			timeout;

	/* Of the server that is being looked at. */
	Oid			serverid;
	List	   *rules;			/* of UnmatchedRule: no key there has matched */
	List	   *names;
	int			room;			/* for more of those */
} UnmatchedSearch;

/* ---- samples ---- */

static bool
keep_name(const char *name, void *arg)
{
	UnmatchedSearch *search = arg;

	search->names = lappend(search->names, pstrdup(name));
	return --search->room > 0;
}

/* For the database that the url names. */
static bool
visit_name(const char *name, void *arg)
{
	UnmatchedSearch *search = arg;
	size_t		len = strlen(name);
	ListCell   *lc;

	foreach(lc, search->rules)
	{
		UnmatchedRule *each = lfirst(lc);

		if (!mlc_key_gives(each->rule->template, name, len))
			continue;
		each->is_cleared = true;
		search->rules = foreach_delete_current(search->rules, lc);
	}
	return keep_name(name, search) && search->rules != NIL;
}

static bool
take_sample(UnmatchedSearch *search, const MlcKeyspace *keyspace, MlcNameVisitor visit, int timeout)
{
	search->room = search->is_poll ? POLL_KEYS : CHECK_KEYS;
	return mlc_keyspace_scan(keyspace, "*", timeout, visit, search);
}

/* Looks up the rows of some keys of the rule. */
static MlcPreview
look_up(const UnmatchedSearch *search, const UnmatchedRule *each, List *keys)
{
	MlcPreview	preview = {.rule = each->rule,.matches = keys,.lookup_timeout = search->timeout};

	if (keys != NIL && !search->is_new_query && mlc_preview_look_up(&preview) != NULL)
		preview.with_row = preview.without_row = NIL;
	return preview;
}

/* Keys that are known to have no rows belong to somebody else. */
static void
compare_database(const UnmatchedSearch *search, UnmatchedRule *each, const MlcKeyspace *keyspace, int database)
{
	List	   *keys = NIL;

	foreach_ptr(char, name, search->names)
	{
		if (list_length(keys) < NEAR_KEYS && mlc_key_gives(each->rule->template, name, strlen(name)))
			keys = lappend(keys, name);
	}
	if (each->database >= 0 || list_length(look_up(search, each, keys).without_row) == list_length(keys))
		return;
	each->database = database;
	each->in_cluster = keyspace->in_cluster;
	each->serverid = search->serverid;
}

static bool
is_of_other_rule(const MlcRule *rule, const char *name)
{
	MlcRule    *other = mlc_match_key(name, strlen(name));

	return other && other->id != rule->id && mlc_key_gives(other->template, name, strlen(name));
}

static void
compare_spelling(const UnmatchedSearch *search, UnmatchedRule *each)
{
	MlcSpelling *spelling = mlc_spelling_prepare(each->rule);
	const MlcTemplate *meant = each->placeholder ? each->placeholder->meant : NULL;

	foreach_ptr(char, name, search->names)
	{
		bool		fits = meant && mlc_key_gives(meant, name, strlen(name));
		bool		of_prefix = false;
		char	   *key = fits ? NULL : mlc_spelling_correct(spelling, name, &of_prefix);

		if ((!fits && key == NULL) || is_of_other_rule(each->rule, name))
			continue;
		if (each->database < 0)
			each->serverid = search->serverid;
		each->fits_placeholder |= fits;
		each->same_prefix += key != NULL && !of_prefix;
		if (key)
			each->corrected = lappend(each->corrected, key);
		if (fits || list_length(each->corrected) >= NEAR_KEYS)
			break;
	}
}

static void
sample_server(void *arg)
{
	UnmatchedSearch *search = arg;
	List	   *keyspaces = mlc_keyspace_open(search->serverid, PATIENCE);
	List	   *databases;
	bool		complete = true;

	search->names = NIL;
	foreach_ptr(MlcKeyspace, keyspace, keyspaces)
		complete &= take_sample(search, keyspace, visit_name, search->timeout / list_length(keyspaces));
	foreach_ptr(UnmatchedRule, each, search->rules)
	{
		CHECK_FOR_INTERRUPTS();
		if (!complete)
			each->unfinished = lappend_oid(each->unfinished, search->serverid);
		compare_spelling(search, each);
	}
	databases = search->rules != NIL ? mlc_keyspace_other_databases(linitial(keyspaces)) : NIL;
	for (int i = 0; i < list_length(databases); i++)
	{
		if (!mlc_keyspace_select(linitial(keyspaces), list_nth_int(databases, i)))
			continue;
		search->names = NIL;
		(void) take_sample(search, linitial(keyspaces), keep_name, search->timeout / list_length(databases));
		foreach_ptr(UnmatchedRule, each, search->rules)
			compare_database(search, each, linitial(keyspaces), list_nth_int(databases, i));
	}
	foreach_ptr(MlcKeyspace, keyspace, keyspaces)
		mlc_conn_close(keyspace->conn);
}

/* ---- the verdict ---- */

static void
search_server(void *arg)
{
	UnmatchedSearch *search = arg;
	UnmatchedRule *each = linitial(search->rules);
	List	   *keyspaces = mlc_keyspace_open(search->serverid, PATIENCE);
	StringInfo	glob = makeStringInfo();

	mlc_key_glob(each->rule->template, glob);
	search->room = CHECK_KEYS;
	foreach_ptr(MlcKeyspace, keyspace, keyspaces)
	{
		if (!each->is_cleared)
			(void) mlc_keyspace_scan(keyspace, glob->data, search->timeout / list_length(keyspaces), visit_name, search);
		mlc_conn_close(keyspace->conn);
	}
}

/* A text column takes any word, so only rows show that the near names are the rule's. */
static bool
is_misspelled(const UnmatchedSearch *search, const UnmatchedRule *each)
{
	if (list_length(each->corrected) < (search->is_poll && each->rule->template->ncolumns > 0 ? POLL_EVIDENCE : 1))
		return false;
	return !mlc_keytype_has_text(each->rule->template) || look_up(search, each, each->corrected).with_row != NIL;
}

static MlcUnmatched *
unmatched(const MlcRule *rule, char *detail, char *advice)
{
	MlcUnmatched *result = palloc0(sizeof(MlcUnmatched));

	result->rule = rule;
	result->detail = detail;
	result->advice = advice;
	return result;
}

/* Names cannot tell a forgotten prefix from counters such as views:product:7 beside an empty cache. */
static MlcUnmatched *
explain_spelling(const UnmatchedSearch *search, const UnmatchedRule *each, const char *server)
{
	const MlcRule *rule = each->rule;
	bool		of_prefix = each->same_prefix < Min(POLL_EVIDENCE, list_length(each->corrected));
	char	   *detail = psprintf("Server \"%s\" has keys that would match if the template had another %s.", server, of_prefix ? "prefix" : "spelling");
	MlcUnmatched *result;

	result = unmatched(rule, detail, rule->document || search->is_new_query ? pstrdup("SELECT * FROM mlcache.coverage();") :
					   psprintf("SELECT nearest FROM mlcache.preview(%s, %s);", mlc_hint_regclass(rule->relid), quote_literal_cstr(rule->key)));
	result->is_guess = of_prefix;
	return result;
}

/* What the evidence says, or NULL if there is none. */
static MlcUnmatched *
explain(const UnmatchedSearch *search, const UnmatchedRule *each)
{
	const MlcRule *rule = each->rule;
	const char *server = OidIsValid(each->serverid) ? GetForeignServer(each->serverid)->servername : NULL;

	if (each->database >= 0)
		return unmatched(rule,
						 psprintf("Keys that match are in %s of server \"%s\", which its url does not name.",
								  mlc_keyspace_shows_names(each->serverid) ? psprintf("the Redis database %d", each->database) : "another Redis database", server),
						 pstrdup(each->in_cluster ? CLUSTER_ADVICE : DATABASE_ADVICE));
	if (each->fits_placeholder)
		return unmatched(rule, each->placeholder->description, pstrdup(PLACEHOLDER_ADVICE));
	return is_misspelled(search, each) ? explain_spelling(search, each, server) : NULL;
}

static bool
goes_to(const MlcRule *rule, Oid serverid)
{
	return mlc_rule_names(rule->servers, rule->nservers, GetForeignServer(serverid)->servername);
}

/* A server that fails has a finding of its own.  It may hold keys, so its rules are not blamed. */
static void
ask_server(UnmatchedSearch *search, void (*work) (void *), Oid serverid, List *rules, List *reachable)
{
	search->serverid = serverid;
	search->rules = list_copy(rules);
	if (rules == NIL || (list_member_oid(reachable, serverid) && mlc_subxact_try(work, search) == NULL))
		return;
	foreach_ptr(UnmatchedRule, each, rules)
		each->is_cleared = true;
}

/* Its rows could not be looked up, and health() must not wait for a migration. */
static bool
is_locked(const MlcRule *rule)
{
	if (!ConditionalLockRelationOid(rule->relid, AccessShareLock))
		return true;
	UnlockRelationOid(rule->relid, AccessShareLock);
	return false;
}

static List *
find_unmatched(UnmatchedSearch *search, List *rules, List *reachable)
{
	List	   *servers = mlc_server_all();
	List	   *candidates = NIL;
	List	   *found = NIL;
	ListCell   *lc;

	foreach_ptr(MlcRule, rule, rules)
	{
		UnmatchedRule *each = palloc0(sizeof(UnmatchedRule));

		each->placeholder = mlc_placeholder_find(rule);
		if ((!rule->template->verbatim && each->placeholder == NULL) || (search->is_poll && is_locked(rule)))
			continue;
		each->rule = rule;
		each->database = -1;
		candidates = lappend(candidates, each);
	}
	foreach(lc, servers)
	{
		List	   *its_rules = NIL;

		foreach_ptr(UnmatchedRule, each, candidates)
		{
			if (!each->is_cleared && goes_to(each->rule, lfirst_oid(lc)))
				its_rules = lappend(its_rules, each);
		}
		ask_server(search, sample_server, lfirst_oid(lc), its_rules, reachable);
	}

	/*
	 * All rules may share one mistake, so each gets half the time of the
	 * last.
	 */
	foreach_ptr(UnmatchedRule, each, candidates)
	{
		MlcUnmatched *result = each->is_cleared ? NULL : explain(search, each);

		if (result == NULL)
			continue;
		foreach(lc, each->unfinished)
			ask_server(search, search_server, lfirst_oid(lc), each->is_cleared ? NIL : list_make1(each), reachable);
		if (!each->is_cleared)
			found = lappend(found, result);
		if (!each->is_cleared && each->unfinished != NIL)
			search->timeout = Max(search->timeout / 2, LEAST_TIMEOUT);
	}
	return found;
}

List *
mlc_unmatched_check(MlcRule *rule, bool is_new_query, int timeout)
{
	UnmatchedSearch search = {.is_new_query = is_new_query,.timeout = timeout};

	return find_unmatched(&search, list_make1(rule), mlc_server_all());
}

List *
mlc_unmatched_poll(List *reachable)
{
	UnmatchedSearch search = {.is_poll = true,.timeout = POLL_TIMEOUT};

	return find_unmatched(&search, mlc_rule_all(), reachable);
}

void
mlc_unmatched_warn(List *unmatched)
{
	foreach_ptr(MlcUnmatched, each, unmatched)
		ereport(WARNING,
				(errcode(ERRCODE_WARNING),
				 errmsg("no key was found that matches '%s'", each->rule->key),
				 errdetail("%s", each->detail),
				 errhint("%s", each->advice)));
}
