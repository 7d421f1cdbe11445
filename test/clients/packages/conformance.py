"""One set of scenarios for every installed client, or for those that MLC_CLIENTS names.

With MLC_CLUSTER, the port of a node, the scenarios are those for a Redis Cluster.
"""
import contextlib
import functools
import itertools
import os
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
import redis
from mlctest import TIMEOUTS, main, until
from rig import REDIS, Failed, applied, configure, set_deadline, sql
from scenarios import CLUSTER, WIRE, Scenario, for_each_client, open_shop
from waits import Waits

DATABASE = {"blocking": "dbname", "asyncio": "dbname", "ioredis": "database",
            "node-redis": "database"}


@functools.cache
def twin():
    """Makes a database whose server has our namespace, as a copy's has.  Returns its name."""
    name = sql("SELECT current_database() || '_twin'")
    namespace = sql("SELECT 'db' || oid FROM pg_database WHERE datname = current_database()")
    url = f"redis://127.0.0.1:{CLUSTER}" if CLUSTER else os.environ["MLC_REDIS_URL"]
    sql(f"CREATE DATABASE {name}")
    with psycopg.connect(dbname=name) as connection:
        connection.execute(f"""CREATE EXTENSION mlcache;
            CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
                OPTIONS (url '{url}', namespace '{namespace}', cluster '{bool(CLUSTER)}',
                         {TIMEOUTS})""")
    return name


class Anywhere(Scenario):
    def test_a_key_follows_its_row(self):
        self.open()
        self.fill(self.key, self.query)
        self.all_read("old")
        applied(self.change)
        self.all_read("new")
        applied("DELETE FROM product WHERE id = %s", self.number)
        self.assertEqual([read() for read in self.readers()], [None] * 3)
        self.fill(self.key, self.query)
        applied("INSERT INTO product VALUES (%s, 'Füße 👟')", self.number)
        self.fill(self.key, self.query)
        self.all_read("Füße 👟")

    def test_tags_and_keys_are_invalidated(self):
        self.open()
        tags = ["a", "{100%} ü"]
        keys = [self.free + end for end in ("", "ü", ":{a}", ":{b}")]
        for key in keys:
            self.fill(key, "SELECT ''", tags=tags)
        self.cache.invalidate_tag(tags[1])
        applied(self.change)
        for key in keys:
            self.assertEqual(self.cache.by_query(key, "SELECT $1::text;", params=["'%s"],
                                                 tags=tags), "'%s")
        self.cache.invalidate(self.free)
        applied(self.change)
        self.assertEqual(self.cache.by_query(self.free, "SELECT 3 -- three", tags=tags), "3")

    def test_another_database_with_the_namespace_leaves_the_entries_alone(self):
        self.open(pool=False)
        self.fill(self.key, self.query)
        self.cache.end()
        self.cache.open(CLUSTER or WIRE.path, {DATABASE[self.client]: twin()}, False, None)
        WIRE.commands.clear()
        self.assertEqual(self.cache.by_query(self.key, "SELECT 'twin'"), "twin")
        self.assertEqual(self.cache.by_query(self.free, "SELECT 'twin'"), "twin")
        self.fails("no cache rule", self.cache.get, self.key, near=True)
        self.fails("rule", self.cache.merge, self.key, {"name": "twin"})
        self.assertEqual(WIRE.count(b"fcall"), 0)
        self.assertEqual(self.cache.stats()["reasons"], {"foreign": 2})

    def test_a_lock_excludes_sessions(self):
        self.open(pool=False)
        self.cache.new_lock("a", self.key, ttl=600, wait=60)
        self.assertTrue(sql("SELECT mlcache.lock_acquire(%s)", self.key))
        self.fails("LockTimeout", self.cache.hold, self.key, "SELECT")
        self.cache.begin("on_lock", "a", "acquire")
        sql("SELECT mlcache.lock_release(%s)", self.key)
        self.assertTrue(self.cache.answer())
        self.fails("in use", self.cache.on_lock, "a", "acquire")
        self.assertIsNone(sql("SELECT mlcache.lock_acquire(%s, wait => '0')", self.key))
        for method in ("renew", "fence", "release"):
            self.cache.on_lock("a", method)
        self.fails("LockLost", self.cache.on_lock, "a", "fence")
        self.fails("division by zero", self.cache.hold, self.key, "SELECT 1 / 0")
        self.cache.hold(self.key, "SELECT")
        self.assertEqual(sql("SELECT count(*) FROM mlcache.lock_holders(%s)", self.key), 0)


