"""How a client waits for the load of another, and when it stops."""
import os
import unittest

from mlctest import until
from rig import REDIS, applied, sql
from scenarios import WIRE, Scenario


def lease(*keys):
    namespace = sql("SELECT mlcache.lock_namespace()")
    for key in keys:
        REDIS.delete(key, f"mlc:{{{key}}}")
        assert REDIS.fcall("mlc_get", 1, key, "other", 600_000, namespace)[0] == "lease"


class Waits(Scenario):
    def await_asks(self, count):
        WIRE.commands.clear()
        until(lambda: WIRE.count(b"mlc_get") > count)

    def test_a_waiter_leaves_postgresql_alone(self):
        name = f"waiter {self.client}"
        last_query = "SELECT max(query_start) FROM pg_stat_activity WHERE application_name = %s"
        self.open(self.client in ("ioredis", "node-redis"),
                  {"options": "-c lock_timeout=50", "application_name": name})
        applied("SELECT mlcache.watch('product')")
        self.addCleanup(applied, "SELECT mlcache.unwatch('product')")
        until(lambda: self.cache.memoized(self.query, None) and self.cache.stats()["hits"] > 4)
        for keys, call in (([self.free], ("by_query", self.free, self.query)),
                           (REDIS.keys("#r:*"), ("memoized", self.query, None))):
            lease(*keys)
            self.cache.begin(*call)
            self.await_asks(1)
            before = sql(last_query, name)
            self.await_asks(15)
            after = sql(last_query, name)
            for key in keys:
                REDIS.fcall("mlc_give_back", 1, key, "other")
            self.assertIn("old", str(self.cache.answer()))
            self.assertEqual(after, before)

    def test_a_reader_waits_for_a_second_load_but_no_third(self):
        self.open()
        lease(self.free)
        self.cache.begin("by_query", self.free, "SELECT 'mine'")
        for next_length in 1_200_000, 1_800_000:
            self.await_asks(2)
            REDIS.fcall("mlc_get", 1, self.free, "other", next_length)
        self.assertEqual([self.cache.answer(), REDIS.get(self.free)], ["mine", None])

    def test_16_reads_at_once_load_twice_with_one_write(self):
        if self.client == "blocking":
            self.skipTest("python_only.py has its threads")
        self.open()
        slow = self.query.replace("WHERE", ", pg_advisory_xact_lock(1) WHERE")
        sql("SELECT pg_advisory_lock(1)")
        self.cache.begin("at_once", [self.key] * 16, query=slow)
        until(lambda: sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
        applied(self.change)
        self.await_asks(20)
        sql("SELECT pg_advisory_unlock(1)")
        self.assertEqual(sum("new" in value for value in self.cache.answer()), 15)
        self.assertEqual(self.cache.stats()["reasons"], {"not_stored": 1, "miss": 1, "redis": 14})

    @unittest.skipUnless(os.environ.get("MLC_LONG"), "takes 15 s")
    def test_the_default_patience_is_three_leases(self):
        self.open(lease=None, patience=None)
        lease(self.free)
        WIRE.commands.clear()
        self.assertEqual(self.cache.by_query(self.free, "SELECT 'mine'"), "mine")
        self.assertLess(WIRE.count(b"mlc_get"), 310)    # one in 50 ms at most
