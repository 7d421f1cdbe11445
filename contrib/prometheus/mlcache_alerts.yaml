# Alert rules for Prometheus, on the metrics of mlcache_queries.yaml or mlcache.collector.yaml.
# Name this file under rule_files in prometheus.yml.  Findings of the severity "info" raise no alert.
groups:
  - name: mlcache
    rules:
      - alert: MlcacheCriticalFinding
        expr: mlcache_health_found{severity="critical"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "mlcache: {{ $labels.finding }} ({{ $labels.subject }})"
          description: "SELECT * FROM mlcache.health() has the detail and the advice."

      - alert: MlcacheWarningFinding
        expr: mlcache_health_found{severity="warning"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "mlcache: {{ $labels.finding }} ({{ $labels.subject }})"
          description: "SELECT * FROM mlcache.health() has the detail and the advice."

      # A standby has no relay, and so has never tried to connect.
      - alert: MlcacheServerNotServing
        expr: mlcache_server_armed == 0 and (mlcache_server_reconnects_total + mlcache_server_errors_total) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "mlcache: the server {{ $labels.redis }} serves no guarded reads"
          description: "They go to PostgreSQL. mlcache.stat_servers has its state and its last error."

      - alert: MlcacheLag
        expr: mlcache_last_lag_seconds > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "mlcache: changes have waited for {{ $value | humanizeDuration }}"
          description: "A plain GET may find old values. mlcache.stat_servers shows which server lags."

      # Each scrape that reaches the extension has this metric, with or without rules.
      - alert: MlcacheMetricsMissing
        expr: max_over_time(mlcache_l1_budget_bytes[1h]) unless mlcache_l1_budget_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "mlcache: {{ $labels.instance }} no longer gives metrics"
          description: "No other alert can fire. Check the exporter and its connection to PostgreSQL."
