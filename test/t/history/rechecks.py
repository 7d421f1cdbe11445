"""rechecks.py SEED READS CONNINFO [SAFEGUARD...]: random slow reads beside writers.

The tables are those of rechecks.sql.  Where the safeguard delta-account is left out, so that
all that can be maintained is, most reads are aggregates.  With MLC_QUERIES=OuterJoin they
are over outer joins.  MLC_NEEDED is a regular expression that each query must match.

Under REPEATABLE READ a cached read must equal the plain one.  Under READ COMMITTED it must equal
the plain read before or after it, unless the version shows that two commits lay between those.
The first wrong read or unexpected error ends it with status 1.

With MLC_STANDBY, a connection string, the reads go there, and its replay pauses now and then.
With MLC_FAILOVER too, that server crashes, and is later promoted and takes the writes.
"""
from __future__ import annotations

import functools
import io
import itertools
import os
import random
import re
import signal
import sys
import threading
import time
import traceback
from typing import Any, Callable

import psycopg2
from psycopg2 import errors

from queries import LATE, TABLES, Aggregate, OuterJoin, Query

CONFLICTS = (errors.DeadlockDetected, errors.SerializationFailure)
AT_ONCE = 4  # queries
LIFE = 150  # reads, after which there are others

RAISE = "UPDATE version SET n = n + 1"
HOLD = "SELECT pg_advisory_xact_lock(classid, objid) FROM mlcache.fault_lock"
ONE = "id = (SELECT id FROM {t} ORDER BY md5(id || '{salt}') LIMIT 1)"
CHANGES = ["INSERT INTO {t} DEFAULT VALUES", f"DELETE FROM {{t}} WHERE {ONE}",
           *(f"UPDATE {{t}} SET {column} = DEFAULT WHERE {ONE}"
             for column in ("x", "y", "z", "body", "ends", "kind", "price"))]
# Some reads happen after each step.
PLAIN = [f"{{change}}; {{other}}; {RAISE}"]
RARE = [
    ["BEGIN; {change}", "ROLLBACK"],
    [f"BEGIN; {CHANGES[0]}", "SELECT", "SELECT", f"{RAISE}; COMMIT"],
    ["BEGIN; SAVEPOINT s; {change}; ROLLBACK TO s; {other}", f"{RAISE}; COMMIT"],
    [f"BEGIN; {{change}}; {RAISE}; PREPARE TRANSACTION '{{salt}}'", "COMMIT PREPARED '{salt}'"],
    [f"BEGIN; DELETE FROM {{t}} WHERE {ONE}", "COPY {t} (body) FROM STDIN", f"{RAISE}; COMMIT"],
    [f"UPDATE {{t}} SET body = repeat(left(md5('{{salt}}'), 2), 2000) WHERE {ONE}; {RAISE}"],
    ["UPDATE {t} SET z = (z + 1) % 41;" * 4 + f"{{other}}; {RAISE}"],
    [f"DO $$ BEGIN {{change}}; {{other}}; {RAISE}; FOR i IN 1..24 LOOP COMMIT;"
     " INSERT INTO flood SELECT generate_series(1, 100); DELETE FROM flood; END LOOP; END $$"],
    [f"{{change}}; SET LOCAL mlcache.standby_rows = off; {CHANGES[0]}; {RAISE}"],
    ["VACUUM FULL {t}"],
    ["VACUUM ANALYZE {t}, flood, version"],
    [f"ALTER TABLE a ALTER z TYPE bigint USING (z + 1) % 41; {RAISE}"],
    # The other writer's commit is visible, and waits before it has its tick.
    [f"BEGIN; {HOLD}('results-before-stamp')", *["SELECT"] * 4, "COMMIT"],
]

