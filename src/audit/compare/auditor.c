/*-------------------------------------------------------------------------
 *
 * audit/compare/auditor.c
 *	  The worker "mlcache auditor" of one database.
 *
 * Once a second it compares as many cached copies with their rows as
 * mlcache.audit_rate says.  It goes through a server with SCAN, whose order is
 * that of hashes, so what it looks at within any time is a random sample, and
 * all of it together is everything.  Copies that are proven wrong are logged
 * and counted.
 *
 * Then a probe: a marker is put into each Redis, and a commit is made that
 * removes it on the way of all commits: WAL, relay, Redis.  The time from the
 * commit to the reply of the last server is the time of convergence.
 *
 * Each second is a transaction; a server that is not armed is left out.  While one is,
 * no probe counts as arrived, and after the timeout each counts as overdue.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "audit/compare/audit.h"
#include "audit/compare/auditor.h"
#include "audit/compare/recheck.h"
#include "audit/compare/remote.h"
#include "audit/consistency.h"
#include "audit/rows.h"
#include "audit/worker.h"
#include "base/clock.h"
#include "base/guc.h"
#include "base/redact.h"
#include "base/subxact.h"
#include "commit/xact.h"
#include "common/hashfn.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "redis/command.h"
#include "delivery/remote/upstream.h"
#include "rule/access.h"
#include "rule/hint.h"
#include "rule/match.h"
#include "session/link.h"
#include "shm/delivery.h"
#include "shm/segment.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define TICK 1000				/* ms */
#define STEPS_MAX 20			/* of the scan, a tick: Redis may be full of
								 * what is not ours */
#define LOGGED_MAX 10			/* findings a tick */
#define REMEMBERED 4096			/* findings that were logged */
#define PROBE_TIMEOUT 10000		/* ms */

/* Where the scan of a server, or of a master of a cluster, stands. */
typedef struct Position
{
	MlcLink    *link;
	MlcCursor	cursor;
} Position;

static MlcRelayShared *relay;
static Position positions[MLC_MAX_TARGETS];
static int	logged;				/* in this tick */

static Position *
position_of(MlcLink *link)
{
	static int	next = 0;
	Position   *position;

	for (int i = 0; i < MLC_MAX_TARGETS; i++)
		if (positions[i].link == link)
			return &positions[i];
	position = &positions[next++ % MLC_MAX_TARGETS];
	position->link = link;
	memset(&position->cursor, 0, sizeof(position->cursor));
	return position;
}

/* Each is logged once a minute, or else the same few would use up the lines of every round. */
static bool
is_to_be_logged(const MlcFinding *finding)
{
	static uint64 remembered[REMEMBERED];
	uint64		minute = mlc_clock_ms() / (SECS_PER_MINUTE * 1000);
	uint64		seed = hash_bytes_extended((const unsigned char *) finding->server, (int) strlen(finding->server), minute);
	uint64		hash = hash_bytes_extended((const unsigned char *) finding->key, (int) finding->keylen, seed);

	if (logged >= LOGGED_MAX || remembered[hash % REMEMBERED] == hash)
		return false;
	remembered[hash % REMEMBERED] = hash;
	logged++;
	return true;
}

static void
log_finding(void *arg, const MlcFinding *finding)
{
	MlcFinding	shown = *finding;
	bool		is_secret = mlc_rows_keys_may_be_secret(finding->rule);

	/* An application's key without a row may be a login, and so a secret. */
	if (finding->verdict == MLC_VERDICT_ORPHAN && finding->rule->template->verbatim)
		return;
	if (mlc_finding_is_violation(finding))
		mlc_consistency_found(finding->rule->relid);
	if (is_secret)
	{
		shown.key = finding->rule->key;
		shown.keylen = strlen(shown.key);
	}
	if (is_to_be_logged(&shown))
		ereport(LOG,
				(errmsg("mlcache: cached key \"%.*s\" on server \"%s\" is %s",
						(int) shown.keylen, shown.key, finding->server,
						finding->verdict == MLC_VERDICT_UNKNOWN ? "possibly stale" : mlc_verdict_name(finding->verdict)),
				 errdetail("%s", finding->detail),
				 is_secret ? errhint("SELECT * FROM mlcache.audit(%s); -- shows the keys, which may be secrets",
									 mlc_hint_regclass(finding->rule->relid)) : 0));
}

/* ---- comparing ---- */

/* The rule that loads the key of which this is the entry's or guard's name. */
static MlcRule *
rule_of(const MlcReply *name)
{
	const char *key = name->str;
	uint32		len = name->len;

	if (len > MLC_KEY_MAX_LEN)
		return NULL;
	if (len > 6 && memcmp(key, "mlc:", 4) == 0)
	{
		key += 4;
		len -= 4;
		if (key[0] == '{' && memchr(key, '}', len) == key + len - 1)
		{
			key++;
			len -= 2;
		}
	}
	return mlc_match_key(key, len);
}

