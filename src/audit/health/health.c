/*-------------------------------------------------------------------------
 *
 * audit/health/health.c
 *	  Findings: what is not as it should be, and what to do about it.
 *
 * health() and the monitor share the conditions and their limits, which are
 * settings.  A condition that has been raised ends only a fifth below its
 * limit, so that a value that swings about it does not ring again and again.
 * What follows from something worse is not said: a server that is down lags,
 * and the servers of a relay that is down are.
 *
 * A standby has neither relay nor slot, and leaves the rules to its primary.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "audit/consistency.h"
#include "audit/health/health.h"
#include "audit/health/look.h"
#include "audit/health/rules.h"
#include "audit/keys/unmatched.h"
#include "base/clock.h"
#include "base/extras.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/patroni.h"
#include "catalog/pg_class.h"
#include "commands/dbcommands.h"
#include "ddl/unique.h"
#include "executor/spi.h"
#include "foreign/foreign.h"
#include "l1/l1.h"
#include "lock/registry.h"
#include "miscadmin.h"
#include "read/free.h"
#include "redis/lineage.h"
#include "redis/server.h"
#include "delivery/remote/upstream.h"
#include "rule/disabled.h"
#include "rule/hint.h"
#include "rule/match.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "rule/spi.h"
#include "session/refusal.h"
#include "shm/trouble.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"

#define WINDOW 60				/* s over which rates are judged */
#define ENOUGH_READS 1000		/* before a ratio means anything */
#define WASTE (64 * 1024 * 1024)	/* bytes lost to fragmentation that matter */
#define CLOCK_MEMORY 600		/* s for which a jump is told */
#define REFUSAL_MEMORY 600		/* s for which a refused command counts */
#define ENOUGH_SEEDS 2			/* nodes that may not both go at once */
#define FIRST_TRY 5000			/* ms until a server is reached, or is down */
#define REPEAT_GRACE 2000		/* ms that a repeated deletion may be late */
#define DISABLED_DETAIL "mlcache.disable() has been called, so sessions read the tables and commit without waiting for Redis. A plain GET can return old values, even under a strong rule."
#define MB ((double) (1024 * 1024))

/* ---- one check under way ---- */

typedef struct Check
{
	MlcRelayShared *relay;
	MlcHistory *history;		/* NULL: nothing is remembered */
	MlcFindingRaised raised;	/* NULL: nothing is */
	TimestampTz now;
	TimestampTz began_at;		/* the relay */
	List	   *findings;
} Check;

static void
add(Check *check, MlcFindingKind kind, const char *subject, char *detail,
	char *advice)
{
	mlc_finding_add(&check->findings, kind, subject, detail, advice);
}

static bool
is_raised(Check *check, MlcFindingKind kind, const char *subject)
{
	return check->raised && check->raised(kind, subject);
}

/* Is a value above its limit?  Limit 0 means that nobody asks. */
static bool
exceeds(Check *check, MlcFindingKind kind, const char *subject, double value,
		double limit)
{
	if (limit <= 0)
		return false;
	if (is_raised(check, kind, subject))
		return value > limit * 0.8;
	return value > limit;
}

static char *
bytes(double n)
{
	const char *units[] = {"bytes", "kB", "MB", "GB", "TB"};
	int			i = 0;

	for (; n >= 10240 && i < 4; i++)
		n /= 1024;
	return psprintf("%.0f %s", n, units[i]);
}

/* ---- the relay and its servers ---- */

/* Has nobody had the time yet to find out whether it is down? */
static bool
is_untried(Check *check, MlcTargetStat *stat)
{
	TimestampTz since = Max(check->began_at, stat->catch_up_at);

	return stat->state == MLC_TARGET_DOWN && stat->error[0] == '\0' &&
		!TimestampDifferenceExceeds(since, check->now, FIRST_TRY);
}

