# Queries for prometheus-postgres-exporter:
#
#   DATA_SOURCE_NAME='user=exporter dbname=shop host=/var/run/postgresql' \
#   prometheus-postgres-exporter --extend.query-path=$(pg_config --sharedir)/extension/mlcache_queries.yaml
#
# The role needs pg_monitor; the database must have the extension.  Times are in
# seconds; names that end in _total only grow, until mlcache.reset_stats().

# the exporter has a label "server" of its own
mlcache_server:
  query: |
    SELECT server AS redis, (state = 'armed')::int AS armed, lag_bytes,
           lag_ms / 1000 AS lag_seconds, retained_bytes,
           batches AS batches_total, invalidated AS invalidated_total,
           updated AS updated_total, skipped AS skipped_total,
           purges AS purges_total, errors AS errors_total,
           reconnects AS reconnects_total
    FROM mlcache.stat_servers
  master: true
  metrics:
    - redis: {usage: LABEL, description: "Name of the Redis server"}
    - armed: {usage: GAUGE, description: "1 where it serves readers, 0 where it is away, starting, paused, catching up or refusing sessions"}
    - lag_bytes: {usage: GAUGE, description: "WAL that has not been applied there"}
    - lag_seconds: {usage: GAUGE, description: "Of the last batch: its oldest commit to applied"}
    - retained_bytes: {usage: GAUGE, description: "WAL that the slot holds"}
    - batches_total: {usage: COUNTER, description: "Batches applied"}
    - invalidated_total: {usage: COUNTER, description: "Entries removed"}
    - updated_total: {usage: COUNTER, description: "Entries set to a new value"}
    - skipped_total: {usage: COUNTER, description: "Values that were not newer, or whose entry was not there"}
    - purges_total: {usage: COUNTER, description: "Removals of all entries of a rule, or of the server"}
    - errors_total: {usage: COUNTER, description: "Failures"}
    - reconnects_total: {usage: COUNTER, description: "Connections made again"}

mlcache_rule:
  query: |
    SELECT id::text AS rule, coalesce(relation::text, '') AS relation, key,
           hits_l1 AS hits_l1_total, hits_l2 AS hits_l2_total,
           misses AS misses_total, bypassed AS bypassed_total,
           fills AS fills_total, refused AS refused_total,
           events AS events_total, null_keys AS null_keys_total,
           purges AS purges_total
    FROM mlcache.stat_rules
  master: true
  metrics:
    - rule: {usage: LABEL, description: "Number of the rule"}
    - relation: {usage: LABEL, description: "Its table; empty for free keys and fetch"}
    - key: {usage: LABEL, description: "Its key template"}
    - hits_l1_total: {usage: COUNTER, description: "Keys read from shared memory"}
    - hits_l2_total: {usage: COUNTER, description: "Keys read from Redis"}
    - misses_total: {usage: COUNTER, description: "Keys whose row was read since no cache had them"}
    - bypassed_total: {usage: COUNTER, description: "Keys whose row was read since the transaction might not use a cache"}
    - fills_total: {usage: COUNTER, description: "Values that Redis took"}
    - refused_total: {usage: COUNTER, description: "Values that Redis did not take, since the row had changed"}
    - events_total: {usage: COUNTER, description: "Changes decoded"}
    - null_keys_total: {usage: COUNTER, description: "Changes without a key, for a NULL in it"}
    - purges_total: {usage: COUNTER, description: "Removals of all its entries"}

mlcache_operation:
  query: |
    SELECT operation, count AS count_total, p50 / 1000 AS p50_seconds,
           p99 / 1000 AS p99_seconds, p999 / 1000 AS p999_seconds,
           max / 1000 AS max_seconds, mean / 1000 AS mean_seconds
    FROM mlcache.stat
  master: true
  metrics:
    - operation: {usage: LABEL, description: "What was done"}
    - count_total: {usage: COUNTER, description: "How often"}
    - p50_seconds: {usage: GAUGE, description: "Half of them took no longer"}
    - p99_seconds: {usage: GAUGE, description: "99 of 100 took no longer"}
    - p999_seconds: {usage: GAUGE, description: "999 of 1000 took no longer"}
    - max_seconds: {usage: GAUGE, description: "The longest"}
    - mean_seconds: {usage: GAUGE, description: "On average"}