# Without one of these safeguards, only the queries run that may need it.
NEEDS = {**{f"standby-{rule}": r"^SELECT \S+ k, count.*FROM [ab] p WHERE [^(]* GROUP BY 1 ORDER"
            for rule in ("whole", "savepoint", "catch-up", "subxip", "own-ring", "position",
                         "magic")},
         **{f"delta-{rule}": rf"k, count.*FROM quiet p LEFT JOIN {table} q ON \S+ = \S+ WHERE true"
            for rule, table in (("null-row", "[ab]"), ("pairs", "[ab]"),
                                ("partner-policies", "guarded"))},
         "execstate-computed": rf"kind = .*\n.*seqscan.*indexscan.*{LATE}",
         "delta-column-map": r"^(?!.*p\.[^xy]).*p\.[xy].*FROM part p WHERE",
         "delta-extreme": r"min\(p.*FROM [ab] p WHERE",
         "delta-key-text": r"FROM [ab] p WHERE.*GROUP BY p\.price",
         "delta-missing-value": r"max\(p\.body.*FROM [ab] p WHERE",
         "delta-nan": r"sum\(p\.price::.*FROM [ab] p WHERE",
         "delta-null-sum": r"sum\(p\.[xyz]\) FILTER.*FROM [ab] p WHERE.*GROUP BY",
         "delta-outer-join": r"FROM [ab] p LEFT JOIN [ab] q ON \S+ = \S+ WHERE",
         "delta-policies": r"FROM guarded p WHERE",
         "delta-scale": r"sum\(p\.price\).*FROM [ab] p WHERE.*GROUP BY 1",
         "recheck-arms": r"OR ( ?EXISTS|least_after|t\.. NOT IN)",
         "recheck-correlated": r"^(?!.*(JOIN|LIMIT|least_after)).*= \(SELECT t\.",
         "recheck-combined": r"OVER \(\).*ORDER BY [13][^)]*LIMIT",
         "recheck-nullable": r"^SELECT q.*LEFT JOIN \(.*ORDER BY 1 (DESC|NULLS)[^)]*LIMIT",
         "recheck-once": r"q\.. [xyz].*LATERAL.*LIMIT 1\)"}

seed, wanted, conninfo, *without = sys.argv[1:]
FAULTS = ",".join([*(f"{name}=skip" for name in ("results-admission", "recheck-slow", *without)),
                   "results-before-stamp=wait", "delta-before-snapshot=wait"])
standby = os.environ.get("MLC_STANDBY")
if standby:
    # The primary logs rows for a reader of its own, and writes the note of another release.
    RARE.append(["SELECT count(*) FROM {t} WHERE body > '{salt}'",
                 f"SET LOCAL mlcache.fault_points = 'results-release=skip'; {CHANGES[0]}; {RAISE}"])
crashed = threading.Event()
progress = threading.Condition()
reads = 0


@functools.cache
def query_named(name: str) -> Query:
    kind = Aggregate if "delta-account" in without else Query
    if os.environ.get("MLC_QUERIES") == "OuterJoin":
        kind = OuterJoin
    queries = (kind(f"{name}.{attempt}", FAULTS) for attempt in itertools.count())
    needed = NEEDS.get("".join(without[:1]), os.environ.get("MLC_NEEDED", ""))
    return next(each for each in queries if re.search(needed, f"{each.text}\n{each.settings}"))


def connect(server: str | None = None) -> Any:
    connection = psycopg2.connect(server or conninfo)
    connection.autocommit = True
    cursor = connection.cursor()
    cursor.execute("SET mlcache.fault_points = %s", [FAULTS])
    return cursor


@functools.cache
def prepared(cursor: Any, query: Query) -> str:
    """Prepares the query once in each session, and returns the statement that runs it."""
    cursor.execute(f"PREPARE q{id(query)} (int) AS {query.text}")
    return f"EXECUTE q{id(query)} ({len(query.text) % 40})"


def compare(cursor: Any, query: Query, repeatable: bool) -> bool:
    """Returns whether it could tell."""
    def run(text: str, cache: str = "off") -> Any:
        cursor.execute(f"SET LOCAL mlcache.result_cache = {cache}; {text}")
        return cursor.fetchall()

    level = "REPEATABLE READ" if repeatable else "READ COMMITTED"
    cursor.execute(f"BEGIN ISOLATION LEVEL {level}; {query.settings}")
    text = prepared(cursor, query) if query.is_generic else query.text
    [(first,)], before = run("TABLE version"), run(text)
    cached = run(text, "on")
    if cached == before or cached == run(text):
        return True
    # The statements of a function share one snapshot, since none is volatile.
    assert run("TABLE version")[0][0] > first + 1, \
        f"wrong read under {level}: {query.settings} {query.text}: {cached} for {before}"
    return False


