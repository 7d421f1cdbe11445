/*-------------------------------------------------------------------------
 *
 * redis/claim.c
 *	  Which database a namespace and the keys of a template belong to in a Redis.
 *
 * Entries lie at the user's own keys, so two databases cannot both have them.  The
 * one that came first keeps them for as long as it lives.  A database of this
 * PostgreSQL server lives until it is dropped.  Any other lives while Redis hears
 * from it, which is about once a second.
 *
 * Rules that only delete store nothing, so shards may share their keys.  A copy of a
 * database is no shard: its rules have the origins that they have in the original, and
 * it knows the original (redis/lineage.c).
 *
 * A successor (a promoted standby, a recovery, an upgrade) comes when the holder
 * has fallen silent, and takes over.  A copy sees the holder speak.  It remembers
 * that, so that it does not take over when the original merely restarts.  Only a
 * later timeline of the same system may overlap with the holder for a minute and
 * still succeed it, since an old primary is often stopped after the promotion.
 * If the failover is given up instead, Redis may hold rows that only the promoted
 * server had.  So that server notes itself, and Redis has the holder purge when it
 * falls silent.
 *
 * A guest (delivery/deliver/guest.c) claims keys only against other guests and its
 * own copies, and takes none from a database that is no guest.
 *
 * A Redis process arms a namespace once for all its numbered databases.  So of two
 * servers of one database that meet there, the second is refused like a copy.
 *
 * Redis' side is in lua/tenure.lua, the relay's in delivery/deliver/tenure.c.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/timeline.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/process.h"
#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "pgstat.h"
#include "postmaster/postmaster.h"
#include "redis/calls_state.h"
#include "redis/claim.h"
#include "redis/lineage.h"
#include "redis/visit.h"
#include "rule/rule.h"
#include "shm/grants.h"
#include "utils/builtins.h"
#include "utils/resowner.h"
#include "utils/timestamp.h"

#define SILENCE 5000			/* ms after which a holder counts as gone */
#define OVERLAP 60000			/* ms that an old primary may outlive a
								 * promotion */
#define HEAD_START 10000		/* ms that a copy leaves the original to claim
								 * a Redis that has restarted */
#define LOOK_AGAIN 100			/* ms */

#define GUEST_PREFIX "guest."	/* 16 hex digits follow */

/* A holder is system-database-disk-site, in hex.  Where each part begins: */
#define DATABASE_AT 17
#define DISK_AT 26
#define SITE_AT 35
#define HOLDER_LEN 51

/* ---- who we are ---- */

static char host_at_start[256] = "";

const char *
mlc_claim_host(void)
{
	if (host_at_start[0] == '\0')
		(void) gethostname(host_at_start, sizeof(host_at_start) - 1);
	return host_at_start;
}

void
mlc_claim_init(void)
{
	(void) mlc_claim_host();
}

/*
 * A copy of the files has other inodes.  A snapshot of the disk has the same,
 * but runs on another host, in another directory or on another port.
 */
