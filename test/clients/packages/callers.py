"""A memoized value goes only to callers who would compute the same, and a miss harms nobody."""
import asyncio
import collections
import contextvars
import dataclasses
import datetime
import functools
import gc
import logging
import os
import queue
import re
import select
import subprocess
import sys
import threading
import types
import unittest
from unittest import mock

import anyio
import asyncpg
import flask
import psycopg
import psycopg_pool
import pydantic
import redis.asyncio
from flask import current_app

import mlcache
from mlctest import PATIENCE, main, until
from recorded import OPTIONS, URL, WIRE, Case, entries
from rig import REDIS, applied, sql

NAME = "SELECT name FROM item WHERE id = 1"
USER = contextvars.ContextVar("user")


class Filter(pydantic.BaseModel, extra="allow"):
    since: datetime.datetime | None = None
    parts: list[object] = []
    _user: int = pydantic.PrivateAttr(0)


@dataclasses.dataclass
class Order:
    number: int = 1


class Multi(dict):
    def items(self):
        return [(name, values[0]) for name, values in super().items()]


class Slotted(list):
    __slots__ = ("_user",)


class Text(str):
    pass


class Keyed:
    def __cache_key__(self):
        return 1


def of_user(value, user):
    value._user = user
    return value


def last_statement(pid):
    return sql("SELECT query FROM pg_stat_activity WHERE pid = %s", pid)


class Blocking(Case):
    def setUp(self):
        super().setUp()
        self.connection = self.enterContext(psycopg.connect(autocommit=True))
        self.cache = self.enterContext(mlcache.Cache(URL, self.connection, OPTIONS))

    def name(self):
        return self.connection.execute(NAME).fetchone()[0]

    def apart(self, call):
        with self.outcomes(miss=2, redis=2):
            self.assertEqual([call(n) for n in (1, 2, 1, 2)], [1, 2, 1, 2])


