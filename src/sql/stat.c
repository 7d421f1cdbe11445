/*-------------------------------------------------------------------------
 *
 * sql/stat.c
 *	  SQL: counters of servers, rules and operations, check_setup, reset_stats.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "audit/consistency.h"
#include "audit/health/health.h"
#include "audit/health/history.h"
#include "audit/health/rules.h"
#include "audit/keys/preview.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/patroni.h"
#include "ddl/capacity.h"
#include "ddl/ready.h"
#include "delivery/decode/slot.h"
#include "fmgr.h"
#include "foreign/foreign.h"
#include "funcapi.h"
#include "http/edges.h"
#include "http/setup.h"
#include "l1/l1.h"
#include "launch/scout.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "model/version.h"
#include "near/holds.h"
#include "pgstat.h"
#include "queries/audit/serving.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/results/verify.h"
#include "queries/resultcache/stats/shapes.h"
#include "queries/shared/directory.h"
#include "queries/shared/queries.h"
#include "queries/shared/watched.h"
#include "redis/claim.h"
#include "redis/cluster.h"
#include "redis/command.h"
#include "redis/lineage.h"
#include "redis/script.h"
#include "redis/server.h"
#include "rule/rule.h"
#include "rule/subscription.h"
#include "session/refusal.h"
#include "shm/segment.h"
#include "shm/stats.h"
#include "writeback/site/setup.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_stat_get_servers);
PG_FUNCTION_INFO_V1(mlc_stat_get_nodes);
PG_FUNCTION_INFO_V1(mlc_stat_get_rules);
PG_FUNCTION_INFO_V1(mlc_stat_get_operations);
PG_FUNCTION_INFO_V1(mlc_reset_stats);
PG_FUNCTION_INFO_V1(mlc_check_setup);

static const char *
state_name(MlcTargetState state)
{
	switch (state)
	{
		case MLC_TARGET_UNUSED:
			return "unused";
		case MLC_TARGET_DOWN:
			return "down";
		case MLC_TARGET_CATCHUP:
			return "catch-up";
		case MLC_TARGET_ARMED:
			return "armed";
		case MLC_TARGET_PAUSED:
			return "paused";
		case MLC_TARGET_GIVEN_UP:
			return "given up";
	}
	return "?";
}

/* Does the relay run, and wait for its slot? */
static bool
is_starting(MlcRelayShared *relay)
{
	bool		starting;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	starting = relay->wanted && relay->pid != 0 && !relay->ready;
	LWLockRelease(mlc_shared->lock);
	return starting;
}

/* A relay that began before the first rule was committed knows no server yet. */
static void
add_unknown_servers(MlcTargetStat *stats)
{
	List	   *unknown = mlc_server_all();

	for (int i = 0; i < MLC_MAX_TARGETS; i++)
		if (stats[i].state != MLC_TARGET_UNUSED)
			unknown = list_delete_oid(unknown, stats[i].serverid);
	for (int i = 0; i < MLC_MAX_TARGETS && unknown != NIL; i++)
		if (stats[i].state == MLC_TARGET_UNUSED)
		{
			memset(&stats[i], 0, sizeof(stats[i]));
			stats[i].serverid = linitial_oid(unknown);
			stats[i].state = MLC_TARGET_DOWN;
			unknown = list_delete_first(unknown);
		}
}

/*
 * The state of a server, or with a node of one master, as sessions find it.
 * What has failed for them becomes the last error of stat.
 */
static const char *
shown_state(MlcRelayShared *relay, MlcTargetStat *stat, const char *node)
{
	MlcTrouble *refusal;

	if (stat->state == MLC_TARGET_DOWN && is_starting(relay))
		return "starting";
	if (stat->state != MLC_TARGET_ARMED)
		return state_name(stat->state);
	refusal = mlc_refusal_find(stat->serverid, node);
	if (refusal)
	{
		strlcpy(stat->error, refusal->detail,
				pg_mbcliplen(refusal->detail, strlen(refusal->detail), MLC_ERROR_LEN - 1) + 1);
		stat->error_at = refusal->last_at;
		return "refusing";
	}
	return state_name(stat->state);
}

#define STALL_MS 2000			/* two samples of the monitor */