const char *
mlc_claim_holder(void)
{
	static char holder[HOLDER_LEN + 1] = "";
	struct stat file;
	char	   *site;

	if (holder[0] != '\0')
		return holder;
	if (stat("PG_VERSION", &file) != 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not identify this data directory: %m")));
	site = psprintf("%s:%d:%s", mlc_claim_host(), PostPortNumber, DataDir);
	snprintf(holder, sizeof(holder), "%016llx-%08x-%08x-%016llx",
			 (unsigned long long) GetSystemIdentifier(), MyDatabaseId,
			 (uint32) file.st_ino,
			 (unsigned long long) hash_bytes_extended((unsigned char *) site,
													  strlen(site), 0));
	return holder;
}

char *
mlc_claim_prefix(void)
{
	return pnstrdup(mlc_claim_holder(), RecoveryInProgress() ? DISK_AT : HOLDER_LEN - 1);
}

/* A base backup has the records of the original, but must not end its visits. */
char *
mlc_claim_visit(uint64 id)
{
	return psprintf("%016llx-%s", (unsigned long long) id, mlc_claim_holder() + DISK_AT);
}

const char *
mlc_claim_promotion(void)
{
	static char name[32] = "";

	if (name[0] == '\0')
	{
		TimeLineHistoryEntry *own = linitial(readTimeLineHistory(GetWALInsertionTimeLine()));

		snprintf(name, sizeof(name), "%u-%llx", own->tli, (unsigned long long) own->begin);
	}
	return name;
}

char *
mlc_claim_guest_namespace(uint64 number)
{
	return psprintf(GUEST_PREFIX "%016llx", (unsigned long long) number);
}

bool
mlc_claim_is_guest(const char *ns)
{
	size_t		len = strlen(GUEST_PREFIX);

	return strncmp(ns, GUEST_PREFIX, len) == 0 && strspn(ns + len, "0123456789abcdef") == 16;
}

bool
mlc_claim_was_copy(const MlcServer *server)
{
	MlcVisit   *refusal = mlc_visit_find(server, MLC_VISIT_REFUSED);

	return refusal && refusal->id == GetWALInsertionTimeLine();
}

/* Does the holder's name agree with ours between these offsets? */
static bool
shares(const MlcClaim *claim, int from, int to)
{
	return strlen(claim->holder) == HOLDER_LEN &&
		memcmp(claim->holder + from, mlc_claim_holder() + from, to - from) == 0;
}

/* ---- templates ---- */

char *
mlc_claim_template(const char *key, const MlcTemplate *template, uint32 origin)
{
	if (!template->verbatim || template->untyped)
		return pstrdup(key);
	return psprintf("%s@%x", mlc_keytype_signature(key, template), origin);
}

/* NULL unless the template is of the action "delete". */
static const char *
origin_of(const char *template)
{
	const char *tab = strrchr(template, '\t');

	return tab && !strchr(tab, '}') ? strchr(tab, '@') : NULL;
}

List *
mlc_claim_publish(List *templates)
{
	List	   *published = NIL;

	foreach_ptr(char, template, templates)
	{
		if (origin_of(template))
			published = lappend(published, mlc_keytype_text(template));
		published = lappend(published, template);
	}
	return published;
}

/* ---- what Redis knows ---- */

static MlcClaim *
read_claim(MlcReply **fields)
{
	MlcClaim   *claim = palloc0(sizeof(MlcClaim));

	claim->ns = fields[0]->str;
	claim->holder = fields[1]->str;
	claim->label = fields[2]->str;
	claim->database = atoi(fields[3]->str);
	claim->timeline = (uint32) strtoul(fields[4]->str, NULL, 10);
	claim->heir = fields[5]->str;
	claim->heard = fields[6]->integer;
	for (size_t i = 0; i < fields[7]->nelements; i++)
	{
		char	   *template = fields[7]->elements[i]->str;

		if (origin_of(template))
			claim->templates = list_delete_last(claim->templates);
		claim->templates = lappend(claim->templates, template);
	}
	claim->visit = fields[8]->str;
	return claim;
}

MlcClaims *
mlc_claim_list(MlcConn *conn, const MlcServer *server, char **error)
{
	MlcClaims  *claims = palloc0(sizeof(MlcClaims));
	MlcReply   *reply = mlc_call_ask(conn, mlc_call_claims(server->ns, server->options.database));

	*error = reply == NULL ? pstrdup(mlc_conn_error(conn)) :
		psprintf("list of claims: %s",
				 reply->type == MLC_REPLY_ERROR ? reply->str : "unexpected reply");
	if (reply == NULL || reply->type == MLC_REPLY_ERROR)
		return NULL;
	claims->serial = reply->elements[0]->integer;
	claims->now = reply->elements[1]->integer;
	claims->born = reply->elements[2]->integer;
	for (size_t i = 3; i < reply->nelements; i++)
	{
		if (!mlc_call_fits(reply->elements[i], "[ssssssiSs"))
			return NULL;
		claims->all = lappend(claims->all, read_claim(reply->elements[i]->elements));
	}
	return claims;
}

/* ---- conflicts ---- */

bool
mlc_claim_is_of_original(const MlcClaim *claim)
{
	return !shares(claim, 0, DISK_AT) && mlc_lineage_includes(claim->holder);
}

/* The same, or may one of the two be a physical copy of the other? */
static bool
is_of_relative(const MlcClaim *claim)
{
	return shares(claim, 0, DISK_AT) || mlc_lineage_includes(claim->holder);
}

static bool
are_of_shards(const char *a, const char *b)
{
	const char *x = origin_of(a);
	const char *y = origin_of(b);

	return x && y && strcmp(x, y) != 0 && strcmp(x, "@0") != 0 && strcmp(y, "@0") != 0;
}

static bool
templates_overlap(const char *a, const char *b)
{
	MlcTemplate *x;
	MlcTemplate *y;
	bool		overlap;

	/* most differ before their first column, and need not be parsed */
	for (int i = 0; !strchr("{\t", a[i]) && !strchr("{\t", b[i]); i++)
		if (a[i] != b[i])
			return false;
	if ((x = mlc_keytype_parse(a)) == NULL || (y = mlc_keytype_parse(b)) == NULL)
		return false;
	overlap = x->verbatim || y->verbatim ? mlc_keytype_overlap(x, y) : mlc_key_overlap(x, y);
	pfree(x);
	pfree(y);
	return overlap;
}

static const char *
find_overlap(const MlcClaim *claim, const char *template, bool may_be_shard)
{
	ListCell   *lc;

	CHECK_FOR_INTERRUPTS();
	foreach(lc, claim->templates)
	{
		if (!templates_overlap(lfirst(lc), template))
			continue;
		if (!may_be_shard || !are_of_shards(lfirst(lc), template))
			return mlc_keytype_text(lfirst(lc));
	}
	return NULL;
}

const char *
mlc_claim_overlap(const MlcClaim *claim, const char *template)
{
	return find_overlap(claim, template, !mlc_claim_is_of_original(claim));
}

List *
mlc_claim_templates(const MlcServer *server)
{
	List	   *templates = NIL;
	ListCell   *lc;

	foreach(lc, mlc_rule_all())
	{
		MlcRule    *rule = lfirst(lc);

		if (mlc_rule_names(rule->servers, rule->nservers, server->name) && rule->tag == NULL)
			templates = lappend(templates, mlc_claim_template(rule->key, rule->template, rule->origin));
	}
	return templates;
}

/* Another database may have another encoding. */
static char *
printable(char *text)
{
	if (!pg_verifymbstr(text, strlen(text), true))
		for (char *p = text; *p; p++)
			if (IS_HIGHBIT_SET(*p))
				*p = '?';
	return text;
}

/* Says how a claim is in the way, or returns NULL if it is not. */
static char *
conflict(const MlcClaim *claim, const MlcServer *server, List *templates)
{
	bool		same_namespace = strcmp(claim->ns, server->ns) == 0;
	bool		as_guest = mlc_claim_is_guest(server->ns);

	/*
	 * A physical copy becomes a shard only by a namespace that a user gives
	 * it.
	 */
	bool		may_be_shard = as_guest ? !is_of_relative(claim) : !mlc_claim_is_of_original(claim);
	ListCell   *lc;

	if (shares(claim, 0, HOLDER_LEN))
	{
		if (!same_namespace || claim->heir[0] == '\0')
			return NULL;
		return psprintf(strlen(claim->heir) == HOLDER_LEN ?
						"Another database is taking over from namespace \"%s\"." :
						"Two databases keep taking the namespace \"%s\" from each other: a clone of this server uses it too.",
						claim->ns);
	}
	if (mlc_claim_is_guest(claim->ns) && !as_guest && !mlc_claim_is_of_original(claim))
		return NULL;
	foreach(lc, templates)
	{
		const char *theirs = find_overlap(claim, lfirst(lc), may_be_shard);

		if (theirs && claim->database == server->options.database)
			return psprintf("The keys \"%s\" in this Redis belong to %s.", theirs,
							claim->label);
	}
	return !same_namespace ? NULL :
		psprintf("The namespace \"%s\" in this Redis belongs to %s.", claim->ns,
				 claim->label);
}

bool
mlc_claim_stranger(const MlcClaims *claims, const MlcServer *server, List *templates)
{
	ListCell   *lc;

	foreach(lc, claims->all)
	{
		if (!shares(lfirst(lc), 0, DISK_AT) && conflict(lfirst(lc), server, templates))
			return true;
	}
	return false;
}

/* ---- who gives way ---- */

/* since: when we first saw a conflict.  was_copy: we have been refused here. */
static MlcClaimOutcome
judge_rival(const MlcClaim *rival, int64 now, int64 since, bool was_copy)
{
	bool		silent = now - rival->heard >= SILENCE;

	if (strcmp(rival->heir, mlc_claim_holder()) == 0)
		return silent ? MLC_CLAIM_VACANT : MLC_CLAIM_WAIT;
	if (shares(rival, 0, DATABASE_AT) && shares(rival, DISK_AT, HOLDER_LEN))
		return mlc_process_database_exists((Oid) strtoul(rival->holder + DATABASE_AT, NULL, 16)) ?
			MLC_CLAIM_TAKEN : MLC_CLAIM_VACANT;
	if (was_copy)
		return MLC_CLAIM_TAKEN;
	if (silent)
		return MLC_CLAIM_VACANT;
	return rival->heard > since ? MLC_CLAIM_TAKEN : MLC_CLAIM_WAIT;
}

static bool
is_old_primary(const MlcClaim *rival)
{
	return shares(rival, 0, DISK_AT) && rival->timeline < GetWALInsertionTimeLine();
}

/*
 * Can the relay tell from the state alone whether to purge?  It can for another
 * system or timeline.  It also can if the rival was this very data directory
 * before its last start, as in a container that gets a new host name each time.
 */
static bool
history_tells(const MlcClaim *rival, const MlcServer *server, int64 now)
{
	if (strcmp(rival->ns, server->ns) != 0)
		return false;
	return !shares(rival, 0, DATABASE_AT) || is_old_primary(rival) ||
		(shares(rival, 0, SITE_AT) &&
		 now - rival->heard > (GetCurrentTimestamp() - PgStartTime) / 1000);
}

/* The other server of this database that has made the claim and still leads there, or NULL. */
static MlcServer *
find_sibling(const MlcClaim *claim, const MlcServer *server)
{
	if (!shares(claim, 0, HOLDER_LEN) || strcmp(claim->ns, server->ns) != 0)
		return NULL;
	foreach_ptr(MlcVisit, visit, mlc_visit_list(MyDatabaseId))
	{
		MlcServer  *sibling;

		if (visit->state != MLC_VISIT_USED || visit->serverid == server->serverid)
			continue;
		if (strcmp(mlc_claim_visit(visit->id), claim->visit) != 0)
			continue;

		/* A session may see DDL that the relay has not yet recorded. */
		if (IsTransactionState())
			sibling = mlc_server_find(visit->serverid);
		else
			sibling = mlc_visit_server(visit);
		if (sibling != NULL && sibling->place == visit->place)
			return sibling;
	}
	return NULL;
}

char *
mlc_claim_namespace_fix(const MlcServer *server)
{
	return psprintf("ALTER SERVER %s OPTIONS (%s namespace '...');", quote_identifier(server->name),
					mlc_server_option(server->settings, "namespace") ? "SET" : "ADD");
}

static MlcClaimVerdict
yield_to_sibling(MlcClaim *claim, const MlcServer *server, const MlcServer *sibling)
{
	MlcClaimVerdict verdict = {.outcome = MLC_CLAIM_TAKEN,.is_copy = true};

	verdict.rivals = list_make1(claim);
	verdict.sibling = sibling->serverid;
	verdict.same_keyspace = claim->database == server->options.database;
	verdict.detail = psprintf("The namespace \"%s\" in this Redis belongs to server \"%s\".",
							  server->ns, sibling->name);
	verdict.advice = mlc_claim_namespace_fix(server);
	return verdict;
}

MlcClaimVerdict
mlc_claim_judge(const MlcClaims *claims, const MlcServer *server, List *templates,
				MlcClaimWatch *watch)
{
	MlcClaimVerdict verdict = {.outcome = MLC_CLAIM_VACANT};
	bool		was_copy = mlc_claim_was_copy(server);
	ListCell   *lc;

	if (IsTransactionState())
		mlc_lineage_load();
	if (watch->born != claims->born)
	{
		watch->born = claims->born;
		watch->since = claims->now;
	}
	foreach(lc, claims->all)
	{
		MlcClaim   *rival = lfirst(lc);
		char	   *detail = conflict(rival, server, templates);
		MlcClaimOutcome outcome;

		if (detail == NULL)
		{
			MlcServer  *sibling = find_sibling(rival, server);

			if (sibling != NULL)
				return yield_to_sibling(rival, server, sibling);
			continue;
		}
		outcome = judge_rival(rival, claims->now, watch->since, was_copy);
		if (mlc_claim_is_guest(server->ns) && !mlc_claim_is_guest(rival->ns))
			outcome = MLC_CLAIM_TAKEN;
		if (rival->database == server->options.database)
		{
			if (is_old_primary(rival))
				verdict.old_primaries = lappend(verdict.old_primaries, rival);
			verdict.lacks_templates |= rival->visit[0] == '\0' && is_of_relative(rival);
		}
		verdict.outcome = Max(verdict.outcome, outcome);
		verdict.rivals = lappend(verdict.rivals, rival);
		verdict.forget |= !history_tells(rival, server, claims->now);
		if (outcome != MLC_CLAIM_TAKEN)
			continue;
		verdict.is_copy |= !is_old_primary(rival) || rival->heard - watch->since > OVERLAP;
		verdict.detail = printable(detail);
		verdict.advice = psprintf("Use keys and a namespace that no other database has, or another Redis: ALTER SERVER %s OPTIONS (SET url '...'); If this database replaces the other: SELECT mlcache.take_over(%s);",
								  quote_identifier(server->name),
								  quote_literal_cstr(server->name));
	}
	if (verdict.rivals == NIL && was_copy && claims->now - claims->born < HEAD_START)
		verdict.outcome = MLC_CLAIM_WAIT;
	if (verdict.outcome == MLC_CLAIM_VACANT)
		watch->born = 0;
	return verdict;
}

MlcClaimVerdict
mlc_claim_check(MlcConn *conn, const MlcServer *server, List *templates)
{
	MlcClaimVerdict unknown = {.outcome = MLC_CLAIM_VACANT};
	MlcClaimWatch watch = {0};
	MlcClaims  *claims;
	char	   *error;

	while (!RecoveryInProgress() &&
		   (claims = mlc_claim_list(conn, server, &error)) != NULL)
	{
		MlcClaimVerdict verdict = mlc_claim_judge(claims, server, templates, &watch);

		if (verdict.outcome != MLC_CLAIM_WAIT || verdict.rivals == NIL)
			return verdict;
		mlc_process_nap(LOOK_AGAIN);
	}
	return unknown;
}

MlcClaimVerdict
mlc_claim_glance(MlcConn *conn, const MlcServer *server, List *templates)
{
	MlcClaimVerdict unknown = {.outcome = MLC_CLAIM_VACANT};
	MlcClaimWatch watch = {0};
	char	   *error;
	MlcClaims  *claims = mlc_claim_list(conn, server, &error);

	if (claims == NULL)
		return unknown;
	watch.born = claims->born;
	return mlc_claim_judge(claims, server, templates, &watch);
}

/* ---- is it still ours? ---- */

static uint64
hash_of(MlcConn *conn, uint64 place)
{
	/* what a standby has learned does not hold once it is promoted */
	return hash_combine64(place, mlc_server_node(place, conn)) + RecoveryInProgress();
}

bool
mlc_claim_is_ours(MlcConn *conn, uint64 place)
{
	return mlc_grants_is_ours(hash_of(conn, place));
}

void
mlc_claim_heard(MlcConn *conn, uint64 place, int64 age)
{
	if (age < MLC_CLAIM_TRUST)
		mlc_grants_set_ours(hash_of(conn, place), mlc_clock_ms() - age + MLC_CLAIM_TRUST);
}

MlcHolding
mlc_claim_ask(MlcConn *conn, uint64 place, const char *ns)
{
	int64		start = mlc_clock_ms();
	char	   *holder = pnstrdup(mlc_claim_holder(),
								  RecoveryInProgress() ? DISK_AT : HOLDER_LEN);
	MlcReply   *reply = mlc_call_ask(conn, mlc_call_holds(ns, holder));

	if (reply == NULL || reply->type != MLC_REPLY_INTEGER || reply->integer == 0)
		return MLC_HELD_BY_NOBODY;
	if (reply->integer < 0)
		return MLC_HELD_BY_OTHER;
	mlc_claim_heard(conn, place, mlc_clock_ms() - start);
	return MLC_HELD_BY_US;
}