class Keys(Blocking):
    def test_the_further_state_of_an_argument(self):
        read = self.cache.memoize()(lambda value: self.name() and value._user)
        for kind in Filter, Order, Multi, Slotted, Text, collections.OrderedDict:
            self.apart(lambda n: read(of_user(kind(), n)))
        with self.outcomes(uncacheable=1):
            self.assertIs(read(of_user(Text(), self)), self)
        self.assert_reason("Keys has no stable form, and a __main__.Text holds one")
        last = self.cache.memoize()(lambda value: self.name() and value["tag"][-1])
        self.apart(lambda n: last(Multi(tag=[0, n])))
        classes = {n: type("Order", (), {"_user": n}) for n in (1, 2)}
        self.apart(lambda n: read(classes[n]))

    def test_what_is_imported_while_modules_are_searched(self):
        """A collection runs other code, and other threads, in the middle of list(d.items())."""
        def imports(phase, _):
            for space in (sys.modules, globals()) if phase == "start" else ():
                if not space.pop("passing", None):
                    space["passing"] = types.ModuleType("passing")

        read = self.cache.memoize()(lambda n: self.name() and n)
        self.addCleanup(gc.set_threshold, *gc.get_threshold())
        self.addCleanup(gc.callbacks.remove, imports)
        gc.callbacks.append(imports)
        gc.set_threshold(20)
        for n in range(5):
            gc.collect()        # empties the list of free tuples
            sys.modules[f"late{n}"] = types.ModuleType(f"late{n}")
            self.assertEqual(read(n), n)

    def test_models_of_pydantic(self):
        same = self.cache.memoize()(lambda value: self.name() and value)
        for value in (Filter(), Filter(since=None), Filter(since="2026-01-02T03:04:05+01:00"),
                      of_user(Filter(parts=[Filter(more=1), Order()]), 7)):
            with self.outcomes(miss=1, redis=1):
                same(value)
                self.assertEqual(same(value).__getstate__(), value.__getstate__())

    def test_the_types_of_pydantics_fields(self):
        class Contact(pydantic.BaseModel):
            link: pydantic.HttpUrl = None
            password: pydantic.SecretStr = None
            card: pydantic.PaymentCardNumber = None
            size: pydantic.ByteSize = None
            home: pydantic.DirectoryPath = None
            pattern: re.Pattern = None
            latest: collections.deque = None

        made = Contact(link="https://example.org/a", password="x", card="4242424242424242",
                       size="1kB", home="/", pattern="(?i)a", latest=[1])
        read = self.cache.memoize(vary=())(lambda _: self.name() and made)
        with self.outcomes(miss=1, redis=1):
            found = [read([made.link, made.password]) for _ in range(2)][1]
        self.assertEqual((found, repr(found)), (made, repr(made)))
        self.assertEqual((found.link.host, found.card.last4), ("example.org", "4242"))
        with self.outcomes(miss=1):
            read([made.link, pydantic.SecretStr("y")])

    def test_a_function_that_changes_an_argument(self):
        def respond(response, errors):
            response.status = errors.append(1) or self.name()

        read = self.cache.memoize(vary=(), key=lambda *_: 0)(respond)
        with self.assertLogs("mlcache") as logs, self.outcomes(uncacheable=2):
            for _ in range(2):
                read(response := types.SimpleNamespace(status=None), [])
                self.assertEqual(response.status, "shoe")
        self.assertRegex(*logs.output, "not cached: It changes its argument response")
        read = self.cache.memoize(vary=())(lambda errors: errors.append(self.name()))
        with self.assertLogs("mlcache") as logs, self.outcomes(miss=1, redis=1):
            read([]), read([])
        self.assertRegex(*logs.output, "changes its argument errors")

    def test_a_function_that_changes_a_response_which_its_argument_holds(self):
        @self.cache.memoize(vary=(), key=lambda _, status: status)
        def respond(context, status):
            context.http.response.status_code = self.name() and status

        for status, expected in (200, {"miss": 1, "redis": 1}), (202, {"uncacheable": 2}):
            with self.outcomes(**expected):
                for _ in range(2):
                    http = types.SimpleNamespace(response=types.SimpleNamespace(status_code=200))
                    respond(types.SimpleNamespace(http=http), status)
                    self.assertEqual(http.response.status_code, status)

    def test_state_that_changes_after_the_decoration(self):
        class Service:
            @property
            def user(service):
                return service.context.user

            def read(service):
                return self.name() and service.user

        service, local, variable = Service(), threading.local(), contextvars.ContextVar("user")
        service.context, mapping, user = types.SimpleNamespace(), {}, 0

        def call(function, n):
            nonlocal user
            user = mapping["user"] = service.context.user = local.user = n
            variable.set(n)
            return function()

        for function in (service.read, lambda: service.read(), lambda: self.name() and user,
                         lambda: self.name() and mapping["user"],
                         lambda: self.name() and local.user,
                         lambda: self.name() and variable.get()):
            self.apart(functools.partial(call, self.cache.memoize()(function)))

    def test_what_a_function_only_adds_to(self):
        count, log, counts, self.count = 0, [], {"runs": 0}, 0

        @self.cache.memoize()
        def read():
            nonlocal count
            count += 1
            self.count += len(NAME)
            counts["runs"] += 1
            log.append(1)
            return self.name()

        with self.outcomes(miss=1, redis=1):
            read(), read()

    def deployed(self, source):
        module = {"__name__": __name__, "connection": self.connection, "functools": functools}
        exec(f"{source}\ndef read(): return connection.execute({NAME!r}) and helper()", module)
        return self.cache.memoize()(module["read"]), module

    def test_a_deploy_that_changes_what_the_function_names(self):
        for source in ("def helper(): return %d", "N = %d\ndef helper(): return N",
                       "N = {'a': [%d]}\ndef helper(): return [N[n][0] for n in 'a'][0]",
                       "N = [%d] * 9999\ndef helper(): return N[0]",
                       "class C: N = %d\ndef helper(): return C.N",
                       "def helper(n=%d): return n",
                       "def giving(n): return lambda: n\nhelper = giving(%d)",
                       "class C:\n def f(self): return %d\nhelper = C().f",
                       "class C:\n def f(self): return %d\nc = C()\ndef helper(): return c.f()"):
            with self.subTest(source):
                self.apart(lambda n: self.deployed(source % n)[0]())

    def test_a_deploy_that_changes_another_method(self):
        def service(n):
            return self.deployed(f"""class Service(str):
                def number(self): return {n}
                def get(self): return connection.execute({NAME!r}) and self.number()
                """)[1]["Service"]

        self.apart(lambda n: self.cache.memoize()(service(n)().get)())
        self.apart(lambda n: self.cache.memoize()(service(n).get)(service(n)()))

    def test_ways_to_a_context_variable(self):
        for source in ("helper = USER.get", "def helper(user=USER): return user.get()",
                       "def helper():\n from __main__ import USER as user\n return user.get()",
                       "ALL = {1: lambda: USER.get()}\ndef helper(): return ALL[1]()",
                       "class C:\n def __init__(c): c.n = USER.get()\ndef helper(): return C().n",
                       "f = functools.singledispatch(id)\nf.register(int, lambda _: USER.get())\n"
                       "def helper(): return f(1)"):
            with self.subTest(source):
                read, _ = self.deployed("from __main__ import USER\n" + source)
                self.apart(lambda n: USER.set(n) and read())

    def test_too_much_to_look_at(self):
        many = [Keyed] * 30_000
        with self.outcomes(uncacheable=1):
            self.assertEqual(self.cache.memoize()(lambda: many and self.name())(), "shoe")
        self.assert_reason("more objects")

    def test_a_value_that_the_process_keeps(self):
        read, module = self.deployed(
            "source = iter([1, 2, 1, 2])\n@functools.cache\ndef helper(): return next(source)")
        self.apart(lambda _: (module["helper"].cache_clear(), module["helper"](), read())[2])

    def test_each_release_has_its_own_values_and_they_expire(self):
        for release, outcome in (None, "miss"), ("1", "miss"), ("2", "miss"), ("1", "redis"):
            options = dataclasses.replace(OPTIONS, release=release)
            with mlcache.Cache(URL, self.connection, options) as cache:
                with self.outcomes(cache, **{outcome: 1}):
                    cache.memoize()(self.name)()
        self.assertEqual({0 < REDIS.ttl(key) <= 3600 for key in entries()}, {True})
        self.assertRaises(TypeError, mlcache.Options, release=1)


