"""A coroutine gives each tenant what it gives without the cache."""
import asyncio
import contextvars
import dataclasses
import itertools
import time
import types

import psycopg_pool

import mlcache
from mlctest import LONG, main
from recorded import OPTIONS, URL, Case
from tenant_scenes import HOMES, TENANTS, Scene, gathered, loops_for, of_variable, set_tenant

NAME = "SELECT name FROM item WHERE id = 1"
# The options of the cache and of the function.
WAYS = {
    "vary": lambda find: ({}, {"vary": find}),
    "scope": lambda find: ({"vary": ()}, {"scope": find}),
    "scope without vary": lambda find: ({}, {"scope": find}),
    "key": lambda find: ({"vary": ()}, {"key": find}),
    "the vary of the cache": lambda find: ({"vary": find}, {}),
}


class Awaiting(Case):
    ways = list(WAYS)

    async def asyncSetUp(self):
        self.pool = await self.enterAsyncContext(psycopg_pool.AsyncConnectionPool(open=False))

    async def cache_with(self, **options):
        return await self.enterAsyncContext(
            mlcache.AsyncCache(URL, self.pool, dataclasses.replace(OPTIONS, **options)))

    async def query(self):
        async with self.pool.connection() as connection:
            await connection.execute(NAME)

    async def test_it_runs_for_the_tenant_of_its_call(self):
        for (shift, way), (at, home) in itertools.product(enumerate(self.ways), enumerate(HOMES)):
            of_cache, options = WAYS[way](home[0])
            if not options and home[1]():       # the vary of the cache gets no arguments
                continue
            cache = await self.cache_with(**of_cache)
            for loop, is_warm in itertools.product(loops_for(at + shift), [False, True]):
                with self.subTest(way=way, home=at, loop=loop.__name__, is_warm=is_warm):
                    scene = Scene(home, self.query)
                    await scene.check(self, cache.memoize(**options)(scene.read), loop, is_warm)

    async def test_it_warns_once_and_steady_gives_the_hits_back(self):
        async def runs_of(of_cache, steady):
            scene = Scene(HOMES[0], self.query)
            cache = await self.cache_with(vary=scene.find, steady=of_cache)
            read = cache.memoize(steady=steady)(scene.read)
            await read(), await read()
            return scene.runs

        self.assertEqual([await runs_of(True, None), await runs_of(False, True)], [1, 1])
        with self.assertLogs("mlcache") as logs:
            self.assertEqual(await runs_of(True, False), 2)
        self.assertRegex(*logs.output, "uses current.*ContextVar.*steady")
        self.assertRaises(TypeError, mlcache.Options, steady="false")

    async def test_an_outer_function_is_not_cached_either(self):
        cache, scene = await self.cache_with(vary=()), Scene(HOMES[0], self.query)
        inner = cache.memoize(vary=scene.find)(scene.read)

        @cache.memoize()
        async def outer():
            return await inner()

        self.assertEqual([set_tenant(each) or await outer() for each in TENANTS], TENANTS)

    async def test_only_what_the_key_needs_is_copied(self):
        job = types.SimpleNamespace(id=1, log=[])

        @(await self.cache_with(vary=())).memoize(key=lambda given: given.id)
        async def read(given):
            given.log += given.id, job.id

        async def go_on():
            job.id = 2
            job.log.append(0)

        await asyncio.gather(read(job), go_on())
        self.assertEqual(job.log, [0, 1, 2])

    async def test_a_change_that_no_copy_undoes_makes_later_calls_start_at_once(self):
        async def call(number):
            set_tenant(number)
            return await read(of_variable)

        self.cache = await self.cache_with(vary=())
        scene = Scene((lambda get: get(), None, False), self.query)
        read = self.cache.memoize(vary=scene.find, key=lambda _: 0)(scene.read)
        with self.outcomes(not_stored=1, miss=1):
            await asyncio.gather(call(1), call(2))
        self.assertEqual(await gathered(call), TENANTS)

    async def test_a_scope_whose_dictionary_changes(self):
        async def call(number):
            scope["id"] = number
            return await read()

        cache, scope = await self.cache_with(), {}
        (variable := contextvars.ContextVar("scope")).set(scope)
        for given in variable.get, scope:
            scope.clear()
            scene = Scene((lambda: variable.get()["id"], None, False), self.query)
            read = cache.memoize(scope=given, vary=())(scene.read)
            self.assertEqual([await gathered(call), await gathered(call)], [TENANTS] * 2)

    async def test_a_time_that_changes_costs_only_that_call(self):
        self.cache = await self.cache_with(vary=lambda: time.monotonic_ns())
        read = self.cache.memoize()(self.query)
        with self.outcomes(not_stored=2):
            await read(), await read()


class InThreads(Awaiting):
    ways = list(WAYS) if LONG else ["vary"]

    async def asyncSetUp(self):
        self.pool = self.enterContext(psycopg_pool.ConnectionPool(open=True))

    async def cache_with(self, **options):
        return self.enterContext(
            mlcache.Cache(URL, self.pool, dataclasses.replace(OPTIONS, **options)))

    async def query(self):
        with self.pool.connection() as connection:
            connection.execute(NAME)


main()
