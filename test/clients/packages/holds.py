"""Strong keys in the near cache of every client.  This changes mlcache.hold_time."""
import concurrent.futures
import os
import pathlib
import subprocess
import sys
import unittest

import psycopg
from mlctest import PATIENCE, main, until
from rig import HERE, REDIS, applied, configure, make_shop, sql
from scenarios import WIRE, Scenario, for_each_client

WRITERS = concurrent.futures.ThreadPoolExecutor()


def commit_aside(change):
    def commit():
        with psycopg.connect() as connection:
            connection.execute(change)
    return WRITERS.submit(commit)


class Holding(Scenario):
    table = "account"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        configure("mlcache.hold_time", cls.hold_time)

    def open_held(self, **options):
        self.open(**options)
        self.keep_near(self.read)

    def read(self, **options):
        return self.cache.get(self.key, **{"near": True, **options})


class LongHolds(Holding):
    """No hold runs out here, so a commit that returns has been acknowledged."""

    hold_time = "1min"

    def setUp(self):
        self.timeouts = sql("SELECT coalesce(sum(timeouts), 0) FROM mlcache.stat_near")

    def tearDown(self):
        self.assertEqual(sql("SELECT coalesce(sum(timeouts), 0) FROM mlcache.stat_near"),
                         self.timeouts)

    def test_a_copy_is_gone_when_the_commit_returns(self):
        self.open(user=self.allow())
        for n, read in enumerate(self.readers()[:2]):
            self.keep_near(read)
            sql(self.change.replace("new", f"new{n}"))
            self.assertIn(f"new{n}", read(near=True))
        for change, value in [
                (f"DELETE FROM account WHERE id = {self.number}", None),
                (f"INSERT INTO account VALUES ({self.number}, 'ü')", "ü"),
                ("TRUNCATE account", None)]:
            self.keep_near(self.read)
            sql(change)
            self.assertIn(str(value), str(self.read()))
        self.assertEqual(WIRE.count(b"xread"), 0)

    def test_the_option_keeps_strong_keys_and_no_others(self):
        self.open(hold=True, near_size=1)
        self.keep_near(lambda near: self.read(near=False))
        self.fill(self.free, "SELECT 1")
        self.assertFalse(self.is_near(lambda near: self.cache.get(self.free)))
        self.keep_near(lambda near: self.cache.get("account:0"))
        self.assertFalse(self.is_near(self.read))

    def test_an_answer_that_its_invalidation_overtook_is_not_kept(self):
        self.open()
        self.keep_near(lambda **o: self.cache.get("account:0", **o))
        self.fill(self.key, self.query)
        with WIRE.holding(b"mlc_near_peek", reply=True) as held:
            self.cache.begin("get", self.key, near=True)
            until(held)
            sql(self.change)
        self.cache.answer()
        self.assertIn("new", self.read())

    def test_a_lost_message_ends_the_hold(self):
        self.open_held()
        self.keep_near(lambda **o: self.cache.get(f"account:-{self.number}", **o))
        with WIRE.losing(b" drop ") as lost:
            writer = commit_aside(self.change)
            until(lost)
        sql("INSERT INTO account VALUES (%s)", -self.number)
        writer.result()
        self.assertIn("new", self.read())

    def test_a_lost_channel_or_a_close_gives_the_hold_back(self):
        self.open_held(user=self.allow())
        self.assertEqual(REDIS.client_kill_filter(_type="pubsub", user="app"), 1)
        sql(self.change)
        self.assertIn("new", self.read())
        self.keep_near(self.read)
        self.cache.close()
        sql(self.change.replace("new", "last"))
        self.assertIn("last", self.read())

    def test_a_commit_of_too_many_keys_is_seen_at_once(self):
        self.open_held()
        sql("""SET LOCAL mlcache.quarantine_max_keys = 1;
               INSERT INTO account (name) VALUES ('a'), ('b'); """ + self.change)
        self.assertIn("new", self.read(near=False))
        self.assertIn("new", self.read())

    def test_a_transaction_reads_its_own_writes(self):
        self.open_held(pool=False)
        self.cache.sql("BEGIN")
        self.keep_near(self.read)
        self.cache.sql(self.change)
        self.assertIn("new", self.read())
        self.cache.sql("ROLLBACK")
        self.assertIn("old", self.read())

    def test_a_loop_of_hits_lets_invalidations_in(self):
        self.open_held()
        self.cache.begin("get_until", self.key, "new")
        sql(self.change)
        self.cache.answer()

    def test_without_the_rights_nothing_is_kept(self):
        self.open(user=self.allow(2))
        self.fill(self.key, self.query)
        self.assertFalse(any(self.is_near(self.read) for _ in range(3)))
        self.assertIn("the near cache is off", str(self.cache.warnings()))


class Forks(Holding, unittest.TestCase):
    client, hold_time = "blocking", LongHolds.hold_time

    def test_a_child_neither_uses_nor_ends_the_hold_of_its_parent(self):
        self.open()
        subprocess.run([sys.executable, HERE / "forks.py", self.key, self.change],
                       check=True, timeout=5 * PATIENCE)
        self.assertIsNone(sql("SELECT 1 FROM mlcache.lines(%s) WHERE kind = 'near cache'",
                              self.key), "a process that ends gives its hold back")


class ShortHolds(Holding):
    hold_time = "500ms"

    def test_a_silent_channel_ends_the_hold(self):
        self.open_held()
        with WIRE.losing(b"message"):
            sql(self.change)
            self.assertIn("new", self.read())
        self.keep_near(self.read)

    def test_a_suspended_process_wakes_up_without_copies(self):
        self.open_held()
        flag = pathlib.Path(os.environ["MLC_WORK"], "suspended")
        self.cache.begin("get_after_suspend", self.key, str(flag))
        until(flag.exists)
        sql(self.change)
        flag.unlink()
        self.assertIn("new", self.cache.answer())


make_shop()
sql("CREATE TABLE account (id serial PRIMARY KEY, name text)")
applied("SELECT mlcache.attach('account', key => 'account:{id}', consistency => 'strong')")
globals().update(for_each_client(LongHolds) | for_each_client(ShortHolds))
main()
