"""When a client stops waiting for the load of another, which in these tests never ends."""
import contextlib
import os
import unittest
from concurrent.futures import ThreadPoolExecutor

import psycopg
from mlctest import until
from rig import REDIS, applied, sql
from scenarios import WIRE, Scenario

HASTY = {"options": "-c lock_timeout=50"}


@contextlib.contextmanager
def blocked(query):
    """Another session waits for a lock in this query."""
    with psycopg.connect() as session, ThreadPoolExecutor(1) as worker:
        pid = session.info.backend_pid
        worker.submit(session.execute, query)
        until(lambda: sql("SELECT pg_blocking_pids(%s)", pid))
        try:
            yield
        finally:
            session.cancel()


@contextlib.contextmanager
def migration():
    with psycopg.connect() as session:
        session.execute("LOCK product")
        with blocked("TABLE product"):
            yield


def lease(*keys):
    namespace = sql("SELECT mlcache.lock_namespace()")
    for key in keys:
        REDIS.delete(key, f"mlc:{{{key}}}")
        assert REDIS.fcall("mlc_get", 1, key, "other", 600_000, namespace)[0] == "lease"


class Waits(Scenario):
    def test_lock_timeout_counts_for_keys(self):
        for pool in True, False:
            self.open(pool, HASTY)
            lease(self.key, self.free)
            with migration():
                for read in self.readers():
                    self.fails("lock timeout", read)
            self.doCleanups()

    def test_lock_timeout_counts_for_recorded_values(self):
        is_node = self.client in ("ioredis", "node-redis")
        self.open(is_node, HASTY)
        applied("SELECT mlcache.watch('product')")
        self.addCleanup(applied, "SELECT mlcache.unwatch('product')")
        until(lambda: self.cache.memoized(self.query, None) and self.cache.stats()["hits"] > 4)
        lease(*REDIS.keys("#r:*"))
        with migration():
            self.fails("lock timeout", self.cache.memoized, self.query, None)
            if is_node:
                self.fails("lock timeout", self.cache.statement, self.query)

    def test_a_transaction_that_holds_another_up_does_not_wait(self):
        self.open(pool=False)
        lease(self.free)
        self.cache.sql("BEGIN; SELECT pg_advisory_xact_lock(1)")
        with blocked("SELECT pg_advisory_xact_lock(1)"):
            self.assertEqual(self.cache.by_query(self.free, "SELECT 'mine'"), "mine")

    def waits_on(self, state):
        lease(self.free)
        WIRE.commands.clear()
        self.cache.begin("by_query", self.free, "SELECT 'mine'")
        until(lambda: WIRE.count(b"mlc_get") > 12)     # past its first look at the locks
        until(lambda: state == sql(
            "SELECT state FROM pg_stat_activity WHERE application_name = 'waiter'"))
        REDIS.fcall("mlc_give_back", 1, self.free, "other")
        self.assertEqual([self.cache.answer(), REDIS.get(self.free)], ["mine"] * 2)

    def test_a_running_load_is_awaited_past_lock_timeout_outside_a_transaction(self):
        self.open(False, {**HASTY, "autocommit": False, "application_name": "waiter"})
        self.cache.get(self.key)
        self.cache.sql("COMMIT")
        self.waits_on("idle")

    def test_a_role_that_may_not_see_locks_keeps_its_transaction(self):
        self.open(False, {**HASTY, "application_name": "waiter"})
        self.cache.sql("BEGIN; SET LOCAL ROLE mlcache_reader")
        self.addCleanup(sql, "GRANT SELECT ON pg_locks TO PUBLIC")
        applied("REVOKE SELECT ON pg_locks FROM PUBLIC")
        self.waits_on("idle in transaction")

    @unittest.skipUnless(os.environ.get("MLC_LONG"), "takes 15 s")
    def test_the_default_patience_is_three_leases(self):
        self.open(lease=None, patience=None)
        lease(self.free)
        WIRE.commands.clear()
        self.assertEqual(self.cache.by_query(self.free, "SELECT 'mine'"), "mine")
        self.assertLess(WIRE.count(b"mlc_get"), 310)    # one in 50 ms at most