/*
 * Runs step(), which may raise (a loader, a Redis that is lost): the error is
 * logged, and the connection (NULL: none) closed, since answers may be on their
 * way.
 */
static void
attempt(void (*step) (void *arg), void *arg, MlcLink *link, const char *what)
{
	ErrorData  *error = mlc_subxact_catch(step, arg);

	if (error == NULL)
		return;
	if (link)
		mlc_conn_close(link->conn);
	ereport(LOG,
			(errcode(error->sqlerrcode),
			 errmsg("mlcache: %s could not be audited: %s", what, mlc_redact_message(error)),
			 mlc_redact_detail(error) ? errdetail("%s", error->detail) : 0));
}

/* What the names of one rule stand for. */
typedef struct RuleStep
{
	MlcAudit   *audit;
	MlcRule    *rule;
	MlcRemote  *remote;
	MlcReply  **names;
	int			n;
} RuleStep;

static void
compare_rule(void *arg)
{
	RuleStep   *step = arg;

	/* Its rows are on a primary, which only a user's own call may read. */
	if (OidIsValid(mlc_upstream_server_of(step->rule)))
		return;

	/* whoever alters the table goes first */
	if (!mlc_access_lock(step->rule, false))
		return;
	mlc_audit_names(step->audit, step->rule, step->remote, step->names, step->n);
}

/* Sorts the names of a step by rule. */
static void
compare_page(MlcAudit *audit, MlcRemote *remote, const MlcRemotePage *page)
{
	MlcRule   **rules = palloc(sizeof(MlcRule *) * Max(page->n, 1));
	MlcReply  **names = palloc(sizeof(MlcReply *) * Max(page->n, 1));

	for (size_t i = 0; i < page->n; i++)
		rules[i] = rule_of(page->names[i]);
	for (size_t i = 0; i < page->n; i++)
	{
		MlcRule    *rule = rules[i];
		int			n = 0;

		if (rule == NULL)
			continue;
		for (size_t j = i; j < page->n; j++)
			if (rules[j] && rules[j]->id == rule->id)
			{
				names[n++] = page->names[j];
				rules[j] = NULL;
			}
		if (mlc_rule_names(rule->servers, rule->nservers, remote->server) && mlc_link_open(remote->link))
		{
			RuleStep	step = {audit, rule, remote, names, n};

			attempt(compare_rule, &step, remote->link,
					psprintf("cache rule '%s'", rule->key));
		}
	}
}

typedef struct ServerStep
{
	MlcLink    *link;
	int			rate;
} ServerStep;

static void
compare_server(void *arg)
{
	ServerStep *step = arg;
	int			rate = step->rate;
	Position   *position = position_of(step->link);
	MlcAudit	audit = {.sample = 1.0,.timeout = Min(mlc_audit_timeout, TICK),.report = log_finding};
	MlcRemote	remote;

	mlc_remote_open(&remote, step->link, 0);
	for (int i = 0; i < STEPS_MAX && audit.compared < rate; i++)
	{
		MlcRemotePage page;

		/* an entry has two names, its guard's and its own */
		mlc_remote_ask_page(&remote, &position->cursor, "*",
							Max(10, Min(MLC_REMOTE_PAGE, 2 * (rate - audit.compared))));
		mlc_remote_page(&remote, &position->cursor, &page);
		compare_page(&audit, &remote, &page);
		if (position->cursor.done || !mlc_link_open(remote.link))
			break;
	}
}

typedef struct L1Step
{
	MlcAudit   *audit;
	MlcRule    *rule;
	MlcL1Copy  *lines;
	int			n;
} L1Step;

static void
compare_lines(void *arg)
{
	L1Step	   *step = arg;

	if (!mlc_access_lock(step->rule, false))
		return;
	mlc_audit_l1(step->audit, step->rule, step->lines, step->n);
}

/* The next lines of L1, sorted by rule. */
static void
compare_l1(int rate)
{
	static MlcL1Cursor cursor;
	MlcL1Copy  *lines = palloc(sizeof(MlcL1Copy) * rate);
	MlcL1Copy  *own = palloc(sizeof(MlcL1Copy) * rate);
	MlcAudit	audit = {.sample = 1.0,.timeout = Min(mlc_audit_timeout, TICK),.report = log_finding};
	int			n = 0;

	for (int i = 0; i < STEPS_MAX && n == 0; i++)
		n = mlc_l1_walk(&cursor, 0, lines, rate);
	if (n < 0)
		memset(&cursor, 0, sizeof(cursor));
	for (int i = 0; i < n; i++)
	{
		L1Step		step = {&audit, mlc_rule_by_id(lines[i].hit.rule), own, 0};
		int32		id = lines[i].hit.rule;

		if (id == 0)
			continue;
		for (int j = i; j < n; j++)
			if (lines[j].hit.rule == id)
			{
				own[step.n++] = lines[j];
				lines[j].hit.rule = 0;
				own[step.n - 1].hit.rule = id;
			}
		if (step.rule)
			attempt(compare_lines, &step, NULL, "L1");
	}
}

