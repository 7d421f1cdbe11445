"""Convergence, bytes and rate, the last two beside plain logical replication."""
import random
import re
import time

from traffic import five_sites
from world import WORK, run, settle, until

ROWS = 30000
SCHEMA = f"""
CREATE TABLE shared (id int PRIMARY KEY, n bigint, title text);
CREATE TABLE plain (LIKE shared INCLUDING ALL);
INSERT INTO shared SELECT i, 0, md5(i::text) FROM generate_series(1, {ROWS}) i;
INSERT INTO plain TABLE shared;
SELECT mlcache.attach('shared', key => 'shared:{{id}}', merge => '{{"n": "sum", "insert": true}}');
SELECT mlcache.attach('plain', key => 'plain:{{id}}');
CREATE PUBLICATION plain FOR TABLE plain;
"""
LOADS = {"uniform": f"random(1, {ROWS})", "Zipf": f"random_zipfian(1, {ROWS}, 1.2)", "bulk": None}


def reach(table, source, targets):
    """Writes once more, and waits until the targets have that."""
    token = str(random.random())
    source(f"UPDATE {table} SET title = %s WHERE id = 1", token)
    began = time.monotonic()
    for site in targets:
        until("the write", lambda: site(f"SELECT title FROM {table} WHERE id = 1") == token, 0.002)
    return time.monotonic() - began


def measure(table, publication, source, target, key):
    source("SELECT pg_create_logical_replication_slot('meter', 'pgoutput')")
    began = time.monotonic()
    if key:
        (WORK / "load").write_text(f"\\set k {key}\nUPDATE {table} SET n = n + 1 WHERE id = :k;\n")
        report = run("pgbench", "-n", "-c4", "-T2", "-Mprepared", "-f", WORK / "load", source.dsn)
        changes = int(re.search(rb"processed: (\d+)", report)[1])
    else:
        source(f"UPDATE {table} SET n = n + 1")
        changes = ROWS
    reach(table, source, [target])
    rate = changes / (time.monotonic() - began)

    # The protocol puts 30 bytes around each message.
    size = source("SELECT sum(length(data) + 30) FROM pg_logical_slot_get_binary_changes('meter',"
                  " NULL, NULL, 'proto_version', '1', 'binary', 'on', 'publication_names', %s)",
                  publication)
    source("SELECT pg_drop_replication_slot('meter')")
    return rate, size / changes


def main(samples=100):
    group = five_sites(SCHEMA)
    times = []
    for _ in range(samples):
        time.sleep(random.random() / 10)
        times.append(1000 * reach("shared", random.choice(group), group))
    times.sort()
    print(f"from a commit to all five sites: p50 {times[samples // 2]:.0f} ms,"
          f" p99 {times[(samples * 99 - 1) // 100]:.0f} ms")

    source, target = group[:2]
    for site in group[2:]:
        for other in source, target:
            if site in other.hears:
                other.unsubscribe(site)
        site.server.stop()
    target("CREATE SUBSCRIPTION plain CONNECTION %s PUBLICATION plain"
           " WITH (binary, copy_data = false)", source.dsn)
    reach("plain", source, [target])
    for name, key in LOADS.items():
        settle([source, target])
        ours = measure("shared", "mlcache", source, target, key)
        plain = measure("plain", "plain", source, target, key)
        print(f"{name}: {ours[0]:.0f} changes a second, {ours[0] / plain[0]:.2f} of plain"
              f" ({plain[0]:.0f}); {ours[1]:.1f} bytes a change, plain {plain[1]:.1f}")
    return True
