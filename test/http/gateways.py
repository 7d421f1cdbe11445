"""Pages in a real Varnish and a real nginx follow their rows."""
import glob
import os
import random
import shutil
import signal
import subprocess
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import redis

from mlctest import PATIENCE
from shop import SHOP, Gateway, hooks
from world import (advice, advice_ends, applied, change, commit, configure, define_edge, finds,
                   is_saved, kill_relay, log, relay, setup_is_ok, sql, stat, until)

REDIS = redis.Redis(unix_socket_path=os.environ["MLC_REDIS_SOCKET"])


def row(product):
    return sql("SELECT n FROM product WHERE id = %s", product)


class AnyGateway:
    @classmethod
    def setUpClass(cls):
        cls.gateway = Gateway(cls.kind)
        cls.addClassCleanup(cls.gateway.kill)

    def setUp(self):
        self.define()

    def define(self, **options):
        define_edge(self.kind, self.gateway.url, **options)
        until("the first purge", lambda: stat("state") == "armed")
        applied(change(3000))
        self.before = {product: self.gateway.cached(product) for product in (1, 2, 3, 4)}

    def assert_purged(self, *products):
        pages = {product: self.gateway.page(product) for product in self.before}
        self.assertEqual(tuple(p for p in pages if pages[p] != self.before[p]), products)
        self.assertEqual([n for n, _ in pages.values()], [row(product) for product in pages])

    def test_a_change_purges_its_pages_only(self):
        self.assertTrue(setup_is_ok())
        applied(change(1, 3))
        self.assert_purged(1, 2, 3)

    def test_a_tag_is_spelled_for_headers(self):
        applied(commit("SELECT mlcache.invalidate_tag('grün 1')"))
        self.assert_purged(1, 3)

    def test_more_keys_than_a_header_holds(self):
        applied(change(2, 3000))
        self.assert_purged(2, 3, 4)
        self.assertEqual(stat("errors"), 0)

    def test_a_pattern_purges_all(self):
        applied(commit("SELECT mlcache.invalidate_pattern('product:*')"))
        self.assert_purged(1, 2, 3, 4)

    def test_a_stopped_gateway_holds_up_nobody(self):
        self.gateway.signal(signal.SIGSTOP)
        for product in (1, 2, 1):
            version = change(product)
            self.assertTrue(sql(f"SELECT mlcache.wait_applied(%s, '{PATIENCE} s')", version))
        self.assertLess(stat("applied"), version)
        self.gateway.signal(signal.SIGCONT)
        applied(version)
        self.assert_purged(1, 2)

    def test_a_page_made_during_the_purge_goes(self):
        self.define(repeat_after=self.repeat_after)
        hooks[5] = lambda: applied(change(5))
        self.assertEqual(self.gateway.page(5)[0] + 1, row(5))
        until("the new page", lambda: self.gateway.page(5)[0] == row(5))

    def test_writers_and_readers(self):
        self.define(repeat_after=self.repeat_after)
        done = threading.Event()

        def browse():
            while not done.is_set():
                self.gateway.page(random.randint(1, 4))

        with ThreadPoolExecutor() as pool:
            readers = [pool.submit(browse) for _ in range(2)]
            try:
                for turn in range(100):
                    product = turn % 4 + 1
                    applied(change(product))
                    if self.repeat_after == 0:
                        self.assertEqual(self.gateway.page(product)[0], row(product))
            finally:
                done.set()
        for reader in readers:
            reader.result()
        until("new pages", lambda: all(self.gateway.page(p)[0] == row(p) for p in self.before))


class Nginx(AnyGateway, unittest.TestCase):
    kind = "nginx"
    repeat_after = 0

    def test_a_killed_gateway_is_told_and_its_files_are_not_served(self):
        self.gateway.kill()
        version = change(1)
        until("the finding", lambda: finds("HTTP cache down") and stat("state") == "down")
        until("the alert", lambda: '"alert":"HTTP cache down","state":"begin"' in log())
        self.assertFalse(setup_is_ok())
        command = advice("HTTP cache down").split()
        self.gateway.start()
        applied(version)
        self.assertFalse(finds("HTTP cache down"))
        self.assert_purged(1, 2, 3, 4)
        self.assertEqual(command, ["curl", "-i", self.gateway.url])
        if shutil.which("curl"):
            self.assertIn(b"HTTP/1.1", subprocess.run(command, capture_output=True).stdout)