static void
check_server(Check *check, MlcTargetStat *stat, MlcServer *server)
{
	bool		down = stat->state == MLC_TARGET_DOWN ||
	stat->state == MLC_TARGET_GIVEN_UP;
	char	   *cure = mlc_refusal_hint(server->name, stat->error_kind);
	double		behind;

	/* it is back only when it serves again */
	if (stat->state == MLC_TARGET_CATCHUP &&
		is_raised(check, MLC_FINDING_SERVER_DOWN, server->name))
		down = true;
	if (is_untried(check, stat) &&
		!is_raised(check, MLC_FINDING_SERVER_DOWN, server->name))
		return;
	if (down)
		add(check, MLC_FINDING_SERVER_DOWN, server->name,
			psprintf("The relay cannot use this Redis, so its keys may be stale. Reads in SQL go to the tables. Until you call mlcache.disable(), commits under strong rules fail, unless the rule has on_unreachable => 'degrade'. %s%s",
					 stat->error[0] ? "The last error: " : "It has not been reached yet.",
					 stat->error),
			cure ? cure : mlc_look_ping(check->relay, server));
	if (stat->state == MLC_TARGET_GIVEN_UP)
		add(check, MLC_FINDING_GIVEN_UP, server->name,
			pstrdup("While this Redis was unreachable, the WAL kept for it exceeded mlcache.slot_max_retained, so mlcache has stopped keeping its changes. Its cached entries are purged when it returns."),
			mlc_look_ping(check->relay, server));
	if (stat->state == MLC_TARGET_PAUSED)
		add(check, MLC_FINDING_PAUSED, server->name,
			pstrdup("mlcache.pause() has stopped delivery to this server. The replication slot keeps its changes in WAL meanwhile."),
			psprintf("SELECT mlcache.resume(%s);",
					 quote_literal_cstr(server->name)));
	if (down || stat->state == MLC_TARGET_PAUSED)
		return;
	if (stat->state == MLC_TARGET_CATCHUP)
		add(check, MLC_FINDING_CATCH_UP, server->name,
			pstrdup("This Redis is receiving the changes and locks that it has missed. Until it has them all, reads go to the tables. If the cause was a commit that changed too many keys of strong rules, only the reads of those rules go to the tables."),
			pstrdup("SELECT * FROM mlcache.stat_progress;"));
	behind = stat->repeat_due != 0 ? mlc_clock_ms() - stat->repeat_due : 0;
	if (exceeds(check, MLC_FINDING_OVERDUE, server->name, behind, Min(mlc_alert_lag, REPEAT_GRACE)))
		add(check, MLC_FINDING_OVERDUE, server->name,
			psprintf("The action \"delete\" deletes each key again after a delay. Such a repeated deletion is %.1f s late, so a key may hold an old row. Either the relay is held up, or a hash slot is still moving to a new master.",
					 behind / 1000),
			pstrdup("SELECT wait_event_type, wait_event FROM pg_stat_activity WHERE backend_type = 'mlcache relay';"));
	if (check->history == NULL)
		return;
	behind = mlc_history_behind(check->history, stat->applied_lsn, check->now);
	if (exceeds(check, MLC_FINDING_LAG, server->name, behind, mlc_alert_lag))
		add(check, MLC_FINDING_LAG, server->name,
			psprintf("Changes that were committed %.1f s ago have not reached this server yet (mlcache.alert_lag is %.1f s).",
					 behind / 1000, mlc_alert_lag / 1000.0),
			pstrdup("SELECT * FROM mlcache.stat_servers;"));
}

/* The server of a slot in shared memory; NULL: it has been dropped. */
static MlcServer *
server_of(MlcTargetStat *stat)
{
	return stat->state == MLC_TARGET_UNUSED ? NULL : mlc_server_find(stat->serverid);
}

static void
check_relay(Check *check)
{
	MlcTargetStat stats[MLC_MAX_TARGETS];
	pid_t		pid;
	bool		wanted;
	bool		ready;

	mlc_segment_read_servers(check->relay, stats);
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	pid = check->relay->pid;
	check->began_at = check->relay->began_at;
	wanted = check->relay->wanted;
	ready = check->relay->ready;
	LWLockRelease(mlc_shared->lock);

	if (wanted && pid == 0)
		add(check, MLC_FINDING_RELAY, get_database_name(MyDatabaseId),
			psprintf("The relay is not running, so no changes reach the caches. %s",
					 mlc_relay_enabled ? "The server log tells why." :
					 "mlcache.relay_enabled is off."),
			pstrdup(mlc_relay_enabled ? "SELECT * FROM mlcache.check_setup();" :
					"ALTER SYSTEM SET mlcache.relay_enabled = on; SELECT pg_reload_conf();"));
	if (wanted && pid != 0 && !ready &&
		TimestampDifferenceExceeds(check->began_at, check->now, FIRST_TRY))
		add(check, MLC_FINDING_NO_SLOT, get_database_name(MyDatabaseId),
			pstrdup("No change reaches Redis until the relay has its replication slot. PostgreSQL creates a slot only after the transactions that were writing have ended, in all databases and including prepared ones. Meanwhile reads through mlcache go to the tables, unless another finding says that Redis still serves hits."),
			pstrdup("SELECT pid, datname, xact_start FROM pg_stat_activity WHERE backend_xid IS NOT NULL UNION ALL SELECT NULL, database, prepared FROM pg_prepared_xacts ORDER BY 3;"));
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		MlcServer  *server = server_of(&stats[i]);

		if (server == NULL)
			continue;
		if (ready || stats[i].state != MLC_TARGET_DOWN ||
			is_raised(check, MLC_FINDING_SERVER_DOWN, server->name))
			check_server(check, &stats[i], server);
	}
}

/* ---- the slot ---- */

