"""rechecks.py SEED READS CONNINFO [SAFEGUARD]: random slow reads beside writers, on rechecks.sql.

Under REPEATABLE READ a cached read must equal the plain one.  Under READ COMMITTED it must equal
the plain read before or after it, unless the version shows that two commits lay between those.
The first wrong read or unexpected error ends it with status 1.
"""
from __future__ import annotations

import functools
import io
import itertools
import os
import random
import re
import sys
import threading
import traceback
from typing import Any, Callable

import psycopg2
from psycopg2 import errors

TABLES = ["a", "a", "b", "b", "part", "guarded"]
METHODS = "hashjoin mergejoin nestloop seqscan indexscan bitmapscan sort hashagg material".split()
PARALLEL = ["parallel_setup_cost = 0", "parallel_tuple_cost = 0",
            "min_parallel_table_scan_size = 0", "min_parallel_index_scan_size = 0"]
CONFLICTS = (errors.DeadlockDetected, errors.SerializationFailure)
LATE = "record-before-shared-scan"
AT_ONCE = 4  # queries
LIFE = 150  # reads, after which there are others

RAISE = "UPDATE version SET n = n + 1"
HOLD = "SELECT pg_advisory_xact_lock(classid, objid) FROM mlcache.fault_lock"
ONE = "id = (SELECT id FROM {t} ORDER BY md5(id || '{salt}') LIMIT 1)"
CHANGES = ["INSERT INTO {t} DEFAULT VALUES", f"DELETE FROM {{t}} WHERE {ONE}",
           *(f"UPDATE {{t}} SET {column} = DEFAULT WHERE {ONE}"
             for column in ("x", "y", "z", "body", "ends", "kind"))]
# Some reads happen after each step.
PLAIN = [f"{{change}}; {{other}}; {RAISE}"]
RARE = [
    ["BEGIN; {change}", "ROLLBACK"],
    ["BEGIN; SAVEPOINT s; {change}; ROLLBACK TO s; {other}", f"{RAISE}; COMMIT"],
    [f"BEGIN; {{change}}; {RAISE}; PREPARE TRANSACTION '{{salt}}'", "COMMIT PREPARED '{salt}'"],
    [f"BEGIN; DELETE FROM {{t}} WHERE {ONE}", "COPY {t} (body) FROM STDIN", f"{RAISE}; COMMIT"],
    [f"UPDATE {{t}} SET body = repeat(left(md5('{{salt}}'), 2), 2000) WHERE {ONE}; {RAISE}"],
    ["UPDATE {t} SET z = (z + 1) % 41;" * 4 + f"{{other}}; {RAISE}"],
    [f"DO $$ BEGIN {{change}}; {{other}}; {RAISE}; FOR i IN 1..24 LOOP COMMIT;"
     " INSERT INTO flood SELECT generate_series(1, 100); DELETE FROM flood; END LOOP; END $$"],
    ["VACUUM FULL {t}"],
    ["VACUUM ANALYZE {t}, flood, version"],
    [f"ALTER TABLE a ALTER z TYPE bigint USING (z + 1) % 41; {RAISE}"],
    # The other writer's commit is visible, and waits before it has its tick.
    [f"BEGIN; {HOLD}('results-before-stamp')", *["SELECT"] * 4, "COMMIT"],
]

# Without one of these safeguards, only the queries run that may need it.
NEEDS = {"execstate-computed": rf"kind = .*\n.*seqscan.*indexscan.*{LATE}",
         "recheck-arms": r"OR ( ?EXISTS|least_after|t\.. NOT IN)",
         "recheck-correlated": r"> \(SELECT t\.",
         "recheck-combined": r"OVER \(\).*ORDER BY [13][^)]*LIMIT",
         "recheck-nullable": r"^SELECT q.*LEFT JOIN \(.*ORDER BY 1 (DESC|NULLS)[^)]*LIMIT",
         "recheck-once": r"q\.. [xyz].*LATERAL.*LIMIT 1\)"}

