"""Calls share an entry only where that can be shown to be right."""
import argparse
import array
import asyncio
import collections
import contextvars
import dataclasses
import enum
import functools
import os
import pathlib
import subprocess
import sys
import types

import psycopg
from psycopg.rows import dict_row, tuple_row

import mlcache
from mlctest import PATIENCE, main
from recorded import OPTIONS, SPELLED, URL, Case, entries
from rig import applied

NAME = "SELECT name FROM item WHERE id = 1"
PROGRAM = f"""import dataclasses, mlcache, psycopg, sys
connection = psycopg.connect(autocommit=True)
cache = mlcache.Cache({URL!r}, connection, mlcache.Options({SPELLED}))
@cache.memoize()
def read(query):
    return connection.execute({NAME!r}) and query.shop
made = dataclasses.make_dataclass("Query", ["most"], namespace=dict(shop=sys.argv[1]))
print(read(made(5)), cache.stats()["misses"] == 0)
"""

connection = psycopg.connect(autocommit=True)
tenant, user = contextvars.ContextVar("tenant", default=1), contextvars.ContextVar("user")


def loaded(value):
    connection.execute(NAME)
    return value


def as_user(number, read):
    return contextvars.Context().run(lambda: user.set(number) and read())


def dataclass_of(number):
    @dataclasses.dataclass(frozen=True)
    class Query:
        most: int | None = None
        shop = number
    return Query


def tuple_of(number):
    class Query(collections.namedtuple("Query", "most")):
        shop = property(lambda _: number)
    return Query


def enum_of(number):
    class Query(enum.Enum):
        FEW = 5
        shop = property(lambda _: number)
    return Query


def keyed_of(number):
    return type("Query", (int,), {"shop": number, "__cache_key__": lambda _: 0})


class Sharing(Case):
    def setUp(self):
        super().setUp()
        self.cache = self.cache_with(tenant=tenant.get)

    def cache_with(self, **options):
        return self.enterContext(
            mlcache.Cache(URL, connection, dataclasses.replace(OPTIONS, **options)))

    def apart(self, read):
        with self.outcomes(miss=2, redis=2):
            self.assertEqual([read(number) for number in (1, 2, 1, 2)], [1, 2, 1, 2])


