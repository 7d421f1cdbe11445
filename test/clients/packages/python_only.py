"""The Python client among Django, SQLAlchemy, gevent, event loops and redis-py's retries."""
import asyncio
import json
import os
import select
import socket
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import asyncpg
import mlcache
import psycopg
import psycopg2.pool
import psycopg_pool
import redis.asyncio.retry
import redis.backoff
import redis.retry
from mlctest import PATIENCE, main, until
from rig import HERE, REDIS, SESSION, applied, make_shop, serves_holders, sql

URL = os.environ["MLC_REDIS_URL"]
OPTIONS = mlcache.Options(timeout=PATIENCE)


class Python(unittest.TestCase):
    def setUp(self):
        applied("INSERT INTO product (name) VALUES ('old')")
        self.number = sql("SELECT max(id) FROM product")
        self.key = f"product:{self.number}"

    def test_a_burst_of_locks_passes_the_default_limit_of_pools(self):
        """Any redis-py gets a default limit here, as version 8 has."""
        kind, plain = redis.asyncio.ConnectionPool, redis.asyncio.ConnectionPool.__init__
        self.addCleanup(setattr, kind, "__init__", plain)
        kind.__init__ = lambda pool, max_connections=None, **more: plain(
            pool, max_connections=max_connections or 3, **more)

        async def failures(given):
            async def job(number):
                async with cache.lock(f"{name}:{number}"):
                    pass

            name = os.urandom(8).hex()
            async with (asyncpg.create_pool(min_size=10) as pool,
                        mlcache.AsyncCache(given, pool, OPTIONS) as cache):
                await job(0)
                REDIS.client_pause(300)
                results = await asyncio.gather(*map(job, range(30)), return_exceptions=True)
            return list(filter(None, results))

        client = redis.asyncio.Redis.from_url(URL, socket_timeout=PATIENCE)
        self.assertEqual([asyncio.run(failures(given)) for given in (URL, client)], [[], []])
        self.assertEqual(client.connection_pool.max_connections, 3)

    def test_a_django_alias_follows_the_thread_that_reads(self):
        from django.conf import settings
        from django.db import connections, transaction
        settings.configure(DATABASES={"default": {}, "shop": {
            "ENGINE": "django.db.backends.postgresql", "NAME": SESSION.info.dbname}})
        cache = mlcache.Cache(URL, connections["shop"], OPTIONS)
        self.assertIn("old", cache.get(self.key))

        def request():
            with transaction.atomic("shop"), connections["shop"].cursor() as cursor:
                cursor.execute("UPDATE product SET name = 'new' WHERE id = %s", [self.number])
                self.assertIn("new", cache.get(self.key))
                self.assertIsNone(cache.get("product:99999999999"))
                self.assertIn("new", cache.get(self.key))

        ThreadPoolExecutor().submit(request).result()

    def test_a_holder_with_the_last_connection_of_psycopg2_gets_its_hit(self):
        pool = psycopg2.pool.ThreadedConnectionPool(1, 1, "")
        self.addCleanup(pool.closeall)
        with mlcache.Cache(URL, pool, OPTIONS) as cache:
            until(lambda: cache.get(self.key) and cache.stats()["hits"])
            with cache.lock(self.key, ttl=600):
                until(serves_holders)
                connection = pool.getconn()
                self.assertIn("old", cache.get(self.key))
                pool.putconn(connection)

    def test_a_holder_with_the_last_connection_of_asyncpg_gets_its_hit(self):
        async def read():
            async with (asyncpg.create_pool(min_size=1, max_size=1) as pool,
                        mlcache.AsyncCache(URL, pool, OPTIONS) as cache):
                while not cache.stats()["hits"]:
                    await cache.get(self.key)
                async with cache.lock(self.key, ttl=600), pool.acquire():
                    until(serves_holders)
                    return await cache.get(self.key)

        self.assertIn("old", asyncio.run(asyncio.wait_for(read(), PATIENCE)))

    def alike_on_asyncpg(self, read):
        """Returns what read() gives on psycopg, with a pool or a transaction of either driver."""
        async def on(database):
            async with mlcache.AsyncCache(URL, database, OPTIONS) as cache:
                return await read(cache)

        async def results():
            async with await psycopg.AsyncConnection.connect(autocommit=True) as connection:
                expected = await on(connection)
            async with asyncpg.create_pool(min_size=1, max_size=1) as pool:
                self.assertEqual(await on(pool), expected)
                async with pool.acquire() as connection, connection.transaction():
                    self.assertEqual(await on(connection), expected)
            return expected

        return asyncio.run(results())

    def test_asyncpg_finds_no_row_for_an_id_of_the_wrong_type(self):
        sql("CREATE TABLE cast_off (id text PRIMARY KEY)")
        applied("SELECT mlcache.attach('cast_off', key => 'cast:{id}', loader => 'SELECT $1::int')")
        wrong = ["product:x", "product:99999999999", "product:%00"]

        async def read(cache):
            return ([await cache.get(key) for key in wrong],
                    await cache.get_many([*wrong, "cast:x", self.key]))

        self.assertEqual(self.alike_on_asyncpg(read), ([None] * 3, {
            **dict.fromkeys(wrong), self.key: f'{{"id":{self.number},"name":"old"}}'}))

    def test_asyncpg_treats_the_parameters_of_a_loader_as_it_does_without_the_cache(self):
        name = "SELECT name FROM product WHERE id = "
        cases = [(name + "$1", [self.number]), (name + "$1", [str(self.number)]),
                 (name + "$1", [2 ** 70]), (name + "%s", [self.number]),
                 (name + "$1 AND name LIKE 'o%' AND id % 1 = 0", [self.number]),
                 ("SELECT (10 * $1)::text", [1.5]), ("SELECT (10 * $1::float8)::text", [1.5]),
                 ("SELECT (10 * $1)::text", [Decimal("1.5")]),
                 ("SELECT (10.0 * $1)::text", [Decimal("1.5")]),
                 ("SELECT $1::text || cardinality($2::int[])", ["'\\%s", [1, 2]])]

        async def outcome(reading):
            try:
                return await reading
            except asyncpg.PostgresError as error:
                return type(error)

        async def compare():
            async with (asyncpg.create_pool(min_size=1) as pool,
                        mlcache.AsyncCache(URL, pool, OPTIONS) as cache):
                for query, params in cases:
                    loading = cache.get_or_load(os.urandom(8).hex(), query, params)
                    self.assertEqual(await outcome(loading),
                                     await outcome(pool.fetchval(query, *params)), (query, params))
                with self.assertRaisesRegex(TypeError, r"asyncpg takes \$1"):
                    await cache.get_or_load("named", name + "%(id)s", {"id": self.number})

        asyncio.run(compare())

    def test_our_own_queries_run_on_asyncpg(self):
        sql("CREATE TABLE firm (id int PRIMARY KEY); INSERT INTO firm VALUES (1)")
        applied("SELECT mlcache.attach('firm', key => 'firm:{id}', consistency => 'strong')")

        async def read(cache):
            await cache.invalidate(self.key)
            await cache.invalidate_tag("search")
            least = await cache.version()
            found = [await cache.get(self.key, min_version=least),
                     await cache.get_many([self.key, "product:0"], min_version=least),
                     await cache.get_or_load(os.urandom(8).hex(), "SELECT 1", min_version=least),
                     await cache.get("firm:1", near=True)]
            try:
                return *found, await cache.get(self.key, min_version="0/1")
            except (asyncpg.PostgresError, psycopg.Error) as error:     # this is no subscriber
                return *found, error.sqlstate

        async def under_lock():
            async with (asyncpg.create_pool(min_size=2) as pool,
                        mlcache.AsyncCache(URL, pool, OPTIONS) as cache,
                        cache.lock(self.key, ttl=600) as lock):
                async with pool.acquire() as connection, connection.transaction():
                    await lock.fence(connection)
                    await connection.execute(
                        "UPDATE product SET name = 'new' WHERE id = $1", self.number)
                return await cache.get(self.key), (await cache.get_many([self.key]))[self.key]

        self.assertIn("old", self.alike_on_asyncpg(read)[0])
        self.assertEqual([json.loads(each)["name"] for each in asyncio.run(under_lock())],
                         ["new"] * 2)

    def test_asyncpg_takes_its_own_placeholders(self):
        async def read():
            async with (asyncpg.create_pool(min_size=1) as pool,
                        mlcache.AsyncCache(URL, pool, OPTIONS) as cache):
                return await cache.get_or_load(
                    "numbered", "SELECT name || '%s' FROM product WHERE id = $1", [self.number])

        self.assertEqual([asyncio.run(read()), REDIS.get("numbered")], ["old%s"] * 2)

    def test_asyncpg_merges_despite_a_codec_for_jsonb(self):
        sql("CREATE TABLE page (id int PRIMARY KEY, views int, seen timestamptz)")
        applied("""SELECT mlcache.attach('page', 'page:{id}',
                       merge => '{"views": "sum", "seen": "greatest", "insert": false}')""")

        async def merge():
            async with (asyncpg.create_pool(min_size=1) as pool, pool.acquire() as connection,
                        mlcache.AsyncCache(None, connection) as cache):
                await connection.set_type_codec("jsonb", encoder=json.dumps, decoder=json.loads,
                                                schema="pg_catalog")
                await cache.merge("page:1", {"views": 1})
                await cache.merge("page:1", {"views": 2, "seen": "2030-06-01 12:00"})

        sql("INSERT INTO page VALUES (1, 0)")
        asyncio.run(merge())
        sql("SELECT mlcache.flush('page')")
        self.assertEqual(sql("SELECT views FROM page"), 3)

    def test_16_readers_load_once_and_after_a_write_once_more(self):
        def load(connection):
            name, = connection.execute(
                "SELECT name FROM product WHERE id = %s", [self.number]).fetchone()
            loads.append(name)
            await_asks()
            if len(loads) <= writes:
                applied("SELECT mlcache.invalidate(%s)", key)
            return name

        def await_asks():
            """Until all other readers have had the time to ask a few times."""
            def calls():
                return REDIS.info("commandstats")["cmdstat_fcall"]["calls"]

            enough = calls() + 150
            until(lambda: len(loads) > 2 or calls() > enough)

        for writes in 0, 1:
            key, loads = f"stampede:{writes}", []
            with (psycopg_pool.ConnectionPool(min_size=2) as pool,
                  ThreadPoolExecutor(16) as workers,
                  mlcache.Cache(URL, pool, mlcache.Options(timeout=PATIENCE, lease=600)) as cache):
                reads = [workers.submit(cache.get_or_load, key, load) for _ in range(16)]
                self.assertEqual([read.result() for read in reads], ["old"] * 16)
            self.assertEqual(len(loads), 1 + writes)

    def test_a_hit_of_any_size_comes_over_a_connection_that_redis_may_close(self):
        name = "é\r\n" * 100_000
        applied("UPDATE product SET name = %s WHERE id = %s", name, self.number)
        with mlcache.Cache(URL + "?client_name=closed", SESSION, OPTIONS) as cache:
            for _ in range(3):
                for _ in range(2):
                    self.assertEqual(json.loads(cache.get(self.key))["name"], name)
                for client in REDIS.client_list():
                    if client["name"] == "closed":
                        REDIS.client_kill_filter(_id=client["id"])
            self.assertEqual(cache.stats()["reasons"], {"miss": 1, "redis": 5})

    def test_what_sqlalchemy_has_is_no_pool(self):
        from sqlalchemy import create_engine, orm
        engine = create_engine("postgresql+psycopg2://")
        with engine.connect() as connection:
            for wrong in orm.Session(engine), orm.scoped_session(orm.Session), connection, engine:
                for kind in mlcache.Cache, mlcache.AsyncCache:
                    self.assertRaisesRegex(TypeError, "database must be", kind, URL, wrong)

    def test_one_event_loop_after_another_gets_hits(self):
        connection = asyncio.run(psycopg.AsyncConnection.connect(autocommit=True))
        for given in URL, redis.asyncio.Redis.from_url(URL, socket_timeout=PATIENCE):
            cache = mlcache.AsyncCache(given, connection, OPTIONS)
            self.assertEqual([asyncio.run(cache.get_or_load(f"loops:{id(cache)}", f"SELECT {n}"))
                              for n in range(3)], ["0"] * 3)
        asyncio.run(connection.close())

    def test_the_retries_of_a_client_are_not_used(self):
        class Pause(redis.backoff.NoBackoff):
            def compute(self, failures):
                raise AssertionError("the driver retries")

        def client(driver):
            return driver.Redis.from_url(
                f"unix://{path}", socket_timeout=0.05, retry_on_timeout=True,
                retry=driver.retry.Retry(Pause(), 3))

        async def read():
            async with await psycopg.AsyncConnection.connect(autocommit=True) as connection:
                return await mlcache.AsyncCache(client(redis.asyncio), connection).get_or_load(
                    "retried", "SELECT 1")

        with socket.socket(socket.AF_UNIX) as silent:
            silent.bind(path := os.path.join(os.environ["MLC_WORK"], f"silent.{os.getpid()}"))
            silent.listen()
            self.assertEqual(mlcache.Cache(client(redis), SESSION).get_or_load(
                "retried", "SELECT 1"), "1")
            self.assertEqual(asyncio.run(read()), "1")

    def test_asyncio_goes_on_when_a_unix_socket_is_reset(self):
        async def read():
            async with await psycopg.AsyncConnection.connect(autocommit=True) as connection:
                async with mlcache.AsyncCache(f"unix://{path}", connection) as cache:
                    return await cache.get_or_load("reset", "SELECT 1")

        def close_unread():
            with listener.accept()[0] as peer:
                select.select([peer], [], [], PATIENCE)

        with socket.socket(socket.AF_UNIX) as listener, ThreadPoolExecutor(1) as pool:
            listener.bind(path := os.path.join(os.environ["MLC_WORK"], f"reset.{os.getpid()}"))
            listener.listen()
            listener.settimeout(PATIENCE)
            pool.submit(close_unread)
            self.assertEqual(asyncio.run(read()), "1")

    def test_a_read_goes_on_when_a_unix_socket_is_reset_before_it_is_accepted(self):
        def connect_and_die(connection):
            connection._parser.on_connect(connection)   # a handshake would wait for the server
            listener.close()

        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(path := os.path.join(os.environ["MLC_WORK"], f"dying.{os.getpid()}"))
            listener.listen()
            dying = redis.Redis(unix_socket_path=path, socket_timeout=PATIENCE,
                                redis_connect_func=connect_and_die)
            self.assertEqual(mlcache.Cache(dying, SESSION).get_or_load("reset", "SELECT 1"), "1")

    def test_a_child_under_gevent_leaves_the_messages_to_its_parent(self):
        sql("CREATE TABLE green (id int PRIMARY KEY, n int); INSERT INTO green VALUES (1, 0)")
        applied("SELECT mlcache.attach('green', key => 'green:{id}', consistency => 'strong')")
        subprocess.run([sys.executable, HERE / "green_fork.py"], check=True, timeout=PATIENCE)


make_shop()
main()
