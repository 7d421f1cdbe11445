"""psycopg2.

Its connections take no attributes, and a caller may name any class for a cursor.  So the hooks
go into all subclasses of its cursor.
"""
import functools
import gc
import importlib
import sys
import threading
import weakref
from typing import Any

from .._database import IDLE
from .._interrupts import let_through
from .._io import run
from .._recording import note_use, observe, without_request
from .._session import Session, Tracker, sessions

SNAPSHOT_LEVELS = (2, 3)
HEAP_TYPE = 1 << 9      # a class that is written in Python
METHODS = ("execute", "executemany", "callproc", "copy_from", "copy_to", "copy_expert")

_hooked: weakref.WeakSet[type] = weakref.WeakSet()
_hooking = threading.Lock()


def _plain_cursor() -> Any:
    return sys.modules["psycopg2.extensions"].cursor


class Psycopg2Session(Session):
    cursor: Any = None      # whose statement is running

    def status(self) -> int:
        connection = self.reference()
        return IDLE if connection.closed else int(connection.get_transaction_status())

    def parameter(self, name: str) -> str | None:
        value: str | None = self.reference().get_parameter_status(name)
        return value

    def decoders(self) -> list[object]:
        return [*sys.modules["psycopg2.extensions"].string_types.values(),
                *self.reference().string_types.values()]

    def has_own_view(self) -> bool:
        return self.reference().isolation_level in SNAPSHOT_LEVELS

    def hear(self) -> None:
        """commit() and rollback() take no hook, and may undo what the transaction has set."""
        old = self.last
        super().hear()
        if self.is_closed() or self.status() == IDLE:
            self.may_lapse = False
        elif not (old and self.last and old.state == self.last.state):
            self.may_lapse = True

    def may_look(self) -> bool:
        """A listener may have replaced the list that tells us.  Its poll() keeps the GIL."""
        connection = self.reference()
        return super().may_look() or connection is not None and connection.autocommit and (
            not isinstance(connection.notifies, Messages))

    async def text(self, query: str) -> str:
        idle = self.status() == IDLE
        with _plain_cursor()(self.connection) as cursor:
            try:
                cursor.execute(query)
                return "".join(cursor.fetchone() or ())
            finally:
                if idle and self.status() != IDLE:
                    self.connection.rollback()


class Messages(list[Any]):
    """commit() and poll() take no hook, but add their warnings and notifications to a list."""

    def __init__(self, session: Session, messages: list[Any]) -> None:
        super().__init__(messages)
        self.session = session

    def append(self, message: Any) -> None:
        super().append(message)
        self.session.hear()


def _hook(name: str, method: Any) -> Any:
    def hooked(cursor: Any, *args: Any, **kwargs: Any) -> Any:
        async def execute(text: Any) -> Any:
            session.cursor = cursor
            try:
                return method(cursor, *(args if text is None else (text, *args[1:])), **kwargs)
            finally:
                session.cursor = None

        connection = cursor.connection
        session: Any = connection and sessions.get(connection)
        if session is None and connection:
            note_use(connection)
        if session is None or session.cursor is cursor or connection.closed:
            return method(cursor, *args, **kwargs)
        query = None
        if name == "execute" and not cursor.name:
            query = args[0] if args else kwargs.pop("query", None)
        return run(observe(session, query, execute))

    return hooked


def _hook_subclasses(base: Any) -> None:
    """An inherited method is looked up when it is called, since a mixin may come between."""
    def inherited(cls: Any, name: str) -> Any:
        return lambda self, *args, **kwargs: getattr(super(cls, self), name)(*args, **kwargs)

    for cls in base.__subclasses__():
        if cls not in _hooked and cls.__flags__ & HEAP_TYPE:
            _hooked.add(cls)
            for name in METHODS:
                if name in vars(cls) or base is _plain_cursor():
                    hook = _hook(name, vars(cls).get(name) or inherited(cls, name))
                    hook.mlcache_adds = name not in vars(cls)
                    setattr(cls, name, hook)
            if cls.query is _plain_cursor().query:
                cls.query = property(
                    lambda cursor: without_request(_plain_cursor().query.__get__(cursor)))
        _hook_subclasses(cls)


@functools.lru_cache(maxsize=None)
def _default_cursor() -> type:
    return type("cursor", (_plain_cursor(),), {})


def _gives_plain_cursors(connection: Any) -> bool:
    if type(connection).cursor is sys.modules["psycopg2.extensions"].connection.cursor:
        return True
    try:
        return type(connection.cursor()) is _plain_cursor()
    except Exception as error:      # it is closed or not set up yet, which is for its user to find
        let_through(error)
        return False


def _hook_cursors(connection: Any) -> Any:
    # RealDictConnection and its like use their own cursor class only while none is set.
    if connection.cursor_factory in (None, _plain_cursor()) and _gives_plain_cursors(connection):
        connection.cursor_factory = _default_cursor()
    importlib.import_module("psycopg2.extras")
    with _hooking:
        _hook_subclasses(_plain_cursor())
    return connection


def watch_all() -> None:
    """The driver's classes are written in C, so each connection needs a cursor class of ours."""
    driver: Any = sys.modules["psycopg2"]
    connect = driver._connect
    driver._connect = lambda *args, **kwargs: _hook_cursors(connect(*args, **kwargs))
    for each in gc.get_objects():
        if issubclass(type(each), driver.extensions.connection):
            _hook_cursors(each)


def attach(connection: Any, tracker: Tracker) -> Session:
    session = Psycopg2Session(_hook_cursors(connection), tracker)
    for name in "notices", "notifies":
        if type(messages := getattr(connection, name)) is list:
            setattr(connection, name, Messages(session, messages))
    return session
