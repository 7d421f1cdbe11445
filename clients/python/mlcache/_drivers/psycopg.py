"""psycopg 3, blocking and for asyncio.

execute() of the connection's cursors is recorded.  All else that a cursor does passes the
connection's _start_query().  Every exchange with PostgreSQL passes wait(), under the
connection's lock, which is where reports are asked for and read.
"""
import functools
import inspect
import sys
from typing import Any, Generator

from .._database import FAILED, IDLE
from .._io import run
from .._recording import note_use, observe, unobserved, without_request
from .._requests import look_again
from .._session import Report, Session, Tracker, sessions

SNAPSHOT_LEVELS = (3, 4)
JSONB = 3802


class PsycopgSession(Session):
    is_heard = True     # not during an exchange, nor if a time limit has cut its end short

    def status(self) -> int:
        status: int = self.connection.pgconn.transaction_status
        return IDLE if status > FAILED else status

    def parameter(self, name: str) -> str | None:
        return (self.connection.pgconn.parameter_status(name.encode()) or b"").decode()

    def known(self) -> Report | None:
        if self.is_closed():
            return None
        if not (self.is_heard or self.connection.lock.locked()):
            self.hear()
        return self.last

    def decoders(self) -> list[object]:
        loaders = self.connection.adapters._loaders[0]
        return [*loaders.values(), getattr(loaders.get(JSONB), "_loads", None)]

    def has_own_view(self) -> bool:
        connection = self.connection
        return connection.isolation_level in SNAPSHOT_LEVELS or bool(connection._pipeline)

    def is_given_back(self) -> bool:
        return getattr(self.connection, "_pool", True) is None or super().is_given_back()

    def can_ask(self) -> bool:
        return not self.connection.pgconn.pipeline_status and super().can_ask()

    async def text(self, query: str) -> str:
        connection = self.connection
        if self.is_async:
            async with connection.lock:
                result = await type(connection).wait(connection, self.exchange(query))
        else:
            with connection.lock:
                result = type(connection).wait(connection, self.exchange(query))
        if result.error_message:
            raise sys.modules["psycopg"].errors.error_from_result(result)
        value: bytes = result.get_value(0, 0) if result.ntuples and result.nfields else b""
        return value.decode(connection.info.encoding)

    def exchange(self, query: str) -> Generator[Any, Any, Any]:
        """Unlike a cursor, this begins no transaction."""
        self.connection.pgconn.send_query(query.encode(self.connection.info.encoding))
        return (yield from sys.modules["psycopg"].generators.execute(self.connection.pgconn))[-1]

    def reporting(self, steps: Generator[Any, Any, Any]) -> Generator[Any, Any, Any]:
        if not self.head and (request := self.request()) and self.can_ask():
            yield from self.exchange(request)
            self.requested(request)
        self.is_heard = False
        try:
            return (yield from steps)
        finally:
            self.hear()
            self.is_heard = True
            look_again()


class AsyncPsycopgSession(PsycopgSession):
    is_async = True


@functools.lru_cache(maxsize=None)
def _hooked(base: Any) -> Any:
    def execute(self: Any, query: Any, *args: Any, **kwargs: Any) -> Any:
        async def past_hook(text: Any) -> Any:
            if text is not query and can_prepare:
                kwargs["prepare"] = False
            try:
                result = base.execute(self, text, *args, **kwargs)
                return await result if session.is_async else result
            finally:
                if text is not query and self._query:
                    self._query.query = without_request(self._query.query)

        connection = self.connection
        if connection._pipeline or connection.closed or connection not in sessions:
            return base.execute(self, query, *args, **kwargs)
        session = sessions[connection]
        observing = observe(session, query, past_hook)
        return observing if session.is_async else run(observing)

    async def execute_async(self: Any, *args: Any, **kwargs: Any) -> Any:
        return await execute(self, *args, **kwargs)

    can_prepare = any(each.name == "prepare" or each.kind == each.VAR_KEYWORD
                      for each in inspect.signature(base.execute).parameters.values())
    return type(base.__name__, (base,), {"__slots__": (), "__module__": __name__, "execute": (
        execute_async if inspect.iscoroutinefunction(base.execute) else execute)})


def watch_all() -> None:
    base = sys.modules["psycopg"].BaseConnection
    plain = base._start_query

    def start_query(connection: Any) -> Any:
        note_use(connection)
        return plain(connection)

    base._start_query = start_query


def attach(connection: Any, tracker: Tracker) -> Session:
    base = type(connection)
    is_async = inspect.iscoroutinefunction(base.commit)
    session = (AsyncPsycopgSession if is_async else PsycopgSession)(connection, tracker)

    def start_query() -> Any:
        if not session.inside:
            unobserved(session)
        return base._start_query(session.connection)

    def wait(steps: Any, *args: Any, **kwargs: Any) -> Any:
        return base.wait(session.connection, session.reporting(steps), *args, **kwargs)

    connection.cursor_factory = _hooked(connection.cursor_factory)
    connection._start_query = start_query
    connection.wait = wait
    return session
