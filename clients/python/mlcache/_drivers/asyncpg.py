"""asyncpg.  Its objects take no attributes, so each gets a subclass that reports statements."""
import functools
import gc
import sys
from typing import Any, Callable, cast

from .._database import IDLE, IN_TRANSACTION
from .._recording import note_use, observe, unobserved
from .._session import Session, Tracker, sessions

RECORDED = ("execute", "fetch", "fetchrow", "fetchval")
BATCHES = ("executemany", "fetchmany")
COPIES = ("copy_from_table", "copy_from_query", "copy_to_table", "copy_records_to_table")


class AsyncpgSession(Session):
    is_async = True
    unnamed = False     # is the statement one that will not come again?
    resetting = False

    def status(self) -> int:
        return IN_TRANSACTION if not self.is_closed() and (
            self.connection.is_in_transaction()) else IDLE

    def is_closed(self) -> bool:
        return self.connection is None or bool(self.connection.is_closed())

    def backend_pid(self) -> int:
        return int(self.connection.get_server_pid())

    def parameter(self, name: str) -> str | None:
        return getattr(self.connection._protocol.get_settings(), name, None)

    def decoders(self) -> list[object]:
        """No attribute leads to the codecs that set_type_codec() has made."""
        config = [each for each in gc.get_referents(self.connection._protocol.get_settings())
                  if type(each).__name__ == "DataCodecConfig"]
        return [codec for table in gc.get_referents(*config)[-1:] for codec in table.values()]

    def has_own_view(self) -> bool:
        """After a cancel, the driver returns before PostgreSQL has answered."""
        return bool(self.connection._protocol._is_cancelling())

    def may_look(self) -> bool:
        return True     # asyncpg has no libpq

    def has_news(self) -> bool:
        return False    # the event loop reads its notifications

    async def send(self, statement: str) -> None:
        await sys.modules["asyncpg"].Connection.execute(self.connection, statement)

    async def text(self, query: str) -> str:
        fetch = sys.modules["asyncpg"].Connection.fetchval
        return await self.once(fetch(self.connection, query)) or ""

    async def once(self, running: Any) -> Any:
        """Keeps a statement unnamed, and in the round trip that has parsed it."""
        connection, self.unnamed = self.connection, True
        closing, connection._stmts_to_close = connection._stmts_to_close, set()
        try:
            return await running
        finally:
            self.unnamed = False
            connection._stmts_to_close |= closing


def _session(connection: Any) -> AsyncpgSession:
    return cast(AsyncpgSession, sessions[getattr(connection, "_con", connection)])


def _subclass(base: Any, methods: dict[str, Any]) -> Any:
    present = {name: method for name, method in methods.items() if hasattr(base, name)}
    return type(base)(base.__name__, (base,), {"__slots__": (), "__module__": __name__, **present})


@functools.lru_cache(maxsize=None)
def _hooked_connection(base: Any) -> Any:
    def hook(name: str) -> Any:
        async def method(self: Any, *args: Any, **kwargs: Any) -> Any:
            session, original = _session(self), getattr(base, name)
            if session.resetting or self.is_closed():
                return await original(self, *args, **kwargs)
            query = (args[0] if args else kwargs.pop("query", None)) if name in RECORDED else None

            def execute(text: str | None) -> Any:
                running = original(self, *(args if text is None else (text, *args[1:])), **kwargs)
                return running if text is query else session.once(running)

            return await observe(session, query, execute)
        return method

    def cursor(self: Any, *args: Any, **kwargs: Any) -> Any:
        unobserved(_session(self))
        return base.cursor(self, *args, **kwargs)

    async def prepare(self: Any, *args: Any, **kwargs: Any) -> Any:
        await _session(self).prepare()
        statement = await base.prepare(self, *args, **kwargs)
        statement.__class__ = _hooked_statement(statement.__class__)
        return statement

    async def reset(self: Any, *args: Any, **kwargs: Any) -> None:
        """A pool does this with each connection that comes back."""
        session = _session(self)
        session.resetting = True
        try:
            await base.reset(self, *args, **kwargs)
        finally:
            session.resetting = False

    async def get_statement(self: Any, *args: Any, **kwargs: Any) -> Any:
        if _session(self).unnamed:
            kwargs["use_cache"] = False
        return await base._get_statement(self, *args, **kwargs)

    def notified(self: Any, *args: Any) -> None:
        _session(self).hear()
        base._process_notification(self, *args)

    return _subclass(base, {**{name: hook(name) for name in (*RECORDED, *BATCHES, *COPIES)},
                            "cursor": cursor, "prepare": prepare, "reset": reset,
                            "_get_statement": get_statement, "_process_notification": notified})


@functools.lru_cache(maxsize=None)
def _hooked_statement(base: Any) -> Any:
    def hook(name: str) -> Any:
        async def method(self: Any, *args: Any, **kwargs: Any) -> Any:
            session, original = _session(self._connection), getattr(base, name)
            if session.is_closed():
                return await original(self, *args, **kwargs)

            async def execute(text: str | None) -> Any:
                """A statement is recorded as it is parsed, so a copy runs in its place."""
                state = self._state
                if text not in (None, self._query):
                    copy = await session.once(self._connection._get_statement(
                        text, kwargs.get("timeout"), record_class=state.record_class))
                    if copy._get_attributes() == state._get_attributes() and not state.closed:
                        self._state = copy
                try:
                    return await original(self, *args, **kwargs)
                finally:
                    self._state = state

            return await observe(session, self._query if name in RECORDED else None, execute)
        return method

    def cursor(self: Any, *args: Any, **kwargs: Any) -> Any:
        unobserved(_session(self._connection))
        return base.cursor(self, *args, **kwargs)

    return _subclass(base, {**{name: hook(name) for name in (*RECORDED, *BATCHES)},
                            "cursor": cursor})


def watch_all() -> None:
    """Each method of a connection, prepared statement or cursor begins with one of two checks."""
    driver = sys.modules["asyncpg"]
    resources = driver.connresource.ConnectionResource
    plain_open, plain_validity = driver.Connection._check_open, resources._check_conn_validity

    def check_open(connection: Any) -> None:
        note_use(getattr(connection, "_con", connection))
        plain_open(connection)

    def check_validity(resource: Any, method: str) -> None:
        note_use(resource._connection)
        plain_validity(resource, method)

    driver.Connection._check_open, resources._check_conn_validity = check_open, check_validity


def attach(connection: Any, tracker: Tracker) -> Session:
    connection.__class__ = _hooked_connection(connection.__class__)
    return AsyncpgSession(connection, tracker)


def hook_pool(pool: Any, claim: Callable[[Any], None], release: Callable[[Any], None]) -> None:
    base = getattr(type(pool), "mlcache_base", type(pool))

    async def acquire(self: Any, timeout: float | None) -> Any:
        proxy = await base._acquire(self, timeout)
        claim(proxy)
        return proxy

    async def give_back(self: Any, connection: Any, *, timeout: float | None = None) -> Any:
        release(connection)
        return await base.release(self, connection, timeout=timeout)

    pool.__class__ = type(base.__name__, (base,), {
        "__slots__": (), "mlcache_base": base, "_acquire": acquire, "release": give_back})