mlcache_l1:
  query: |
    SELECT budget AS budget_bytes, used AS used_bytes, lines, payload AS payload_bytes,
           hits AS hits_total, misses AS misses_total, fills AS fills_total,
           refused AS refused_total, evictions AS evictions_total,
           closed AS closed_total
    FROM mlcache.stat_l1
  master: true
  metrics:
    - budget_bytes: {usage: GAUGE, description: "Shared memory for L1"}
    - used_bytes: {usage: GAUGE, description: "Of it, in use"}
    - lines: {usage: GAUGE, description: "Cached values"}
    - payload_bytes: {usage: GAUGE, description: "Their bytes"}
    - hits_total: {usage: COUNTER, description: "Hits, all databases"}
    - misses_total: {usage: COUNTER, description: "Misses, all databases"}
    - fills_total: {usage: COUNTER, description: "Values taken"}
    - refused_total: {usage: COUNTER, description: "Values refused, since the key had been closed"}
    - evictions_total: {usage: COUNTER, description: "Lines evicted"}
    - closed_total: {usage: COUNTER, description: "Lines removed for a change"}

mlcache_consistency:
  query: |
    SELECT extract(epoch FROM "window")::int::text AS window_seconds,
           checked, violations, coalesce(nines, 'NaN') AS nines, probes, overdue,
           coalesce(convergence_p50_ms / 1000, 'NaN') AS convergence_p50_seconds,
           coalesce(convergence_p99_ms / 1000, 'NaN') AS convergence_p99_seconds,
           coalesce(convergence_max_ms / 1000, 'NaN') AS convergence_max_seconds
    FROM mlcache.consistency
  master: true
  metrics:
    - window_seconds: {usage: LABEL, description: "60, 3600 or 86400"}
    - checked: {usage: GAUGE, description: "Cached copies that were compared with their rows within the window"}
    - violations: {usage: GAUGE, description: "Of those, found wrong"}
    - nines: {usage: GAUGE, description: "Minus the logarithm of their share"}
    - probes: {usage: GAUGE, description: "Probes of how long a commit takes to reach every Redis"}
    - overdue: {usage: GAUGE, description: "Of those, not there in time"}
    - convergence_p50_seconds: {usage: GAUGE, description: "Half of them took no longer"}
    - convergence_p99_seconds: {usage: GAUGE, description: "99 of 100 took no longer"}
    - convergence_max_seconds: {usage: GAUGE, description: "The longest"}

mlcache_result:
  query: |
    SELECT active::int, hits AS hits_total, misses AS misses_total, fills AS fills_total,
           skipped AS skipped_total, saved_ms / 1000 AS saved_seconds_total
    FROM mlcache.stat_result_totals
  master: true
  metrics:
    - active: {usage: GAUGE, description: "1 while the result cache serves this database"}
    - hits_total: {usage: COUNTER, description: "Statements that it answered"}
    - misses_total: {usage: COUNTER, description: "Statements that asked it in vain"}
    - fills_total: {usage: COUNTER, description: "Of those, stored"}
    - skipped_total: {usage: COUNTER, description: "Statements that did not ask it, since that has not paid"}
    - saved_seconds_total: {usage: COUNTER, description: "Time that the hits have saved"}

mlcache_result_spent:
  query: |
    SELECT (spent_ms + recheck_ms) / 1000 AS readers_seconds_total, writers_ms / 1000 AS writers_seconds_total
    FROM mlcache.stat_result_totals
  master: true
  metrics:
    - readers_seconds_total: {usage: COUNTER, description: "Time that the result cache has added to misses, and that of rechecks"}
    - writers_seconds_total: {usage: COUNTER, description: "Time that writers have spent for it"}

# the last look of the monitor: goes on while the relay hangs
mlcache_last:
  query: |
    SELECT lag_ms / 1000 AS lag_seconds, lag_mb * 1048576 AS lag_bytes,
           retained_mb * 1048576 AS retained_bytes, down AS servers_down,
           extract(epoch FROM clock_timestamp() - at)::float8 AS age_seconds
    FROM mlcache.stat_history WHERE seconds = 1 ORDER BY at DESC LIMIT 1
  master: true
  metrics:
    - lag_seconds: {usage: GAUGE, description: "Age of the oldest change that some server has not applied"}
    - lag_bytes: {usage: GAUGE, description: "WAL that some server has not applied"}
    - retained_bytes: {usage: GAUGE, description: "WAL that the slot holds"}
    - servers_down: {usage: GAUGE, description: "Servers that do not serve readers"}
    - age_seconds: {usage: GAUGE, description: "How long ago the monitor looked"}

mlcache_health:
  query: |
    SELECT DISTINCT severity, finding, subject, 1 AS found FROM mlcache.health()
  master: true
  cache_seconds: 15
  metrics:
    - severity: {usage: LABEL, description: "critical, warning or info"}
    - finding: {usage: LABEL, description: "What is not as it should be"}
    - subject: {usage: LABEL, description: "Of what"}
    - found: {usage: GAUGE, description: "1: SELECT * FROM mlcache.health() has the detail and what to type"}