seed, wanted, conninfo, *without = sys.argv[1:]
FAULTS = ",".join([*(f"{name}=skip" for name in ("results-admission", "recheck-slow", *without)),
                   "results-before-stamp=wait"])
progress = threading.Condition()
reads = 0


class Query(random.Random):
    """A statement, and the settings that choose its plan."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        settings = [f"enable_{method} = off" for method in METHODS if self.random() < 0.3]
        settings.append(f"app.me = {self.randrange(20)}")
        if self.random() < 0.2:
            settings.append(f"mlcache.fault_points = '{FAULTS},budget-first-half=skip'")
        if self.random() < 0.2:
            settings += PARALLEL
            leaders = ["parallel_leader_participation = on", "parallel_leader_participation = off",
                       f"mlcache.fault_points = '{FAULTS},{LATE}=wait'"]
            has_worker = self.random() < 0.3
            settings.append(f"max_parallel_workers = {int(has_worker)}")
            if has_worker:
                settings.append(self.choice(leaders))
        if self.random() < 0.02:
            settings += ["jit = on", "jit_above_cost = 0"]
        self.is_generic = self.random() < 0.25
        if self.is_generic:
            settings.append("plan_cache_mode = force_generic_plan")
        self.settings = "".join(f"SET LOCAL {setting};" for setting in settings)
        self.text = self.select(self.choice([0, 1, 1, 1, 2]))

    def column(self, aliases: str) -> str:
        return f"{self.choice(aliases)}.{self.choice('xyz')}"

    def condition(self, alias: str, depth: int) -> str:
        column, n, m = self.column(alias), self.randrange(40), self.randrange(40)
        if depth and self.random() < 0.4:
            rows = f"FROM {self.choice(TABLES)} s WHERE {self.condition('s', 0)}"
            inner, first = self.column("s"), self.condition(alias, depth - 1)
            return self.choice([
                f"({first} OR {self.condition(alias, depth)})",
                f"({first} AND {self.condition(alias, depth)})", f"NOT ({first})",
                f"({first} OR {column} IN (SELECT {inner} {rows}))",
                f"{column} {self.choice(['IN', 'NOT IN'])} (SELECT {inner} {rows})",
                f"{self.choice(['', 'NOT'])} EXISTS (SELECT {rows} AND {inner} = {column})",
                f"{column} < (SELECT min({inner}) {rows})",
                f"{n} < (SELECT min({inner}) {rows} AND {self.column('s')} > (SELECT {column}))"])
        clock = f"{alias}.ends {self.choice(['>', '<='])} now()"
        # These keys are computed at run time, and passed by reference.
        given = "$1" if self.is_generic else "me()"
        kind = self.choice([f"({given} % 5)::text", f"(SELECT {given} % 5)::text",
                            f"ANY (string_to_array({given} % 5 || ',1', ','))",
                            f"(string_to_array({given} % 5 || ',1', ',')::int[])[1]::text"])
        return self.choice([
            f"{alias}.kind = {kind}", f"{alias}.kind = {kind} AND {clock}", f"{column} = {given}",
            f"{column} < {n}", f"{column} > {n}", f"{column} BETWEEN {n} AND {n + 9}", "true",
            f"{column} IN ({n}, {m}, 7)", f"{column} % 3 = 0", f"{column} < me()",
            f"{alias}.body LIKE '%{n % 10}%'", f"({column} IS NULL OR {column} > 30)",
            f"{alias}.x > {n // 2} AND {alias}.y IN ({n}, {m}, 3, 9, 17, 25, 33)",
            f"{column} < least_after({n})", clock,
            self.choice([f"{clock} AND {alias}.x = {n}", f"{column} < (SELECT unexpired({n}))",
                         f"least_after({column}) < {n}", f"({clock}) = ({column} < {n})"])])

    def source(self, depth: int) -> str:
        if depth > 1 and self.random() < 0.4:
            return f"({self.select(depth - 1)})"
        table = self.choice(TABLES) if self.random() < 0.95 else f"rows_below({self.randrange(40)})"
        x = "x" if self.random() < 0.9 else "CASE WHEN ends > now() THEN x ELSE y END x"
        return f"(SELECT {x}, y, z FROM {table} t WHERE {self.condition('t', 1)})"

    def order(self) -> str:
        keys = self.choice([[1, 2, 3], self.sample([1, 2, 3], 3)])
        ways = ["", "", "DESC", "NULLS FIRST"]
        limit = self.choice(["", "LIMIT 1", "LIMIT 4", "LIMIT 3 OFFSET 2"])
        return f"ORDER BY {', '.join(f'{key} {self.choice(ways)}' for key in keys)} {limit}"

    def select(self, depth: int) -> str:
        """Its columns are x, y and z, and its rows have only one right order."""
        seen, rows = "p", f"{self.source(depth)} p"
        for alias in "qr"[:self.choice([0, 1, 1, 2]) if depth else 0]:
            match = f"{self.column(seen)} = {self.column(alias)}"
            other = f"{self.source(depth)} {alias}"
            rows += self.choice([
                *(f" {kind} JOIN {other} ON {match}" for kind in ("", "", "LEFT", "RIGHT", "FULL")),
                f" LEFT JOIN LATERAL (SELECT * FROM {other} WHERE"
                f" {match.replace('=', self.choice('=<'))} {self.order()}) {alias} ON true"])
            seen += alias
        x, y, z = (self.column(seen) for _ in range(3))
        window = self.choice(["", f"PARTITION BY {y} % 2"])
        plain = f"SELECT {x} x, {y} y, {z} z FROM {rows}"
        return self.choice([
            plain, plain, plain, plain.replace("SELECT", "SELECT DISTINCT", 1),
            f"SELECT {x} x, count(*) y, max({z}) z FROM {rows} GROUP BY 1",
            f"SELECT min({x}) x, max({y}) y, 0 z FROM {rows}",
            f"SELECT {x} x, count(*) OVER ({window}) y, {z} z FROM {rows}",
            f"{plain} UNION ALL {self.source(0)}",
            f"WITH w AS MATERIALIZED ({plain}) SELECT * FROM w"]) + " " + self.order()


@functools.cache
def query_named(name: str) -> Query:
    queries = (Query(f"{name}.{attempt}") for attempt in itertools.count())
    needed = NEEDS.get("".join(without), "")
    return next(each for each in queries if re.search(needed, f"{each.text}\n{each.settings}"))


def connect() -> Any:
    connection = psycopg2.connect(conninfo)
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
    cursor = connect()
    cursor.execute("SET ROLE reader")
    while reads < int(wanted):
        query = query_named(f"{seed}.{reads // LIFE}.{chance.randrange(AT_ONCE)}")
        try:
            judged = compare(cursor, query, chance.random() < 0.4)
        except CONFLICTS:
            judged = False
        cursor.execute("ROLLBACK; SELECT count(*) FROM flood WHERE n < 0")
        with progress:
            reads += judged
            progress.notify_all()


def write(chance: random.Random) -> None:
    cursor = connect()
    cursor.execute("SELECT setseed(%s)", [chance.random()])
    while reads < int(wanted):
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
    cursor = connect()
    while reads < int(wanted):
        cursor.execute(f"{HOLD}('{LATE}'); SELECT pg_sleep({chance.uniform(0.005, 0.04)})")


def play(part: Callable[[random.Random], None], number: int) -> None:
    try:
        part(random.Random(f"{seed}.{number}"))
    except Exception:
        print(traceback.format_exc(), flush=True)
        os._exit(1)


threads = [threading.Thread(target=play, args=(part, number))
           for number, part in enumerate([read, read, read, write, write, delay_leaders])]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
print(f"{reads} reads were right")