/*
 * For how many ms changes have waited for a server that does not take them, or else 0.  The
 * lag of its last batch stands still meanwhile.
 */
static double
stalled_for(MlcRelayShared *relay, const MlcTargetStat *stat, bool is_redis)
{
	MlcHistory *history = mlc_history_mine(false);
	TimestampTz now = GetCurrentTimestamp();
	bool		is_down = stat->state == MLC_TARGET_DOWN || stat->state == MLC_TARGET_GIVEN_UP;
	double		behind = history && (is_redis || is_down) ? mlc_history_behind(history, stat->applied_lsn, now) : 0;

	/*
	 * Without the monitor's samples, only the beginning of an outage is
	 * known.
	 */
	if (behind == 0 && is_down && !mlc_monitor_enabled && stat->catch_up_at != 0 &&
		pg_atomic_read_u64(&relay->want_lsn) > stat->applied_lsn)
		behind = (double) (now - stat->catch_up_at) / 1000;
	return stat->state != MLC_TARGET_ARMED || behind > STALL_MS ? behind : 0;
}

#define STAT_COLUMNS 19

/* mlcache.stat_get_servers() */
Datum
mlc_stat_get_servers(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcRelayShared *relay;
	MlcTargetStat *stats = palloc(sizeof(MlcTargetStat) * (MLC_MAX_TARGETS + MLC_MAX_EDGES));
	int			nstats;
	int64		retained;
	XLogRecPtr	now;

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	relay = mlc_segment_my_relay();
	if (relay == NULL || RecoveryInProgress())
		return (Datum) 0;

	mlc_segment_read_servers(relay, stats);
	nstats = MLC_MAX_TARGETS + mlc_edges_read(stats + MLC_MAX_TARGETS);
	if (is_starting(relay))
		add_unknown_servers(stats);
	retained = mlc_slot_usage(MyDatabaseId, NULL, NULL);
	now = GetXLogWriteRecPtr();

	for (int i = 0; i < nstats; i++)
	{
		MlcTargetStat *stat = &stats[i];
		Datum		values[STAT_COLUMNS];
		bool		nulls[STAT_COLUMNS] = {false};
		MlcVersion	applied;
		char		text[MLC_VERSION_LEN + 1];
		double		seconds;
		double		stalled;
		int			n = 0;

		if (stat->state == MLC_TARGET_UNUSED)
			continue;
		applied.tli = stat->applied_tli;
		applied.lsn = stat->applied_lsn;
		mlc_version_print(applied, text);
		seconds = Max(1, GetCurrentTimestamp() - stat->catch_up_at) / 1e6;
		stalled = stalled_for(relay, stat, i < MLC_MAX_TARGETS);

		values[n++] = ObjectIdGetDatum(stat->serverid);
		values[n++] = CStringGetTextDatum(shown_state(relay, stat, NULL));
		nulls[n] = applied.lsn == InvalidXLogRecPtr;
		values[n++] = CStringGetTextDatum(text);
		nulls[n] = applied.lsn == InvalidXLogRecPtr;
		values[n++] = Int64GetDatum(now > applied.lsn ? now - applied.lsn : 0);
		nulls[n] = stat->applied_commit == 0 && stalled == 0;
		values[n++] = Float8GetDatum(Max(stat->lag_ms, stalled));
		nulls[n] = stat->applied_commit == 0 && stalled == 0;
		values[n++] = Float8GetDatum(Max(stat->lag_ms_max, stalled));
		nulls[n] = retained < 0;
		values[n++] = Int64GetDatum(retained);
		values[n++] = Int64GetDatum(stat->batches);
		values[n++] = Int64GetDatum(stat->invalidated);
		values[n++] = Int64GetDatum(stat->updated);
		values[n++] = Int64GetDatum(stat->skipped);
		values[n++] = Int64GetDatum(stat->purges);
		values[n++] = Int64GetDatum(stat->errors);
		values[n++] = Int64GetDatum(stat->reconnects);
		nulls[n] = stat->error[0] == '\0';
		values[n++] = CStringGetTextDatum(stat->error);
		nulls[n] = stat->error_at == 0;
		values[n++] = TimestampTzGetDatum(stat->error_at);
		values[n++] = Int64GetDatum(applied.lsn - stat->catch_up_from);
		values[n++] = Int64GetDatum(now - stat->catch_up_from);
		values[n++] = Float8GetDatum((applied.lsn - stat->catch_up_from) / seconds);
		Assert(n == STAT_COLUMNS);
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

#define NODE_COLUMNS 11

/* mlcache.stat_get_nodes() */
Datum
mlc_stat_get_nodes(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcRelayShared *relay;
	MlcTargetStat *stats = palloc(sizeof(MlcTargetStat) * MLC_MAX_TARGETS);

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	relay = mlc_segment_my_relay();
	if (relay == NULL || RecoveryInProgress())
		return (Datum) 0;
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	memcpy(stats, relay->targets, sizeof(MlcTargetStat) * MLC_MAX_TARGETS);
	LWLockRelease(mlc_shared->lock);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		MlcTargetStat *stat = &stats[i];
		Datum		values[NODE_COLUMNS];
		bool		nulls[NODE_COLUMNS] = {false};
		MlcVersion	applied = {stat->applied_tli, stat->applied_lsn};
		char		text[MLC_VERSION_LEN + 1];
		int			n = 0;

		if (stat->state == MLC_TARGET_UNUSED || stat->node[0] == '\0')
			continue;
		mlc_version_print(applied, text);
		values[n++] = ObjectIdGetDatum(stat->serverid);
		values[n++] = CStringGetTextDatum(stat->node);
		values[n++] = CStringGetTextDatum(shown_state(relay, stat, stat->node));
		nulls[n] = applied.lsn == InvalidXLogRecPtr;
		values[n++] = CStringGetTextDatum(text);
		values[n++] = Int64GetDatum(stat->invalidated);
		values[n++] = Int64GetDatum(stat->updated);
		values[n++] = Int64GetDatum(stat->purges);
		values[n++] = Int64GetDatum(stat->errors);
		values[n++] = Int64GetDatum(stat->reconnects);
		nulls[n] = stat->error[0] == '\0';
		values[n++] = CStringGetTextDatum(stat->error);
		nulls[n] = stat->error_at == 0;
		values[n++] = TimestampTzGetDatum(stat->error_at);
		Assert(n == NODE_COLUMNS);
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* mlcache.stat_get_rules() */
Datum
mlc_stat_get_rules(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	uint32		n;

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	n = pg_atomic_read_u32(&mlc_shared->nrule_stats);
	for (uint32 i = 0; i < n; i++)
	{
		MlcRuleStat *stat = &mlc_shared->rule_stats[i];
		Datum		values[4 + MLC_RULE_COUNTERS];
		bool		nulls[4 + MLC_RULE_COUNTERS] = {false};

		if (stat->dbid != MyDatabaseId)
			continue;
		values[0] = Int32GetDatum(stat->rule);
		values[1] = Int64GetDatum(pg_atomic_read_u64(&stat->events));
		values[2] = Int64GetDatum(pg_atomic_read_u64(&stat->null_keys));
		values[3] = Int64GetDatum(pg_atomic_read_u64(&stat->purges));
		for (int j = 0; j < MLC_RULE_COUNTERS; j++)
			values[4 + j] = Int64GetDatum(pg_atomic_read_u64(&stat->counters[j]));
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* mlcache.stat_get_operations(): times in ms. */
Datum
mlc_stat_get_operations(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	MlcRelayShared *relay;

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	relay = mlc_segment_my_relay();
	for (int i = 0; i < MLC_OPERATIONS; i++)
	{
		Datum		values[8];
		bool		nulls[8] = {false};
		MlcTiming	timing;

		mlc_stats_read(relay, (MlcOperation) i, &timing);
		values[0] = CStringGetTextDatum(timing.name);
		values[1] = Int64GetDatum(timing.count);
		values[2] = Float8GetDatum(timing.p50 / 1e6);
		values[3] = Float8GetDatum(timing.p99 / 1e6);
		values[4] = Float8GetDatum(timing.p999 / 1e6);
		values[5] = Float8GetDatum(timing.max / 1e6);
		values[6] = Float8GetDatum(timing.mean / 1e6);
		for (int j = 2; j < 7; j++)
			nulls[j] = timing.timed == 0;
		nulls[7] = mlc_stats_began(relay) == 0;
		values[7] = TimestampTzGetDatum(mlc_stats_began(relay));
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

static void
reset_counters(MlcTargetStat *stat)
{
	stat->events = stat->invalidated = stat->updated = stat->skipped = 0;
	stat->batches = stat->purges = stat->errors = stat->reconnects = 0;
	stat->lag_ms_max = 0;
	memset(&stat->former, 0, sizeof(stat->former));
}

/* mlcache.reset_stats() */
Datum
mlc_reset_stats(PG_FUNCTION_ARGS)
{
	MlcRelayShared *relay;

	mlc_segment_require();
	relay = mlc_segment_my_relay();
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; relay && i < MLC_MAX_TARGETS; i++)
		reset_counters(&relay->targets[i]);
	mlc_edges_each(reset_counters);
	LWLockRelease(mlc_shared->lock);
	mlc_stats_reset();
	mlc_queries_reset();
	mlc_shapes_reset();
	mlc_verify_reset();
	mlc_directory_reset_stat();
	mlc_l1_reset_stat();
	mlc_consistency_reset();
	mlc_holds_reset_stats();
	PG_RETURN_VOID();
}

/* ---- check_setup ---- */

static void
report(ReturnSetInfo *rsinfo, const char *item, bool ok, const char *detail,
	   const char *fix)
{
	Datum		values[4];
	bool		nulls[4] = {false};

	values[0] = CStringGetTextDatum(item);
	values[1] = BoolGetDatum(ok);
	values[2] = CStringGetTextDatum(detail);
	nulls[3] = ok || fix == NULL;
	values[3] = nulls[3] ? (Datum) 0 : CStringGetTextDatum(fix);
	tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
}

static void
check_plugin(ReturnSetInfo *rsinfo)
{
	const char *setting = GetConfigOption("output_plugin_libraries", true, false);

	if (setting == NULL)
		report(rsinfo, "output_plugin_libraries", true,
			   "This server allows every output plugin.", NULL);
	else
		report(rsinfo, "output_plugin_libraries", mlc_ready_plugin_allowed(),
			   psprintf("It is '%s'.", setting),
			   mlc_ready_plugin_fix());
}

static void
check_slots(ReturnSetInfo *rsinfo)
{
	const char *name = mlc_slot_name(MyDatabaseId);
	int			used;
	int			max;
	bool		exists = mlc_slot_usage(MyDatabaseId, &used, &max) >= 0;

	report(rsinfo, "max_replication_slots",
		   exists || used < max,
		   psprintf("%d of %d in use; the slot \"%s\" %s.", used,
					max, name,
					exists ? "is one of them" : "does not exist yet"),
		   mlc_capacity_more_slots());
	if (mlc_patroni_runs())
	{
		char	   *fix = mlc_patroni_slot_fix(name);

		report(rsinfo, "ignore_slots", fix == NULL,
			   fix ? "Patroni drops the slot whenever the relay stops, and every cache is then purged." :
			   "Patroni leaves the slot alone.", fix);
	}
	if (exists)
		report(rsinfo, "uninstalling", true,
			   "Run DROP EXTENSION mlcache CASCADE before you take mlcache out of postgresql.conf: while its slot exists, PostgreSQL does not start without wal_level = logical.",
			   NULL);
}

static void
check_workers(ReturnSetInfo *rsinfo)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	const char *lack = !mlc_capacity_has_worker() ?
	" None is free for the relay of this database." :
	relay && relay->lacks_monitor ?
	" None is free for the monitor or the auditor of this database." : "";

	report(rsinfo, "max_worker_processes", max_worker_processes >= 4 && lack[0] == '\0',
		   psprintf("It is %d; mlcache needs one, and at least two more for each database with rules.%s",
					max_worker_processes, lack),
		   mlc_capacity_more_workers());
}

static void
check_node(ReturnSetInfo *rsinfo, MlcServer *server, MlcNode *node)
{
	char	   *item = psprintf("server %s", server->name);
	MlcRedisOptions options = server->options;
	MlcConn    *conn;
	MlcClaimVerdict claim;
	MlcReply   *reply;
	char	   *error;

	if (node)
	{
		mlc_cluster_options(&server->options, node, &options);
		item = psprintf("%s, master %s:%d", item, node->host, node->port);
	}
	conn = mlc_conn_create(CurrentMemoryContext, &options);

	if (!mlc_conn_open(conn))
	{
		report(rsinfo, item, false,
			   psprintf("It cannot be reached: %s", mlc_conn_error(conn)),
			   mlc_ready_connection_fix(server, conn));
		return;
	}
	if (!mlc_script_ensure(conn, &error))
	{
		report(rsinfo, item, false, error, "Install Redis 7 or later.");
		mlc_conn_close(conn);
		return;
	}
	claim = mlc_claim_check(conn, server, mlc_claim_templates(server));

	/*
	 * A second server may be there only to try a new url, so its own row
	 * still says if that works.
	 */
	if (OidIsValid(claim.sibling))
		report(rsinfo, psprintf("namespace of %s", server->name), false, claim.detail, claim.advice);
	if (claim.outcome == MLC_CLAIM_TAKEN && !OidIsValid(claim.sibling))
		report(rsinfo, item, false, claim.detail, claim.advice);
	else if (node == NULL && mlc_cluster_is_one(conn))
		report(rsinfo, item, false, "It runs in cluster mode.",
			   psprintf("ALTER SERVER %s OPTIONS (%s cluster 'true');",
						quote_identifier(server->name),
						mlc_server_option(server->settings, "cluster") ? "SET" : "ADD"));
	else
		report(rsinfo, item, true, "It answers, and runs the function library.",
			   NULL);

	reply = mlc_command_simple(conn, "CONFIG", "GET", "maxmemory-policy", NULL);
	if (reply && reply->type == MLC_REPLY_ARRAY && reply->nelements == 2)
	{
		const char *policy = reply->elements[1]->str;
		bool		is_unsafe = false;
		char	   *detail = strncmp(policy, "allkeys-", 8) == 0 ?
		mlc_health_describe_allkeys(policy, &is_unsafe) : psprintf("It is %s.", policy);

		report(rsinfo, psprintf("maxmemory-policy of %s", server->name), !is_unsafe, detail,
			   "redis-cli " MLC_HEALTH_POLICY_FIX);
	}
	mlc_conn_close(conn);
}

static void
check_redis(ReturnSetInfo *rsinfo, Oid serverid)
{
	MlcServer  *server = mlc_server_load(serverid);
	MlcClusterMap *map;
	MlcRedisError kind = MLC_REDIS_NO_ERROR;
	char	   *cure;
	char	   *error;

	/* Only advice, since the user has asked for it. */
	if (server->term == 0 && mlc_claim_templates(server) != NIL)
		report(rsinfo, psprintf("arming_timeout of %s", server->name), true,
			   psprintf("It is 0, so a master that has been replaced can serve old values of strong rules. To prevent that: ALTER SERVER %s OPTIONS (DROP arming_timeout);",
						quote_identifier(server->name)),
			   NULL);
	if (server->options.nseeds == 0)
	{
		check_node(rsinfo, server, NULL);
		return;
	}
	map = mlc_cluster_ask(&server->options, NULL, NULL, &error, &kind);
	cure = mlc_refusal_hint(server->name, kind);
	if (map == NULL)
		report(rsinfo, psprintf("server %s", server->name), false,
			   psprintf("No node tells who the masters are: %s", error),
			   cure ? cure : psprintf("ALTER SERVER %s OPTIONS (SET url 'redis://host:port,host:port');",
									  quote_identifier(server->name)));
	for (int i = 0; map && i < map->nnodes; i++)
		check_node(rsinfo, server, &map->nodes[i]);
}

static void
check_without_server(ReturnSetInfo *rsinfo)
{
	bool		is_needed = false;

	foreach_ptr(MlcRule, rule, mlc_rule_all())
		is_needed |= mlc_rules_lacks_any_server(rule);
	report(rsinfo, "server", !is_needed,
		   is_needed ? "No Redis server is defined, so rules with the action delete do nothing." :
		   "No Redis server is defined, so only L1 caches.", MLC_PREVIEW_CREATE_SERVER);
}

static void
check_relay(ReturnSetInfo *rsinfo)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	pid_t		pid = 0;
	bool		wanted = false;

	if (relay)
	{
		LWLockAcquire(mlc_shared->lock, LW_SHARED);
		pid = relay->pid;
		wanted = relay->wanted;
		LWLockRelease(mlc_shared->lock);
	}
	report(rsinfo, "relay", pid != 0 || !wanted,
		   pid != 0 ? psprintf("It runs with pid %d.", (int) pid) :
		   wanted ? "It should run, and does not." :
		   "None is needed until a table is attached.",
		   "Look into the server log; mlcache.relay_enabled must be on, and max_worker_processes leave room.");
}

/* Only advice, since the standby may never be asked for a strong key. */
static void
check_feedback(ReturnSetInfo *rsinfo)
{
	bool		has_strong = false;

	if (!RecoveryInProgress() || strcmp(GetConfigOption("hot_standby_feedback", false, false), "on") == 0)
		return;
	foreach_ptr(MlcRule, rule, mlc_rule_all())
		has_strong |= rule->consistency == MLC_STRONG;
	if (has_strong)
		report(rsinfo, "hot_standby_feedback", true,
			   "It is off, so a read of a strong key can hold up replay here, and fail. To prevent that, set hot_standby_feedback = on.",
			   NULL);
}

/* An unwatched table costs only hits, so the setup is in order all the same. */
static void
check_subscribed(ReturnSetInfo *rsinfo)
{
	foreach_ptr(MlcSubscribedTable, table, mlc_subscription_tables())
	{
		if (!mlc_subscription_is_watched(table->relid))
			report(rsinfo, "subscribed table", true,
				   psprintf("It is not watched, so each replicated write invalidates all results that read %s. See mlcache.watch().",
							DatumGetCString(DirectFunctionCall1(regclassout, ObjectIdGetDatum(table->relid)))), NULL);
	}
}

static void
check_results(ReturnSetInfo *rsinfo)
{
	List	   *findings = list_concat(mlc_serving_settings(), mlc_serving_findings(MyDatabaseId, NULL));

	if (findings == NIL)
		report(rsinfo, "result cache", true, "It is on, and needs track_counts and L1.", NULL);
	foreach_ptr(MlcHealthFinding, finding, findings)
		report(rsinfo, "result cache", false, finding->detail, finding->advice);
	check_subscribed(rsinfo);
}

/* mlcache.check_setup() */
Datum
mlc_check_setup(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	List	   *servers;
	ListCell   *lc;

	InitMaterializedSRF(fcinfo, 0);
	report(rsinfo, "shared_preload_libraries", mlc_shared != NULL,
		   mlc_shared ? "The library was loaded when the server started." :
		   "The library was not loaded when the server started.",
		   mlc_patroni_preload_fix());
	mlc_lineage_load();
	if (mlc_lineage_is_for_tests())
		report(rsinfo, "test database", true, MLC_HEALTH_FOR_TESTS " To remove the mark: " MLC_HEALTH_FOR_TESTS_FIX, NULL);
	if (mlc_config_apply())
		check_results(rsinfo);

	/* Whoever uses nothing else needs nothing else. */
	if (wal_level < WAL_LEVEL_LOGICAL && !mlc_server_any() && mlc_rule_every() == NIL && (mlc_config_apply() || mlc_watched_any()))
		return (Datum) 0;
	report(rsinfo, "wal_level", wal_level >= WAL_LEVEL_LOGICAL,
		   psprintf("It is %s.", GetConfigOption("wal_level", false, false)),
		   mlc_patroni_setting_fix("wal_level", "logical"));
	mlc_scout_here();
	check_slots(rsinfo);
	check_workers(rsinfo);
	check_plugin(rsinfo);
	check_feedback(rsinfo);

	servers = mlc_server_all();
	if (servers == NIL)
		check_without_server(rsinfo);
	foreach(lc, servers)
		check_redis(rsinfo, lfirst_oid(lc));
	foreach(lc, mlc_setup_check_http())
	{
		MlcHttpCheck *check = lfirst(lc);

		report(rsinfo, check->item, check->ok, check->detail, check->fix);
	}
	if (mlc_shared)
		check_relay(rsinfo);
	mlc_site_check(rsinfo);
	return (Datum) 0;
}
