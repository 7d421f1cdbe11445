"""What the action "delete" gains and costs.  Started by test/bench/aside."""
import itertools
import os
import random
import re
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psycopg2
import redis

KEYS = 1000
READS, WRITES = 400, 26     # a second; a quarter of the writes is repeated
CONTENDERS = ("own", "invalidate", "delete")
LOCALES = (("column", "product:{id}:{en|de}", "id = {id}"),
           ("part", "product:{id}:{locale}", "id = {id} AND length({locale}) = 2"),
           ("all", "product:{id}:{locale}", "id = {id} + 0 AND length({locale}) = 2"))

database = psycopg2.connect("")
database.autocommit = True
cache = redis.Redis(unix_socket_path=os.environ["MLC_REDIS_SOCKET"])


def sql(query: str) -> Any:
    with database.cursor() as cursor:
        cursor.execute(query)
        return cursor.fetchone()[0] if cursor.description else None


def settle() -> None:
    sql("SELECT mlcache.invalidate('fence')")
    sql("SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)")
    while cache.hexists("mlc:state:bench", "pending"):
        time.sleep(0.05)


def schedule(seconds: int) -> list[tuple[float, int, float]]:
    """Time, row and the duration of a load; a duration of 0 stands for a write."""
    chance = random.Random(1)
    weights = list(itertools.accumulate(1 / rank for rank in range(1, KEYS + 1)))
    steps = []
    for row in chance.choices(range(KEYS), cum_weights=weights, k=READS * seconds):
        duration = chance.uniform(0.01, 1.5) if chance.random() < 0.01 else 0.01
        steps.append((chance.uniform(0, seconds), row, duration))
    for row in chance.choices(range(KEYS), cum_weights=weights, k=WRITES * seconds):
        steps.append((chance.uniform(0, seconds), row, 0))
        if chance.random() < 0.25:
            steps.append((steps[-1][0] + chance.uniform(0, 0.05), row, 0))
    return sorted(steps)


def fill(key: str, value: int, duration: float) -> None:
    time.sleep(duration)
    cache.set(key, value)


def measure_reads(seconds: int) -> None:
    commits: list[list[float]] = [[] for _ in range(KEYS)]
    old, loads = dict.fromkeys(CONTENDERS, 0), dict.fromkeys(CONTENDERS, 0)
    steps = schedule(seconds)
    cache.mset({f"{name}:{row}": 0 for name in CONTENDERS for row in range(KEYS)})
    began = time.monotonic()
    with ThreadPoolExecutor(64) as loaders:
        for at, row, duration in steps:
            time.sleep(max(began + at - time.monotonic(), 0))
            if duration == 0:
                sql(f"UPDATE item SET n = n + 1 WHERE id = {row}")
                commits[row].append(time.monotonic())
                cache.delete(f"own:{row}")
                continue
            now = time.monotonic()
            values = cache.mget([f"{name}:{row}" for name in CONTENDERS])
            for name, value in zip(CONTENDERS, values):
                if value is None:
                    loads[name] += 1
                    loaded = sql(f"SELECT n FROM item WHERE id = {row}")
                    loaders.submit(fill, f"{name}:{row}", loaded, duration)
                elif int(value) < len(commits[row]) and now - commits[row][int(value)] > 0.25:
                    old[name] += 1
    for name in CONTENDERS:
        print(f"{name:10}  reads over 0.25 s old: {old[name]:5}"
              f" ({old[name] / max(old['own'], 1):.2f} x)"
              f"  loads: {loads[name]:6} ({loads[name] / loads['own']:.2f} x)")


def commit_rate(action: str) -> float:
    settle()
    script = f"\\set id random(1, 40000)\nUPDATE w_{action} SET n = n + 1 WHERE id = :id;\n"
    command = "pgbench -n -M prepared -c 4 -T 3 -f -".split()
    output = subprocess.check_output(command, input=script, text=True)
    return float(re.findall(r"tps = ([\d.]+)", output)[0])


