"""Records the reads of near caches and strong commits under faults: history.py ROUNDS.

The record must be linearizable by test/t/history/check.py.  Then rules are taken out of the
caches and of the server, and the same check must find a stale read for each.
"""
import collections
import contextlib
import os
import pathlib
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest

import check
import mlctest
import psycopg
from sentinel import Sentinel, spawn, until

HERE = pathlib.Path(__file__).resolve().parent
ROUNDS = int(sys.argv.pop())
CLIENTS = ["blocking", "asyncio", "ioredis", "node-redis"]
EACH = 5 if mlctest.LONG else 2   # a fault hits one, and the others go on
KEYS = 6
signal.signal(signal.SIGTERM, signal.default_int_handler)   # so that the children are ended
SENTINEL = Sentinel()


def sql(query, **where):
    with psycopg.connect(autocommit=True, **where) as connection:
        cursor = connection.execute(query)
        return (cursor.fetchone() or [None])[0] if cursor.description else None


def on_standby(query):
    return sql(query, host=os.environ["MLC_STANDBY"])


class Reader:
    def __init__(self, kind, flaw, reads):
        self.kind, self.count, self.own = kind, 0, 0
        program = (["node", HERE / "reader.js"] if "redis" in kind
                   else [sys.executable, HERE / "reader.py"])
        self.log = tempfile.TemporaryFile("w+")
        self.process = spawn([*program, kind, SENTINEL.port, KEYS, flaw], text=True,
                             stdout=subprocess.PIPE, stderr=self.log)
        self.recorder = threading.Thread(target=self.record, args=[reads], daemon=True)
        self.recorder.start()

    def record(self, reads):
        """Shortens runs of one value further, as the reader does within a burst."""
        runs = {}
        for line in self.process.stdout:
            if not line.endswith("\n"):
                break
            numbers = [int(word) for word in line.split()[1:]]
            if line[0] == "n":
                self.count += numbers[0]
                self.own += numbers[1]
                continue
            key, value, start, end = numbers
            if (key, value) not in runs:
                runs[key, value] = [numbers, numbers]
                reads.append((self.kind, runs[key, value]))
            run = runs[key, value]
            if end < run[0][3]:
                run[0] = numbers
            if start > run[1][2]:
                run[1] = numbers

    def own_reads(self):
        if self.process.poll() is not None:
            self.log.seek(0)
            raise AssertionError(f"{self.kind} has died: {self.log.read()[-3000:]}")
        return self.own

    def kill(self):
        with self.process, self.log:
            self.process.kill()
            self.recorder.join()


class Load(unittest.TestCase):
    def begin(self, kinds, flaw="none"):
        self.reads, self.writes, self.dead = [], [], []
        self.readers = [Reader(kind, flaw, self.reads) for kind in kinds]
        self.ended = threading.Event()
        self.writers = [threading.Thread(target=self.write, daemon=True) for _ in range(2)]
        for writer in self.writers:
            writer.start()
        self.addCleanup(self.end)
        self.all_hold()

    def end(self):
        self.ended.set()
        for writer in self.writers:
            writer.join()
        for reader in self.readers:
            reader.kill()

    def write(self):
        while not self.ended.wait(0.1):
            with contextlib.suppress(psycopg.Error), psycopg.connect() as connection:
                while not self.ended.wait(random.uniform(0, 0.08)):
                    write = check.Write()
                    write.key = random.randrange(KEYS)
                    write.ver, = connection.execute(
                        "UPDATE account SET n = n + 1 WHERE id = %s RETURNING n",
                        [write.key]).fetchone()
                    write.start = time.monotonic_ns()
                    connection.commit()
                    write.end = time.monotonic_ns()
                    self.writes.append(write)

    def let_commit(self, count=20):
        goal = len(self.writes) + count
        until("commits", lambda: len(self.writes) >= goal)

    def all_hold(self):
        """Waits until commits go through and every cache serves its own copies."""
        self.let_commit()
        for reader, before in [(reader, reader.own) for reader in self.readers]:
            until(f"a hold for {reader.kind}", lambda: reader.own_reads() > before)

    def violations(self):
        reads = []
        for kind, run in list(self.reads):
            for numbers in run:
                reads.append(read := check.Read())
                read.source, read.key, read.ver, read.start, read.end = kind, *numbers
        return [": ".join(found) for found in check.linearizable(reads, list(self.writes), {})]

    def one_of_each(self):
        shuffled = random.sample(self.readers, len(self.readers))
        return {reader.kind: reader for reader in shuffled}.values()


