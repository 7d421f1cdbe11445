"""A connection decides the key of a function only while the caller holds it.

test/clients/tenancy combines the usual ways to a connection.  These are the rarer ones.
"""
import asyncio
import contextlib
import contextvars
import dataclasses
import itertools
import os
import sys
import threading
import types
from unittest import mock

import asyncpg
import psycopg
import psycopg2.pool
import psycopg_pool

import mlcache
from mlcache import _session
from mlctest import PATIENCE, main, until
from recorded import OPTIONS, URL, Case

NAME = "SELECT name FROM item WHERE id = 1"
OTHER = "SET search_path = other"
TOLD = dataclasses.replace(OPTIONS, vary=())

chosen = contextvars.ContextVar("connection", default=None)


def in_thread(context, function, *args):
    found = []
    thread = threading.Thread(target=lambda: found.append(context.run(function, *args)))
    thread.start()
    thread.join()
    return found[0]


class Blocking(Case):
    def setUp(self):
        super().setUp()
        self.pool = pool = self.new_pool()
        self.cache = self.enterContext(mlcache.Cache(URL, pool, TOLD))
        chosen.set(pool)

        @self.cache.memoize()
        def name():
            """Reads through the connection or pool that its caller has chosen."""
            if isinstance(chosen.get(), psycopg.Connection):
                return chosen.get().execute(NAME).fetchone()[0]
            with chosen.get().connection() as connection:
                return connection.execute(NAME).fetchone()[0]

        self.name = name

    def new_pool(self, size=2, **options):
        pool = self.enterContext(psycopg_pool.ConnectionPool(
            min_size=size, kwargs={"autocommit": True}, open=True, **options))
        pool.wait(PATIENCE)     # until then it may have no connection to spare
        return pool

    def as_chosen(self, source):
        context = contextvars.copy_context()
        context.run(chosen.set, source)
        return context


class Idle(Blocking):
    def test_a_connection_in_a_pool_that_is_not_tracked(self):
        with self.new_pool(1, configure=self.cache.track).connection() as connection:
            connection.execute(OTHER)
            with self.outcomes(miss=1, redis=1):
                found = [self.as_chosen(connection).run(self.name) for _ in range(2)]
            self.assertEqual(found, ["other shoe"] * 2)
        with self.outcomes(miss=1, redis=1):
            self.assertEqual([self.name(), self.name()], ["shoe"] * 2)

    def test_a_connection_that_listens_may_be_used_or_not(self):
        given = self.cache.memoize()(lambda _: self.name.__wrapped__())
        with self.pool.connection() as listener:
            for read in self.name, lambda: given(self.pool):
                read()
            listener.execute(OTHER)
            self.as_chosen(listener).run(self.name)
            listener.execute("LISTEN news")
            for read in self.name, lambda: given(self.pool):
                self.assertEqual([read(), self.as_chosen(listener).run(read)],
                                 ["shoe", "other shoe"])
            with self.pool.connection() as working, self.outcomes(redis=1):
                self.assertEqual(self.as_chosen(working).run(self.name), "shoe")

    def test_a_connection_that_another_thread_takes_at_any_moment(self):
        """Django's pool has no hook, so a connection is released only when it is taken again."""
        def switch(*_):
            if next(events) == moment:
                session.release()

        connection = self.cache.track(self.enterContext(psycopg.connect(autocommit=True)))
        session = _session.sessions[connection]
        for moment in itertools.count():
            session.release()
            connection.execute(NAME)
            session.is_with_django, events = lambda: False, itertools.count()
            sys.setprofile(switch)
            held = _session.held_sessions()
            sys.setprofile(None)
            self.assertEqual(held, [], moment)
            if next(events) <= moment:
                break