LIBRARY = """import asgiref.local, contextvars, threading
variable, local = contextvars.ContextVar("tenant"), threading.local()
shared, request_id = asgiref.local.Local(), contextvars.ContextVar("request")
class Holder:
    _inner = contextvars.ContextVar("tenant")
def by_variable(): return variable.get(0)
def by_local(): return getattr(local, "tenant", 0)
def by_shared(): return getattr(shared, "tenant", 0)
def by_class(): return Holder()._inner.get(0)
def by_flask():
    from flask import g
    return g.get("tenant", 0)
def call_back(): return listener()
def enter(n):
    variable.set(n), Holder._inner.set(n)
    local.tenant = shared.tenant = n
"""


class Current:
    tenant, by_thread = 0, {}


class Libraries(Blocking):
    def setUp(self):
        super().setUp()
        self.library = sys.modules[self.id()[9:]] = types.ModuleType(self.id()[9:])
        exec(LIBRARY, vars(self.library))
        self.enterContext(flask.Flask(__name__).test_request_context())

    def memoized(self, name, inner):
        def read():
            return self.name() and inner()

        read.__qualname__ = name
        return self.cache.memoize()(read)

    def test_a_tenant_that_only_a_library_knows(self):
        ways = [name for name in dir(self.library) if name.startswith("by_")]
        reads = [self.memoized(way, getattr(self.library, way)) for way in ways]
        self.assertEqual([read() for read in reads * 2], [0] * 10)
        for way, read in zip(ways, reads):
            for call in read, self.memoized("around " + way, read):
                found = []
                for flask.g.tenant in [1, 2] * 3:
                    self.library.enter(flask.g.tenant)
                    found.append(call())
                self.assertEqual(found, [1, 2] * 3, way)
                with self.outcomes(redis=1):
                    call()
        self.assertIsNone(sys.gettrace())

    def test_a_global_of_code_that_a_library_calls(self):
        def direct():
            return Current.tenant

        def call(n):
            Current.tenant = Current.by_thread[threading.get_ident()] = n
            return read()

        listeners = (direct, lambda: Current.by_thread[threading.get_ident()],
                     read := self.memoized("inner", direct))
        call(1), call(2)
        for at, self.library.listener in enumerate(listeners):
            read = self.memoized(f"calling {at}", self.library.call_back)
            self.assertEqual([call(n) for n in (1, 1, 2)], [1, 1, 2], at)
            with self.outcomes(redis=1):
                call(2)

    def test_what_is_put_on_a_thread_or_an_application(self):
        def call(n):
            threading.current_thread().customer = current_app.config["TENANT"] = n
            return read()

        for way in (lambda: threading.current_thread().customer,
                    lambda: current_app.config["TENANT"]):
            read = self.memoized("put", way)
            self.apart(call)

    def test_a_variable_that_is_not_read_or_only_logged_splits_nothing(self):
        logger = logging.Logger("requests")
        logger.addFilter(lambda _: self.library.by_variable() is None)
        read = self.memoized("plain", lambda: logger.warning("read"))
        with self.outcomes(miss=1, redis=2):
            for n in range(3):
                self.library.request_id.set(n), self.library.variable.set(n)
                read()

    def test_the_request_of_flask_needs_a_scope(self):
        read = self.memoized("host", lambda: flask.request.host)
        with self.outcomes(not_stored=1, uncacheable=1):
            read(), read()
        self.assert_reason("Request of its caller, and has no scope")