static void
compare_all(void)
{
	List	   *links = NIL;
	ListCell   *lc;

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	foreach(lc, mlc_link_all(0, NULL))
	{
		MlcLink    *link = lfirst(lc);

		if (!mlc_delivery_is_armed(link->serverid))
			continue;
		if (mlc_link_is_cluster(link))
			links = list_concat(links, mlc_link_nodes(link));
		else
			links = lappend(links, link);
	}
	foreach(lc, links)
	{
		ServerStep	step = {lfirst(lc), Max(1, mlc_audit_rate / list_length(links))};

		attempt(compare_server, &step, step.link, "a server");
	}
	if (links != NIL)
		compare_l1(Min(mlc_audit_rate, 1000));
	PopActiveSnapshot();
	CommitTransactionCommand();
}

/* ---- probing ---- */

static char *
marker_name(void)
{
	return psprintf(MLC_PROBE_MARKER "%u", MyDatabaseId);
}

static bool
set_marker(MlcLink *link)
{
	MlcReply   *reply;

	if (!mlc_link_open(link) || !mlc_link_drain(link))
		return false;
	reply = mlc_command_simple(link->conn, "SET", marker_name(), "1", "PX", "60000",
							   NULL);
	if (reply == NULL)
		mlc_link_fail(link);
	return reply && reply->type == MLC_REPLY_STATUS;
}

static bool
marker_is_gone(MlcLink *link)
{
	MlcReply   *reply;

	if (!mlc_link_open(link))
		return false;
	reply = mlc_command_simple(link->conn, "EXISTS", marker_name(), NULL);
	if (reply == NULL)
		mlc_link_fail(link);
	return reply && reply->type == MLC_REPLY_INTEGER && reply->integer == 0;
}

static void
probe(void)
{
	static int64 skipping_since = 0;
	List	   *marked = NIL;
	bool		skips = false;
	MlcRule    *rule;
	List	   *links = NIL;
	ListCell   *lc;
	TimestampTz committed;
	XLogRecPtr	position;
	MemoryContext context;
	bool		arrived = true;

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	context = AllocSetContextCreate(TopMemoryContext, "mlcache probe",
									ALLOCSET_SMALL_SIZES);
	MemoryContextSwitchTo(context);
	rule = mlc_match_any_rule() ? mlc_rule_by_id(MLC_RULE_FREE) : NULL;
	foreach(lc, rule ? mlc_link_all(0, NULL) : NIL)
	{
		MlcLink    *link = mlc_link_node(lfirst(lc), marker_name(),
										 strlen(marker_name()));

		if (link == NULL || !mlc_delivery_is_armed(link->serverid))
		{
			skips = true;
			continue;
		}

		/* A Redis that is full takes no marker, and still gets removals. */
		links = lappend(links, link);
		if (set_marker(link))
			marked = lappend(marked, link);
	}
	PopActiveSnapshot();
	if (!skips)
		skipping_since = 0;
	else if (skipping_since == 0)
		skipping_since = mlc_clock_ms();
	else if (mlc_clock_ms() - skipping_since >= PROBE_TIMEOUT)
		mlc_consistency_probe(-1);
	if (skips || links == NIL)
	{
		CommitTransactionCommand();
		MemoryContextDelete(context);
		return;
	}
	mlc_xact_probe(rule, marker_name());
	CommitTransactionCommand();
	position = mlc_xact_last_commit();
	committed = GetCurrentTimestamp();

	foreach(lc, links)
	{
		MlcLink    *link = lfirst(lc);

		arrived &= mlc_recheck_wait(link->serverid, position, PROBE_TIMEOUT);
	}
	if (arrived)
	{
		TimestampTz now = GetCurrentTimestamp();

		MemoryContextSwitchTo(context);
		foreach(lc, marked)
			arrived &= marker_is_gone(lfirst(lc));
		mlc_consistency_probe(arrived ? now - committed : -1);
	}
	else
		mlc_consistency_probe(-1);
	MemoryContextSwitchTo(TopMemoryContext);
	MemoryContextDelete(context);
}

/* ---- the worker ---- */

static int
tick(void)
{
	logged = 0;
	compare_all();
	probe();
	pgstat_report_stat(true);
	return TICK;
}

void
mlc_auditor_main(Datum arg)
{
	relay = &mlc_shared->relays[DatumGetInt32(arg)];
	mlc_process_connect(relay->dbid);
	mlc_worker_loop(relay, mlc_auditor_is_needed, tick);
}
