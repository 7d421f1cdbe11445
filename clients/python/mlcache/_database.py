"""What the application has passed as its database, and the state of its connections."""
import contextlib
import importlib
import sys
import threading
from typing import Any, Iterator

IDLE, ACTIVE, IN_TRANSACTION, FAILED = range(4)     # libpq's transaction states


def own_connection(database: Any) -> Any:
    """The connection whose transactions the cache follows, or None for a pool."""
    if hasattr(database, "cursor"):
        return _for_each_thread(database)
    # A Session of SQLAlchemy has connection() too, but that lends nothing.
    if callable(getattr(database, "connection", None)) and not hasattr(database, "commit"):
        return None
    if hasattr(database, "getconn") or hasattr(database, "acquire") and hasattr(database, "fetch"):
        return None
    raise TypeError("database must be a connection or a pool of psycopg or asyncpg, or Django's "
                    f"connection, not {type(database).__name__}.  For SQLAlchemy, call "
                    "mlcache.sqlalchemy.install()")


def lend(pool: Any) -> Any:
    """A context manager for a connection of the pool."""
    if hasattr(pool, "connection"):
        return pool.connection()
    return pool.acquire() if hasattr(pool, "acquire") else _lend_psycopg2(pool)


@contextlib.contextmanager
def _lend_psycopg2(pool: Any) -> Iterator[Any]:
    connection = pool.getconn()
    try:
        yield connection
        connection.commit()
    finally:
        pool.putconn(connection)


def _for_each_thread(connection: Any) -> Any:
    """Django's connections["alias"] belongs to one thread, so look it up again at each use."""
    base = sys.modules.get("django.db.backends.base.base")
    if not (base and isinstance(connection, base.BaseDatabaseWrapper)):
        return connection
    known = sys.modules["django.db"].connections
    if connection.alias not in known or (known[connection.alias] is not connection
                                         and connection._thread_ident == threading.get_ident()):
        return connection       # the application has made it for itself
    proxy = importlib.import_module("django.utils.connection").ConnectionProxy
    return proxy(known, connection.alias)


def status(connection: Any) -> int:
    """Asks the driver, not the server.  Django's wrapper holds None until it has connected."""
    driver = getattr(connection, "connection", connection)
    if driver is None:
        return IDLE
    if hasattr(driver, "is_in_transaction"):    # asyncpg
        return IN_TRANSACTION if driver.is_in_transaction() else IDLE
    state = getattr(driver, "pgconn", None) or driver.info      # psycopg 3 is slow to make an info
    found: int = state.transaction_status
    return IDLE if found == IDLE or driver.closed else found


def in_transaction(connection: Any) -> bool:
    return status(connection) != IDLE


def autocommits(connection: Any) -> bool:
    driver = getattr(connection, "connection", connection)
    return driver is None or bool(getattr(driver, "autocommit", True))


def awaits_commit(connection: Any) -> bool:
    """Would a statement be part of a transaction that the application ends?"""
    return not autocommits(connection) or in_transaction(connection)


def is_exhausted(pool: Any) -> bool:
    """Is it a pool that is known to have lent all its connections?"""
    if hasattr(pool, "get_stats"):
        return not has_room(pool)
    if hasattr(pool, "get_idle_size"):      # asyncpg
        return bool(pool.get_size() - pool.get_idle_size() >= pool.get_max_size())
    if hasattr(pool, "maxconn"):            # psycopg 2
        return bool(len(getattr(pool, "_used", ())) >= pool.maxconn)
    queue: Any = getattr(getattr(pool, "engine", None), "pool", None)       # SQLAlchemy
    overflow = getattr(queue, "_max_overflow", -1)
    return bool(overflow >= 0 and queue.checkedout() >= queue.size() + overflow)


def can_spare(pool: Any) -> bool:
    """May we borrow a connection that the application has not counted on?

    Those who have exhausted a pool may be waiting for us.  That of psycopg 2 fails instead.
    """
    return not (is_exhausted(pool) or hasattr(pool, "maxconn"))


def has_room(pool: Any) -> bool:
    """Is the pool known to have a connection to spare?"""
    stats = pool.get_stats() if hasattr(pool, "get_stats") else None
    return bool(stats and (stats["pool_available"] or stats["pool_size"] < stats["pool_max"]))