class Sources(Blocking):
    def pool(self, conninfo=""):
        return self.enterContext(psycopg_pool.ConnectionPool(conninfo, min_size=1, open=True))

    def test_where_a_pool_leads(self):
        def name(pool):
            with pool.connection() as connection:
                return connection.execute(NAME).fetchone()[0]

        sql("CREATE DATABASE elsewhere")
        with psycopg.connect(dbname="elsewhere") as other:
            other.execute("CREATE TABLE item AS SELECT 1 AS id, 'far shoe' AS name")
        pools = [self.cache.track(self.pool(each))
                 for each in ("", "options=-csearch_path=other", "dbname=elsewhere")]
        pools.append(self.pool("dbname=elsewhere"))
        memoize = self.cache.memoize
        for read in (memoize()(name), lambda pool: memoize()(lambda all: name(all[0]))([pool]),
                     lambda pool: memoize()(lambda held: name(held._user))(of_user(Keyed(), pool)),
                     lambda pool: memoize(key=lambda _: 1)(lambda held: name(held.pool))(
                         types.SimpleNamespace(pool=pool))):
            with self.outcomes(miss=2, redis=2, uncacheable=4):
                self.assertEqual(list(map(read, pools * 2)), list(map(name, pools * 2)))
        self.assertEqual([memoize()(lambda: name(pool))() for pool in pools],
                         list(map(name, pools)))

    def test_a_connection_that_listens(self):
        listener = self.cache.track(self.enterContext(psycopg.connect(autocommit=True)))
        listener.execute("LISTEN news")
        sql("NOTIFY news")
        select.select([listener], [], [], PATIENCE)
        inner = self.cache.memoize()(self.name)
        outer = self.cache.memoize()(lambda: inner())
        with self.outcomes(miss=2, redis=2):
            self.assertEqual([inner(), outer(), outer()], ["shoe"] * 3)
        self.assertEqual(last_statement(listener.info.backend_pid), "LISTEN news")