def read(chance: random.Random) -> None:
    global reads
    cursor = connect(standby)
    cursor.execute("SET ROLE reader")
    while reads < int(wanted):
        query = query_named(f"{seed}.{reads // LIFE}.{chance.randrange(AT_ONCE)}")
        try:
            cursor.execute("SELECT count(*) FROM flood WHERE n < 0")
            judged = compare(cursor, query, chance.random() < 0.4)
        except CONFLICTS:
            judged = False
        cursor.execute("ROLLBACK")
        with progress:
            reads += judged
            progress.notify_all()


def write(chance: random.Random) -> None:
    server, cursor = conninfo, connect()
    cursor.execute("SELECT setseed(%s)", [chance.random()])
    while reads < int(wanted):
        if server != conninfo:
            server, cursor = conninfo, connect()
        words = {"t": chance.choice(TABLES), "salt": str(chance.random())}
        change = chance.choice(CHANGES).format(**words)
        other = chance.choice(CHANGES).format(t=chance.choice(TABLES), salt=chance.random())
        try:
            for step in chance.choice(RARE) if chance.random() < 0.15 else PLAIN:
                text = step.format(change=change, other=other, **words)
                if text.startswith("COPY"):
                    cursor.copy_expert(text, io.StringIO("1234\n"))
                else:
                    cursor.execute(text)
                # The readers may wait for this transaction, behind the other writer's DDL.
                with progress:
                    for _ in range(3):
                        progress.wait(0.05)
        except CONFLICTS:
            cursor.execute("ROLLBACK")


def delay_leaders(chance: random.Random) -> None:
    """Keeps late leaders from their scans for about as long as a worker takes to start."""
    cursor = connect(standby)
    while reads < int(wanted):
        cursor.execute(f"{HOLD}('{LATE}'); SELECT pg_sleep({chance.uniform(0.005, 0.04)})")


def delay_standby(chance: random.Random) -> None:
    """Lets replay pass a delta's lookup, and now and then leaves the WAL reader far behind."""
    cursor = connect(standby)
    while reads < int(wanted):
        cursor.execute(f"{HOLD}('delta-before-snapshot'); SELECT pg_sleep(0.01)")
        cursor.execute("SELECT pg_sleep(0.03)")
        if chance.random() < 0.02 and conninfo != standby:
            cursor.execute("SELECT pg_wal_replay_pause()")
            connect().execute("SELECT pg_logical_emit_message(true, '', repeat('x', 400000))")
            cursor.execute("SELECT pg_sleep(0.1); SELECT pg_wal_replay_resume()")
        if "MLC_FAILOVER" in os.environ:
            fail_over(cursor)


def fail_over(cursor: Any) -> None:
    global conninfo
    if reads > int(wanted) / 3 and not crashed.is_set():
        crashed.set()
        os.kill(cursor.connection.get_backend_pid(), signal.SIGKILL)
    elif reads > int(wanted) * 2 / 3 and standby and conninfo != standby:
        cursor.execute("SELECT pg_promote(); SELECT gid FROM pg_prepared_xacts")
        for gid in cursor.fetchall():
            cursor.execute("COMMIT PREPARED %s", gid)
        conninfo = standby


def play_through_crash(part: Callable[[random.Random], None], chance: random.Random) -> None:
    while True:
        try:
            return part(chance)
        except psycopg2.Error as error:
            if not crashed.is_set() or error.pgcode:
                raise
            time.sleep(0.05)


def play(part: Callable[[random.Random], None], number: int) -> None:
    try:
        play_through_crash(part, random.Random(f"{seed}.{number}"))
    except Exception:
        print(traceback.format_exc(), flush=True)
        os._exit(1)


parts = [read, read, read, write, write, delay_leaders, *([delay_standby] if standby else [])]
threads = [threading.Thread(target=play, args=(part, number))
           for number, part in enumerate(parts)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
print(f"{reads} reads were right")