@contextlib.contextmanager
def moving_locks():
    """Begins to move the locks' hash slot.  Yields a function that counts the refusals."""
    first = redis.Redis("127.0.0.1", CLUSTER, decode_responses=True)
    slot = first.execute_command("CLUSTER", "KEYSLOT", sql("SELECT mlcache.lock_namespace()"))
    ranges = first.execute_command("CLUSTER", "SLOTS")
    old = next(node for low, high, node in ranges if low <= slot <= high)
    new = next(node for _, _, node in ranges if node[2] != old[2])
    source, receiver = (redis.Redis(*node[:2]) for node in (old, new))

    def refusals():
        return int(re.sub(r"\D", "", str(receiver.info("errorstats").get("errorstat_TRYAGAIN", 0))))

    before = refusals()
    receiver.execute_command("CLUSTER", "SETSLOT", slot, "IMPORTING", old[2])
    source.execute_command("CLUSTER", "SETSLOT", slot, "MIGRATING", new[2])
    try:
        yield lambda: refusals() - before
    finally:
        while keys := source.execute_command("CLUSTER", "GETKEYSINSLOT", slot, 100):
            source.migrate(*new[:2], keys, 0, 60000)
        for node in receiver, source:
            node.execute_command("CLUSTER", "SETSLOT", slot, "NODE", new[2])


class InCluster(Anywhere):
    def test_a_lock_outlasts_the_move_of_its_hash_slot(self):
        self.open(pool=False)
        self.cache.new_lock("a", self.key, ttl=600)
        self.assertTrue(self.cache.on_lock("a", "acquire"))
        for method, holders in ("renew", 1), ("release", 0):
            with moving_locks() as refusals:
                self.cache.begin("on_lock", "a", method)
                until(lambda: refusals() > 17)      # more than a driver's own tries
            self.cache.answer()
            self.assertEqual(sql("SELECT count(*) FROM mlcache.lock_holders(%s)", self.key),
                             holders)

    def test_a_user_who_may_not_check_the_claim_reads_from_the_database(self):
        place = {DATABASE[self.client]: twin()}
        self.open(pool=False)
        self.fill(self.key, self.query)
        self.cache.end()
        ranges = redis.Redis("127.0.0.1", CLUSTER).execute_command("CLUSTER", "SLOTS")
        for port in {node[1] for _, _, node in ranges}:
            redis.Redis("127.0.0.1", port).execute_command(
                "ACL SETUSER", "app", "on", ">secret", "~*", "+@all", "-fcall", "+fcall|mlc_get",
                "+fcall|mlc_peek")
        self.cache.open(CLUSTER, place, False, "app")
        self.assertEqual(self.cache.by_query(self.key, "SELECT 'twin'"), "twin")
        self.assertEqual(self.cache.stats()["reasons"], {"refused": 1})
        self.assertIn("reading without Redis", str(self.cache.warnings()))

    def test_the_near_cache_is_off(self):
        self.open()
        self.all_read("old", near=True)
        self.assertIn("no cluster", str(self.cache.warnings()))