class Threads(Blocking):
    def test_a_worker_that_is_reached_by_a_queue(self):
        jobs = queue.SimpleQueue()
        worker = threading.Thread(target=lambda: jobs.get().put(self.name()))
        worker.start()

        @self.cache.memoize()
        def read():
            jobs.put(answers := queue.SimpleQueue())
            return answers.get(), self.connection.execute("SELECT name FROM maker").fetchone()[0]

        with self.outcomes(uncacheable=1):
            self.assertEqual(read(), ("shoe", "Ada"))
        self.assert_reason("SimpleQueue from before the call")

    def test_beside_sentry_and_a_thread_that_fails(self):
        program = f"""if True:
            import mlcache, psycopg2, sentry_sdk, threading
            sentry_sdk.init(dsn="", auto_enabling_integrations=False)
            threading.excepthook = id
            connection = psycopg2.connect("")
            cache = mlcache.Cache({URL!r}, connection, mlcache.Options(timeout=60, lease=60))

            @cache.memoize()
            def read(divisor):
                connection.cursor().execute({NAME!r})
                found = []
                thread = threading.Thread(target=lambda: found.append(6 // divisor))
                thread.start()
                thread.join()
                return found

            print([read(n) for n in (2, 2, 0, 0)], cache.stats()["hits"])"""
        done = subprocess.run([sys.executable, "-c", program], text=True, capture_output=True,
                              cwd=os.environ["MLC_WORK"])
        self.assertEqual(done.stdout, "[[3], [3], [], []] 1\n", done.stderr)


class Renewals(Blocking):
    def setUp(self):
        super().setUp()
        self.cache = self.enterContext(mlcache.Cache(
            URL, self.connection, dataclasses.replace(OPTIONS, lease=mlcache.Options.lease)))
        self.older_threads = set(threading.enumerate())

        @self.cache.memoize(stale=600, key=lambda number, during: number)
        def read(number, during):
            during()
            return self.name()

        self.read = read

    def threads(self):
        return [each for each in set(threading.enumerate()) - self.older_threads
                if each.name == "mlcache"]

    def outdated_key(self):
        self.read(1, list)
        key, = entries()
        applied("UPDATE item SET name = 'pump'")
        return key

    def test_loads_share_a_thread(self):
        seen = []
        self.read(1, lambda: self.read(2, lambda: seen.extend(self.threads())))
        self.assertEqual(len(seen), 1)

    def test_a_slow_load_is_renewed_after_the_thread_has_ended(self):
        def await_renewal():
            first = REDIS.get(guard := f"mlc:{{{key}}}")
            until(lambda: REDIS.get(guard) != first)

        key = self.outdated_key()
        until(lambda: not self.threads())
        self.assertEqual([self.read(1, await_renewal), *entries()], ["pump", key])

    def test_an_applications_test_may_patch_sleep(self):
        def note_threads():
            seen.extend(self.threads())

        seen, sleepers = [], set()
        with mock.patch("time.sleep", lambda _: sleepers.add(threading.current_thread())):
            self.read(1, note_threads)
            thread, = seen
            thread.join(PATIENCE)
        self.assertNotIn(thread, sleepers)

    @unittest.skipUnless(os.environ.get("MLC_LONG"), "takes 15 s")
    def test_a_load_that_hangs_is_joined_long_before_stale_ends(self):
        def hang():
            ask = "mlc_get", 1, key, "other-lasting", 5000, key.split(":")[1]
            until(lambda: REDIS.fcall(*ask)[0] == "lease", pause=0.2)

        key = self.outdated_key()
        self.assertEqual([self.read(1, hang), *entries()], ["pump", key])

    def test_a_process_that_gets_no_thread_still_caches(self):
        self.read(1, list)      # The wire needs threads for a new connection.
        until(lambda: not self.threads())
        self.addCleanup(threading.stack_size, threading.stack_size(2 ** 60))
        with self.assertLogs("mlcache", "WARNING"), self.outcomes(miss=1, redis=1):
            self.assertEqual([self.read(2, list), self.read(2, list)], ["shoe"] * 2)