class Identity(Sharing):
    def test_the_class_of_the_receiver_counts(self):
        class Record:
            by_key = self.cache.memoize(key=lambda _: 0)
            method = by_key(lambda record: loaded(record.number))
            of_class = by_key(classmethod(lambda kind: loaded(kind.number)))
            hidden = by_key(lambda *args: loaded(args[0].number))

        kinds = {n: type(f"Record{n}", (Record,), {"number": n}) for n in (1, 2)}
        for name in "method", "of_class", "hidden":
            self.apart(lambda n: getattr(kinds[n](), name)())

    def test_the_classes_of_a_factory_share_if_they_are_equal(self):
        read = self.cache.memoize()(lambda queries: loaded(queries[0].shop))
        for make in dataclass_of, tuple_of, enum_of, keyed_of:
            with self.subTest(make):
                self.apart(lambda n: read([make(n)(5)]))

    def test_a_class_that_is_defined_again_under_its_name(self):
        def define(number):
            globals()["Query"] = kind = keyed_of(number)
            return kind()

        read = self.cache.memoize()(lambda query: loaded(query.shop))
        self.assertEqual([read(define(n)) for n in (1, 2)], [1, 2])

    def test_a_value_comes_back_in_its_own_class(self):
        kinds = {n: dataclass_of(n) for n in (1, 2)}
        read = self.cache.memoize()(lambda n: loaded(kinds[n](5)))
        self.apart(lambda n: read(n).shop)

    def test_functions_that_are_made_anew_share_if_they_are_equal(self):
        def with_attribute(number):
            def read():
                return loaded(read.number)
            read.number = number
            return read

        def with_globals(number):
            return types.FunctionType((lambda: loaded(NAME)).__code__, globals() | {"NAME": number})

        def decorated(number):
            return functools.wraps(main)((lambda: loaded(1), lambda: loaded(2))[number - 1])

        for make in lambda n: lambda: loaded(n), with_attribute, with_globals, decorated:
            with self.subTest(make):
                self.apart(lambda n: self.cache.memoize()(make(n))())

    def test_closures_that_were_once_equal(self):
        def make(state):
            return self.cache.memoize()(lambda: loaded(state.get("number")))

        states = {1: {}, 2: {}}
        reads = {number: make(state) for number, state in states.items()}
        for number, state in states.items():
            reads[number]()
            state["number"] = number
        self.apart(lambda n: reads[n]())

    def test_decorators_that_differ_in_an_object_of_a_library(self):
        def make(settings):
            return self.cache.memoize()(functools.wraps(main)(lambda: loaded(settings.number)))

        reads = {n: make(argparse.Namespace(number=n)) for n in (1, 2)}
        self.apart(lambda n: reads[n]())

    def test_processes_share_a_decorated_function_if_all_that_it_has_captured_is_plain(self):
        """Each cache stands for a process."""
        def read(captured):
            cache = self.cache_with()
            bound = functools.wraps(main)(lambda: loaded(find(captured)))
            return cache.memoize()(bound)(), *cache.stats()["reasons"]

        for make, find, last in (
                (lambda n: [n], lambda each: each[0], "redis"),
                (lambda n: lambda: n, lambda each: each(), "redis"),
                (lambda n: argparse.Namespace(number=n), lambda each: each.number, "miss"),
                (lambda n: array.array("b", [n]), lambda each: each[0], "miss")):
            with self.subTest(make):
                self.assertEqual([read(make(n)) for n in (1, 2, 1)],
                                 [(1, "miss"), (2, "miss"), (1, last)])

    def test_processes_share_a_class_of_a_factory_if_it_is_equal(self):
        file = pathlib.Path(os.environ["MLC_WORK"], "factory.py")
        file.write_text(PROGRAM)
        for shop, is_hit in ("a", False), ("a", True), ("b", False):
            said = subprocess.check_output([sys.executable, file, shop], text=True,
                                           stderr=subprocess.DEVNULL, timeout=PATIENCE)
            self.assertEqual(said, f"{shop} {is_hit}\n")

    def test_closures_that_differ_in_their_connection(self):
        def read(factory):
            with self.cache.track(psycopg.connect(autocommit=True, row_factory=factory)) as own:
                return self.cache.memoize()(lambda: own.execute(NAME).fetchone())()

        with self.outcomes(miss=2, redis=2):
            self.assertEqual(list(map(read, [tuple_row, dict_row] * 2)),
                             [("shoe",), {"name": "shoe"}] * 2)

    def test_closures_that_cannot_be_compared_do_not_fill_redis(self):
        def make(request):
            return self.cache.memoize()(lambda: loaded(request.number))

        with self.assertLogs("mlcache") as logs:
            for number in range(20):
                read = make(types.SimpleNamespace(number=number))
                self.assertEqual(read(), number)
        self.assertRegex(*logs.output, "__cache_key__")
        self.assertEqual(len(entries()), 4)
        with self.outcomes(miss=1, redis=1):    # one that lives on
            read(), read()


class Nested(Sharing):
    """User 1 of tenant 1 calls first, so that both give the same."""

    def is_refused(self, outer, name):
        self.assertEqual([as_user(n, outer) for n in (1, 1, 2)], [1, 1, 2])
        self.assert_reason(f"whose {name} is not in its own key")

    def is_cached(self, outer):
        as_user(1, outer), as_user(2, outer)
        with self.outcomes(redis=2):
            self.assertEqual([as_user(n, outer) for n in (1, 2)], [1, 2])

    def test_an_outer_function_needs_the_same_vary_or_scope(self):
        for name in "vary", "scope":
            inner = self.cache.memoize(**{name: user.get})(lambda: loaded(user.get()))
            self.is_refused(self.cache.memoize(**{name: tenant.get})(lambda: inner()), name)
            middle = self.cache.memoize(**{name: user.get})(lambda: inner())
            self.is_cached(middle)
            self.is_refused(self.cache.memoize(**{name: tenant.get})(lambda: middle()), name)

    def test_a_vary_that_takes_arguments_may_get_others(self):
        def vary(is_personal):
            return is_personal and user.get()

        inner = self.cache.memoize(vary=vary)(lambda _: loaded(user.get()))
        outer = self.cache.memoize(vary=vary)(lambda _: inner(True))
        self.is_refused(lambda: outer(False), "vary")

    def test_the_options_of_another_cache(self):
        for option in "vary", "tenant", "user":
            inner = self.cache_with(**{option: user.get}).memoize()(lambda: loaded(user.get()))
            self.cache = self.cache_with(release=option)
            self.is_refused(self.cache.memoize()(lambda: inner()), option)
            self.cache = self.cache_with(**{option: user.get})
            self.is_cached(self.cache.memoize()(lambda: inner()))

    def test_a_vary_that_fails(self):
        inner = self.cache.memoize(vary=user.get)(lambda: loaded(user.get(0)))
        outer = self.cache.memoize()(lambda: inner())
        self.assertEqual([outer(), as_user(2, outer)], [0, 2])