void
mlc_health_look_at_slot(MlcSlotLook *look)
{
	Oid			type = NAMEOID;
	SPIPlanPtr	plan;
	NameData	name = {""};
	Datum		arg = NameGetDatum(&name);

	look->retained = look->left = -1;
	look->lost = look->was_idle = false;
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "could not connect to SPI");
	plan = mlc_spi_plan("SELECT pg_catalog.pg_wal_lsn_diff("
						"pg_catalog.pg_current_wal_lsn(), restart_lsn)::pg_catalog.int8,"
						" safe_wal_size,"
						" wal_status OPERATOR(pg_catalog.=) ANY ('{lost,unreserved}'),"
						" pg_catalog.to_jsonb(s) OPERATOR(pg_catalog.@>) '{\"invalidation_reason\": \"idle_timeout\"}'"
						" FROM pg_catalog.pg_get_replication_slots() s"
						" WHERE slot_name OPERATOR(pg_catalog.=) $1",
						1, &type);
	memset(&name, 0, sizeof(name));
	snprintf(NameStr(name), NAMEDATALEN, "mlcache_%u", MyDatabaseId);
	if (SPI_execute_plan(plan, &arg, NULL, true, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not look at the replication slots");
	if (SPI_processed > 0)
	{
		Datum		values[4];
		bool		nulls[4];

		for (int i = 0; i < 4; i++)
			values[i] = SPI_getbinval(SPI_tuptable->vals[0],
									  SPI_tuptable->tupdesc, i + 1, &nulls[i]);
		look->retained = nulls[0] ? -1 : DatumGetInt64(values[0]);
		look->left = nulls[1] ? -1 : DatumGetInt64(values[1]);
		look->lost = !nulls[2] && DatumGetBool(values[2]);
		look->was_idle = DatumGetBool(values[3]);
	}
	SPI_finish();
}

/* Without any limit, a slot could fill the disk and stop PostgreSQL. */
static char *
advise_more_wal(const char *setting, double limit)
{
	return psprintf("ALTER SYSTEM SET %s = '%.0f MB'; SELECT pg_reload_conf(); -- if the disk of pg_wal has that much room",
					setting, limit / MB * 2);
}

static void
check_slot(Check *check)
{
	char	   *slot = psprintf("mlcache_%u", MyDatabaseId);
	MlcSlotLook look;
	double		limit = mlc_slot_max_retained * MB;

	mlc_health_look_at_slot(&look);
	if (look.was_idle)
		add(check, MLC_FINDING_SLOT, slot,
			pstrdup("PostgreSQL has invalidated the slot, because no relay used it within idle_replication_slot_timeout. Every cache is purged when the relay returns."),
			pstrdup("ALTER SYSTEM SET idle_replication_slot_timeout = 0; SELECT pg_reload_conf(); -- or raise it"));
	else if (look.lost)
		add(check, MLC_FINDING_SLOT, slot,
			pstrdup("The replication slot has exceeded max_slot_wal_keep_size, so PostgreSQL has removed WAL that it needs, or will at the next checkpoint. Every cache is then purged."),
			max_slot_wal_keep_size_mb < 0 ? pstrdup("SELECT * FROM mlcache.stat_servers;") :
			advise_more_wal("max_slot_wal_keep_size", Max(max_slot_wal_keep_size_mb * MB, look.retained)));
	else if (look.left >= 0 &&
			 exceeds(check, MLC_FINDING_SLOT, slot, look.retained,
					 (look.retained + look.left) * 0.8))
		add(check, MLC_FINDING_SLOT, slot,
			psprintf("The slot holds %s of WAL. If it grows by another %s, it exceeds max_slot_wal_keep_size, and every cache is purged.",
					 bytes(look.retained), bytes(look.left)),
			advise_more_wal("max_slot_wal_keep_size", look.retained + look.left));
	else if (exceeds(check, MLC_FINDING_SLOT, slot, look.retained, limit * 0.8))
		add(check, MLC_FINDING_SLOT, slot,
			psprintf("The slot holds %s of WAL. Beyond %s (mlcache.slot_max_retained), mlcache stops keeping changes for servers that are unreachable, and purges them when they return.",
					 bytes(look.retained), bytes(limit)),
			advise_more_wal("mlcache.slot_max_retained", Max(limit, look.retained)));
	if (exceeds(check, MLC_FINDING_RETAINED, slot, look.retained,
				mlc_alert_retained * MB))
		add(check, MLC_FINDING_RETAINED, slot,
			psprintf("The slot holds %s of WAL (mlcache.alert_retained is %s).",
					 bytes(look.retained), bytes(mlc_alert_retained * MB)),
			pstrdup("SELECT * FROM mlcache.stat_servers;"));
}

/* ---- Redis ---- */

/* What the rules of this database ask of Redis. */
struct RedisUses
{
	bool		only_deletes;	/* watched tables do no more than that */
	bool		strong;
	bool		tags;
	bool		merges;
};

/* This waits for no lock.  While the rules are locked, it returns its last answer. */
static struct RedisUses
redis_uses(void)
{
	static struct RedisUses uses;
	List	   *rules;

	if (!OidIsValid(mlc_rule_relid()) || !ConditionalLockRelationOid(mlc_rule_relid(), AccessShareLock))
		return uses;
	rules = mlc_rule_every();
	uses.merges = mlc_extras_any_merges();
	uses.only_deletes = rules != NIL || mlc_extras_any_watched();
	uses.strong = uses.tags = false;
	foreach_ptr(MlcRule, rule, rules)
	{
		uses.only_deletes &= rule->template->verbatim || mlc_rule_is_source(rule);
		uses.strong |= rule->consistency == MLC_STRONG;
		uses.tags |= rule->tag != NULL;
	}
	UnlockRelationOid(mlc_rule_relid(), AccessShareLock);
	return uses;
}

char *
mlc_health_describe_allkeys(const char *policy, bool *is_unsafe)
{
	struct RedisUses uses = redis_uses();
	MlcRelayShared *relay = mlc_shared ? mlc_segment_my_relay() : NULL;
	MlcKeeper  *keeper = mlc_shared ? mlc_registry_find_keeper() : NULL;
	StringInfo	losses = makeStringInfo();

	if (uses.strong)
		appendStringInfoString(losses, " Commits under strong rules fail, unless the rule has on_unreachable => 'degrade'.");
	if (uses.tags || (relay && relay->stores_free_keys))
		appendStringInfoString(losses, " Redis stores no values with tags, and none for mlcache.set() or mlcache.fetch().");
	if (uses.merges)
		appendStringInfoString(losses, " Redis accepts no write-back changes.");
	if (keeper && (OidIsValid(keeper->serverid) || keeper->has_programs))
		appendStringInfoString(losses, " Locks can be evicted while they are held.");
	*is_unsafe = losses->len > 0;
	return psprintf("maxmemory-policy is %s, so Redis may evict mlcache's state, which costs a purge.%s", policy,
					*is_unsafe ? losses->data : " Apart from that, the policy is safe for the features that this database has used.");
}

/*
 * An application's own cache is meant to be full, as long as it makes room by
 * evicting.  A volatile-* policy may run out of keys that it can evict.
 */
static bool
is_meant_to_be_full(Check *check, const MlcRedisLook *look)
{
	bool		evicts = strncmp(look->policy, "allkeys-", 8) == 0 ||
	(strncmp(look->policy, "volatile-", 9) == 0 && look->evicted > 0);
	bool		refuses = look->refused_at != 0 && !TimestampDifferenceExceeds(look->refused_at, check->now, REFUSAL_MEMORY * 1000);

	return evicts && !refuses && redis_uses().only_deletes;
}

static void
check_redis(Check *check, const MlcRedisLook *look, MlcServer *server)
{
	const char *name = server->options.nseeds == 0 ? server->name :
	psprintf("%s (%s:%d)", server->name, look->host, look->port);
	char	   *cli = mlc_look_cli(server, look);
	double		limit = look->max * (mlc_alert_memory / 100.0);

	if (strncmp(look->policy, "allkeys-", 8) == 0)
	{
		bool		is_unsafe;
		char	   *detail = mlc_health_describe_allkeys(look->policy, &is_unsafe);

		add(check, is_unsafe ? MLC_FINDING_POLICY : MLC_FINDING_EVICTS_ALL, name, detail,
			is_unsafe ? psprintf("%s " MLC_HEALTH_POLICY_FIX, cli) :
			pstrdup("Keep the policy, unless you plan to use strong rules, locks, tags, set(), fetch() or write-back."));
	}
	if (exceeds(check, MLC_FINDING_MEMORY, name, look->used, limit) && !is_meant_to_be_full(check, look))
		add(check, MLC_FINDING_MEMORY, name,
			psprintf("Redis uses %s of %s (maxmemory), and has evicted %lld keys. When it is full, it refuses writes or evicts entries before their ttl.",
					 bytes(look->used), bytes(look->max),
					 (long long) look->evicted),
			psprintf("%s CONFIG SET maxmemory %lld # if its machine has that much memory to spare", cli,
					 (long long) Max(look->max, look->used * 100 / mlc_alert_memory) * 2));
	if (look->rss - look->used > WASTE && look->rss > look->used * 1.5)
		add(check, MLC_FINDING_FRAGMENTATION, name,
			psprintf("Redis takes %s of memory for %s of data. Turn on active defragmentation, or restart Redis if its build lacks that feature, as Debian's does.",
					 bytes(look->rss), bytes(look->used)),
			psprintf("%s CONFIG SET activedefrag yes", cli));
	if (look->jumped_at != 0 && mlc_alert_clock > 0 &&
		!TimestampDifferenceExceeds(look->jumped_at, check->now,
									CLOCK_MEMORY * 1000))
		add(check, MLC_FINDING_CLOCK, name,
			psprintf("At %s the clock of Redis moved by %+.1f s against PostgreSQL's, so entries, locks and leases expired %s.",
					 timestamptz_to_str(look->jumped_at), look->jumped_ms / 1000,
					 look->jumped_ms > 0 ? "early" : "late"),
			pstrdup("timedatectl timesync-status"));
}

/* The url of a cluster that names the masters there are. */
static char *
url_of(MlcServer *server, const MlcRedisLook *looks, int nlooks)
{
	StringInfoData url;

	initStringInfo(&url);
	for (int i = 0; i < nlooks; i++)
	{
		bool		brackets = strchr(looks[i].host, ':') != NULL;

		if (looks[i].serverid != server->serverid)
			continue;
		appendStringInfo(&url, "%s%s%s%s:%d", url.len > 0 ? "," :
						 server->options.tls ? "rediss://" : "redis://",
						 brackets ? "[" : "", looks[i].host,
						 brackets ? "]" : "", looks[i].port);
	}
	return url.data;
}

/*
 * The relay knows the masters of a cluster as they come and go; one that begins
 * anew knows the url only.  One node that it names will do, and nodes are
 * replaced one by one: so two are enough, however many there were.
 */
static void
check_seeds(Check *check, const MlcRedisLook *looks, int nlooks,
			const MlcRedisLook *look, MlcServer *server)
{
	char	   *url;

	if (look->seeds_left >= Min(look->seeds, ENOUGH_SEEDS))
		return;
	url = url_of(server, looks, nlooks);
	add(check, look->seeds_left == 0 ? MLC_FINDING_SEEDS_GONE : MLC_FINDING_SEEDS_FEW,
		server->name,
		psprintf("Nodes in the url that still belong to the cluster: %d of %d. After a restart, the relay needs one of them to find the cluster. The masters are now %s.",
				 look->seeds_left, look->seeds, strstr(url, "//") + 2),
		psprintf("ALTER SERVER %s OPTIONS (SET url %s);",
				 quote_identifier(server->name), quote_literal_cstr(url)));
}

static void
check_all_redis(Check *check, const MlcRedisLook *looks, int nlooks)
{
	Oid			last = InvalidOid;

	for (int i = 0; i < nlooks; i++)
	{
		MlcServer  *server = mlc_server_find(looks[i].serverid);

		if (server == NULL)
			continue;
		check_redis(check, &looks[i], server);
		if (server->serverid != last)
			check_seeds(check, looks, nlooks, &looks[i], server);
		last = server->serverid;
	}
}

/* ---- reads ---- */

/* A client takes its hits from Redis, and asks SQL only after a miss.  So with a Redis, no hit ratio is known. */
static bool
sees_all_reads(void)
{
	return !mlc_server_any();
}

static void
check_window(Check *check)
{
	MlcSample	sum;
	int			seconds = mlc_history_sum(check->history, WINDOW, &sum);
	double		reads = (double) sum.hits + sum.misses;
	double		ratio = sum.hits / Max(reads, 1);
	double		target = mlc_alert_hit_ratio;
	MlcL1Stat	l1;

	/* what was raised ends a fifth of the way to 1 above its limit */
	if (is_raised(check, MLC_FINDING_HIT_RATIO, "reads"))
		target += (1 - target) / 5;
	if (check->relay && seconds >= WINDOW / 2 && reads >= ENOUGH_READS && ratio < target && sees_all_reads())
		add(check, MLC_FINDING_HIT_RATIO, "reads",
			psprintf("Of %.0f keys read within %d s, %.1f %% were cached (mlcache.alert_hit_ratio is %.1f %%).",
					 reads, seconds, ratio * 100, mlc_alert_hit_ratio * 100),
			pstrdup("SELECT * FROM mlcache.stat_rules ORDER BY misses DESC;"));

	mlc_l1_stat(&l1);
	if (sum.evictions >= ENOUGH_READS &&
		l1.lines < (double) sum.evictions / seconds * WINDOW)
		add(check, MLC_FINDING_L1, "L1",
			psprintf("Entries are evicted from shared memory after about %.1f s. The cache holds %lld entries, and evicts %.0f a second. Values take %.0f %% of its memory.",
					 l1.lines / ((double) sum.evictions / seconds),
					 (long long) l1.lines, (double) sum.evictions / seconds,
					 100.0 * l1.payload / Max(l1.used, 1)),
			psprintf("ALTER SYSTEM SET mlcache.l1_size = '%d MB'; -- then restart the server, if it has that much memory to spare",
					 Max(mlc_l1_size / 1024, 1) * 4));
}

/* Reads that a cache could answer, and how many of them one did. */
static double
count_reads(MlcRuleStat *stat, double *hits)
{
	*hits = (double) pg_atomic_read_u64(&stat->counters[MLC_RULE_HITS_L1]) +
		pg_atomic_read_u64(&stat->counters[MLC_RULE_HITS_L2]);
	return *hits + pg_atomic_read_u64(&stat->counters[MLC_RULE_MISSES]);
}

/* People ask when a migration holds things up, so a locked table is passed over. */
static bool
lacks_unique_index(MlcRule *rule)
{
	bool		kept;

	if (!ConditionalLockRelationOid(rule->relid, AccessShareLock))
		return false;
	kept = mlc_unique_is_kept(rule);
	UnlockRelationOid(rule->relid, AccessShareLock);
	return !kept;
}

/* Detaching the rule would make its readers fail. */
static char *
advise_unique_index(const MlcRule *rule)
{
	StringInfo	columns = makeStringInfo();

	for (int i = 0; i < rule->template->ncolumns; i++)
		appendStringInfo(columns, "%s%s", i > 0 ? ", " : "", quote_identifier(rule->template->columns[i]));
	return psprintf("CREATE UNIQUE INDEX %sON %s (%s);", get_rel_relkind(rule->relid) == RELKIND_RELATION ? "CONCURRENTLY " : "",
					mlc_hint_table(rule->relid), columns->data);
}

static void
check_rule(Check *check, MlcRule *rule)
{
	char	   *key = rule->key;

	/* a dump that was restored in part, or DDL while we were not loaded */
	if (lacks_unique_index(rule))
		add(check, MLC_FINDING_NOT_UNIQUE, key,
			pstrdup("The table has no unique index on the columns of the template. Two rows can then have one key, and the cache can show the wrong one."),
			advise_unique_index(rule));
	if (mlc_disabled_rule(rule->id) && !mlc_disabled_rule(MLC_DISABLED_ALL))
		add(check, MLC_FINDING_DISABLED, key, pstrdup(DISABLED_DETAIL),
			psprintf("SELECT mlcache.enable(%s, %s);",
					 mlc_hint_regclass(rule->relid), quote_literal_cstr(key)));
}

static void
check_hit_ratio(Check *check, MlcRule *rule)
{
	MlcRuleStat *stat = mlc_segment_rule_stat(MyDatabaseId, rule->id);
	double		hits;
	double		reads;
	double		events;

	if (stat->dbid != MyDatabaseId || mlc_disabled_rule(rule->id) || rule->template->verbatim || !sees_all_reads())
		return;
	reads = count_reads(stat, &hits);
	events = pg_atomic_read_u64(&stat->events);
	if (reads >= ENOUGH_READS && hits / reads < mlc_alert_hit_ratio)
		add(check, MLC_FINDING_HIT_RATIO, rule->key,
			psprintf("Of %.0f keys read, %.1f %% were cached (mlcache.alert_hit_ratio is %.1f %%); %.0f changes were delivered meanwhile.",
					 reads, hits / reads * 100, mlc_alert_hit_ratio * 100, events),
			psprintf("SELECT * FROM mlcache.stat_rules WHERE id = %d;", rule->id));
}

/* What fetch() caches; of free keys, that nothing is there is an answer. */
static void
check_fetched(Check *check)
{
	MlcRuleStat *stat = mlc_segment_rule_stat(MyDatabaseId, MLC_RULE_FETCHED);
	double		hits;
	double		reads;

	if (stat->dbid != MyDatabaseId || !sees_all_reads())
		return;
	reads = count_reads(stat, &hits);
	if (reads >= ENOUGH_READS && hits / reads < mlc_alert_hit_ratio)
		add(check, MLC_FINDING_HIT_RATIO, "fetch",
			psprintf("Of %.0f results fetched, %.1f %% were cached (mlcache.alert_hit_ratio is %.1f %%); %.0f results were invalidated by tag or key meanwhile.",
					 reads, hits / reads * 100, mlc_alert_hit_ratio * 100,
					 (double) pg_atomic_read_u64(&stat->events)),
			psprintf("SELECT * FROM mlcache.stat_rules WHERE id = %d;",
					 MLC_RULE_FETCHED));
}

List *
mlc_health_check_matches(const MlcRedisLook *looks, int nlooks)
{
	Check		check = {0};
	List	   *reachable = NIL;

	for (int i = 0; i < nlooks; i++)
		reachable = lappend_oid(reachable, looks[i].serverid);
	foreach_ptr(MlcUnmatched, each, mlc_unmatched_poll(reachable))
		add(&check, each->is_guess ? MLC_FINDING_OTHER_PREFIX : MLC_FINDING_UNMATCHED, each->rule->key,
			psprintf("No key was found that matches this rule's template. %s", each->detail), each->advice);
	return check.findings;
}

/* ---- audits ---- */

static bool
needs_repair(void)
{
	ListCell   *lc;

	foreach(lc, mlc_consistency_unrepaired())
	{
		if (!OidIsValid(lfirst_oid(lc)) || get_rel_name(lfirst_oid(lc)) != NULL)
			return true;
	}
	return false;
}

/* A repair removes an application's keys that have no rows, so it is advised only where a stale one was found. */
static char *
advise_repair(Oid dbid)
{
	StringInfo	tables = makeStringInfo();
	ListCell   *lc;

	if (mlc_extras_caches_statements(dbid))
		return pstrdup("SELECT a.* FROM pg_stat_user_tables t, mlcache.audit(t.relid, repair => true) a WHERE t.schemaname !~ '^(mlcache$|pg_)';");
	foreach(lc, mlc_consistency_unrepaired())
	{
		if (!OidIsValid(lfirst_oid(lc)))
			appendStringInfoString(tables, " OR true");
		else
			appendStringInfo(tables, " OR relation = %u::oid", lfirst_oid(lc));
	}
	return psprintf("SELECT a.* FROM (SELECT relation FROM mlcache.rules WHERE tag IS NULL AND (action <> 'delete'%s)"
					" UNION SELECT relation FROM mlcache.watched WHERE active) r, mlcache.audit(r.relation, repair => true) a;", tables->data);
}

/* health() tells of the last hour until all is repaired, an alert of the last minute. */
static void
check_consistency(Check *check, Oid dbid, bool alert)
{
	MlcCoherence seen;

	mlc_consistency_read(dbid, alert ? MLC_LAST_MINUTE : MLC_LAST_HOUR, &seen);
	if (seen.violations > 0 && (alert || needs_repair()))
		add(check, MLC_FINDING_VIOLATIONS, "copies",
			psprintf("Audits have compared %lld cached values within the last %s, and found %lld wrong. The server log names the keys that the background audit found.",
					 (long long) seen.checked, alert ? "minute" : "hour",
					 (long long) seen.violations),
			advise_repair(dbid));
}

/* ---- the primaries of foreign tables ---- */

static void
check_upstreams(Check *check)
{
	for (int i = 0; i < MLC_MAX_UPSTREAMS; i++)
	{
		MlcUpstream upstream = mlc_upstream_read(i);
		char	   *gap = mlc_upstream_gap(&upstream, check->raised != NULL);
		ForeignServer *server = gap ? GetForeignServerExtended(upstream.serverid, FSV_MISSING_OK) : NULL;

		if (server != NULL)
			add(check, MLC_FINDING_UPSTREAM, server->servername, gap,
				pstrdup(upstream.advice[0] ? upstream.advice : "Check that the primary is running and can be reached. mlcache keeps trying."));
	}
}

/* ---- locks ---- */

static void
check_locks(Check *check)
{
	int			lost = 0;

	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	for (int i = 0; i < mlc_lock_shared->ncells; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];

		lost += cell->dbid == MyDatabaseId &&
			pg_atomic_read_u32(&cell->state) == MLC_LOCK_LOST;
	}
	LWLockRelease(mlc_lock_shared->lock);
	if (lost > 0)
		add(check, MLC_FINDING_LOCKS, "locks",
			psprintf("Redis has lost %d lock(s) that sessions still hold, so others may hold them too. Those sessions get an error when they next use the lock, or commit.",
					 lost),
			pstrdup("SELECT * FROM mlcache.locks WHERE lost;"));
}

