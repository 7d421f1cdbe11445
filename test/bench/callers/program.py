"""An application with a memoized function: program.py CLIENTS DRIVER.

It takes the commands of measure.py, as program.js does.  All drivers share its coroutines, which
never suspend under a blocking one, and so run in plain threads without an event loop.
"""
import asyncio
import collections
import contextlib
import contextvars
import importlib
import json
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import asyncpg
import psycopg2.pool
import psycopg_pool
import sqlalchemy.orm

sys.path.insert(0, sys.argv[1] + "/python")
mlcache = importlib.import_module("mlcache")
install = importlib.import_module("mlcache.sqlalchemy").install

tenant, user, current = (contextvars.ContextVar(name, default=None)
                         for name in ("tenant", "user", "transaction"))
runs = collections.Counter()    # of the function, by user and table
opened = contextlib.AsyncExitStack()
way = memoized = None


def finish(coroutine):
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a blocking driver has suspended")


class Blocking:
    run = staticmethod(finish)

    def cache(self, redis_url, options):
        return mlcache.Cache(redis_url, self.pool, options)

    @staticmethod
    def function(table, number, connection=None):
        return finish(select(table, number, connection))

    async def result(self, value):
        return value

    async def together(self, *coroutines):
        with ThreadPoolExecutor(len(coroutines)) as threads:
            return list(threads.map(finish, coroutines))

    def transaction(self, connection):
        """The first statement begins one, and the end of connection() commits it."""
        return contextlib.nullcontext()


class Psycopg3(Blocking):
    async def open(self, host, size):
        self.pool = opened.enter_context(psycopg_pool.ConnectionPool(
            min_size=size, kwargs={"host": host, "prepare_threshold": None}))
        self.pool.wait()

    @contextlib.asynccontextmanager
    async def connection(self):
        with self.pool.connection() as connection:
            yield connection

    async def value(self, connection, query):
        with connection.cursor() as cursor:
            cursor.execute(query)
            return cursor.fetchone()[0]


class Psycopg2(Psycopg3):
    async def open(self, host, size):
        self.pool = psycopg2.pool.ThreadedConnectionPool(size, size, host=host)
        opened.callback(self.pool.closeall)

    @contextlib.asynccontextmanager
    async def connection(self):
        with self.pool.getconn() as connection:
            yield connection
        self.pool.putconn(connection)


class Alchemy(Blocking):
    def cache(self, redis_url, options):
        return install(self.pool, redis_url, options, default=False)

    async def open(self, host, size):
        self.pool = sqlalchemy.create_engine(
            "postgresql+psycopg://", pool_size=size, max_overflow=0,
            connect_args={"host": host, "prepare_threshold": None})
        opened.callback(self.pool.dispose)

    @contextlib.asynccontextmanager
    async def connection(self):
        with sqlalchemy.orm.Session(self.pool) as session:
            yield session
            session.commit()

    async def value(self, session, query):
        return session.scalar(sqlalchemy.text(query))


class Asyncpg:
    run = staticmethod(asyncio.run)

    def cache(self, redis_url, options):
        return mlcache.AsyncCache(redis_url, self.pool, options)

    @staticmethod
    async def function(table, number, connection=None):
        return await select(table, number, connection)

    async def result(self, awaitable):
        return await awaitable

    async def together(self, *coroutines):
        return await asyncio.gather(*(asyncio.create_task(each, context=contextvars.Context())
                                      for each in coroutines))

    def transaction(self, connection):
        return connection.transaction()

    async def open(self, host, size):
        self.pool = await opened.enter_async_context(asyncpg.create_pool(
            host=host, min_size=size, max_size=size, statement_cache_size=0))

    def connection(self):
        return self.pool.acquire()

    async def value(self, connection, query):
        return await connection.fetchval(query)


async def select(table, number, connection):
    runs[user.get(), table] += 1
    given = connection or current.get()
    async with contextlib.nullcontext(given) if given else driver.connection() as connection:
        return await driver.value(connection, f"SELECT n FROM {table} WHERE id = {number}")


@contextlib.asynccontextmanager
async def transaction(statement):
    """Yields the value of its first statement."""
    async with driver.connection() as connection, driver.transaction(connection):
        current.set(connection)
        yield await driver.value(connection, statement)
        current.set(None)


@contextlib.asynccontextmanager
async def last_arguments():
    if way != "argument":
        yield []
    elif connection := current.get():
        yield [connection]
    else:
        async with driver.connection() as connection:
            yield [connection]


async def check(table, number, expected):
    async with last_arguments() as rest:
        value = await driver.result(memoized(table, number, *rest))
    assert value == expected, f"{table} {number} is {expected}, but the function gave {value}"


def sign_in(number):
    tenant.set(number % 2)
    user.set(number)
    runs[number, "item"] = 0


async def take(count, stack):
    for _ in range(count):
        await driver.value(await stack.enter_async_context(driver.connection()), "SELECT 1")


async def start(new_way, host, redis_url, size, lent):
    """Opens a pool and a cache.  Other work keeps `lent` connections until close()."""
    global way, memoized
    way = new_way
    await driver.open(host, size)
    options = {"vary": ()}
    if hasattr(mlcache.Options, "tenant"):
        options = {"tenant": tenant.get, "user": user.get,
                   "transaction": current.get if way == "transaction" else None}
    cache = driver.cache(redis_url,
                         mlcache.Options(release=uuid.uuid4().hex, steady=True, **options))
    opened.push_async_callback(lambda: driver.result(cache.close()))
    memoized = cache.memoize()(driver.function)
    async with contextlib.AsyncExitStack() as all_of_them:
        await take(size, all_of_them)
    await take(lent, opened)


async def close():
    await opened.aclose()


async def load(balances, rounds, writes):
    """Each caller makes ten calls in a round.  Returns how many of all those were hits."""
    async def caller(number, balance):
        sign_in(number)
        statement = (f"UPDATE account SET n = n + 1 WHERE id = {number} RETURNING n" if writes
                     else f"SELECT n FROM account WHERE id = {number}")
        for _ in range(rounds):
            await check("account", number, balance)     # caches what the write makes wrong
            for call in range(10):
                item = call % 3
                if call != number:
                    await check("item", item, 7 * item)
                    continue
                async with transaction(statement) as balance:
                    await check("item", item, 7 * item)
                    await check("account", number, balance)
        return 10 * rounds - runs[number, "item"]

    return sum(await driver.together(*(caller(*each) for each in enumerate(balances))))


async def requests(count, inside, calls):
    """One caller's requests, with a call or without.  Returns their misses and CPU seconds."""
    async def caller():
        sign_in(0)
        began = time.process_time()
        for _ in range(count):
            async with transaction("SELECT 1") if inside else contextlib.nullcontext():
                if calls:
                    await check("item", 1, 7)
                else:
                    async with last_arguments():
                        pass
        return runs[0, "item"], time.process_time() - began

    return (await driver.together(caller()))[0]


async def serve():
    commands = {each.__name__: each for each in (start, close, load, requests)}
    for line in sys.stdin:
        command, arguments, _ = json.loads(line)
        print(json.dumps({"value": await commands[command](*arguments)}), flush=True)


driver = {"psycopg 3": Psycopg3, "psycopg 2": Psycopg2, "asyncpg": Asyncpg,
          "SQLAlchemy": Alchemy}[sys.argv[2]]()
driver.run(serve())
