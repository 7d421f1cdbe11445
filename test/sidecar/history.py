"""A cache-aside program beside migrations, restarts in them, cuts, kills, a deploy and a failover.

Loads and writes take turns, so that no load outlasts the repeated deletions on a slow machine.
"""
import contextlib
import os
import random
import signal
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import psycopg2
from mlctest import LONG, main, until
from world import Network, Primary, Sidecar, cache, execute, fill

ROWS = 300
RULES = "item item:{id}"
MIGRATIONS = [
    "ALTER TABLE item ALTER n TYPE bigint USING n + 1",
    (
        "ALTER TABLE item DROP CONSTRAINT pk; UPDATE item SET n = n + 1; ALTER TABLE item ADD"
        " CONSTRAINT pk PRIMARY KEY (id)"
    ),
    (
        "LOCK item; CREATE TABLE next AS SELECT id, n + 1 AS n FROM item; DROP TABLE item;"
        "ALTER TABLE next RENAME TO item; ALTER TABLE item ADD CONSTRAINT pk PRIMARY KEY (id)"
    ),
]

# In steps.  During the last migration the key's column is a text, so the line is refused meanwhile.
SLOW_MIGRATIONS = [
    ["BEGIN", "ALTER TABLE page ALTER n TYPE bigint USING n + 1", "COMMIT"],
    [
        "ALTER TABLE page DROP CONSTRAINT page_pkey",
        "UPDATE page SET n = n + 1",
        "ALTER TABLE page ADD PRIMARY KEY (id)",
    ],
    [
        "CREATE TABLE copy AS SELECT id, n + 1 AS n FROM page",
        "DROP TABLE page",
        "ALTER TABLE copy RENAME TO page",
        "ALTER TABLE page ADD PRIMARY KEY (id)",
    ],
    [
        "CREATE TABLE copy AS TABLE page",
        "TRUNCATE page",
        "INSERT INTO page SELECT id, n + 1 FROM copy; DROP TABLE copy",
    ],
    [
        "ALTER TABLE page RENAME id TO old",
        "ALTER TABLE page ADD id text; UPDATE page SET id = old, n = n + 1",
        "ALTER TABLE page DROP old, ADD PRIMARY KEY (id)",
        "ALTER TABLE page ALTER id TYPE int USING id::int",
    ],
]


class History(unittest.TestCase):
    def program(self):
        with contextlib.closing(self.network.primary.connect()) as connection:
            while self.running:
                if self.migration:
                    execute(connection, self.migration.pop())
                execute(
                    connection,
                    self.random.choice(
                        [
                            "INSERT INTO item VALUES (%s, 0) ON CONFLICT (id) DO UPDATE SET n ="
                            " item.n + 1"
                        ]
                        * 4
                        + ["DELETE FROM item WHERE id = %s"]
                    ),
                    self.random.randrange(ROWS),
                )
                for row in self.random.sample(range(ROWS), 5):
                    if not cache.exists(f"item:{row}"):
                        cache.set(
                            f"item:{row}",
                            str(execute(connection, "SELECT n FROM item WHERE id = %s", row)),
                        )
                self.commits += 1
                time.sleep(0.01)

    def stale(self):
        rows = self.network.primary.sql("SELECT json_object_agg(id, n) FROM item")
        copies = cache.mget(f"item:{row}" for row in range(ROWS))
        return [
            row for row, copy in enumerate(copies) if copy not in (None, str(rows.get(str(row))))
        ]

    def go_on(self, program):
        goal = self.commits + 50
        until(lambda: program.done() or self.commits > goal, "commits")

    def beside_program(self, fault):
        self.running = True
        with ThreadPoolExecutor() as pool:
            program = pool.submit(self.program)
            try:
                self.go_on(program)
                fault()
                self.go_on(program)
            finally:
                self.running = False
            program.result()
        until(lambda: not self.stale(), f"right keys after {fault.__name__}")
        self.kept += len(cache.keys("item:[0-9]*"))
        self.sidecar.healthy()

    def migrate(self):
        self.migration.append(self.random.choice(MIGRATIONS))

    def cut(self):
        self.network.cut()

    def kill_reader(self):
        reader = self.sidecar.reader()
        os.kill(reader, signal.SIGKILL)
        until(lambda: self.sidecar.reader() != reader, "the restart", despite=(psycopg2.Error,))

    def kill_sidecar(self):
        self.assertEqual(self.sidecar.crash(), 1)
        self.sidecar = Sidecar(self.network, RULES)

    def deploy(self):
        old, self.sidecar = self.sidecar, Sidecar(self.network, RULES).healthy()
        old.healthy().stop()

    def fail_over(self):
        """The new primary lacks commits whose rows are cached, and the old one still answers."""
        old = self.network.primary
        new = Primary(copy_of=old)
        new.sql("SELECT pg_promote()", user="postgres")
        self.beside_program(self.migrate)
        until(lambda: not self.beside_program(lambda: None) and cache.keys("item:[0-9]*"))
        self.network.primary = new
        self.beside_program(lambda: until(new.slots, "a slot on the new primary"))
        old.stop()

    def test_restarts_in_migrations(self):
        """The next step comes at a random moment of the start, or once the start is over."""
        primary, chance = Primary(), random.Random(2)
        primary.sql(
            "CREATE TABLE page (id int PRIMARY KEY, n int);"
            "INSERT INTO page SELECT generate_series(1, 50), 0"
        )
        keys = [f"page:{row}" for row in range(1, 51)]
        self.addCleanup(cache.delete, *keys)
        sidecar = Sidecar(primary, "page page:{id}")
        for steps in SLOW_MIGRATIONS:
            moments = range(1, len(steps))
            for moment in [*moments, *moments] if LONG else [chance.choice(moments)]:
                sidecar.stop()
                fill(*keys)
                with contextlib.closing(primary.connect()) as migration:
                    for step in steps[:moment]:
                        execute(migration, step)
                    sidecar = Sidecar(primary, "page page:{id}")
                    end = time.monotonic() + chance.uniform(0, 8)
                    until(lambda: time.monotonic() > end or "attach" in sidecar.log.read_text())
                    for step in steps[moment:]:
                        execute(migration, step)
                with self.subTest(after=steps[moment - 1]):
                    until(lambda: not cache.exists(*keys), "the end of the old keys")
                    sidecar.healthy()
                    fill(keys[0])
                    primary.sql("UPDATE page SET n = 0 WHERE id = 1")
                    until(lambda: not cache.exists(keys[0]), "a deletion")
        sidecar.stop()
        primary.stop()

    def test_history(self):
        self.random, self.migration, self.commits, self.kept = random.Random(1), [], 0, 0
        self.network = Network(Primary(), delay=0.01)
        self.network.primary.sql("CREATE TABLE item (id int CONSTRAINT pk PRIMARY KEY, n int)")
        fill("item:lock")
        self.sidecar = Sidecar(self.network, RULES).healthy()
        faults = [
            self.migrate,
            self.migrate,
            self.cut,
            self.kill_reader,
            self.kill_sidecar,
            self.deploy,
        ]
        for _ in range(5 if LONG else 1):
            for fault in self.random.sample(faults, len(faults)):
                self.beside_program(fault)
            self.fail_over()
        self.assertGreater(self.kept, 0)
        self.assertTrue(cache.exists("item:lock"))

        # Redis keeps a list, and the states of the last two sidecars.
        self.deploy()
        self.assertLessEqual(len(cache.keys("mlc:*")), 3, cache.keys("mlc:*"))


main()