class Reads(Scenario):
    def test_the_acls_of_the_manual_suffice(self):
        self.open(pool=False, user=self.allow())
        self.keep_near(self.readers()[1])
        applied(self.change)
        self.fill(self.key, self.query, tags=["search"])
        self.cache.hold(self.key, "SELECT")
        self.assertEqual(self.cache.warnings(), [])

    def test_a_state_without_its_holder_serves_only_its_own_database(self):
        """A flush between the relay's claim and its arming leaves such a state."""
        state = "mlc:state:" + sql("SELECT mlcache.lock_namespace()")
        place = {DATABASE[self.client]: twin()}
        self.open(pool=False)
        self.addCleanup(REDIS.hset, state, "holder", REDIS.hget(state, "holder"))
        REDIS.hdel(state, "holder")
        self.fill(self.key, self.query)
        self.cache.end()
        self.cache.open(WIRE.path, place, False, None)
        self.assertEqual(self.cache.by_query(self.key, "SELECT 'twin'"), "twin")
        self.assertEqual(self.cache.stats()["reasons"], {"foreign": 1})

    def test_a_reader_needs_only_read_rights_and_hits_come_from_redis(self):
        role = "reader " + self.client
        sql(f'CREATE ROLE "{role}" LOGIN; GRANT SELECT ON product TO "{role}"')
        self.open(postgres={"user": role}, user=self.allow(1))
        until(lambda: self.cache.get(self.key) and REDIS.set(self.key, "marked", xx=True)
              and self.cache.get(self.key) == "marked")

    def test_a_change_during_the_load_is_not_undone(self):
        self.open()
        self.keep_near(lambda **o: self.cache.by_query(self.free + "x", "SELECT 1", **o))
        slow = self.query.replace("WHERE", ", pg_advisory_xact_lock(1) WHERE")
        for how, key, tags in ("by_query", self.key, []), ("by_function", self.free, ["search"]):
            applied(self.change.replace("new", "old"))
            sql("SELECT pg_advisory_lock(1)")
            self.cache.begin(how, key, slow, tags=tags, near=True)
            until(lambda: sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
            applied(self.change)
            sql("SELECT pg_advisory_unlock(1)")
            self.assertIn("old", self.cache.answer())
            self.assertIn("new", self.cache.by_query(key, self.query, tags=tags, near=True))

    def test_a_load_that_outlasts_the_default_lease_is_cached(self):
        self.open(lease=None)
        slow = self.query.replace("WHERE", ", pg_advisory_xact_lock(1) WHERE")
        for key, tags in (self.key, []), (self.free, ["search"]):
            sql("SELECT pg_advisory_lock(1)")
            self.cache.begin("by_query", key, slow, tags=tags)
            until(lambda: sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
            guard = f"mlc:{{{key}}}"
            REDIS.set(guard, re.sub(r"\|\d{13}\|", "|1|", REDIS.get(guard)))    # the deadline
            sql("SELECT pg_advisory_unlock(1)")
            self.assertEqual(self.cache.answer(), REDIS.get(key))

    def test_a_transaction_reads_its_own_view_and_caches_none_of_it(self):
        self.open(pool=False)
        self.fill(self.key, self.query)
        self.cache.sql("BEGIN; " + self.change)
        self.all_read("new")
        self.cache.sql("ROLLBACK")
        self.all_read("old")
        self.cache.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
        applied(self.change)
        self.all_read("old")
        self.cache.sql("COMMIT; BEGIN")
        self.all_read("new")
        self.fill(self.key, self.query)
        self.cache.by_function(self.free + "x", self.change + " RETURNING name")
        self.assertFalse(REDIS.exists(self.free + "x"))

    def test_a_standby_fills_nothing(self):
        self.open(postgres={"host": os.environ["MLC_STANDBY"]})
        WIRE.commands.clear()
        self.assertEqual(self.cache.by_query(self.free, "SELECT 1"), "1")
        self.assertEqual(WIRE.count(b"mlc_fill"), 0)

    def test_a_standby_that_lags_gives_nothing_too_old(self):
        if not sql("SELECT to_regclass('account')"):
            sql("CREATE TABLE account (id int PRIMARY KEY)")
            sql("SELECT mlcache.attach('account', key => 'account:{id}', consistency => 'strong')")
        host = os.environ["MLC_STANDBY"]
        self.open(postgres={"host": host, "options": "-c mlcache.standby_wait=0"})
        standby = psycopg.connect(host=host, autocommit=True)
        self.addCleanup(standby.close)

        def replayed():
            version = sql("SELECT mlcache.fill_version()")
            until(lambda: standby.execute("SELECT mlcache.fill_version()").fetchone()[0] >= version)
            return version

        replayed()
        standby.execute("SELECT pg_wal_replay_pause()")
        try:
            sql(self.change)
            version = sql("SELECT mlcache.fill_version()")
            for read in self.readers():
                self.fails("has not arrived", read, min_version=version)
            for read in self.cache.by_query, self.cache.by_function:
                self.fails("strong rule", read, f"account:{self.number}", "SELECT 'old'")
        finally:
            standby.execute("SELECT pg_wal_replay_resume()")
        self.all_read("new", min_version=replayed())

    def test_a_loader_reads_the_cache_on_a_pool_of_one(self):
        self.open()
        self.assertRegex(self.cache.nested(self.free, self.key), "old.*!")
        self.assertTrue(REDIS.exists(self.free))

    def test_a_slow_loader_is_waited_for_and_one_too_slow_is_told(self):
        self.open(patience=None)
        lease = REDIS.fcall("mlc_get", 1, self.free, "slow", 600_000)
        self.cache.begin("by_query", self.free, "SELECT 'mine'")
        time.sleep(1.2)     # longer than the short patience of a reader on a standby
        REDIS.fcall("mlc_fill", 1, self.free, "slow", "theirs", 0, lease[1],
                    sql("SELECT mlcache.fill_version()"), 0)
        self.assertEqual(self.cache.answer(), "theirs")
        self.cache.end()
        self.cache.open(WIRE.path, {}, False, None, lease=0.001, timeout=600)
        self.cache.by_query(self.free + "x", "SELECT pg_sleep(0.02)")
        self.assertIn("longer than the option lease", str(self.cache.warnings()))

    def test_a_replaced_master_is_told_and_left(self):
        real, WIRE.target = WIRE.target, os.environ["MLC_OLD_MASTER"]
        try:
            self.open()
            until(lambda: time.sleep(0.2) or self.cache.get(self.key) and self.cache.warnings())
        finally:
            WIRE.target = real
        self.assertIn("not armed", str(self.cache.warnings()))
        self.assertEqual(list(self.cache.stats()["reasons"]), ["unarmed"])
        until(lambda: time.sleep(0.2) or self.cache.get(self.key) and self.cache.stats()["hits"])

    def test_reads_are_counted_and_a_broken_hook_fails_none(self):
        self.open(pool=False, hook="broken")
        for _ in range(2):
            self.cache.by_query(self.free, "SELECT 1")
        self.cache.sql("BEGIN; " + self.change)
        self.cache.get(self.key)
        self.cache.sql("ROLLBACK")
        self.assertEqual(self.cache.reads(),
                         [[self.free, "miss"], [self.free, "redis"], [self.key, "transaction"]])
        self.assertEqual(self.cache.stats(), {
            "hits": 1, "misses": 2, "reasons": {"miss": 1, "redis": 1, "transaction": 1}})
        self.assertRegex(str(self.cache.warnings()), "on_?[rR]ead has failed")

    def test_a_client_that_is_off_leaves_redis_alone(self):
        self.open(enabled=False, hold=True)
        WIRE.commands.clear()
        self.all_read("old", near=True)
        self.fails("rule", self.cache.merge, self.key, {"name": "new"})
        self.assertEqual(WIRE.count(b"mlc"), 0)
        self.assertEqual(self.cache.stats()["reasons"], {"off": 3})

    def test_a_database_without_a_server_needs_no_redis(self):
        name = f"laptop_{os.getpid()}_{self.client.replace('-', '_')}"
        sql(f"CREATE DATABASE {name}")
        self.addCleanup(sql, f"DROP DATABASE {name} WITH (FORCE)")
        query = "SELECT name FROM t"
        with psycopg.connect(dbname=name, autocommit=True) as session:
            session.execute("""CREATE EXTENSION mlcache;
                CREATE TABLE t (id int PRIMARY KEY, name text); INSERT INTO t VALUES (1, 'own');
                SELECT mlcache.attach('t', key => 't:{id}')""")
        place = {DATABASE[self.client]: name}
        for address, reason in (None, "off"), (CLUSTER or WIRE.path, "unarmed"):
            self.cache.open(address, place, False, None)
            self.assertIn("own", self.cache.get("t:1", near=True, min_version=self.cache.version()))
            self.assertEqual(self.cache.by_query("free", query, tags=["all"]), "own")
            self.cache.invalidate_tag("all")
            self.assertEqual(self.cache.stats()["reasons"], {reason: 2})
            if address is None:
                self.fails("locks need a Redis", self.cache.new_lock, "lock", "name")
            self.cache.end()

    def test_an_http_cache_is_not_taken_for_redis(self):
        name = f"edge_{os.getpid()}_{self.client.replace('-', '_')}"
        port = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        sql(f"CREATE DATABASE {name}")
        self.addCleanup(sql, f"DROP DATABASE {name} WITH (FORCE)")
        with psycopg.connect(dbname=name) as session:
            session.execute(f"""CREATE EXTENSION mlcache;
                CREATE SERVER edge FOREIGN DATA WRAPPER mlcache
                    OPTIONS (url 'http://127.0.0.1:{port}', kind 'varnish');
                CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
                    OPTIONS (url '{os.environ["MLC_REDIS_URL"]}', namespace '{name}')""")
        self.open(postgres={DATABASE[self.client]: name})
        self.assertEqual(self.cache.by_query("free", "SELECT 'own'"), "own")
        self.assertGreater(WIRE.count(name.encode()), 0)

    def test_a_value_that_the_column_cannot_hold_is_no_row(self):
        if not sql("SELECT to_regclass('odd')"):
            sql("CREATE TABLE odd (id uuid, day date, data bytea, PRIMARY KEY (id, day, data))")
            sql("SELECT mlcache.attach('odd', key => 'odd:{id}:{day}:{data}')")
            sql("CREATE TABLE cast_off (id text PRIMARY KEY)")
            sql("SELECT mlcache.attach('cast_off', key => 'cast:{id}', loader => 'SELECT $1::int')")
        self.open(pool=False)
        odd = "odd:" + "0" * 32
        keys = ["product:99999999999", "product:x", "product:%00", "product:%FF",
                "odd:1:2020-01-01:", odd + ":2020-02-30:", odd + ":2020-01-01:%5Cxz"]
        for start in "SELECT", "BEGIN; " + self.change:
            self.cache.sql(start)
            self.assertEqual([self.cache.get(key) for key in keys], [None] * len(keys))
        self.cache.sql("COMMIT")
        self.assertIn("new", sql(self.query))
        self.fails("invalid input", self.cache.get, "cast:x")

    def test_own_writes_are_read_while_the_near_cache_and_redis_lag(self):
        self.open()
        for read in self.readers():
            self.keep_near(read)
        sql("SELECT mlcache.pause('redis')")
        try:
            until(lambda: sql("SELECT state FROM mlcache.stat_servers") == "paused")
            sql(self.change)
            version = self.cache.version()
            self.all_read("new", min_version=version, near=True)
        finally:
            applied("SELECT mlcache.resume('redis')")
        sql(self.change)
        self.fill(self.key, self.query, min_version=self.cache.version())

    def test_a_failed_loader_holds_nobody_up(self):
        self.open()
        self.fails("division by zero", self.cache.by_query, self.key, "SELECT 1 / 0")
        self.fails("loader must return", self.cache.by_function, self.key, "SELECT 1")
        self.all_read("old")

    def test_a_reader_does_not_wait_for_one_load_after_another(self):
        self.open()
        lengths = itertools.count(600_000, 1000)

        def begin_a_load():
            return REDIS.fcall("mlc_get", 1, self.free, "other", next(lengths))

        begin_a_load()
        with ThreadPoolExecutor(1) as worker:
            read = worker.submit(self.cache.by_query, self.free, "SELECT 'mine'")
            until(lambda: begin_a_load() and read.done())
        self.assertEqual(read.result(), "mine")

    def test_a_reader_that_joins_an_overdue_load_renews_its_lease(self):
        self.open(lease=None)
        REDIS.fcall("mlc_get", 1, self.free, "dead-lasting", 2)
        sql("SELECT pg_advisory_lock(1)")
        self.cache.begin("by_query", self.free, "SELECT 'mine' FROM pg_advisory_xact_lock(1)")
        until(lambda: sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
        first = REDIS.get(guard := f"mlc:{{{self.free}}}")
        until(lambda: REDIS.get(guard) != first)
        sql("SELECT pg_advisory_unlock(1)")
        self.assertEqual([self.cache.answer(), REDIS.get(self.free)], ["mine"] * 2)

    def test_a_dead_loader_is_waited_for_but_not_for_ever(self):
        self.open(patience=0.1)

        def asks_again():
            REDIS.fcall("mlc_get", 1, self.key, "dead", 600_000)
            WIRE.commands.clear()
            self.assertIn("old", self.cache.by_query(self.key, self.query))
            REDIS.delete(self.key)
            return WIRE.count(b"mlc_get") > 1
        until(asks_again)

    def test_a_redis_that_is_gone_costs_only_the_cache(self):
        self.open(timeout=0.25, retry_after=0.25, lease=1, patience=0)
        self.fill(self.key, self.query)
        with WIRE.cut():
            applied(self.change)
            self.all_read("new", near=True)
            self.fails("", self.cache.hold, self.key, "SELECT")
        self.assertIn("reading without Redis", str(self.cache.warnings()))
        self.fill(self.free + "x", self.query)

    def test_a_silent_redis_is_asked_once(self):
        self.open(timeout=0.1, retry_after=600)
        with WIRE.holding(b"fcall"):
            self.all_read("old")
        self.all_read("old")
        self.assertLessEqual(WIRE.count(b"\n%b\r" % self.key.encode()), 1)

    def test_a_redis_that_refuses_costs_only_the_cache(self):
        self.open()
        REDIS.config_set("maxmemory", 1)
        try:
            for _ in range(2):      # the second would wait for the lease of the first
                self.assertIn("old", self.cache.by_query(self.key, self.query))
        finally:
            REDIS.config_set("maxmemory", 0)

    def test_wrong_calls_are_refused(self):
        self.open()
        self.fails("MLCARG", self.cache.get, "mlc:events")
        self.fails("must be a string", self.cache.get, 42)
        self.fails("24 lower-case", self.cache.get, self.key, min_version="0")
        self.fails("tags must be", self.cache.by_query, self.free, "SELECT 1", tags="search")
        self.fails("ttl must be", self.cache.by_query, self.free, "SELECT 1", ttl=0)

    def test_keys_are_spelled_as_the_extension_spells_them(self):
        self.open(pool=False)
        table = f"typed{self.number}"
        template = "{{%s}}:{a}:{b}:{c}:{d}:{e}:{f}:{g}" % table
        sql(f"""CREATE TABLE {table} (a text, b int8, c bool, d uuid, e timestamptz, f bytea,
                                      g numeric, PRIMARY KEY (a, b, c, d, e, f, g))""")
        applied("SELECT mlcache.attach(%s, key => %s, action => 'replicate')", table, template)
        applied(f"""INSERT INTO {table} VALUES
            (%s, -9007199254740993, true, gen_random_uuid(), '2020-01-01 00:10+02', 'a', 1.50),
            ('', 0, false, gen_random_uuid(), '2020-06-01 10:00:00.25Z', '', 1e-9)""",
                "".join(map(chr, range(1, 300))) + "👟")
        self.cache.sql("SET TimeZone = 'Asia/Tokyo'")
        self.assertCountEqual(
            [self.cache.key_of_row(template, f"SELECT * FROM {table} WHERE c = {c}")
             for c in (True, False)], REDIS.keys(f"{{{table}}}*"))
        for wrong, value in ("a:{a}", "NULL"), ("a:{a}", "0.1::real"), ("a:{b}", 1), ("a:{a", 1):
            self.fails("TypeError|ValueError", self.cache.key_of_row, wrong, f"SELECT {value} AS a")


class NearCache(Scenario):
    def open_near(self, **options):
        self.open(**options)
        self.keep_near(self.readers()[1])

    def becomes_new(self):
        until(lambda: "new" in self.cache.get(self.key, near=True))

    def test_the_near_cache_follows_keys_tags_and_patterns(self):
        self.open()
        for n, read in enumerate(self.readers()):
            self.keep_near(read)
            applied(self.change.replace("new", f"new{n}"))
            until(lambda: f"new{n}" in read(near=True))
        for removal in "invalidate_tag('front')", "invalidate_pattern('ban*')":
            applied("SELECT mlcache.set('banner', 'sale', tags => '{front}')")
            self.keep_near(lambda **o: self.cache.get("banner", **o))
            applied("SELECT mlcache." + removal)
            until(lambda: self.cache.get("banner", near=True) is None)

    def test_no_hit_outlives_a_late_relay(self):
        self.open()
        set_deadline(self, "1s")
        applied("SELECT mlcache.set('banner', 'sale')")
        for read in self.readers():
            self.keep_near(read)
        self.pause()
        sql(self.change)
        for read in self.readers():
            until(lambda: "new" in read(near=True))
        self.all_read("new")
        values = dict(self.cache.many([self.key, "banner"]))
        self.assertIn("new", values[self.key])
        self.assertEqual(values["banner"], "sale")

    def test_an_answer_that_its_event_overtook_is_not_kept(self):
        self.open()
        self.keep_near(self.readers()[2])
        self.fill(self.key, self.query)
        with WIRE.holding(b"mlc_near_peek", reply=True) as held:
            self.cache.begin("get", self.key, near=True)
            until(held)
            applied(self.change)
            until(lambda: WIRE.count(REDIS.xrevrange("mlc:events", count=1)[0][0].encode()))
        self.cache.answer()
        self.assertIn("new", self.cache.get(self.key, near=True))

    def miss_events(self, *command):
        self.open_near()
        with WIRE.holding(b"xread") as held:
            until(held)
            applied(self.change)
            REDIS.execute_command(*command)
        self.becomes_new()

    def test_a_trimmed_stream_empties_it(self):
        self.miss_events("XTRIM", "mlc:events", "MAXLEN", 0)

    def test_a_deleted_stream_empties_it(self):
        self.miss_events("DEL", "mlc:events")

    def test_so_does_a_flushed_redis(self):
        self.miss_events("FLUSHALL")

    def test_it_follows_absent_rows_and_truncation(self):
        self.open_near()
        for change, is_there in (("TRUNCATE product", False),
                                 (f"INSERT INTO product VALUES ({self.number}, 'new')", True)):
            applied(change)
            until(lambda: bool(self.cache.get(self.key, near=True)) == is_there)
            self.keep_near(self.readers()[1])

    def miss_a_deleted_event(self, later_events):
        """Older events stay, so that the stream does not look trimmed."""
        applied("SELECT mlcache.delete('older')")
        self.open_near()
        with WIRE.holding(b"xread") as held:
            until(held)
            (end, _), = REDIS.xrevrange("mlc:events", count=1)
            applied(self.change)
            REDIS.xdel("mlc:events", *dict(REDIS.xrange("mlc:events", "(" + end)))
            for _ in range(later_events):
                applied("SELECT mlcache.delete('later')")
        self.becomes_new()

    def test_an_event_that_a_consumer_deletes_empties_it(self):
        self.miss_a_deleted_event(0)

    def test_so_does_one_before_later_events(self):
        self.miss_a_deleted_event(2)

    def test_it_does_not_serve_over_a_silent_link(self):
        self.open_near(near_silence=0.5)
        with WIRE.holding(b"xread") as held:
            until(held)
            applied(self.change)
            self.becomes_new()

    def test_a_late_answer_does_not_bring_the_old_copy_back(self):
        self.open_near(near_silence=1)
        WIRE.commands.clear()
        until(lambda: WIRE.count(b"xread") > 1)     # so the next answer extends its time
        with contextlib.ExitStack() as silence:
            until(silence.enter_context(WIRE.holding(b"xinfo")))
            applied(self.change)
            self.becomes_new()
            with WIRE.holding(b"xread") as held:
                silence.close()
                until(held)
                self.assertIn("new", self.cache.get(self.key, near=True))

    def test_it_comes_back_empty_after_a_cut(self):
        self.open_near(timeout=0.5, lease=1, patience=0)
        self.keep_near(self.readers()[2])       # and is not read during the cut
        with WIRE.cut():
            applied(self.change)
            self.becomes_new()
        WIRE.commands.clear()
        until(lambda: WIRE.count(b"xread") > 1)
        self.all_read("new", near=True)

    def test_it_stops_when_the_stream_is_turned_off(self):
        self.open_near()
        applied("ALTER SERVER redis OPTIONS (DROP stream)")
        try:
            until(lambda: self.cache.get(self.key, near=True) and self.cache.warnings())
            self.all_read("old", near=True)
            applied(self.change)
            self.all_read("new", near=True)
        finally:
            applied("ALTER SERVER redis OPTIONS (ADD stream '10000')")
        self.keep_near(self.readers()[1])

    def test_its_size_and_its_ttl_are_kept(self):
        self.open_near(near_size=1)
        self.keep_near(self.readers()[2])
        self.assertFalse(self.is_near(self.readers()[1]))
        self.cache.by_query(self.free + "x", "SELECT 1", ttl=0.05, near=True)
        # Without a ttl, a hit in the entry's last moment would be kept for near_ttl.
        until(lambda: self.cache.by_query(self.free + "x", "SELECT 2", ttl=0.05, near=True) == "2")


class Locks(Scenario):
    def take(self, handle, name, **options):
        self.cache.new_lock(handle, name, ttl=600, **options)
        self.addCleanup(self.give_back, handle)
        return self.cache.on_lock(handle, "acquire")

    def give_back(self, handle):
        with contextlib.suppress(Failed):
            self.cache.on_lock(handle, "release")

    def foreign(self, function, *args):
        return REDIS.fcall(function, 0, sql("SELECT mlcache.lock_namespace()"), *args)

    def test_a_lost_lock_is_fenced_off(self):
        self.open(pool=False)
        self.take("first", self.key, owner="first")
        self.foreign("mlc_unlock", self.key, "first")
        self.assertTrue(self.take("second", self.key))
        self.cache.on_lock("second", "fence")
        self.fails("fencing", self.cache.on_lock, "first", "fence")
        self.fails("LockLost", self.cache.on_lock, "first", "renew")
        self.fails("LockLost", self.cache.on_lock, "first", "release")

    def test_a_lock_lost_before_its_token_is_not_had(self):
        self.open()
        self.cache.new_lock("a", self.key, owner="slow")
        with WIRE.holding(b"mlc_lock", reply=True) as held:
            self.cache.begin("on_lock", "a", "acquire")
            until(held)
            self.foreign("mlc_unlock", self.key, "slow")
        self.assertFalse(self.cache.answer())

    def test_sharers_pass_each_other(self):
        self.open(pool=False)
        self.assertEqual([self.take(n, self.key, shared=n != "c") for n in "abc"],
                         [True, True, False])
        for handle in "ba":
            self.cache.on_lock(handle, "fence")

    def pause(self):
        sql("SELECT mlcache.pause('redis')")
        self.addCleanup(applied, "SELECT mlcache.resume('redis'), txid_current()")
        until(lambda: sql("SELECT state = 'paused' FROM mlcache.stat_servers"))

    def modes(self):
        return sql("SELECT string_agg(mode, '') FROM mlcache.lock_holders(%s)"
                   " WHERE expires > now() + '5 min'", self.key)

    def test_a_nested_lock_leaves_the_outer_one(self):
        self.open(pool=False)
        self.take("outer", self.key, owner="work")
        for shared in False, True:
            self.cache.new_lock("inner", self.key, owner="work", ttl=120, shared=shared)
            for method in "acquire", "fence", "release":
                self.cache.on_lock("inner", method)
            self.assertEqual(self.modes(), "exclusive")
        for method in "fence", "release":
            self.cache.on_lock("outer", method)
        self.assertIsNone(self.modes())

    def test_a_refused_release_can_be_repeated(self):
        self.open()
        self.addCleanup(REDIS.config_set, "min-replicas-to-write", 0)
        for handle in "outer", "inner":
            self.take(handle, self.key, owner="work")
        for handle, method, left in (("inner", "release", "exclusive"),
                                     ("outer", "acquire", "exclusive"), ("outer", "release", None)):
            REDIS.config_set("min-replicas-to-write", 1)
            self.fails("replicas", self.cache.on_lock, handle, "release")
            REDIS.config_set("min-replicas-to-write", 0)
            self.cache.on_lock(handle, method)
            self.assertEqual(self.modes(), left)

    def test_a_release_whose_answer_is_lost_is_not_repeated(self):
        self.open()
        self.take("a", self.key)
        WIRE.commands.clear()
        with WIRE.losing(b":1\r\n") as lost:
            self.cache.begin("on_lock", "a", "release")
            until(lost)
        with WIRE.cut():
            pass
        self.fails("", self.cache.answer)
        self.assertEqual(WIRE.count(b"mlc_unlock"), 1 + (self.client == "ioredis"))     # by itself

    def test_a_nested_lock_that_is_not_had_leaves_the_outer_one(self):
        self.open()
        self.take("outer", self.key, owner="work", shared=True)
        self.foreign("mlc_lock", self.key, "other", "S", 600_000, 0)
        self.assertFalse(self.take("inner", self.key, owner="work"))
        self.assertEqual(self.modes(), "sharedshared")

    def test_a_lost_lock_does_not_free_the_next_of_its_owner(self):
        self.open(pool=False)
        self.take("lost", self.key, owner="work")
        self.foreign("mlc_unlock", self.key, "work")
        self.fails("LockLost", self.cache.on_lock, "lost", "fence")
        self.take("next", self.key, owner="work")
        self.fails("LockLost", self.cache.on_lock, "lost", "release")
        self.assertEqual(self.modes(), "exclusive")

    def test_a_lock_left_to_expire_does_not_live_on_in_later_ones(self):
        self.open()
        self.cache.new_lock("left", self.key, owner="work", ttl=1)
        self.cache.on_lock("left", "acquire")

        def is_free_after_a_job():
            self.cache.new_lock("job", self.key, owner="work", ttl=1)
            self.cache.on_lock("job", "acquire")
            self.give_back("job")
            return not sql("SELECT count(*) FROM mlcache.lock_holders(%s)", self.key)

        until(is_free_after_a_job)

    def test_a_holder_with_the_last_connection_gets_its_hit(self):
        self.open()
        self.fill(self.key, self.query)
        applied("SELECT mlcache.lock_namespace(), mlcache.lock_token(), txid_current()")
        self.assertIn("old", self.cache.read_without_room(self.key))

    def test_reads_under_a_lock_are_current(self):
        self.open(pool=False)
        set_deadline(self, "0")
        self.fill(self.key, self.query)
        self.all_read("old")
        self.pause()
        sql(self.change)
        self.assertIn("old", self.cache.get(self.key))
        self.take("a", self.key)
        self.all_read("new")
        self.cache.on_lock("a", "release")
        own = self.change.replace("new", "own")
        self.assertIn("own", self.cache.write_under_lock(self.key, own))

    def test_a_free_key_under_a_lock_is_not_missing_while_the_relay_is_late(self):
        self.open(postgres={"options": "-c mlcache.synchronous_apply_timeout=10"})
        applied("SELECT mlcache.set(%s, '100')", self.free)
        configure("mlcache.fault_points", "relay-before-applying=wait")
        self.addCleanup(configure, "mlcache.fault_points", "")
        sql("SELECT pg_advisory_lock(classid, objid)"
            " FROM mlcache.fault_lock('relay-before-applying')")
        self.addCleanup(sql, "SELECT pg_advisory_unlock_all()")
        until(lambda: sql(self.change.replace("new", "old")) or sql(
            "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
        sql(self.change)
        self.take("a", self.key)
        self.assertEqual(self.cache.get(self.free), "100")
        values = dict(self.cache.many([self.free, self.free + ":unset", self.key]))
        self.assertEqual([values[self.free], values[self.free + ":unset"]], ["100", None])
        self.assertIn("new", values[self.key])
        sql("SELECT mlcache.set(%s, '110')", self.free)
        self.fails("free key under a lock", self.cache.get, self.free)
        self.fails("free key under a lock", self.cache.many, [self.free, self.key])

    def test_reads_under_a_lock_fail_where_a_free_key_could_seem_missing(self):
        self.open()
        self.take("a", self.key)
        pretend = "UPDATE pg_extension SET extversion = %s WHERE extname = 'mlcache'"
        self.addCleanup(sql, pretend, sql(
            "SELECT extversion FROM pg_extension WHERE extname = 'mlcache'"))
        sql(pretend, "1.3")
        self.fails("too old for reads under a lock", self.cache.get, self.free)
        sql(pretend, "1.10")
        self.assertIsNone(self.cache.get(self.free))

    def test_sql_reads_under_a_clients_lock_are_current(self):
        self.open()
        until(lambda: sql("SELECT mlcache.get(%s)", self.key) and REDIS.exists(self.key))
        self.pause()
        sql(self.change)
        self.take("a", self.key)
        self.assertIn("new", sql("SELECT mlcache.get(%s)", self.key))

    def change_and_lock_again(self):
        sql("SELECT mlcache.lock_acquire(%s)", self.key)
        sql(self.change)
        sql("SELECT mlcache.lock_release(%s), mlcache.lock_acquire(%s)", self.key, self.key)
        self.addCleanup(sql, "SELECT mlcache.lock_release(%s)", self.key)

    def test_reads_under_a_sessions_lock_are_current(self):
        self.open(near_silence=None)
        self.keep_near(self.readers()[1])
        self.pause()
        self.change_and_lock_again()
        self.all_read("new", near=True)
        self.all_read("new")

    def test_a_sessions_lock_outwaits_a_near_cache_that_hears_nothing(self):
        self.open(near_silence=None)
        self.keep_near(self.readers()[1])
        with WIRE.holding(b"xread") as held:
            until(held)
            self.change_and_lock_again()
            self.all_read("new", near=True)

    def test_functions_under_a_lock_are_current(self):
        self.open(pool=self.client in ("ioredis", "node-redis"))
        applied("SELECT mlcache.watch('product')")
        self.addCleanup(applied, "SELECT mlcache.unwatch('product')")
        until(lambda: self.cache.memoized(self.query, None) and self.cache.stats()["hits"] > 1)
        self.pause()
        sql(self.change)
        for value in self.cache.memoized(self.query, self.key):
            self.assertIn("new", value)

    def test_a_deadlock_is_told(self):
        self.open()
        self.take("a", self.key, owner=self.key)
        for name in self.free, self.key:
            self.foreign("mlc_lock", name, self.free, "X", 600_000, 600_000)
        self.fails("Deadlock.*waits for", self.take, "b", self.free, owner=self.key, wait=30)


open_shop()
SUITES = (InCluster,) if CLUSTER else (Anywhere, Reads, Waits, NearCache, Locks)
globals().update(for_each_client(*SUITES))
main()
