"""Prints the collector for sql_exporter that has the metrics of a file for postgres_exporter.

In contrib/prometheus:
    python3 ../../test/t/prometheus/collector.py <mlcache_queries.yaml >mlcache.collector.yaml
"""
import json
import sys
import textwrap

import yaml

print("""\
# A collector for sql_exporter (github.com/burningalchemist/sql_exporter), with the metrics of
# mlcache_queries.yaml.  test/t/prometheus/collector.py makes it from that file.
# The role needs pg_monitor, and the database must have the extension.
collector_name: mlcache

# health() opens a connection to each Redis.
min_interval: 15s

metrics:""")
queries = yaml.safe_load(sys.stdin)
for name, query in queries.items():
    columns = {column: kind for metric in query["metrics"] for column, kind in metric.items()}
    labels = [column for column, kind in columns.items() if kind["usage"] == "LABEL"]
    for column, kind in columns.items():
        if column in labels:
            continue
        print(f"  - metric_name: {name}_{column}")
        print(f"    type: {kind['usage'].lower()}")
        print(f"    help: {json.dumps(kind['description'])}")
        if labels:
            print(f"    key_labels: [{', '.join(labels)}]")
        print(f"    values: [{column}]")
        print(f"    query_ref: {name}")
print("\nqueries:")
for name, query in queries.items():
    print(f"  - query_name: {name}\n    query: |")
    print(textwrap.indent(query["query"], " " * 6), end="")
