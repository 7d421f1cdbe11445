"""Caches the queries of a SQLAlchemy 2 engine, blocking or for asyncio.

    cache = mlcache.sqlalchemy.install(engine, "redis://127.0.0.1:6379")

The rows are cached as the driver gave them, so SQLAlchemy makes its types and objects of them
as it always does.
"""
import functools
import importlib
import itertools
import weakref
from typing import Any, Callable, Protocol, Sequence, overload

import mlcache

from ._decoders import spell
from ._drivers.hooks import INTERPOSED, is_of
from ._drivers.sqlalchemy import EnginePool
from ._io import run
from ._options import Options, positive
from ._recorder import Recorder
from ._sql import QUERY, without_comments

__all__ = ["install"]

_util = importlib.import_module("sqlalchemy.util")

Result = tuple[list[tuple[Any, ...]], list[tuple[Any, ...]]] | None     # the description, and rows

DRIVERS = ("psycopg2", "psycopg", "asyncpg")

_installed: weakref.WeakSet[Any] = weakref.WeakSet()


class _AsyncEngine(Protocol):
    @property
    def sync_engine(self) -> Any: ...


class _Engine(Protocol):
    def update_execution_options(self, **options: Any) -> None: ...


@overload
def install(engine: _AsyncEngine, redis: object, options: Options = ..., *,
            default: bool = ...) -> "mlcache.AsyncCache": ...


@overload
def install(engine: _Engine, redis: object, options: Options = ..., *,
            default: bool = ...) -> "mlcache.Cache": ...


def install(engine: Any, redis: object, options: Options = Options(), *,
            default: bool = True) -> "mlcache.Cache | mlcache.AsyncCache":
    """Caches the engine's queries, and returns the cache for memoize() and stats().

    The execution option mlcache, True or False, overrides default for a statement.  Call it
    before the engine is used.
    """
    blocking = getattr(engine, "sync_engine", engine)
    dialect: Any = getattr(blocking, "dialect", None)
    if not hasattr(blocking, "raw_connection") or getattr(dialect, "driver", "") not in DRIVERS:
        raise TypeError("install() takes an Engine or AsyncEngine that uses " + ", ".join(DRIVERS))
    if blocking.dialect.is_async and blocking is engine:
        raise TypeError("install() takes the AsyncEngine, not its sync_engine")
    if importlib.import_module("sqlalchemy").__version__.startswith("1."):
        raise TypeError("install() needs SQLAlchemy 2")
    if dialect in _installed:
        raise ValueError("install() has been called for this engine already")
    kind: type[mlcache.Cache] | type[mlcache.AsyncCache]
    kind = mlcache.Cache if blocking is engine else mlcache.AsyncCache
    cache = kind(redis, EnginePool(engine), options)
    cache._recorder.connections.track_database()
    hook = _Hook(cache._recorder, dialect, default)
    # These run after all listeners, which may choose a tenant.
    dialect.do_execute, dialect.do_execute_no_params = hook.execute, hook.no_params
    _installed.add(dialect)
    return cache


class _Hook:
    def __init__(self, recorder: Recorder, dialect: Any, default: bool) -> None:
        self.recorder = recorder
        self.dialect = dialect
        self.default = default
        self.earlier = dict(vars(dialect))      # with the hooks that others have put there
        self.wait: Callable[[Any], Result] = _util.await_only if dialect.is_async else run
        self.variant = dialect.driver + spell([getattr(dialect, "_json_deserializer", None)])

    def no_params(self, cursor: Any, statement: str, context: Any = None) -> None:
        self.handle("do_execute_no_params", (cursor, statement, context), None)

    def execute(self, cursor: Any, statement: str, parameters: Any, context: Any = None) -> None:
        self.handle("do_execute", (cursor, statement, parameters, context), parameters)

    def handle(self, name: str, args: tuple[Any, ...], parameters: Any) -> None:
        """The class may have been patched since install()."""
        plain = self.earlier.get(name) or getattr(type(self.dialect), name).__get__(self.dialect)
        proceed = functools.partial(plain, *args)
        if not is_of("sqlalchemy", getattr(plain, "__func__", None)):
            self.recorder.refusals.tell_once(f"{INTERPOSED}a hook on the dialect's {name}()")
            proceed()
        elif not self.answer(proceed, args[0], args[1], parameters, args[-1]):
            proceed()

    def answer(self, proceed: Callable[[], None], cursor: Any, statement: str, parameters: Any,
               context: Any) -> bool:
        """Returns whether the statement has been dealt with."""
        options = context.execution_options if context else {"mlcache": False}
        ttl = options.get("mlcache_ttl")
        wanted = options.get("mlcache", True if ttl is not None else None)
        # SQLAlchemy reads a column's default or a sequence from the driver's cursor itself.
        if (not (self.default if wanted is None else wanted) or context.is_crud or context.isddl
                or not hasattr(context, "statement") or context._is_server_side
                or not QUERY.match(without_comments(statement))):
            return False
        pooled = context.root_connection.connection
        # SQLAlchemy's own first queries come before a connection is in the pool.
        if type(pooled).__name__ == "_AdhocProxiedConnection":
            return False
        # With asyncpg, SQLAlchemy keeps the level to itself until it begins the transaction.
        if getattr(pooled.dbapi_connection, "isolation_level", None) in (
                "repeatable_read", "serializable"):
            return False

        def fetch() -> Result:
            proceed()
            if cursor.description is None:      # as for WITH before an UPDATE
                return None
            return list(map(tuple, cursor.description)), list(map(tuple, cursor.fetchall()))

        async def produce() -> Result:
            result: Result = await _util.greenlet_spawn(fetch) if self.dialect.is_async else fetch()
            return result

        try:
            result = self.wait(self.recorder.statement(
                pooled.driver_connection, statement, parameters, produce,
                ttl=None if ttl is None else positive("mlcache_ttl", ttl), variant=self.variant))
        except Exception as error:
            # Our own queries pass by the adapter, which makes DB-API errors of asyncpg's.
            if type(error).__module__.startswith("asyncpg."):
                pooled.dbapi_connection._handle_exception(error)
            raise
        if result:
            context.cursor = _Replay(cursor, *result)
        return True


class _Replay:
    """A cursor that has the rows already.  The driver's stands behind it for all else."""

    def __init__(self, cursor: Any, description: Sequence[tuple[Any, ...]],
                 rows: Sequence[tuple[Any, ...]]) -> None:
        self._cursor = cursor
        self._rows = iter(rows)
        self.description = description
        self.rowcount = len(rows)

    def fetchone(self) -> tuple[Any, ...] | None:
        return next(self._rows, None)

    def fetchmany(self, size: int | None = None) -> list[tuple[Any, ...]]:
        return list(itertools.islice(self._rows, self._cursor.arraysize if size is None else size))

    def fetchall(self) -> list[tuple[Any, ...]]:
        return list(self._rows)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._cursor, name)
