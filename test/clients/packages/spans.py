"""In a snapshot, hits come from the process after one look at Redis."""
import asyncio
import contextlib
import dataclasses
import functools
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context
from unittest import mock

import psycopg
import psycopg2
import sqlalchemy

import mlcache
import mlcache.sqlalchemy
from recorded import OPTIONS, URL, WIRE, Case, entries
from mlctest import PATIENCE, main, until
from rig import REDIS, applied

NEAR = dataclasses.replace(OPTIONS, near_silence=PATIENCE, near_ttl=10 * PATIENCE)
RENAME = "UPDATE item SET name = 'clog' WHERE id = 1"
snapshot = functools.partial(mlcache.request, snapshot=True)


class Requests(Case):
    def setUp(self):
        super().setUp()
        self.begin()

    def begin(self, url=f"unix://{WIRE.path}", **options):
        self.engine = sqlalchemy.create_engine("postgresql+psycopg2://")
        self.addCleanup(self.engine.dispose)
        self.cache = self.enterContext(mlcache.sqlalchemy.install(
            self.engine, url, dataclasses.replace(NEAR, **options)))

    def read(self, number=1, what="name"):
        with self.engine.connect() as connection:
            return connection.scalar(sqlalchemy.text(f"SELECT {what} FROM item WHERE id = :n"),
                                     {"n": number})

    def near(self, read, expected):
        """Each read gives this, and in the end one comes from the process."""
        def is_near():
            before = self.cache.stats()["reasons"].get("near", 0)
            with snapshot():
                self.assertEqual(read(), expected)
            return self.cache.stats()["reasons"].get("near", 0) > before

        until(is_near)

    @contextlib.contextmanager
    def ends_the_look(self, way):
        """A request has a hit, another process changes its row, and after the block it shows."""
        applied(RENAME)
        self.near(self.read, "clog")
        with self.subTest(way), snapshot():
            self.read()
            Context().run(applied, RENAME.replace("clog", way))
            yield
            self.assertEqual(self.read(), way)

    def test_one_round_trip(self):
        both = self.cache.memoize()(lambda: [self.read(1), self.read(2)])
        self.near(self.read, "shoe")
        self.near(both, ["shoe", "boot"])
        before = len(WIRE.commands)
        with self.without_postgres(), self.outcomes(near=20):
            mlcache.WSGIMiddleware(lambda *_: [(self.read(), both()) for _ in range(10)],
                                   snapshot=True)({"REQUEST_METHOD": "GET"}, None)
        self.assertEqual(len(WIRE.commands), before + 1)
        with self.outcomes(redis=1):
            self.read()

    def test_another_request_does_not_end_it(self):
        self.near(self.read, "shoe")
        with snapshot():
            self.read()
            Context().run(mlcache.request(snapshot=False)(self.read))
            before = len(WIRE.commands)
            self.read()
        self.assertEqual(len(WIRE.commands), before)

    def test_the_commits_of_others(self):
        self.near(lambda: self.read(2), "boot")
        self.near(self.read, "shoe")
        applied(RENAME)
        with snapshot(), self.outcomes(near=1, miss=1):
            self.assertEqual((self.read(2), self.read()), ("boot", "clog"))

    def test_removals_that_name_no_key(self):
        for change in ("SELECT mlcache.invalidate_pattern('#r:*')",
                       "GRANT pg_monitor TO clerk"):
            self.near(self.read, "shoe")
            applied(change)
            with self.subTest(change), snapshot(), self.outcomes(miss=1):
                self.read()

    def test_its_own_commits(self):
        def write(name):
            with self.engine.begin() as connection:
                connection.exec_driver_sql(RENAME.replace("clog", name))

        other = self.cache.track(psycopg2.connect(""))
        self.addCleanup(other.close)

        def around_a_hit(name):
            other.cursor().execute(RENAME.replace("clog", name))
            self.read()
            other.commit()

        with ThreadPoolExecutor(1) as pool:
            ways = {"plain": write, "thread": lambda name: pool.submit(write, name).result(),
                    "nested": snapshot()(write), "other": around_a_hit,
                    "untracked": lambda name: applied(RENAME.replace("clog", name))}
            for old, name in zip(["shoe", *ways], ways):
                self.near(self.read, old)
                with snapshot():
                    self.read()
                    ways[name](name)
                    self.assertEqual(self.read(), name)

    def test_no_hit_is_older_than_a_row_that_was_shown(self):
        with self.ends_the_look("row"):
            self.assertEqual(self.read(1, "upper(name)"), "ROW")

    def test_nor_than_a_lock_or_a_request_inside(self):
        with self.ends_the_look("lock"), self.cache.lock("item"):
            pass
        with self.ends_the_look("inner"), mlcache.request(snapshot=False), self.outcomes(miss=1):
            self.assertEqual(self.read(), "inner")

    def test_each_hit_asks_redis_unless_a_snapshot_is_chosen(self):
        def app(*_):
            self.read(), self.read()

        self.near(self.read, "shoe")
        with self.outcomes(redis=4):
            mlcache.request()(app)()
            mlcache.WSGIMiddleware(app)({"REQUEST_METHOD": "GET"}, None)
        for method, outcome in ("HEAD", "near"), ("POST", "redis"), ("DELETE", "redis"):
            with self.outcomes(**{outcome: 2}):
                mlcache.WSGIMiddleware(app, snapshot=True)({"REQUEST_METHOD": method}, None)
        self.assertRaises(TypeError, mlcache.WSGIMiddleware, app, snapshot="false")

    def test_a_hook_on_the_dialect_is_never_skipped(self):
        dialect, seen = type(self.engine.dialect), []
        plain = dialect.do_execute
        self.near(self.read, "shoe")
        with mock.patch.object(dialect, "do_execute", lambda *args: seen.append(plain(*args))):
            self.assertEqual([self.read(), self.read(), len(seen)], ["shoe", "shoe", 2])

    def test_a_long_request_looks_again(self):
        self.begin(near_silence=0.05)
        self.near(self.read, "shoe")
        with snapshot():
            self.read()
            Context().run(applied, RENAME)
            until(lambda: self.read() == "clog")

    def test_an_answer_that_a_removal_overtakes(self):
        self.near(lambda: self.read(2), "boot")
        self.read(), self.read()
        with ThreadPoolExecutor(1) as pool:
            with WIRE.holding(b"mlc_get", reply=True) as has_come:
                slow = pool.submit(snapshot()(self.read))
                until(has_come)
                applied(RENAME)
                self.near(lambda: self.read(2), "boot")
            self.assertEqual(slow.result(), "shoe")
        self.near(self.read, "clog")

    def test_without_redis(self):
        self.near(self.read, "shoe")
        applied(RENAME)
        with WIRE.cut(), snapshot():
            self.assertEqual(self.read(), "clog")

    def test_a_redis_that_has_lost_its_functions(self):
        self.begin(retry_after=1e-6)
        self.near(self.read, "shoe")
        functions = REDIS.function_list(withcode=True)
        REDIS.function_flush()
        with snapshot():
            self.assertEqual(self.read(), "shoe")
        for library in functions:
            REDIS.function_load(library[-1], replace=True)
        applied(RENAME)
        until(lambda: self.read() and entries())
        with snapshot():
            self.read()
            with self.outcomes(near=1):
                self.assertEqual(self.read(), "clog")

    def test_a_user_of_redis_who_may_not_look(self):
        REDIS.execute_command("ACL SETUSER old on >old ~* +@all -fcall +fcall|mlc_get"
                              " +fcall|mlc_peek +fcall|mlc_fill")
        self.begin(URL.replace("://", "://old:old@"))
        with snapshot(), self.assertLogs("mlcache"):
            with self.outcomes(not_stored=1, miss=1, redis=1):
                self.read(), self.read(), self.read()

    def test_callers_do_not_share_values(self):
        self.near(lambda: self.read(1, "ARRAY[name]").pop(), "shoe")
        self.near(lambda: self.read(1, "ARRAY[name]"), ["shoe"])

    def test_keys_of_a_text_that_repeats_are_stored_at_once(self):
        self.near(self.read, "shoe")
        with snapshot():
            with self.outcomes(not_stored=1):
                self.read(2)
            for _ in range(101):
                self.read()
            with self.outcomes(miss=2, not_stored=1):
                self.read(3), self.read(4), self.read(5)

    def test_memory_is_bounded(self):
        self.begin(near_memory=100_000)
        large = self.cache.memoize()(lambda n: self.read() * n)
        with snapshot():
            for n in 9000, *range(2500, 2512):
                large(n)
            with self.outcomes(near=1, redis=2):
                large(2511), large(2500), large(9000)

    async def test_asgi_and_a_task_that_outlives_its_request(self):
        connection = await self.enterAsyncContext(
            await psycopg.AsyncConnection.connect(autocommit=True))
        self.cache = await self.enterAsyncContext(mlcache.AsyncCache(URL, connection, NEAR))
        tasks = []

        @self.cache.memoize()
        async def read():
            return await (await connection.execute("SELECT name FROM item")).fetchall()

        async def app(*_):
            await read()
            tasks.append(asyncio.create_task(read()))

        with self.outcomes(miss=1, near=1, redis=6):
            for scope in {"method": "GET"}, {"method": "GET"}, {"method": "POST"}, {}:
                await mlcache.ASGIMiddleware(app, snapshot=True)(scope, None, None)
                await tasks.pop()


main()