class Coroutines(Sharing):
    async def caches(self, **options):
        """Returns both kinds, each with a coroutine function that runs a query."""
        async def blocking():
            loaded(0)

        own = await self.enterAsyncContext(await psycopg.AsyncConnection.connect(autocommit=True))
        awaiting = await self.enterAsyncContext(
            mlcache.AsyncCache(URL, own, dataclasses.replace(OPTIONS, **options)))
        return (self.cache_with(**options), blocking), (awaiting, lambda: own.execute(NAME))

    async def test_an_outer_function_needs_the_vary_of_the_inner(self):
        for cache, query in await self.caches(tenant=tenant.get):
            @cache.memoize(vary=user.get)
            async def inner():
                await query()
                return user.get()

            @cache.memoize()
            async def outer():
                return await inner()

            self.assertEqual([user.set(n) and await outer() for n in (1, 1, 2)], [1, 1, 2])
            self.assertIn("whose vary is not in its own key", repr(cache.uncached()))

    async def test_another_task_changes_the_tenant_or_an_argument(self):
        job, soon = types.SimpleNamespace(), asyncio.get_running_loop().call_soon
        for cache, query in await self.caches(vary=lambda: job.tenant):
            @cache.memoize()
            async def read(tenants):
                job.tenant = tenants[-1]
                await query()

            job.tenant = 1
            soon(setattr, job, "tenant", 2)
            with self.outcomes(cache, not_stored=1), self.assertLogs("mlcache", "WARNING"):
                await read([1])
            with self.outcomes(cache, not_stored=2, miss=1):
                await read([3])
                soon((given := [3]).append, 3)
                await read(given)
                await read([3])

    async def test_verify_reports_one_that_raises(self):
        for cache, query in await self.caches(verify="raise"):
            @cache.memoize()
            async def read():
                await query()
                if error := user.get():
                    raise error

            user.set(None)
            await read()
            for error, seen in (asyncio.CancelledError,) * 2, (KeyError, mlcache.Mismatch):
                user.set(error)
                with self.assertRaises(seen):
                    await read()


class Verify(Sharing):
    def test_a_call_that_raises_is_logged_and_keeps_its_error(self):
        self.cache = self.cache_with(verify=1)
        read = self.cache.memoize()(lambda: loaded(1) / user.get())
        as_user(1, read)
        with self.outcomes(differs=1), self.assertLogs("mlcache", "ERROR"):
            self.assertRaises(ZeroDivisionError, as_user, 0, read)
        self.assertEqual(entries(), [])

    def test_an_error_that_aborts_the_transaction_of_the_only_connection(self):
        self.cache = self.cache_with(verify="raise")
        query = "SELECT min(id) / %s FROM item"
        read = self.cache.memoize()(lambda: connection.execute(query, [user.get()]).fetchall())
        as_user(1, read)
        with self.assertRaises(mlcache.Mismatch), connection.transaction():
            as_user(0, read)

    def test_one_that_raises_because_of_a_commit_is_not_reported(self):
        self.cache = self.cache_with(verify="raise")

        @self.cache.memoize()
        def read():
            if user.get():
                contextvars.Context().run(applied, "DELETE FROM item")
            return connection.execute(NAME).fetchall()[0]

        as_user(0, read)
        with self.outcomes(too_old=1):
            self.assertRaises(IndexError, as_user, 1, read)


main()
