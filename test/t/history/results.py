"""results.py SEED HOST PORT...: a history of the result cache, on the tables of results.sql.

Every query gives a number, and no commit makes any of them smaller.  So a cached read must lie
between the plain reads before and after it.  Each server has readers, and the writers follow
the primary.  Servers may be killed and promoted meanwhile.

It runs until its input has ended and each kind of change has been made.  The first wrong read
or unexpected error ends it with status 1.
"""
from __future__ import annotations

import contextlib
import os
import random
import sys
import threading
import time
import traceback
from typing import Callable, Iterator

from psycopg import OperationalError, pq

GROUPS = 3
REPLACED = "SELECT m + bonus() FROM item WHERE id = $1"
QUERIES = [
    "SELECT n FROM item WHERE id = $1",
    "SELECT m FROM part WHERE id = $1",
    "SELECT sum(n) FROM item WHERE grp = $1",
    "SELECT sum(n) FROM part WHERE grp = $1",
    "SELECT sum(n) FROM item WHERE grp >= $1",
    "SELECT n FROM part_low WHERE id = $1",
    "SELECT sum(p.n) FROM item i JOIN part p USING (grp) WHERE i.id = $1",
    "SELECT n FROM total WHERE grp = $1",
    "SELECT m FROM raised WHERE id = $1",
    "SELECT sum_of($1)",
    REPLACED,
]

UPDATE = "UPDATE {t} SET n = n + 1 WHERE id = {g}"
INSERT = "INSERT INTO {t} VALUES ({id}, {g}, 1)"
COPY = "COPY {t} (id, grp, n) FROM STDIN"
# The sum stays, and rises when the first row leaves the group.
DEBT = ("INSERT INTO owner VALUES ({id});"
        " INSERT INTO {t} VALUES ({id}, {g}, -1, 0, {id}), ({id} + 1, {g}, 1, 0, NULL)")
PREPARE, FINISH = "PREPARE TRANSACTION '{name}'", "COMMIT PREPARED '{name}'"
HOLD = "SELECT pg_advisory_xact_lock(classid, objid) FROM mlcache.fault_lock"
OFF, ON = "SELECT mlcache.cache_results(false)", "SELECT mlcache.cache_results()"
REPLACE = ("CALL in_turn($$CREATE OR REPLACE FUNCTION bonus() RETURNS int STABLE LANGUAGE plpgsql"
           " AS 'BEGIN RETURN %s; END'$$)")

# Some reads happen after each step of a change.
WRITES = [
    [UPDATE],
    [INSERT],
    [COPY],
    ["UPDATE {t} SET m = m + 1 WHERE id = {g}"],
    ["UPDATE part_low SET n = n + 1 WHERE id = {g}"],
    [DEBT, "DELETE FROM {t} WHERE id = {id}"],
    [DEBT, "DELETE FROM owner WHERE id = {id}"],
    [DEBT, "UPDATE {t} SET grp = {h}, n = 1 WHERE id = {id}"],
    [DEBT, "UPDATE {t} SET id = -id, grp = {h}, n = 1 WHERE id = {id}"],
    # With several source rows, PostgreSQL 15.1 may take a concurrently updated row for unmatched.
    [DEBT, "MERGE INTO {t} t USING (VALUES ({id}), ({id} + 2), ({h})) s (id) ON t.id = s.id"
           " WHEN MATCHED AND n < 0 THEN DELETE WHEN MATCHED THEN UPDATE SET m = m + 1"
           " WHEN NOT MATCHED AND s.id <> {h} THEN INSERT VALUES (s.id, {h}, 1)"],
    ["INSERT INTO {t} AS t VALUES ({g}, {h}, 1), ({id}, {h}, 1)"
     " ON CONFLICT (id) DO UPDATE SET n = t.n + 1"],
    ["WITH gone AS (DELETE FROM {t} WHERE grp = {g} AND id <> grp AND n > 0 RETURNING n)"
     " INSERT INTO {t} SELECT {id}, {g}, coalesce(sum(n), 0) + 1 FROM gone"],
    [f"BEGIN; SAVEPOINT s; {UPDATE}; RELEASE s", "COMMIT"],
    [f"BEGIN; SAVEPOINT s; UPDATE {{t}} SET m = m + 1 WHERE id = {{h}}; ROLLBACK TO s;"
     f" {COPY}; COMMIT"],
    [f"BEGIN; {UPDATE}", "ROLLBACK"],
    [f"BEGIN; SET LOCAL session_replication_role = replica; {UPDATE}; COMMIT"],
    [f"BEGIN; {INSERT}; {PREPARE}", FINISH],
    [f"BEGIN; {COPY}; {PREPARE}", "ROLLBACK PREPARED '{name}'"],
    # A load that has taken its snapshot waits for this commit.
    [f"BEGIN; {UPDATE}; {HOLD}('results-before-load')", "COMMIT"],
    # Other commits become visible, and wait before they stamp their tags.
    [f"BEGIN; {HOLD}('results-before-stamp')", "", "", "COMMIT"],
]
DDL = [
    [REPLACE],
    [f"BEGIN; {REPLACE}; {PREPARE}", FINISH],
    ["CALL in_turn('CREATE OR REPLACE VIEW raised AS SELECT id, m + %s AS m FROM item')"],
    ["CALL in_turn('REFRESH MATERIALIZED VIEW total')"],
    ["CALL in_turn('REFRESH MATERIALIZED VIEW CONCURRENTLY total')"],
    ["CALL compact()"],
    ["ALTER TABLE item ALTER n TYPE bigint USING n + 1"],
    ["ALTER TABLE part DETACH PARTITION part_high; INSERT INTO part_high VALUES ({id}, {g}, 1);"
     " ALTER TABLE part ATTACH PARTITION part_high FOR VALUES FROM (100) TO (MAXVALUE)"],
    ["VACUUM ANALYZE {t}"],
    [f"BEGIN; SET LOCAL track_counts = off; {COPY}; COMMIT"],
    [OFF, UPDATE, ON],
    [OFF, f"BEGIN; {INSERT}; {PREPARE}", ON, "", "", FINISH],
]