class Tasks(Case):
    async def asyncSetUp(self):
        self.connection = await self.enterAsyncContext(
            await psycopg.AsyncConnection.connect(autocommit=True))
        self.cache = await self.enterAsyncContext(
            mlcache.AsyncCache("unix://" + WIRE.path, self.connection, OPTIONS))
        self.loading, self.go = asyncio.Event(), asyncio.Event()

    async def slow(self, query=NAME):
        self.loading.set()
        await self.go.wait()
        return (await (await self.connection.execute(query)).fetchone())[0]

    async def assert_no_lease(self, read):
        self.go.set()
        self.assertEqual(await asyncio.wait_for(read(), PATIENCE / 2), "shoe")

    async def test_the_previous_value_ends_with_the_right_to_it(self):
        async def beside_a_load():
            self.go.clear()
            self.loading.clear()
            first = asyncio.create_task(read())
            await self.loading.wait()
            self.loading.clear()
            second = asyncio.create_task(read())
            await asyncio.to_thread(until, lambda: second.done() or self.loading.is_set())
            self.go.set()
            return (await asyncio.gather(first, second, return_exceptions=True))[1]

        applied("CREATE ROLE buyers; CREATE ROLE buyer")
        await self.connection.execute("SET ROLE buyer")
        cache = await self.enterAsyncContext(
            mlcache.AsyncCache(URL, self.connection, dataclasses.replace(OPTIONS, patience=0)))
        read = cache.memoize(stale=PATIENCE)(self.slow)
        for revoke in "REVOKE SELECT ON item FROM buyers", "REVOKE buyers FROM buyer":
            applied("GRANT SELECT ON item TO buyers; GRANT buyers TO buyer")
            self.go.set()
            old = await read()
            applied("UPDATE item SET name = name || '!'")
            self.assertEqual(await beside_a_load(), old)
            applied("UPDATE item SET name = name || '!'")    # so no entry is left to be removed
            applied(revoke)
            self.assertIsInstance(await beside_a_load(), psycopg.errors.InsufficientPrivilege)

    async def test_a_load_that_joins_another_is_renewed_and_stale_serves_meanwhile(self):
        cache = await self.enterAsyncContext(mlcache.AsyncCache(
            URL, self.connection, dataclasses.replace(OPTIONS, lease=mlcache.Options.lease)))
        read = cache.memoize(stale=PATIENCE)(self.slow)
        await self.assert_no_lease(read)
        key, = entries()
        applied("UPDATE item SET name = 'pump'")
        self.go.clear()
        self.loading.clear()
        REDIS.fcall("mlc_get", 1, key, "dead-lasting", 2, key.split(":")[1])
        deadline = int(REDIS.get(guard := f"mlc:{{{key}}}").split("|")[5])
        until(lambda: REDIS.time()[0] * 1000 > deadline)
        loading = asyncio.create_task(read())
        await self.loading.wait()
        first = REDIS.get(guard)
        await asyncio.to_thread(until, lambda: REDIS.get(guard) != first)
        self.assertEqual(await asyncio.wait_for(read(), PATIENCE), "shoe")
        self.go.set()
        self.assertEqual(await loading, "pump")

    async def test_the_first_load_is_renewed_while_stale_serves(self):
        cache = await self.enterAsyncContext(mlcache.AsyncCache(
            URL, self.connection, dataclasses.replace(OPTIONS, lease=mlcache.Options.lease)))
        read = cache.memoize(stale=PATIENCE)(self.slow)
        await self.assert_no_lease(read)
        key, = entries()
        applied("UPDATE item SET name = 'pump'")
        self.go.clear()
        self.loading.clear()
        loading = asyncio.create_task(read())
        await self.loading.wait()
        first = REDIS.get(guard := f"mlc:{{{key}}}")
        await asyncio.to_thread(until, lambda: REDIS.get(guard) != first)
        self.assertEqual(await asyncio.wait_for(read(), PATIENCE), "shoe")
        self.go.set()
        self.assertEqual([await loading, *entries()], ["pump", key])

    async def test_a_task_leaves_its_parents_connection_alone(self):
        pool = await self.enterAsyncContext(asyncpg.create_pool(min_size=2, max_size=2))
        cache = await self.enterAsyncContext(mlcache.AsyncCache(URL, pool, OPTIONS))

        @cache.memoize()
        async def inner():
            return await pool.fetchval(NAME)

        @cache.memoize()
        async def outer():
            return await inner()

        async with pool.acquire() as parents:
            await parents.execute("SELECT 'parent'")
            for name in "a", "b":
                applied("UPDATE item SET name = %s", name)
                for read in inner, outer:
                    self.assertEqual(await asyncio.create_task(read()), name)
                with self.outcomes(cache, redis=1):
                    await asyncio.create_task(outer())
            self.assertEqual(last_statement(parents.get_server_pid()), "SELECT 'parent'")

    async def test_anyio_cancels_each_await_of_a_load(self):
        read = self.cache.memoize()(self.slow)
        async with anyio.create_task_group() as group:
            group.start_soon(read)
            await self.loading.wait()
            group.cancel_scope.cancel()
        await self.assert_no_lease(read)

    async def test_a_lock_is_released_despite_cancels(self):
        async def work(name, cancel):
            async with self.cache.lock(name, ttl=600):
                await asyncio.sleep(0.2)        # so that the release begins with a probe
                await cancel()

        async def in_the_work():
            scope.cancel()
            await anyio.sleep_forever()

        async def in_the_release():
            asyncio.get_running_loop().call_soon(task.cancel)

        with anyio.CancelScope() as scope:
            await work("cancelled:anyio", in_the_work)
        task = asyncio.create_task(work("cancelled:task", in_the_release))
        await asyncio.wait([task])
        self.assertTrue(task.cancelled())
        await asyncio.to_thread(
            until, lambda: not sql("SELECT count(*) FROM mlcache.lock_holders('cancelled')"))

    async def test_a_lock_is_released_as_the_loop_ends(self):
        async def program(is_cancelled):
            connection = await psycopg.AsyncConnection.connect(autocommit=True)
            cache = mlcache.AsyncCache(URL, connection, OPTIONS)
            holds, stop = asyncio.Event(), asyncio.Event()

            async def work():
                async with connection, cache.lock("ending", ttl=600):
                    holds.set()
                    await stop.wait()

            task = asyncio.create_task(work())
            await asyncio.wait_for(holds.wait(), PATIENCE)
            if is_cancelled:
                task.cancel()
            else:
                stop.set()

        for is_cancelled in True, False:
            await asyncio.to_thread(asyncio.run, program(is_cancelled))
            self.assertFalse(sql("SELECT count(*) FROM mlcache.lock_holders('ending')"))

    async def test_a_cancel_while_the_lease_is_on_its_way(self):
        blocking = self.enterContext(mlcache.Cache(
            "unix://" + WIRE.path, self.enterContext(psycopg.connect(autocommit=True)), OPTIONS))
        blocking.track(self.connection)
        for ttl, cache in (100, self.cache), (200, blocking):
            read = cache.memoize(ttl=ttl)(self.slow)
            with WIRE.holding(b"mlc_get", reply=True) as has_come:
                task = asyncio.create_task(read())
                await asyncio.to_thread(until, has_come)
                task.cancel()
                await asyncio.wait([task])
            await self.assert_no_lease(read)

    async def test_a_cancel_counts_at_each_turn_of_the_loop(self):
        """Each way to Redis is taken on a new connection, which begins by sending its name."""
        async def by_link(io):
            async with io.link() as link:
                await io.send(link, "PING")
                return await io.reply(link)

        async def is_cancelled(way, turns):
            given = redis.asyncio.Redis(unix_socket_path=WIRE.target, client_name="turns",
                                        socket_timeout=PATIENCE, max_connections=1)
            async with mlcache.AsyncCache(given, self.connection, OPTIONS) as cache:
                task = asyncio.create_task(way(cache._io))
                for _ in range(turns):
                    await asyncio.sleep(0)
                was_running = task.cancel()
                await asyncio.wait([task])
                self.assertEqual(task.cancelled(), was_running, f"after {turns} turns")
                self.assertEqual(await by_link(cache._io), "PONG", "the pool has its connection")
            return was_running

        ways = {"command": lambda io: io.redis("PING"), "link": by_link,
                "pipeline": lambda io: io.pipeline("", [["PING"]])}
        for name, way in ways.items():
            with self.subTest(name):
                turns = 0
                while await is_cancelled(way, turns):
                    turns += 1
                self.assertGreater(turns, 3)


main()
