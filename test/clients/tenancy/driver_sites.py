"""Sites on psycopg and on SQLAlchemy.  One text serves blocking code and asyncio."""
import asyncio
import contextlib
import contextvars
import inspect
import threading
import types

import psycopg
import psycopg_pool
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import mlcache
import mlcache.sqlalchemy
from callers import in_thread
from plan import SETTINGS, Request, tenant

source = contextvars.ContextVar("source")   # the request's connection, or else the pool
runs = []


async def result(value):
    return await value if inspect.isawaitable(value) else value


async def enter(stack, manager):
    if hasattr(manager, "__aenter__"):
        return await stack.enter_async_context(manager)
    return stack.enter_context(manager)


def at_once(coroutine):
    """Runs a coroutine that awaits only blocking calls."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a blocking site has waited")


async def execute(on, statement):
    """Returns the first value.  A pool or an engine lends a connection for it."""
    async with contextlib.AsyncExitStack() as stack:
        if hasattr(on, "getconn"):
            on = await enter(stack, on.connection())
        elif hasattr(on, "dispose"):
            on = await enter(stack, on.connect())
        if isinstance(on, psycopg.BaseConnection):
            return (await result((await result(on.execute(statement))).fetchone()))[0]
        return await result(on.scalar(sa.text(statement)))


class Service:
    """Keeps its connection deep inside, as the layers of an application do."""

    def __init__(self, on):
        self.repository = types.SimpleNamespace(parts={"source": lambda: on})


def readers(query):
    """By the way in which they get their connection: a coroutine function and its options."""
    async def of_context():
        return await of_argument(source.get())

    async def of_argument(on):
        runs.append(1)
        return await execute(on, query)

    async def of_object(service):
        return await of_argument(service.repository.parts["source"]())

    return {"context": (of_context, {}), "argument": (of_argument, {}),
            "object": (of_object, {"key": lambda _: 0})}


def blocking(function):
    return lambda *args: at_once(function(*args))


class Site:
    """A subclass has open(), which sets pool and cache, and connect() and begin()."""

    def __init__(self, case, url, options):
        self.case, self.url, self.options, self.runs = case, url, mlcache.Options(**options), runs
        self.is_async = case.caller == "asyncio"
        self.query = f"SELECT payer FROM {case.table}"
        self.kept = [contextlib.AsyncExitStack()]

    async def prepare(self):
        await self.open()
        self.functions = {
            (passing, varies): self.cache.memoize(**self.case.options(varies), **more)(
                read if self.is_async else blocking(read))
            for passing, (read, more) in readers(self.query).items() for varies in (False, True)}

    def start(self, is_warm):
        """Unless its own thread is going to serve, the call at start-up keeps its connection."""
        async def start():
            await self.prepare()
            if is_warm:
                first = Request("north", "function", holds=True)
                await self.enter(self.kept[0], first)
                await self.read(first, source.get()), await self.read(first, source.get())
                if self.case.caller == "thread":
                    await self.kept[0].aclose()

        return start() if self.is_async else at_once(start())

    async def enter(self, stack, request):
        case = self.case
        tenant.set(request.tenant)
        on = self.pool if case.is_lazy and not request.holds else await self.connect(stack)
        if case.moment == "transaction":
            await self.begin(stack, on)
        if case.moment in ("middleware", "transaction"):
            await execute(on, case.choice(request.tenant))
        if case.moment == "middleware":
            stack.push_async_callback(execute, on, case.choice("public"))
        if request.writes:
            await execute(on, case.write() + " RETURNING id")
        source.set(on)

    async def read(self, request, on):
        tenant.set(request.tenant)
        if request.cached == "query":
            return await execute(on, self.query)
        args = {"context": [], "argument": [on], "object": [Service(on)]}[request.passing]
        return await result(self.functions[request.passing, request.varies](*args))

    async def elsewhere(self, context, coroutine):
        if self.is_async:
            return await asyncio.create_task(coroutine, context=context)
        return in_thread(context, at_once, coroutine)

    async def serve_async(self, request):
        async with contextlib.AsyncExitStack() as stack:
            await self.enter(stack, request)
            answers = []
            if request.job:
                answers += await self.elsewhere(
                    contextvars.copy_context(), self.serve_async(request.job))
            reading = self.read(request, source.get())
            if request.reader == "child":
                reading = self.elsewhere(contextvars.copy_context(), reading)
            elif request.reader == "stranger":
                reading = self.elsewhere(contextvars.Context(), reading)
            return [*answers, await reading]

    def serve(self, request):
        return at_once(self.serve_async(request))


class Psycopg(Site):
    async def open(self):
        case = self.case
        self.own = threading.local()
        self.arguments = {"host": case.host, "user": "site", "autocommit": True,
                          "prepare_threshold": None}

        def check(connection):
            return connection.execute(case.choice(tenant.get()))

        kind = psycopg_pool.AsyncConnectionPool if self.is_async else psycopg_pool.ConnectionPool
        self.pool = kind(kwargs=self.arguments, min_size=2, max_size=12, open=False,
                         check=check if case.moment == "checkout" else None)
        await result(self.pool.open())
        kind = mlcache.AsyncCache if self.is_async else mlcache.Cache
        self.cache = kind(self.url, self.pool, self.options)

    def after_fork(self):
        """The threads of a pool do not survive a fork."""
        self.kept += self.pool, self.cache, self.own
        at_once(self.prepare())

    async def connect(self, stack):
        case = self.case
        if case.connections in ("pool", "pgbouncer"):
            return await enter(stack, self.pool.connection())
        if hasattr(self.own, "connection"):
            return self.own.connection
        chosen = f"-c{SETTINGS[case.by]}={case.value(tenant.get())}" * (case.moment == "connect")
        kind = psycopg.AsyncConnection if self.is_async else psycopg.Connection
        connection = self.cache.track(await result(kind.connect(options=chosen, **self.arguments)))
        if case.connections == "persistent":
            self.own.connection = connection
            return connection
        return await enter(stack, connection)

    async def begin(self, stack, connection):
        await enter(stack, connection.transaction(force_rollback=True))


class Alchemy(Site):
    async def open(self):
        case = self.case

        def choose(connection, *_):
            connection.cursor().execute(case.choice(tenant.get()))
            connection.commit()

        pool = {"poolclass": sa.NullPool} if case.connections == "plain" else {"pool_size": 12}
        self.pool = (create_async_engine if self.is_async else sa.create_engine)(
            "postgresql+psycopg://site@/postgres",
            connect_args={"host": case.host, "prepare_threshold": None}, **pool)
        self.cache = mlcache.sqlalchemy.install(self.pool, self.url, self.options)
        if case.is_lazy:
            sa.event.listen(getattr(self.pool, "sync_engine", self.pool), case.moment, choose)

    def after_fork(self):
        self.kept.append(self.pool.pool)
        self.pool.dispose(close=False)

    async def connect(self, stack):
        if self.case.moment == "transaction":
            return await enter(stack, (AsyncSession if self.is_async else Session)(self.pool))
        return await enter(stack, self.pool.connect())

    async def begin(self, stack, session):
        """A Session begins by itself, and rolls back when it is closed."""