# Conflicts, deadlocks and lock timeouts, and a server that goes down.
EXPECTED = (b"40001", b"40P01", b"55P03", b"57P01", b"57P02")
# Of a pause during a promotion.
NOT_IN_RECOVERY = b"55000"
PAUSE = 0.005
FAULTS = "results-admission=skip, results-before-load=wait, results-before-stamp=wait"

seed, host, *ports = sys.argv[1:]
unmade = {tuple(change) for change in WRITES + DDL}
reads = 0


class Interrupted(Exception):
    """An expected error."""


class Session:
    def __init__(self, port: str, options: str = "") -> None:
        hosts = ",".join(host for _ in port.split(","))
        self.conninfo = f"host={hosts} port={port} dbname=postgres {options}"
        self.prepared: set[bytes] = set()
        self.expected: tuple[bytes, ...] = EXPECTED
        self.connection = pq.PGconn.connect(self.conninfo.encode())
        if not self.is_up():
            raise Interrupted
        self.run("SET lock_timeout = 200; SET client_min_messages = error")
        faults = self.run("SHOW mlcache.fault_points").decode()
        self.run(f"SET mlcache.fault_points = '{FAULTS}, {faults}'")

    def is_up(self) -> bool:
        return self.connection.status == pq.ConnStatus.OK

    def value(self, result: pq.abc.PGresult) -> bytes:
        if result.status != pq.ExecStatus.FATAL_ERROR:
            return result.ntuples and result.get_value(0, 0) or b"0"
        state = result.error_field(pq.DiagnosticField.SQLSTATE)
        # PostgreSQL may report a lock timeout that comes too late as a cancel.
        if state in (None, b"57014", *self.expected):
            raise Interrupted
        raise RuntimeError(f"{self.conninfo}: {result.error_message.decode()}")

    def run(self, sql: str, row: str = "") -> bytes:
        """Returns the first value of the last result that has rows.  The row is for a COPY."""
        results = []
        self.connection.send_query(sql.encode())
        while result := self.connection.get_result():
            if result.status == pq.ExecStatus.COPY_IN:
                self.connection.put_copy_data(row.encode())
                self.connection.put_copy_end()
            elif result.status != pq.ExecStatus.COMMAND_OK:
                results.append(result)
        return [b"", *map(self.value, results)][-1]

    def simple(self, query: str, group: int) -> bytes:
        return self.run(query.replace("$1", str(group)))

    def unnamed(self, query: str, group: int) -> bytes:
        return self.value(self.connection.exec_params(query.encode(), [b"%d" % group]))

    def named(self, query: str, group: int) -> bytes:
        name = b"%d" % hash(query)
        if name not in self.prepared:
            self.value(self.connection.prepare(name, query.encode()))
            self.prepared.add(name)
        parameters = [b"%d" % group] if "$1" in query else []
        return self.value(self.connection.exec_prepared(name, parameters))

    def named_literal(self, query: str, group: int) -> bytes:
        return self.named(query.replace("$1", str(group)), group)

    def plain(self, query: str, group: int) -> bytes:
        sql = f"SET mlcache.result_cache = off; {query}; RESET mlcache.result_cache"
        return self.simple(sql, group)

    @contextlib.contextmanager
    def attempt(self) -> Iterator[None]:
        try:
            yield
        except Interrupted:
            self.run("ROLLBACK")