/* ---- what other processes have reported ---- */

/* A role that may not learn a key gets its template.  Some reports have a template already. */
static const char *
key_or_template(const char *key)
{
	MlcRule    *rule;

	if (mlc_objects_are_outdated())
		return superuser() ? key : "a key";
	foreach_ptr(MlcRule, each, mlc_rule_all())
	{
		if (strcmp(each->key, key) == 0)
			return key;
	}
	if (mlc_free_shows_key(key))
		return key;
	rule = mlc_match_key(key, strlen(key));
	return rule ? rule->key : "a key";
}

static void
check_troubles(Check *check)
{
	ListCell   *lc;

	foreach(lc, mlc_trouble_list())
	{
		MlcTrouble *trouble = lfirst(lc);
		MlcFindingKind kind = trouble->kind;
		char	   *first = pstrdup(timestamptz_to_str(trouble->first_at));

		if (mlc_refusal_is_outdated(trouble))
			continue;
		if (check->raised && mlc_findings[kind].alerting == MLC_ALERTING_CONFIDENTIAL)
			add(check, kind, get_database_name(MyDatabaseId),
				pstrdup("The details may contain data from your tables, so only health() shows them."),
				pstrdup("SELECT * FROM mlcache.health();"));
		else
			add(check, kind, kind == MLC_FINDING_VALUE_NOT_CACHED ? key_or_template(trouble->subject) : trouble->subject,
				trouble->count == 1 ?
				psprintf("%s (Seen at %s.)", trouble->detail, first) :
				psprintf("%s (Seen %lld times from %s to %s.)", trouble->detail,
						 (long long) trouble->count, first,
						 timestamptz_to_str(trouble->last_at)),
				trouble->advice);
	}
}

