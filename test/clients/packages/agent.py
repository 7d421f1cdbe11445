"""Makes the calls of conformance.py with the Python client: agent.py blocking|asyncio.

A request is a line of JSON, [method, arguments, options], and so is the answer.
"""
import asyncio
import gc
import inspect
import json
import logging
import os
import pathlib
import sys
import time

import mlcache
import psycopg
import psycopg_pool
import redis.asyncio

ASYNC = sys.argv[1] == "asyncio"


async def done(result):
    return await result if inspect.isawaitable(result) else result


class Agent(logging.Filter):
    def filter(self, record):
        self.logged.append(record.getMessage())

    def warnings(self):
        return self.logged

    async def open(self, address, postgres, pool, user, retries=False, hook=None, **options):
        self.locks, self.logged, self.heard = {}, [], []
        if hook:
            options["on_read"] = lambda *read: self.heard.append(read) or 1 / (hook != "broken")
        if pool:
            kind = psycopg_pool.AsyncConnectionPool if ASYNC else psycopg_pool.ConnectionPool
            self.database = kind(kwargs=postgres, min_size=1, open=False,
                                 timeout=600)
            await done(self.database.open())
        else:
            kind = psycopg.AsyncConnection if ASYNC else psycopg.Connection
            self.database = await done(kind.connect(
                row_factory=psycopg.rows.dict_row, **{"autocommit": True, **postgres}))
        driver = redis.asyncio if ASYNC else redis
        timeout = min(options.get("timeout", 30), 30)
        login = {"username": user, "password": "secret"} if user else {}
        self.client = isinstance(address, int) and (
            driver.RedisCluster("127.0.0.1", address, socket_timeout=timeout, **login))
        if isinstance(address, dict):
            sentinel = driver.Sentinel([("127.0.0.1", address["sentinel"])], socket_timeout=timeout)
            self.client = sentinel.master_for("main")
        url = f"unix://{user}:secret@{address}" if user else f"unix://{address}"
        if str(address).startswith("redis://"):
            url = address
        if retries:         # as redis-py 6 does by default
            self.client = driver.Redis.from_url(
                url, socket_timeout=600, retry=driver.retry.Retry(redis.backoff.NoBackoff(), 3),
                retry_on_error=[redis.ConnectionError])
        self.cache = (mlcache.AsyncCache if ASYNC else mlcache.Cache)(
            address and (self.client or url), self.database,
            mlcache.Options(tenant=None, user=None, release="tests", **options))

    async def end(self):
        for thing in filter(None, (self.cache, self.database, self.client)):
            await done(thing.close())

    async def sql(self, query):
        await done(self.database.execute(query))

    def by_query(self, key, query, **options):
        return self.cache.get_or_load(key, query.replace("$1", "%s"), **options)

    def by_function(self, key, query, **options):
        def load(connection):
            cursor = connection.cursor(row_factory=psycopg.rows.tuple_row)
            return (cursor.execute(query).fetchone() or [None])[0]

        async def load_async(connection):
            cursor = connection.cursor(row_factory=psycopg.rows.tuple_row)
            return (await (await cursor.execute(query)).fetchone() or [None])[0]

        return self.cache.get_or_load(key, load_async if ASYNC else load, **options)

    def nested(self, key, inner):
        """The loader reads through the cache, in every way that needs a connection."""
        def load(_):
            self.cache.version()
            return self.cache.get(inner) + self.cache.get_or_load(key + "x", "SELECT '!'")

        async def load_async(_):
            reads = self.cache.get(inner), self.cache.get_or_load(key + "x", "SELECT '!'")
            return "".join((await asyncio.gather(self.cache.version(), *reads))[1:])

        return self.cache.get_or_load(key, load_async if ASYNC else load)

    async def many(self, keys, **options):
        return list((await done(self.cache.get_many(keys, **options))).items())

    async def at_once(self, keys, query=None, cancel=False):
        """Reads in one turn of the event loop.  An error is given by its kind."""
        tasks = [asyncio.create_task(self.by_query(key, query) if query else self.cache.get(key))
                 for key in keys]
        if cancel:
            await asyncio.sleep(0)
            tasks[0].cancel()
        return [["error"] if isinstance(result, BaseException) else result
                for result in await asyncio.gather(*tasks, return_exceptions=True)]

    def reads(self):
        return self.heard

    async def key_of_row(self, template, query):
        cursor = await done(self.database.execute(query))
        return mlcache.key(template, **await done(cursor.fetchone()))

    async def merge_row(self, key, query):
        cursor = await done(self.database.execute(query))
        return await done(self.cache.merge(key, await done(cursor.fetchone())))

    async def merge_unawaited(self, key, changes):
        """Begins a merge in each turn of the event loop."""
        async def merge(change):
            try:
                return await done(self.cache.merge(key, change))
            except ValueError:
                return "error"

        tasks = []
        for change in changes:
            tasks.append(asyncio.create_task(merge(change)))
            await asyncio.sleep(0)
        return await asyncio.gather(*tasks)

    async def get_until(self, key, word):
        while word not in await done(self.cache.get(key, near=True)):
            pass

    def get_after_suspend(self, key, flag):
        """Blocks the event loop for as long as the file is there."""
        pathlib.Path(flag).touch()
        while os.path.exists(flag):
            time.sleep(0.01)
        return self.cache.get(key, near=True)

    def follow(self, after=None):
        self.events = self.cache.events(after)

    async def next_event(self):
        event = await anext(self.events, None) if ASYNC else next(self.events, None)
        return event and dict(zip(event._fields[:8], event, strict=True),
                              deleted=event.deleted, template=event.template)

    async def poll(self, after):
        events = self.cache.events(after)
        return (await anext(events) if ASYNC else next(events)).payload

    async def drop_after_two(self, after):
        events = self.cache.events(after)
        for _ in range(2):
            await anext(events) if ASYNC else next(events)

    def collect(self):
        gc.collect()

    async def begin_loop(self):
        return (await anext(aiter(self.events)) if ASYNC else next(iter(self.events))).payload

    def leave_waiting(self):
        self.waiting = asyncio.create_task(
            self.next_event() if ASYNC else asyncio.to_thread(next, self.events, None))

    async def unfollow(self):
        await done(self.events.aclose() if ASYNC else self.events.close())
        return await self.waiting

    def new_lock(self, handle, name, **options):
        self.locks[handle] = self.cache.lock(name, **options)

    def on_lock(self, handle, method):
        return getattr(self.locks[handle], method)(*[self.database] * (method == "fence"))

    async def read_without_room(self, key):
        lock = self.cache.lock(key, ttl=600)
        await done(lock.acquire())
        connection = await done(self.database.getconn())
        value = await done(self.cache.get(key))
        await done(self.database.putconn(connection))
        await done(lock.release())
        return value

    async def write_under_lock(self, key, query):
        lock = self.cache.lock(key, ttl=600)
        await done(lock.acquire())
        await done(self.cache.get(key))
        await self.sql(query)
        value = await done(self.cache.get(key))
        await done(lock.release())
        return value

    async def memoized(self, query, locked):
        database = self.database

        def read(query):
            return str(database.execute(query).fetchone())

        async def read_async(query):
            return str(await (await database.execute(query)).fetchone())

        lock = locked and self.cache.lock(locked, ttl=600)
        await done(lock and lock.acquire())
        value = await done(self.cache.memoize()(read_async if ASYNC else read)(query))
        await done(lock and lock.release())
        return [value]

    async def hold(self, name, query):
        if ASYNC:
            async with self.cache.lock(name):
                await self.sql(query)
        else:
            with self.cache.lock(name):
                await self.sql(query)


async def main():
    agent = Agent()
    logging.getLogger("mlcache").addFilter(agent)
    while line := await asyncio.to_thread(sys.stdin.readline):
        method, args, options = json.loads(line)
        try:
            function = getattr(agent, method, None) or getattr(agent.cache, method)
            answer = {"value": await done(function(*args, **options))}
        except Exception as error:
            answer = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)


asyncio.run(main())