def let_read(count: int) -> None:
    """Gives up after a while, since the readers may be waiting for the caller's locks."""
    target = reads + count
    for _ in range(2 * count):
        if reads < target:
            time.sleep(PAUSE)


def check(rng: random.Random, session: Session, query: str, group: int, level: str) -> None:
    global reads
    ways = rng.choices([session.simple, session.unnamed, session.named, session.named_literal], k=3)
    values = [int(way(query, group)) for way in (session.plain, *ways, session.plain)]
    # A transaction may learn of a replaced function at any time, so a hit may be ahead of it.
    if min(values) < values[0] or (values != sorted(values) and not (level and query == REPLACED)):
        raise AssertionError(f"wrong read: {query} with {group} gave {values}, by "
                             f"{[way.__name__ for way in ways]} {level} {session.conninfo}")
    reads += 1


def read(rng: random.Random, port: str) -> None:
    session = Session(port)
    is_primary = session.run("SELECT pg_is_in_recovery()") == b"f"
    for _ in range(200):
        level = rng.choice(["", "", "READ COMMITTED", "REPEATABLE READ"])
        group = rng.randrange(GROUPS)
        with session.attempt():
            session.run(f"SET plan_cache_mode = {rng.choice(['auto', 'force_generic_plan'])}")
            session.run(level and f"BEGIN ISOLATION LEVEL {level}")
            for query in rng.choices(rng.sample(QUERIES, 3), k=6):
                if level and is_primary and rng.random() < 0.05:
                    make(rng, session, [rng.choice([UPDATE, INSERT, COPY])], "", 0)
                check(rng, session, query, group, level)
            session.run(level and rng.choice(["COMMIT", "ROLLBACK"]))


def make(rng: random.Random, session: Session, change: list[str], name: str, pace: int) -> None:
    values = dict(t=rng.choice(["item", "part"]), g=rng.randrange(GROUPS), h=rng.randrange(GROUPS),
                  id=rng.randrange(100, 2 ** 62), name=name)
    for step in change:
        session.run(step.format(**values), "{id}\t{g}\t1\n".format(**values))
        let_read(pace)


def write(rng: random.Random, name: str) -> None:
    session = Session(",".join(ports), "target_session_attrs=primary")
    changes = DDL if name == "ddl" else WRITES
    while True:
        # What is still to be made comes first.
        for change in sorted(changes, key=lambda steps: (tuple(steps) not in unmade, rng.random())):
            with session.attempt():
                if session.run(f"SELECT 1 FROM pg_prepared_xacts WHERE gid = '{name}'") == b"1":
                    make(rng, session, ["", FINISH], name, 20)
                if changes is DDL:
                    session.run(f"{ON} WHERE NOT EXISTS (TABLE mlcache.result_cache)")
                make(rng, session, change, name, 10)
                unmade.discard(tuple(change))
            let_read(25 if changes is DDL else 0)


def pause_replay(rng: random.Random, port: str) -> None:
    session = Session(port)
    session.expected += (NOT_IN_RECOVERY,)
    while True:
        for function, count in ("resume", 200), ("pause", 40):
            session.run(f"SELECT pg_wal_replay_{function}() WHERE pg_is_in_recovery()")
            let_read(rng.randrange(count))


def keep_running(number: int, work: Callable[[random.Random, str], None], argument: str) -> None:
    rng = random.Random(f"{seed} {number}")
    try:
        while True:
            with contextlib.suppress(Interrupted, OperationalError):
                work(rng, argument)
            time.sleep(20 * PAUSE)
    except Exception:
        print(traceback.format_exc(), flush=True)
        os._exit(1)


def main() -> None:
    jobs = [(write, name) for name in ("first", "second", "ddl")]
    jobs += [(work, port) for work in (read, read, pause_replay) for port in ports]
    for number, job in enumerate(jobs):
        threading.Thread(target=keep_running, args=(number, *job), daemon=True).start()
    sys.stdin.read()
    while unmade:
        time.sleep(PAUSE)
    print(f"{3 * reads} reads were right", flush=True)
    os._exit(0)


if __name__ == "__main__":
    main()
