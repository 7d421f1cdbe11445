"""test/sidecar/run sidecar: the sidecar beside wal2json with glue.py, over TLS."""
import contextlib
import os
import pathlib
import re
import signal
import statistics
import subprocess
import sys
import time

from mlctest import until
from world import PASSWORD, Primary, Sidecar, cache, execute, fill

ROWS = 200000
TURNS = int(os.environ.get("BENCH_REPETITIONS", "5"))


@contextlib.contextmanager
def sidecar(*options):
    started = Sidecar(primary, "t t:{id}", *options).healthy()
    time.sleep(3)  # the first purge is repeated
    yield started.reader()
    started.stop()


@contextlib.contextmanager
def glue():
    primary.sql("SELECT pg_create_logical_replication_slot('glue', 'wal2json')", user="cache")
    source = subprocess.Popen(
        [
            f"{os.environ['MLC_PRIMARY_BINDIR']}/pg_recvlogical",
            "-h",
            primary.host,
            "-p",
            str(primary.port),
            *"-U cache -d shop -S glue --start -F 0 -f - -o format-version=2 -o include-types=0 -o"
            " include-transaction=0".split(),
        ],
        stdout=subprocess.PIPE,
        env={**os.environ, "PGPASSWORD": PASSWORD},
    )
    with subprocess.Popen(
        [sys.executable, "glue.py", os.environ["MLC_REDIS_SOCKET"], "del", "t:"],
        stdin=source.stdout,
        stdout=subprocess.PIPE,
    ) as consumer:
        consumer.stdout.readline()
        try:
            yield source.pid
        finally:
            source.kill()
    until(
        lambda: primary.sql(
            (
                "SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots WHERE"
                " NOT active"
            ),
            user="cache",
        )
    )


def delays(session, prefix="t"):
    """The ms from each commit's answer to its deletion, at about 200 commits a second."""
    times = []
    cache.config_set("notify-keyspace-events", "Kg")
    with cache.pubsub() as events:
        events.psubscribe(f"__keyspace@0__:{prefix}:*")
        events.get_message(timeout=60)
        for row in range(1, 401):
            fill(f"{prefix}:{row}")
            execute(session, "UPDATE t SET n = n + 1 WHERE id = %s", row)
            began = time.monotonic()
            assert events.get_message(timeout=60)["channel"].endswith(f"{prefix}:{row}")
            times.append(1000 * (time.monotonic() - began))
            time.sleep(0.004)
    cache.config_set("notify-keyspace-events", "")
    return times


def drain(pid):
    """Keys a second, of a backlog in transactions of 100 rows."""
    others = cache.dbsize()
    fill(*(f"t:{row}" for row in range(1, ROWS + 1)), "t:0")
    os.kill(pid, signal.SIGSTOP)
    for first in range(1, ROWS, 100):
        execute(session, "UPDATE t SET n = n + 1 WHERE id BETWEEN %s AND %s", first, first + 99)
    began = time.monotonic()
    os.kill(pid, signal.SIGCONT)
    while cache.dbsize() > others + 1:
        time.sleep(0.005)
    took = time.monotonic() - began
    assert cache.delete("t:0"), "the rule was purged"
    return ROWS / took


def private_kb(pid):
    return int(re.search(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1])


def memory():
    with sidecar() as reader:
        before = peak = private_kb(reader)
        fill(f"t:{ROWS + 1000000}")
        execute(session, "INSERT INTO t SELECT generate_series(%s, %s)", ROWS + 1, ROWS + 1000000)
        while cache.exists(f"t:{ROWS + 1000000}"):
            peak = max(peak, private_kb(reader))
            time.sleep(0.005)
        print(
            f"the reader's private memory: {before} kB before a transaction of a million rows,"
            f" {peak} kB at most in it"
        )


if __name__ == "__main__":
    primary = Primary()
    session = primary.connect()
    execute(
        session,
        (
            "CREATE TABLE t (id int PRIMARY KEY, n int, note text);"
            "INSERT INTO t SELECT i, 0, md5(i::text) FROM generate_series(1, %s) i"
        ),
        ROWS,
    )
    contenders = {
        "glue": glue,
        "sidecar": sidecar,
        "sidecar, one deletion": lambda: sidecar("--mlcache.delete_delays="),
    }
    figures = {name: [] for name in contenders}
    for _ in range(TURNS):
        for name, contender in contenders.items():
            with contender() as process:
                figures[name].append((statistics.median(delays(session)), drain(process)))
    for name, turns in figures.items():
        ratio = statistics.median(own[1] / peer[1] for own, peer in zip(turns, figures["glue"]))
        ms, rate = map(statistics.median, zip(*turns))
        print(f"{name:24} {rate:8.0f} keys/s, {ratio:.2f} x glue, median delay {ms:.1f} ms")
    memory()