class Inherited(Blocking):
    def twice(self, source, function=None, *args):
        return [in_thread(self.as_chosen(source), function or self.name, *args) for _ in range(2)]

    def for_other_tenant(self):
        """Returns a connection that the caller holds.  Its tenant's value is cached."""
        connection = self.cache.track(self.enterContext(psycopg.connect(autocommit=True)))
        connection.execute(OTHER)
        with self.outcomes(miss=1, redis=1):
            self.as_chosen(connection).run(self.name), self.as_chosen(connection).run(self.name)
        return connection

    def test_whichever_connection_a_thread_uses(self):
        self.name()
        connection = self.for_other_tenant()
        with self.outcomes(uncacheable=4):
            self.assertEqual(self.twice(self.pool), ["shoe"] * 2)
            self.assertEqual(self.twice(connection), ["other shoe"] * 2)
        self.assert_reason("inherited connections differ")

    def test_it_keeps_its_hits_if_the_connections_agree(self):
        with self.pool.connection() as connection:
            self.twice(connection)
            with self.outcomes(redis=2), self.without_postgres():
                self.assertEqual(self.twice(connection), ["shoe"] * 2)

    def test_vary_can_name_the_connection(self):
        connection = self.for_other_tenant()
        name = self.cache.memoize(vary=chosen.get)(self.name.__wrapped__)
        with self.outcomes(miss=1, redis=1):
            self.assertEqual(self.twice(connection, name), ["other shoe"] * 2)

    def test_it_stands_for_no_pool_among_the_arguments(self):
        name = self.cache.memoize()(lambda _: self.name.__wrapped__())
        with self.pool.connection() as connection:
            connection.execute(OTHER)
            self.as_chosen(connection).run(name, self.pool)
            self.assertEqual(self.twice(self.pool, name, self.pool), ["shoe"] * 2)
            self.assertEqual(self.twice(connection, name, self.pool), ["other shoe"] * 2)

    def test_its_writes_count_beside_another_pool_among_the_arguments(self):
        name = self.cache.memoize()(lambda _: self.name.__wrapped__())
        replica = self.cache.track(self.new_pool())
        self.twice(replica, name, replica)
        with self.pool.connection() as connection, connection.transaction(force_rollback=True):
            with self.outcomes(redis=2):
                self.twice(replica, name, replica)
            connection.execute("UPDATE item SET name = 'pump'")
            self.assertEqual(self.twice(connection, name, replica), ["pump"] * 2)

    def test_a_thread_does_not_wait_for_the_connection_of_its_starter(self):
        self.pool.timeout = 0.01
        name = self.cache.memoize()(lambda _: self.name.__wrapped__())
        with self.pool.connection() as connection, self.pool.connection():
            for call in [self.name], [name, self.pool]:
                connection.execute(NAME)
                with self.outcomes(unavailable=2):
                    self.assertEqual(self.twice(connection, *call), ["shoe"] * 2)
        self.assertNotIn("requests_errors", self.pool.get_stats())
        self.assert_reason("another thread or task")

    def test_a_thread_takes_nothing_from_a_pool_that_fails_instead_of_waiting(self):
        pool = psycopg2.pool.ThreadedConnectionPool(1, 2, "")
        self.addCleanup(pool.closeall)
        cache = self.enterContext(mlcache.Cache(URL, pool, TOLD))

        def read(*_):
            with chosen.get().cursor() as cursor:
                cursor.execute(NAME)
                return cursor.fetchone()[0]

        name = cache.memoize()(read)
        self.as_chosen(connection := pool.getconn()).run(name)
        with mock.patch.object(pool, "getconn", wraps=pool.getconn) as getconn:
            self.assertEqual(self.twice(connection, name), ["shoe"] * 2)
            self.assertEqual(self.twice(connection, name, pool), ["shoe"] * 2)
            connection.cursor().execute("LISTEN news")
            connection.commit()
            self.assertEqual(self.as_chosen(connection).run(name), "shoe")
        getconn.assert_not_called()

    def test_a_connection_that_has_run_nothing(self):
        connection = self.enterContext(psycopg.connect(options="-csearch_path=other"))
        self.name()
        self.cache.track(connection)
        self.assertEqual(self.twice(self.pool), ["shoe"] * 2)
        self.assertEqual(self.twice(connection), ["other shoe"] * 2)
        self.assert_reason("another thread or task")

    def test_a_new_thread_with_the_id_of_one_that_has_ended(self):
        def first():
            self.for_other_tenant()
            return threading.get_ident(), contextvars.copy_context()

        def later():
            if threading.get_ident() == ident:
                found.append(self.name())
            else:
                is_over.wait()      # so that the next thread gets another id

        ident, context = in_thread(contextvars.copy_context(), first)
        found, is_over = [], threading.Event()
        self.addCleanup(is_over.set)
        until(lambda: found or threading.Thread(target=context.copy().run, args=[later]).start())
        self.assertEqual(found[0], "shoe")

    def test_a_fork(self):
        self.for_other_tenant()
        if (child := os.fork()) == 0:
            try:
                # The parent does not use the pool's connections meanwhile.
                os._exit(self.name() != "shoe")
            finally:
                os._exit(2)
        self.assertEqual(os.waitpid(child, 0)[1], 0)


class Service:
    """Its connection lies deeper than the attributes that are part of a key."""

    def __init__(self, source):
        self.layers = types.SimpleNamespace(parts={"source": lambda: source}, service=self)

    def __cache_key__(self):
        return 0

    def choose(self):
        chosen.set(self.layers.parts["source"]())