def measure_locales(seconds: int, reach: str, template: str, condition: str) -> None:
    """Reads 100 products in two locales, while one changes each second."""
    chance = random.Random(1)
    keys = [f"product:{row}:{locale}" for row in range(100) for locale in ("en", "de")]
    sql(f"SET mlcache.confirm_template = '{template}'")
    sql(f"SELECT mlcache.attach_query('{template}',"
        f" 'SELECT * FROM item WHERE {condition}', 'delete')")
    settle()
    cache.mset(dict.fromkeys(keys, 0))
    misses, began = 0, time.monotonic()
    for step in range(READS * seconds):
        time.sleep(max(began + step / READS - time.monotonic(), 0))
        if step % READS == 0:
            sql(f"UPDATE item SET n = n + 1 WHERE id = {chance.randrange(100)}")
        misses += bool(cache.set(chance.choice(keys), 0, nx=True))
    print(f"{template}, reach {reach}: {1 - misses / READS / seconds:.1%} hits")
    sql(f"SELECT mlcache.detach_query('{template}')")


def measure_lag(seconds: int) -> None:
    """Reads 100 rows from a standby that stalls for 4 s in every 10, while 5 change each second."""
    standby = psycopg2.connect("", host=os.environ["MLC_WORK"] + "/standby")
    standby.autocommit = True
    reader = standby.cursor()
    written = sql("SELECT pg_current_wal_flush_lsn()")
    while not sql(f"SELECT replay_lsn >= '{written}' FROM pg_stat_replication"):
        time.sleep(0.05)
    chance, values = random.Random(1), [0] * 100
    loads, old, began = 0, 0, time.monotonic()
    for step in range(READS * seconds):
        time.sleep(max(began + step / READS - time.monotonic(), 0))
        if step % READS == 0:
            verb = "pause" if step // READS % 10 < 4 else "resume"
            reader.execute(f"SELECT pg_wal_replay_{verb}()")
        if step % (READS // 5) == 0:
            row = chance.randrange(100)
            values[row] = sql(f"UPDATE item SET n = n + 1 WHERE id = {row} RETURNING n")
        row = chance.randrange(100)
        if (value := cache.get(f"delete:{row}")) is None:
            reader.execute(f"SELECT n FROM item WHERE id = {row}")
            value = reader.fetchall()[0][0]
            cache.set(f"delete:{row}", value)
            loads += 1
        old += int(value) != values[row]
    reader.execute("SELECT pg_wal_replay_resume()")
    settle()
    stay = sum(int(cache.get(f"delete:{row}") or n) != n for row, n in enumerate(values))
    print(f"loads: {loads}  stale reads: {old}  keys that stay stale: {stay}")


def measure_writers() -> None:
    ratios = sorted(commit_rate("delete") / commit_rate("invalidate") for _ in range(7))
    print(f"writers beside invalidate: {statistics.median(ratios):.2f}"
          f" ({ratios[0]:.2f} to {ratios[-1]:.2f})")


def measure_memory() -> None:
    sql("ALTER SYSTEM SET mlcache.relay_work_mem = '4MB'")
    sql("ALTER SYSTEM SET mlcache.delete_delays = '100ms, 10s'")
    sql("SELECT pg_reload_conf()")
    relay = sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'mlcache relay'")
    sizes = []
    for first in range(100000, 1100000, 5000):
        status = Path(f"/proc/{relay}/status").read_text()
        sizes.append(int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) / 1024)
        sql(f"INSERT INTO w_delete SELECT generate_series({first}, {first + 4999})")
        sql("SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)")
    print("relay behind a million keys, with 4 MB allowed:"
          f" from {sizes[0]:.1f} to at most {max(sizes):.1f} MB")


def main() -> None:
    sql("CREATE EXTENSION mlcache; CREATE SERVER redis FOREIGN DATA WRAPPER mlcache"
        f" OPTIONS (url '{os.environ['MLC_REDIS_URL']}', namespace 'bench')")
    for table in "item", "w_invalidate", "w_delete":
        sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int);"
            f" INSERT INTO {table} SELECT generate_series(0, 40000), 0")
    for action in CONTENDERS[1:]:
        sql(f"SELECT mlcache.attach('item', '{action}:{{id}}', action => '{action}'),"
            f" mlcache.attach('w_{action}', 'w_{action}:{{id}}', action => '{action}')")
    settle()
    if sys.argv[2:] == ["locales"]:
        for contender in LOCALES:
            measure_locales(int(sys.argv[1]), *contender)
        return
    if sys.argv[2:] == ["lag"]:
        measure_lag(int(sys.argv[1]))
        return
    measure_reads(int(sys.argv[1]))
    measure_writers()
    measure_memory()


main()
