"""Pages are purged once nothing can make them from old data, and a known key empties no CDN."""
import os
import signal
import unittest
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import psycopg2
import redis

from apis import EVERYTHING
from cdns import Cdn
from mlctest import TIMEOUTS
from world import (applied, change, commit, configure, finds, is_saved, kill_relay, relay, sql,
                   stat, until)


class Late(Cdn, unittest.TestCase):
    kind = "fastly"

    def await_deletions(self) -> None:
        namespace = sql("SELECT 'db' || oid FROM pg_database WHERE datname = current_database()")
        with redis.Redis.from_url(os.environ["MLC_REDIS_URL"]) as server:
            until("the deletions that keep the slot",
                  lambda: not server.fcall("mlc_repeat_from", 0, namespace))

    def setUp(self) -> None:
        # A CDN that is defined while Redis is owed a deletion would be emptied a second time.
        self.await_deletions()
        sql("""CREATE TABLE maker (id int PRIMARY KEY, n int);
            CREATE TABLE model (id int PRIMARY KEY, maker int);
            INSERT INTO maker VALUES (1, 0), (2, 0), (3, 0);
            INSERT INTO model SELECT id, id FROM maker""")
        self.addCleanup(sql, "DELETE FROM mlcache.attached_table"
                             " WHERE table_name IN ('maker', 'model')")
        self.addCleanup(lambda: applied(commit("DROP TABLE maker, model CASCADE"), "redis"))

    def prepare(self, rules: str, **settings: str) -> None:
        """The settings come last, so that they do not put off the repeat of a first purge."""
        applied(commit(rules), "redis")
        self.await_deletions()
        for name, value in settings.items():
            configure(f"mlcache.{name}", f"'{value}'")
            self.addCleanup(configure, f"mlcache.{name}", "DEFAULT")
            until("the setting", lambda: sql(f"SHOW mlcache.{name}") == value)
        self.define()

    def change(self, maker: int) -> str:
        return str(commit("UPDATE maker SET n = n + 1 WHERE id = %s", maker))

    def assert_comes(self, key: str, times: int = 1) -> None:
        until(f"the purge of {key}", lambda: self.purged().count(key) >= times)
        self.assertNotIn(EVERYTHING, self.purged())

    def test_after_the_last_deletion_of_another_rule_and_relay(self) -> None:
        self.prepare("""SELECT mlcache.attach('maker', 'maker:{id}'),
            mlcache.attach('maker', 'own:{id}', action => 'delete', servers => '{redis}')""",
                     delete_delays="10min")
        applied(self.change(1))
        applied(change(1))
        self.assertEqual(self.purged(), ["maker:1", "product:1"])
        kill_relay(signal.SIGTERM)
        applied(change(1))
        self.account.calls.clear()
        configure("mlcache.delete_delays", "'1ms'")
        self.assert_comes("maker:1")
        self.assertNotIn("product:1", self.purged())

    def test_after_the_last_delay_and_again_after_an_older_transaction(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}', action => 'delete')",
                     delete_delays="10min", delete_max_lag="10min")
        with closing(psycopg2.connect("")) as reader:
            reader.cursor().execute("TABLE maker")
            applied(self.change(1))
            configure("mlcache.delete_delays", "'1ms'")
            self.assert_comes("maker:1", times=2)
            applied(change(1))
            self.account.calls.clear()
        self.assert_comes("maker:1")

    def test_after_an_older_transaction(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}', action => 'delete')",
                     delete_delays="10min", delete_max_lag="10min")
        with closing(psycopg2.connect("")) as reader:
            reader.cursor().execute("TABLE maker")
            applied(self.change(1))
            configure("mlcache.delete_delays", "'1ms'")
            self.assert_comes("maker:1", times=2)
            applied(change(1))
            self.account.calls.clear()
        self.assert_comes("maker:1")

    def test_after_the_last_delay_while_a_purge_of_redis_is_held(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}', action => 'delete')",
                     delete_delays="10min", delete_max_lag="10min")
        with closing(psycopg2.connect("")) as reader:
            reader.cursor().execute("TABLE maker")
            purges = stat("purges", "redis")
            with redis.Redis.from_url(os.environ["MLC_REDIS_URL"]) as server:
                server.flushall()
            until("the purge of Redis", lambda: stat("purges", "redis") > purges)
            applied(self.change(1))
            configure("mlcache.delete_delays", "'1ms'")
            self.assert_comes("maker:1", times=2)
            applied(change(1))
            self.account.calls.clear()
        self.assert_comes("maker:1")

    def test_after_the_end_of_stale(self) -> None:
        self.prepare("""SELECT mlcache.attach('maker', 'maker:{id}', stale => '2 s'),
            mlcache.attach('model', 'model:{id}', stale => '1 h')""")
        applied(commit("UPDATE model SET maker = 2 WHERE id = 1"))
        self.change(1)
        self.assert_comes("maker:1", times=2)
        self.assertEqual(self.purged().count("model:1"), 1)

    def test_a_restart_needs_no_wal_for_keys_that_wait(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}', stale => '1 h')",
                     redelivery_window="6s")
        self.change(1)
        end = sql("SELECT pg_current_wal_insert_lsn()")
        until("the slot", lambda: sql(
            "SELECT confirmed_flush_lsn >= %s FROM pg_replication_slots", end))
        kill_relay(signal.SIGTERM)
        applied(change(1))
        self.assertNotIn(EVERYTHING, self.purged())

    def test_more_keys_than_the_backlog_fall_due_at_once(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}', action => 'delete')",
                     delete_delays="10min")
        self.define(backlog=2)
        for maker in 1, 2, 1, 3:
            applied(self.change(maker))
        self.account.calls.clear()
        configure("mlcache.delete_delays", "'1ms'")
        self.assert_comes("maker:3")
        # A key that falls due before Redis has stored its new position comes once more, later.
        self.assertEqual(self.account.calls[:3], [["maker:2"], ["maker:1"], ["maker:3"]])
        self.assertLessEqual(set(self.purged()), {"maker:1", "maker:2", "maker:3"})

    def test_late_for_a_slow_page_and_never_all_pages(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}')", delete_late_after="10min")
        self.define(repeat_after=1, backlog=4)
        until("the repeat of the first purge", lambda: self.account.calls)
        self.account.calls.clear()
        for product in range(1, 10):
            change(product)
            self.assert_comes(f"product:{product}", times=2)
        configure("mlcache.delete_late_after", "'1ms'")
        for product in range(1, 10):
            self.assert_comes(f"product:{product}", times=3)

    def test_after_a_long_transaction(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}', action => 'delete')",
                     delete_delays="20ms", delete_max_lag="100ms")
        with closing(psycopg2.connect("")) as reader:
            reader.cursor().execute("TABLE maker")
            applied(self.change(1))
            self.await_deletions()
            version = change(1)
            until("all purges so far", lambda: is_saved(version))
            self.account.calls.clear()
        self.assert_comes("maker:1")
        self.assertNotIn("product:1", self.purged())

    def test_while_redis_is_away_and_after_its_return(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}')")
        configure("mlctest.deadlines", "'redis-away'")
        self.addCleanup(configure, "mlctest.deadlines", "DEFAULT")
        with redis.Redis.from_url(os.environ["MLC_REDIS_URL"]) as server:
            for maker, meanwhile in (1, server.ping), (2, server.flushall):
                sql("SELECT mlcache.pause('redis')")
                until("the pause", lambda: stat("state", "redis") == "paused")
                version = self.change(maker)
                applied(version)
                self.assertFalse(sql("SELECT mlcache.wait_applied(%s, '1 ms')", version))
                meanwhile()
                sql("SELECT mlcache.resume('redis')")
                self.assert_comes(f"maker:{maker}", times=2)
                applied(change(1), "redis")

    def add_redis(self, url: str, options: str = "") -> None:
        sql("CREATE SERVER second FOREIGN DATA WRAPPER mlcache "
            f"OPTIONS (url %s, {TIMEOUTS}{options})", url)
        self.addCleanup(sql, "DROP SERVER second")

    def test_after_the_return_of_a_redis(self) -> None:
        self.add_redis(os.environ["MLC_OTHER_REDIS_URL"])
        # A CDN that is defined while a Redis is missing would be emptied a second time.
        until("the second Redis", lambda: stat("state", "second") == "armed")
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}')", slot_max_retained="16MB")
        sql("SELECT mlcache.pause('second')")
        until("the pause", lambda: stat("state", "second") in ("paused", "given up"))
        for _ in range(3):
            self.change(2)
            sql("SELECT pg_switch_wal()")
        applied(self.change(1))
        self.account.calls.clear()
        sql("SELECT mlcache.resume('second')")
        self.assert_comes("maker:1")

    def test_all_after_a_copy_takes_the_address_of_a_redis(self) -> None:
        address = Path(self.enterContext(TemporaryDirectory())) / "socket"
        old, new = (os.environ[name].removeprefix("unix://")
                    for name in ("MLC_OTHER_REDIS_URL", "MLC_REDIS_URL"))
        address.symlink_to(old)
        self.add_redis(f"unix://{address}?db=3", ", namespace 'copied'")
        until("the second Redis", lambda: stat("state", "second") == "armed")
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}')")
        for copied in "mlc:*", "maker:*":
            applied(change(1), "second")
            applied(change(1))
            self.account.calls.clear()
            with (redis.Redis(unix_socket_path=old, db=3) as source,
                  redis.Redis(unix_socket_path=new, db=3) as copy):
                source.set("maker:1", "old")
                copy.flushdb()
                for key in source.keys(copied):
                    copy.restore(key, 0, source.dump(key))
                address.unlink()
                address.symlink_to(new)
                source.client_kill_filter(_type="normal")
            until(f"all pages after a copy of {copied}", lambda: EVERYTHING in self.purged())
            old, new = new, old

    def test_beside_a_refused_redis(self) -> None:
        self.prepare("SELECT mlcache.attach('maker', 'maker:{id}')")
        self.add_redis(os.environ["MLC_REDIS_URL"])
        until("the refusal", lambda: finds("namespace used by two servers"))
        self.assertEqual(stat("state", "second"), "down")
        self.change(1)
        self.assert_comes("maker:1")

    def test_a_long_lock_empties_it_once(self) -> None:
        self.prepare("""SELECT mlcache.attach_query('model:{id}',
            'SELECT n FROM model d JOIN maker m ON m.id = d.maker WHERE d.id = {id}')""",
                     document_timeout="2s")
        self.addCleanup(sql, "SELECT mlcache.detach_query('model:{id}')")
        with closing(psycopg2.connect("")) as migration:
            migration.cursor().execute("LOCK model")
            for maker in 1, 2, 3:
                applied(self.change(maker))
            self.assertEqual(self.purged(), [EVERYTHING])
            self.account.calls.clear()
        self.assert_comes("model:2")
        self.assert_comes("model:3")

    def test_the_last_rule_deletes(self) -> None:
        self.prepare("""SELECT mlcache.attach('maker', 'maker:{id}', action => 'delete'),
            mlcache.detach('product')""")
        self.addCleanup(sql, "SELECT mlcache.attach('product', 'product:{id}')")
        sql("SELECT mlcache.detach('maker')")
        until("no relay", lambda: not relay())
        self.assertIn("maker:1", self.purged())