class Arguments(Blocking):
    def setUp(self):
        super().setUp()
        name = self.name.__wrapped__
        self.read = self.cache.memoize()(lambda service: service.choose() or name())

    def as_stranger(self, source):
        return in_thread(contextvars.Context(), self.read, Service(source))

    def test_a_transaction_of_another_thread_inside_an_object(self):
        self.as_stranger(self.pool)
        for change, expected in (OTHER, "other shoe"), ("UPDATE item SET name = 'pump'", "pump"):
            with self.pool.connection() as connection, connection.transaction(force_rollback=True):
                connection.execute(change)
                self.assertEqual(self.as_stranger(connection), expected)
                with self.outcomes(redis=1):
                    self.assertEqual(self.as_stranger(self.pool), "shoe")
        self.assert_reason("another thread or task")

    def test_the_search_runs_no_code_of_an_object_and_ends(self):
        class Lazy:
            def __getattr__(_, name):
                asked.append(name)
                raise AttributeError(name)

        asked, service = [], Service(self.pool)
        service.layers.others = [Lazy(), self, sys.modules]
        with self.outcomes(miss=1, redis=1):
            self.assertEqual([self.read(service), self.read(service)], ["shoe"] * 2)
        self.assertEqual(asked, [])


class Tasks(Case):
    async def asyncSetUp(self):
        self.pool = pool = await self.enterAsyncContext(asyncpg.create_pool(min_size=2))
        self.cache = await self.enterAsyncContext(mlcache.AsyncCache(URL, pool, TOLD))

        async def name():
            return await (chosen.get() or pool).fetchval(NAME)

        self.name = self.cache.memoize()(name)

    async def test_a_connection_that_a_finished_task_has_used(self):
        async def job():
            chosen.set(None)
            return await self.name()

        async with self.pool.acquire() as connection:
            chosen.set(connection)
            await asyncio.create_task(connection.execute(OTHER))
            with self.outcomes(miss=1):
                await self.name()
            await asyncio.create_task(connection.execute(NAME))
            with self.outcomes(redis=1), self.without_postgres():
                self.assertEqual(await self.name(), "other shoe")
            self.assertEqual(await asyncio.create_task(job()), "shoe")

    async def test_an_inner_hit_is_registered_on_the_connection_in_the_arguments(self):
        @self.cache.memoize()
        async def inner(connection):
            return await connection.fetchval(NAME)

        @self.cache.memoize()
        async def outer(connection):
            return await inner(connection)

        async with contextlib.AsyncExitStack() as stack:
            for _ in range(self.pool.get_max_size()):
                connection = await stack.enter_async_context(self.pool.acquire())
            await asyncio.create_task(inner(connection))
            with self.outcomes(miss=1, redis=2):
                for _ in range(2):
                    call = asyncio.create_task(outer(connection))
                    self.assertEqual(await asyncio.wait_for(call, PATIENCE), "shoe")

    async def test_no_second_connection_is_borrowed_while_a_sibling_has_the_given_one(self):
        @self.cache.memoize()
        async def inner(connection):
            return await connection.fetchval(NAME)

        @self.cache.memoize()
        async def outer(connection):
            name = await inner(connection)
            has_hit.set()
            await has_taken.wait()
            return name

        has_hit, has_taken = asyncio.Event(), asyncio.Event()
        async with contextlib.AsyncExitStack() as stack:
            for _ in range(self.pool.get_max_size()):
                connection = await stack.enter_async_context(self.pool.acquire())
            await asyncio.create_task(inner(connection))
            call = asyncio.create_task(outer(connection))
            await has_hit.wait()
            await connection.execute(NAME)
            has_taken.set()
            self.assertEqual(await asyncio.wait_for(call, PATIENCE), "shoe")

    async def test_a_connection_inside_an_object(self):
        async def take():
            await (connection := await self.pool.acquire()).execute(OTHER)
            return connection

        @self.cache.memoize()
        async def read(service):
            return await service.layers.parts["source"]().fetchval(NAME)

        await read(Service(self.pool))
        connection = await asyncio.create_task(take())
        self.addAsyncCleanup(self.pool.release, connection)
        self.assertEqual(await read(Service(connection)), "other shoe")

    async def test_a_blocking_cache_stores_its_first_value(self):
        connection = self.enterContext(psycopg.connect(autocommit=True))
        cache = self.enterContext(mlcache.Cache(URL, connection, TOLD))
        chosen.set(connection)

        @cache.memoize()
        async def name():
            return chosen.get().execute(NAME).fetchone()[0]

        with self.outcomes(cache, miss=1, redis=1):
            await asyncio.create_task(name()), await asyncio.create_task(name())

    async def test_a_blocking_cache_knows_the_connection_of_a_task(self):
        cache = self.enterContext(mlcache.Cache(
            URL, self.enterContext(psycopg_pool.ConnectionPool(min_size=1, open=True)), TOLD))
        name = cache.memoize()(self.name.__wrapped__)
        async with cache.track(self.pool).acquire() as connection:
            chosen.set(connection)
            await connection.execute(OTHER)
            with self.outcomes(cache, miss=1, redis=1):
                self.assertEqual([await name(), await name()], ["other shoe"] * 2)


main()