class Varnish(AnyGateway, unittest.TestCase):
    """Also what is the same for all kinds."""
    kind = "varnish"
    repeat_after = 3000

    def pause(self):
        sql("SELECT mlcache.pause('edge')")
        until("the pause", lambda: stat("state") == "paused")

    def resume(self):
        applied(commit("SELECT mlcache.resume('edge')"))

    def test_a_soft_purge_serves_the_old_page_while_it_is_fetched(self):
        self.define(soft=True)
        applied(change(1))
        self.assertEqual(self.gateway.page(1), self.before[1])
        until("the new page", lambda: self.gateway.page(1)[0] == row(1))

    def test_redis_comes_first(self):
        configure("mlcache.alert_lag", "'300ms'")
        self.addCleanup(configure, "mlcache.alert_lag", "DEFAULT")
        pid = REDIS.info()["process_id"]
        os.kill(pid, signal.SIGSTOP)
        try:
            version = change(1)
            until("Redis to be late", lambda: finds("lag") or finds("HTTP cache lags"))
            self.assertLess(stat("applied"), version)
            self.assertEqual(self.gateway.page(1), self.before[1])
        finally:
            os.kill(pid, signal.SIGCONT)
        applied(version)
        self.assert_purged(1)

    def test_a_flushed_redis_loses_no_purge(self):
        REDIS.flushall()
        applied(change(2))
        self.assert_purged(2)

    def test_crashes_lose_no_purge_and_keep_other_pages(self):
        version = change(3000)
        until("a saved position", lambda: is_saved(version))
        self.pause()
        for product, how in ((1, signal.SIGTERM), (2, signal.SIGKILL)):
            applied(change(product), "redis")
            kill_relay(how)
        self.resume()
        self.assert_purged(1, 2)

    def test_a_lost_slot_purges_all(self):
        configure("mlcache.relay_enabled", "off")
        until("no relay", lambda: not relay())
        until("no slot", lambda: sql("SELECT count(pg_drop_replication_slot(slot_name))"
                                     " FROM pg_replication_slots WHERE NOT active"))
        version = change(1)
        configure("mlcache.relay_enabled", "on")
        applied(version)
        self.assert_purged(1, 2, 3, 4)

    def test_a_full_backlog_purges_all(self):
        self.define(backlog=10)
        configure("mlcache.alert_lag", "'300ms'")
        self.addCleanup(configure, "mlcache.alert_lag", "DEFAULT")
        self.pause()
        applied(change(4, 14), "redis")
        advice_ends("HTTP cache lags")
        self.assert_purged(1, 2, 3, 4)

    def test_rules_go_to_the_servers_that_they_name(self):
        sql("CREATE TABLE part (id int PRIMARY KEY)")
        sql("SELECT mlcache.attach('part', tag => 'grün 0', servers => '{redis}');"
            "SELECT mlcache.attach('part', tag => 'grün 1', servers => '{edge}');"
            "SELECT mlcache.attach('part', 'part:{id}', 'strong', servers => '{edge,redis}');"
            "SELECT mlcache.attach('part', 'alone:{id}', 'strong', servers => '{edge}')")
        self.define()
        applied(commit("INSERT INTO part VALUES (1)"))
        self.assert_purged(1, 3)
        self.assertEqual(sql("SELECT mlcache.get('part:1') || mlcache.get('alone:1')"),
                         2 * '{"id":1}')
        self.assertIsNone(sql("SELECT key FROM mlcache.audit('part')"))
        applied(commit("DROP TABLE part"))
        self.assert_purged(1, 2, 3, 4)

    def test_the_last_rule_takes_its_pages_along(self):
        sql("SELECT mlcache.detach('product')")
        until("no relay", lambda: not relay())
        database = sql("SELECT oid FROM pg_database WHERE datname = current_database()")
        self.assertEqual(glob.glob(f"primary/data/pg_stat/mlcache.http.{database}.*"), [])
        sql("DROP SERVER edge CASCADE")
        applied(commit("SELECT mlcache.attach('product', key => 'product:{id}')"), "redis")
        self.assert_purged(1, 2, 3, 4)

    def test_an_answer_of_the_application_is_no_purge(self):
        define_edge("varnish", f"http://127.0.0.1:{SHOP}")
        self.assertFalse(setup_is_ok())
        until("the state", lambda: stat("state") == "down")
        self.assertIn("not confirmed", stat("last_error"))
