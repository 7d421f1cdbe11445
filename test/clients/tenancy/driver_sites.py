"""Sites on psycopg and on SQLAlchemy.  One text serves blocking code and asyncio."""
import asyncio
import contextlib
import contextvars
import inspect
import itertools
import threading
import types

import psycopg
import psycopg_pool
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import mlcache
import mlcache.sqlalchemy
from answers import Meter, runs
from callers import in_thread
from plan import SETTINGS, SHARINGS, Request, tenant

source = contextvars.ContextVar("source")   # the request's connection, or else the pool
functions = {}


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


def lends(on):
    return hasattr(on, "getconn") or hasattr(on, "dispose")


def transaction():
    return None if lends(on := source.get(None)) else on


async def execute(on, statement):
    """Returns the first value."""
    if isinstance(on, psycopg.BaseConnection):
        return (await result((await result(on.execute(statement))).fetchone()))[0]
    return await result(on.scalar(sa.text(statement)))


async def for_tenant(case, on, statement):
    """A pool or an engine lends a connection for it."""
    async with contextlib.AsyncExitStack() as stack:
        if lends(on):
            on = await enter(stack, on.connection() if hasattr(on, "getconn") else on.connect())
        if case.moment == "helper":
            if case.is_local and isinstance(on, psycopg.BaseConnection):
                await enter(stack, on.transaction())
            await execute(on, case.choice(tenant.get()))
        return await execute(on, statement)


async def payer(case, on):
    return await for_tenant(case, on, f"SELECT payer FROM {case.table}")


class Service:
    """Keeps its connection deep inside, as the layers of an application do."""

    def __init__(self, on):
        self.repository = types.SimpleNamespace(parts={"source": lambda: on})


class Site:
    """A subclass has open(), which sets pool and cache, and connect() and begin()."""

    is_metered = False

    def __init__(self, case, url, options):
        self.case, self.url = case, url
        self.options = mlcache.Options(**options, **case.askers(transaction))
        self.is_async = case.caller == "asyncio"
        self.kept = [contextlib.AsyncExitStack()]

    async def prepare(self):
        await self.open()
        for kind in itertools.product(("context", "argument", "object"), SHARINGS, (False, True)):
            functions[kind] = self.memoized(*kind)

    def memoized(self, passing, sharing, has_scope):
        case = self.case

        async def read(on):
            if sharing == "nested":
                return await result(functions[passing, "own", has_scope](on))
            runs.append(1)
            if passing != "argument":
                on = on.repository.parts["source"]() if on else source.get()
            found = await payer(case, on)
            return found if sharing == "shared" else f"{found} for {case.visitor.get()}"

        function = read if self.is_async else lambda on: at_once(read(on))
        function.__qualname__ = f"{passing}_{sharing}_{has_scope}"
        key = (lambda _: 0) if passing == "object" else None
        return self.cache.memoize(**case.options(sharing, has_scope), key=key)(function)

    def start(self, is_warm):
        """Unless its own thread is going to serve, the call at start-up keeps its connection."""
        async def start():
            await self.prepare()
            if is_warm:
                first = Request("north", "ann", "function", "own", self.case.by == "setting")
                source.set(on := await self.enter(self.kept[0], first))
                await self.read(first, on), await self.read(first, on)
                if self.case.caller == "thread":
                    await self.kept[0].aclose()

        return start() if self.is_async else at_once(start())

    async def enter(self, stack, request):
        """Returns the request's connection, or else the pool."""
        case = self.case
        tenant.set(request.tenant)
        on = await self.connect(stack) if request.holds else self.pool
        if case.moment == "middleware":
            await execute(on, case.choice(request.tenant))
            stack.push_async_callback(execute, on, case.choice("public"))
        if case.moment == "transaction" or request.writes:
            await self.begin(stack, on)
        if case.moment == "transaction":
            await execute(on, case.choice(request.tenant))
        if request.writes:
            await for_tenant(case, on, case.write() + " RETURNING id")
        return on

    async def depend(self, stack, request):
        """FastAPI enters and leaves a dependency elsewhere, each time with a copied context."""
        own = contextlib.AsyncExitStack()
        stack.push_async_callback(lambda: self.elsewhere(True, own.aclose()))
        return await self.elsewhere(True, self.enter(own, request))

    async def read(self, request, on):
        tenant.set(request.tenant)
        self.case.visitor.set(request.user)
        meter = Meter(self)
        if request.cached == "query":
            return meter.answer(await payer(self.case, on))
        function = functions[request.passing, request.sharing, request.has_scope]
        argument = {"context": None, "argument": on, "object": Service(on)}[request.passing]
        return meter.answer(await result(function(argument)))

    async def elsewhere(self, inherits, coroutine):
        context = contextvars.copy_context() if inherits else contextvars.Context()
        if self.is_async:
            return await asyncio.create_task(coroutine, context=context)
        return in_thread(context, at_once, coroutine)

    async def serve_async(self, request):
        async with contextlib.AsyncExitStack() as stack:
            take = self.depend if request.taker == "dependency" else self.enter
            source.set(on := await take(stack, request))
            answers = []
            if job := request.job:
                answers += await self.elsewhere(job.inherits, self.serve_async(job))
            reading = self.read(request, on)
            if request.reader != "itself":
                reading = self.elsewhere(request.reader == "child", reading)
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
        if self.case.moment in ("transaction", "helper"):
            return await enter(stack, (AsyncSession if self.is_async else Session)(self.pool))
        return await enter(stack, self.pool.connect())

    async def begin(self, stack, session):
        """A Session or Connection begins by itself, and rolls back when it is closed."""
