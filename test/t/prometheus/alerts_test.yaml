# For "promtool test rules": each alert waits, fires and ends, and neither "info" nor a standby raises one.
rule_files: [../../../contrib/prometheus/mlcache_alerts.yaml]

tests:
  - interval: 1m
    input_series:
      - {series: 'mlcache_health_found{severity="info", finding="a", subject="x"}', values: 1x30}
      - {series: 'mlcache_server_armed{redis="redis"}', values: 1x30}
      - {series: 'mlcache_server_armed{redis="of a standby"}', values: 0x30}
      - {series: 'mlcache_server_reconnects_total{redis="of a standby"}', values: 0x30}
      - {series: 'mlcache_server_errors_total{redis="of a standby"}', values: 0x30}
      - {series: mlcache_last_lag_seconds, values: 2x30}
      - {series: mlcache_l1_budget_bytes, values: 0x30}
    promql_expr_test:
      - {expr: "count_over_time(ALERTS[30m])", eval_time: 30m, exp_samples: []}

  - interval: 1m
    input_series:
      - {series: 'mlcache_health_found{severity="critical", finding="server down", subject="redis"}', values: 1x10 stale}
      - {series: 'mlcache_health_found{severity="warning", finding="lag", subject="redis"}', values: 1x10 stale}
      - {series: 'mlcache_server_armed{redis="redis"}', values: 0x10 1x5}
      - {series: 'mlcache_server_reconnects_total{redis="redis"}', values: 1x15}
      - {series: 'mlcache_server_errors_total{redis="redis"}', values: 0x15}
      - {series: mlcache_last_lag_seconds, values: 60+60x10 0x5}
      - {series: 'mlcache_l1_budget_bytes{instance="db"}', values: 1 stale _x9 1x5}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 0m, exp_samples: []}
      - {expr: ALERTS, eval_time: 12m, exp_samples: []}
    alert_rule_test:
      - alertname: MlcacheCriticalFinding
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, finding: server down, subject: redis}
            exp_annotations:
              summary: "mlcache: server down (redis)"
              description: "SELECT * FROM mlcache.health() has the detail and the advice."
      - alertname: MlcacheWarningFinding
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, finding: lag, subject: redis}
            exp_annotations:
              summary: "mlcache: lag (redis)"
              description: "SELECT * FROM mlcache.health() has the detail and the advice."
      - alertname: MlcacheServerNotServing
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, redis: redis}
            exp_annotations:
              summary: "mlcache: the server redis serves no guarded reads"
              description: "They go to PostgreSQL. mlcache.stat_servers has its state and its last error."
      - alertname: MlcacheLag
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "mlcache: changes have waited for 2m 0s"
              description: "A plain GET may find old values. mlcache.stat_servers shows which server lags."
      - alertname: MlcacheMetricsMissing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: db}
            exp_annotations:
              summary: "mlcache: db no longer gives metrics"
              description: "No other alert can fire. Check the exporter and its connection to PostgreSQL."