/* The relay does not hear of the index that it has asked for, so its finding is ended here. */
static void
end_indexed_troubles(void)
{
	foreach_ptr(MlcTrouble, trouble, mlc_trouble_list())
	{
		if (trouble->kind != MLC_FINDING_SLOW_WAY_BACK || strstr(trouble->advice, "CREATE INDEX") == NULL)
			continue;
		if (mlc_spi_run(psprintf("SELECT FROM mlcache.document_sources WHERE key = %s AND starts_with(missing_index, %s)",
								 mlc_spi_text(trouble->subject), mlc_spi_text(trouble->advice))) == NIL)
			mlc_trouble_clear(MyDatabaseId, trouble->kind, trouble->subject);
	}
}

/* ---- all of it ---- */

/* Findings are ordered by severity, then by kind. */
static int
rank_of(const MlcHealthFinding *finding)
{
	return mlc_findings[finding->kind].severity * MLC_FINDING_KINDS + finding->kind;
}

static int
worst_first(const ListCell *a, const ListCell *b)
{
	return rank_of(lfirst(a)) - rank_of(lfirst(b));
}

List *
mlc_health_check(MlcRelayShared *relay, MlcHistory *history,
				 const MlcRedisLook *looks, int nlooks, MlcFindingRaised raised)
{
	Check		check = {relay, history, raised, GetCurrentTimestamp(), 0, NIL};

	/*
	 * The other checks read our tables.  The disarmer reports a Redis that
	 * may still serve.
	 */
	if (mlc_objects_are_outdated())
	{
		add(&check, MLC_FINDING_OUTDATED, get_database_name(MyDatabaseId),
			pstrdup("The SQL objects of mlcache are too old for its library. " MLC_OBJECTS_EFFECT), pstrdup(MLC_OBJECTS_UPDATE));
		check_troubles(&check);
		return check.findings;
	}
	if (relay)
	{
		check_relay(&check);
		check_slot(&check);
		check_upstreams(&check);
	}
	check_all_redis(&check, looks, nlooks);
	if (history)
		check_window(&check);
	check_consistency(&check, MyDatabaseId, raised != NULL);
	check.findings = list_concat(check.findings, mlc_extras_findings(MyDatabaseId, history));
	check_locks(&check);
	check_troubles(&check);
	list_sort(check.findings, worst_first);
	return check.findings;
}