class Faults(Load):
    def kill_caches(self):
        for reader in self.one_of_each():
            reader.kill()
            self.dead.append(reader)
            self.readers[self.readers.index(reader)] = Reader(reader.kind, "none", self.reads)

    def pause_caches(self):
        """Commits go on only when the holds are over, so the pause is longer than a hold."""
        paused = self.one_of_each()
        for number in signal.SIGSTOP, signal.SIGCONT:
            for reader in paused:
                reader.process.send_signal(number)
            self.let_commit()

    def block_event_loops(self, number=signal.SIGUSR2):
        for reader in self.one_of_each():
            reader.process.send_signal(number)

    def cut_channels(self):
        SENTINEL.master.client_kill_filter(_type="pubsub")

    def stop_replay(self):
        on_standby("SELECT pg_wal_replay_pause()")
        self.let_commit()
        on_standby("SELECT pg_wal_replay_resume()")

    def depose_master(self):
        SENTINEL.add_replica()
        old = SENTINEL.promote()
        until("its arming", lambda: SENTINEL.master.fcall("mlc_state", 0, "bank")[4])
        self.let_commit()
        old.process.kill()

    def kill_master(self):
        SENTINEL.add_replica()
        SENTINEL.master.process.send_signal(signal.SIGSTOP)     # so its clients notice nothing
        SENTINEL.promote().process.kill()

    def crash_postgres(self):
        with contextlib.closing(psycopg.connect()) as victim:
            os.kill(victim.info.backend_pid, signal.SIGKILL)


class Histories(Faults):
    def test_no_read_is_stale(self):
        self.begin(CLIENTS * EACH + ["standby"])
        for fault in ROUNDS * [self.kill_caches, self.pause_caches, self.block_event_loops,
                               self.cut_channels, self.stop_replay, self.depose_master,
                               self.kill_master, self.crash_postgres]:
            print(time.strftime("%T"), fault.__name__, flush=True)
            fault()
            self.all_hold()
        own = collections.Counter()
        for reader in self.readers + self.dead:
            own[reader.kind] += reader.own
        print(sum(reader.count for reader in self.readers + self.dead), "reads,", len(self.writes),
              "commits; from own copies:", dict(own))
        self.assertEqual(self.violations()[:10], [])

    def catches(self, flaw, fault):
        self.begin(["asyncio", "ioredis"], flaw)

        def caught():
            fault()
            self.all_hold()
            stale = [text for text in self.violations() if text.startswith("stale")]
            return all(f"from {reader.kind}" in str(stale) for reader in self.readers)
        until("a stale read of each cache", caught)

    def test_without_dropping(self):
        self.catches("drop", self.let_commit)

    def test_without_the_clock(self):
        self.catches("clock", self.block_event_loops)

    def test_without_the_writers_wait(self):
        sql("ALTER SYSTEM SET mlcache.fault_points = 'near-wait=skip'")
        sql("SELECT pg_reload_conf()")
        self.addCleanup(sql, "SELECT pg_reload_conf()")
        self.addCleanup(sql, "ALTER SYSTEM RESET mlcache.fault_points")
        self.catches("none", lambda: self.block_event_loops(signal.SIGHUP))


sql(f"""CREATE EXTENSION mlcache;
        CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
            OPTIONS (url 'redis://127.0.0.1:{SENTINEL.port}', sentinel 'main', namespace 'bank');
        CREATE TABLE account (id int PRIMARY KEY, n int);
        INSERT INTO account SELECT generate_series(0, {KEYS - 1}), 0""")
sql("SELECT mlcache.attach('account', key => 'account:{id}', consistency => 'strong')")
attached = sql("SELECT pg_current_wal_flush_lsn()")
until("the standby", lambda: on_standby(f"SELECT pg_last_wal_replay_lsn() >= '{attached}'"))
mlctest.main(failfast=True)
