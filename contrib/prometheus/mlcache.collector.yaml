# A collector for sql_exporter (github.com/burningalchemist/sql_exporter), with the metrics of
# mlcache_queries.yaml.  test/t/prometheus/collector.py makes it from that file.
# The role needs pg_monitor, and the database must have the extension.
collector_name: mlcache

# health() opens a connection to each Redis.
min_interval: 15s

metrics:
  - metric_name: mlcache_server_armed
    type: gauge
    help: "1 where it serves readers, 0 where it is away, starting, paused, catching up or refusing sessions"
    key_labels: [redis]
    values: [armed]
    query_ref: mlcache_server
  - metric_name: mlcache_server_lag_bytes
    type: gauge
    help: "WAL that has not been applied there"
    key_labels: [redis]
    values: [lag_bytes]
    query_ref: mlcache_server
  - metric_name: mlcache_server_lag_seconds
    type: gauge
    help: "Of the last batch: its oldest commit to applied"
    key_labels: [redis]
    values: [lag_seconds]
    query_ref: mlcache_server
  - metric_name: mlcache_server_retained_bytes
    type: gauge
    help: "WAL that the slot holds"
    key_labels: [redis]
    values: [retained_bytes]
    query_ref: mlcache_server
  - metric_name: mlcache_server_batches_total
    type: counter
    help: "Batches applied"
    key_labels: [redis]
    values: [batches_total]
    query_ref: mlcache_server
  - metric_name: mlcache_server_invalidated_total
    type: counter
    help: "Entries removed"
    key_labels: [redis]
    values: [invalidated_total]
    query_ref: mlcache_server
  - metric_name: mlcache_server_updated_total
    type: counter
    help: "Entries set to a new value"
    key_labels: [redis]
    values: [updated_total]
    query_ref: mlcache_server
  - metric_name: mlcache_server_skipped_total
    type: counter
    help: "Values that were not newer, or whose entry was not there"
    key_labels: [redis]
    values: [skipped_total]
    query_ref: mlcache_server
  - metric_name: mlcache_server_purges_total
    type: counter
    help: "Removals of all entries of a rule, or of the server"
    key_labels: [redis]
    values: [purges_total]
    query_ref: mlcache_server
  - metric_name: mlcache_server_errors_total
    type: counter
    help: "Failures"
    key_labels: [redis]
    values: [errors_total]
    query_ref: mlcache_server
  - metric_name: mlcache_server_reconnects_total
    type: counter
    help: "Connections made again"
    key_labels: [redis]
    values: [reconnects_total]
    query_ref: mlcache_server
  - metric_name: mlcache_rule_hits_l1_total
    type: counter
    help: "Keys read from shared memory"
    key_labels: [rule, relation, key]
    values: [hits_l1_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_rule_hits_l2_total
    type: counter
    help: "Keys read from Redis"
    key_labels: [rule, relation, key]
    values: [hits_l2_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_rule_misses_total
    type: counter
    help: "Keys whose row was read since no cache had them"
    key_labels: [rule, relation, key]
    values: [misses_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_rule_bypassed_total
    type: counter
    help: "Keys whose row was read since the transaction might not use a cache"
    key_labels: [rule, relation, key]
    values: [bypassed_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_rule_fills_total
    type: counter
    help: "Values that Redis took"
    key_labels: [rule, relation, key]
    values: [fills_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_rule_refused_total
    type: counter
    help: "Values that Redis did not take, since the row had changed"
    key_labels: [rule, relation, key]
    values: [refused_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_rule_events_total
    type: counter
    help: "Changes decoded"
    key_labels: [rule, relation, key]
    values: [events_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_rule_null_keys_total
    type: counter
    help: "Changes without a key, for a NULL in it"
    key_labels: [rule, relation, key]
    values: [null_keys_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_rule_purges_total
    type: counter
    help: "Removals of all its entries"
    key_labels: [rule, relation, key]
    values: [purges_total]
    query_ref: mlcache_rule
  - metric_name: mlcache_operation_count_total
    type: counter
    help: "How often"
    key_labels: [operation]
    values: [count_total]
    query_ref: mlcache_operation
  - metric_name: mlcache_operation_p50_seconds
    type: gauge
    help: "Half of them took no longer"
    key_labels: [operation]
    values: [p50_seconds]
    query_ref: mlcache_operation
  - metric_name: mlcache_operation_p99_seconds
    type: gauge
    help: "99 of 100 took no longer"
    key_labels: [operation]
    values: [p99_seconds]
    query_ref: mlcache_operation
  - metric_name: mlcache_operation_p999_seconds
    type: gauge
    help: "999 of 1000 took no longer"
    key_labels: [operation]
    values: [p999_seconds]
    query_ref: mlcache_operation
  - metric_name: mlcache_operation_max_seconds
    type: gauge
    help: "The longest"
    key_labels: [operation]
    values: [max_seconds]
    query_ref: mlcache_operation
  - metric_name: mlcache_operation_mean_seconds
    type: gauge
    help: "On average"
    key_labels: [operation]
    values: [mean_seconds]
    query_ref: mlcache_operation
  - metric_name: mlcache_l1_budget_bytes
    type: gauge
    help: "Shared memory for L1"
    values: [budget_bytes]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_used_bytes
    type: gauge
    help: "Of it, in use"
    values: [used_bytes]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_lines
    type: gauge
    help: "Cached values"
    values: [lines]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_payload_bytes
    type: gauge
    help: "Their bytes"
    values: [payload_bytes]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_hits_total
    type: counter
    help: "Hits, all databases"
    values: [hits_total]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_misses_total
    type: counter
    help: "Misses, all databases"
    values: [misses_total]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_fills_total
    type: counter
    help: "Values taken"
    values: [fills_total]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_refused_total
    type: counter
    help: "Values refused, since the key had been closed"
    values: [refused_total]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_evictions_total
    type: counter
    help: "Lines evicted"
    values: [evictions_total]
    query_ref: mlcache_l1
  - metric_name: mlcache_l1_closed_total
    type: counter
    help: "Lines removed for a change"
    values: [closed_total]
    query_ref: mlcache_l1
  - metric_name: mlcache_consistency_checked
    type: gauge
    help: "Cached copies that were compared with their rows within the window"
    key_labels: [window_seconds]
    values: [checked]
    query_ref: mlcache_consistency
  - metric_name: mlcache_consistency_violations
    type: gauge
    help: "Of those, found wrong"
    key_labels: [window_seconds]
    values: [violations]
    query_ref: mlcache_consistency
  - metric_name: mlcache_consistency_nines
    type: gauge
    help: "Minus the logarithm of their share"
    key_labels: [window_seconds]
    values: [nines]
    query_ref: mlcache_consistency
  - metric_name: mlcache_consistency_probes
    type: gauge
    help: "Probes of how long a commit takes to reach every Redis"
    key_labels: [window_seconds]
    values: [probes]
    query_ref: mlcache_consistency
  - metric_name: mlcache_consistency_overdue
    type: gauge
    help: "Of those, not there in time"
    key_labels: [window_seconds]
    values: [overdue]
    query_ref: mlcache_consistency
  - metric_name: mlcache_consistency_convergence_p50_seconds
    type: gauge
    help: "Half of them took no longer"
    key_labels: [window_seconds]
    values: [convergence_p50_seconds]
    query_ref: mlcache_consistency
  - metric_name: mlcache_consistency_convergence_p99_seconds
    type: gauge
    help: "99 of 100 took no longer"
    key_labels: [window_seconds]
    values: [convergence_p99_seconds]
    query_ref: mlcache_consistency
  - metric_name: mlcache_consistency_convergence_max_seconds
    type: gauge
    help: "The longest"
    key_labels: [window_seconds]
    values: [convergence_max_seconds]
    query_ref: mlcache_consistency
  - metric_name: mlcache_result_active
    type: gauge
    help: "1 while the result cache serves this database"
    values: [active]
    query_ref: mlcache_result
  - metric_name: mlcache_result_hits_total
    type: counter
    help: "Statements that it answered"
    values: [hits_total]
    query_ref: mlcache_result
  - metric_name: mlcache_result_misses_total
    type: counter
    help: "Statements that asked it in vain"
    values: [misses_total]
    query_ref: mlcache_result
  - metric_name: mlcache_result_fills_total
    type: counter
    help: "Of those, stored"
    values: [fills_total]
    query_ref: mlcache_result
  - metric_name: mlcache_result_skipped_total
    type: counter
    help: "Statements that did not ask it, since that has not paid"
    values: [skipped_total]
    query_ref: mlcache_result
  - metric_name: mlcache_result_saved_seconds_total
    type: counter
    help: "Time that the hits have saved"
    values: [saved_seconds_total]
    query_ref: mlcache_result
  - metric_name: mlcache_result_spent_readers_seconds_total
    type: counter
    help: "Time that the result cache has added to misses, and that of rechecks"
    values: [readers_seconds_total]
    query_ref: mlcache_result_spent
  - metric_name: mlcache_result_spent_writers_seconds_total
    type: counter
    help: "Time that writers have spent for it"
    values: [writers_seconds_total]
    query_ref: mlcache_result_spent
  - metric_name: mlcache_last_lag_seconds
    type: gauge
    help: "Age of the oldest change that some server has not applied"
    values: [lag_seconds]
    query_ref: mlcache_last
  - metric_name: mlcache_last_lag_bytes
    type: gauge
    help: "WAL that some server has not applied"
    values: [lag_bytes]
    query_ref: mlcache_last
  - metric_name: mlcache_last_retained_bytes
    type: gauge
    help: "WAL that the slot holds"
    values: [retained_bytes]
    query_ref: mlcache_last
  - metric_name: mlcache_last_servers_down
    type: gauge
    help: "Servers that do not serve readers"
    values: [servers_down]
    query_ref: mlcache_last
  - metric_name: mlcache_last_age_seconds
    type: gauge
    help: "How long ago the monitor looked"
    values: [age_seconds]
    query_ref: mlcache_last
  - metric_name: mlcache_health_found
    type: gauge
    help: "1: SELECT * FROM mlcache.health() has the detail and what to type"
    key_labels: [severity, finding, subject]
    values: [found]
    query_ref: mlcache_health

queries:
  - query_name: mlcache_server
    query: |
      SELECT server AS redis, (state = 'armed')::int AS armed, lag_bytes,
             lag_ms / 1000 AS lag_seconds, retained_bytes,
             batches AS batches_total, invalidated AS invalidated_total,
             updated AS updated_total, skipped AS skipped_total,
             purges AS purges_total, errors AS errors_total,
             reconnects AS reconnects_total
      FROM mlcache.stat_servers
  - query_name: mlcache_rule
    query: |
      SELECT id::text AS rule, coalesce(relation::text, '') AS relation, key,
             hits_l1 AS hits_l1_total, hits_l2 AS hits_l2_total,
             misses AS misses_total, bypassed AS bypassed_total,
             fills AS fills_total, refused AS refused_total,
             events AS events_total, null_keys AS null_keys_total,
             purges AS purges_total
      FROM mlcache.stat_rules
  - query_name: mlcache_operation
    query: |
      SELECT operation, count AS count_total, p50 / 1000 AS p50_seconds,
             p99 / 1000 AS p99_seconds, p999 / 1000 AS p999_seconds,
             max / 1000 AS max_seconds, mean / 1000 AS mean_seconds
      FROM mlcache.stat
  - query_name: mlcache_l1
    query: |
      SELECT budget AS budget_bytes, used AS used_bytes, lines, payload AS payload_bytes,
             hits AS hits_total, misses AS misses_total, fills AS fills_total,
             refused AS refused_total, evictions AS evictions_total,
             closed AS closed_total
      FROM mlcache.stat_l1
  - query_name: mlcache_consistency
    query: |
      SELECT extract(epoch FROM "window")::int::text AS window_seconds,
             checked, violations, coalesce(nines, 'NaN') AS nines, probes, overdue,
             coalesce(convergence_p50_ms / 1000, 'NaN') AS convergence_p50_seconds,
             coalesce(convergence_p99_ms / 1000, 'NaN') AS convergence_p99_seconds,
             coalesce(convergence_max_ms / 1000, 'NaN') AS convergence_max_seconds
      FROM mlcache.consistency
  - query_name: mlcache_result
    query: |
      SELECT active::int, hits AS hits_total, misses AS misses_total, fills AS fills_total,
             skipped AS skipped_total, saved_ms / 1000 AS saved_seconds_total
      FROM mlcache.stat_result_totals
  - query_name: mlcache_result_spent
    query: |
      SELECT (spent_ms + recheck_ms) / 1000 AS readers_seconds_total, writers_ms / 1000 AS writers_seconds_total
      FROM mlcache.stat_result_totals
  - query_name: mlcache_last
    query: |
      SELECT lag_ms / 1000 AS lag_seconds, lag_mb * 1048576 AS lag_bytes,
             retained_mb * 1048576 AS retained_bytes, down AS servers_down,
             extract(epoch FROM clock_timestamp() - at)::float8 AS age_seconds
      FROM mlcache.stat_history WHERE seconds = 1 ORDER BY at DESC LIMIT 1
  - query_name: mlcache_health
    query: |
      SELECT DISTINCT severity, finding, subject, 1 AS found FROM mlcache.health()