List *
mlc_health_check_sampled(MlcHistory *history)
{
	Check		check = {.findings = mlc_extras_findings(history->dbid, history)};

	check_consistency(&check, history->dbid, true);
	return check.findings;
}

List *
mlc_health_check_catalogs(void)
{
	Check		check = {0};

	if (mlc_disabled_refresh())
		add(&check, MLC_FINDING_DISABLED, get_database_name(MyDatabaseId),
			pstrdup(DISABLED_DETAIL), pstrdup("SELECT mlcache.enable();"));
	if (RecoveryInProgress())
		return check.findings;
	if (!XLogLogicalInfoActive() && (mlc_rule_every() != NIL || (mlc_extras_any_watched() && mlc_server_any())))
		add(&check, MLC_FINDING_RELAY, get_database_name(MyDatabaseId),
			pstrdup("Nothing is cached, since the relay needs wal_level = logical."),
			pstrdup(mlc_patroni_setting_fix("wal_level", "logical")));
	foreach_ptr(MlcRule, rule, mlc_rule_all())
		check_rule(&check, rule);
	return list_concat(check.findings, mlc_rules_findings());
}

List *
mlc_health_check_all(void)
{
	MlcRelayShared *relay = RecoveryInProgress() ? NULL : mlc_segment_my_relay();
	MlcHistory *history = mlc_history_mine(false);
	MlcRedisLook *looks = palloc0(sizeof(MlcRedisLook) * MLC_MAX_TARGETS);
	MlcRedisLook *before = palloc0(sizeof(MlcRedisLook) * MLC_MAX_TARGETS);
	int			nbefore = 0;
	int			nlooks = 0;
	Check		check = {.findings = mlc_extras_settings_findings()};

	if (mlc_objects_are_outdated())
		return mlc_health_check(relay, history, NULL, 0, NULL);
	if (history)
	{
		LWLockAcquire(&history->lock, LW_SHARED);
		nbefore = history->nlooks;
		memcpy(before, history->looks, sizeof(MlcRedisLook) * nbefore);
		LWLockRelease(&history->lock);
	}
	if (relay)
		nlooks = mlc_look_at_all(relay, before, nbefore, looks);
	end_indexed_troubles();

	/*
	 * While all caching is disabled no commit sets a quarantine, so no
	 * success would end the finding.
	 */
	if (mlc_disabled_refresh())
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_QUARANTINE_FAILED, NULL);
	mlc_lineage_load();
	if (mlc_lineage_is_for_tests())
		add(&check, MLC_FINDING_FOR_TESTS, get_database_name(MyDatabaseId),
			pstrdup(MLC_HEALTH_FOR_TESTS), pstrdup(MLC_HEALTH_FOR_TESTS_FIX));
	if (!RecoveryInProgress())
	{
		foreach_ptr(MlcRule, rule, mlc_rule_all())
			check_hit_ratio(&check, rule);
		check_fetched(&check);
	}

	/*
	 * The monitor makes only the checks below, so the others can raise no
	 * alert.
	 */
	Assert(!mlc_finding_any_stale(check.findings));
	check.findings = list_concat(mlc_health_check(relay, history, looks, nlooks, NULL), check.findings);
	check.findings = list_concat(check.findings, mlc_health_check_catalogs());
	if (!RecoveryInProgress())
		check.findings = list_concat(check.findings, mlc_health_check_matches(looks, nlooks));
	list_sort(check.findings, worst_first);
	return check.findings;
}
