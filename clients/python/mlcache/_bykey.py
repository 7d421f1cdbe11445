"""Reads keys through the extension."""
from typing import Any, Callable, NamedTuple, Sequence

from ._database import FAILED, IDLE, IN_TRANSACTION, autocommits, status
from ._io import Io, Params
from ._postgres import Locked, borrow, select

# The SQLSTATEs with which types and domains refuse a value.
BAD_VALUE = {"22001", "22003", "22007", "22008", "22009", "22015", "22P02", "23514"}
# The classes of SQLSTATEs that are no fault of a key: connection, transaction, resources, a
# standby that lags, and cancelling.
NOT_OF_A_KEY = ("08", "25", "40", "53", "55", "57", "58")
MGET = """SELECT array_agg(value ORDER BY place)
FROM mlcache.mget(%s::text[], min_version => {}) WITH ORDINALITY AS found (key, value, place)"""
# Under a lock, a free key that the relay is too late for is an error rather than NULL.
LOCKED = "(SELECT %s::text FROM set_config('mlcache_client.locked', 'on', true))"


async def is_strong(io: Io, key: str) -> bool:
    return bool((await select(io, "SELECT mlcache.is_strong(%s)", key))[0])


async def get(io: Io, key: str, min_version: str | None) -> str | None:
    """Calls mlcache.get().  A key with a value that its column cannot hold has no row."""
    place, version = _bound(min_version)
    row = await _attempt(io, f"SELECT mlcache.get(%s, min_version => {place})", (key, version),
                         _is_bad_value)
    return None if isinstance(row, Exception) else row[0]


async def get_many(io: Io, keys: list[str], min_version: str | None) -> list[Any]:
    """Returns for each key what get() would, or its error.  Finds a bad key by halving."""
    place, version = _bound(min_version)
    row = await _attempt(io, MGET.format(place), (keys, version), _is_of_a_key)
    if not isinstance(row, Exception):
        return list(row[0])
    if len(keys) == 1:
        return [None if _is_bad_value(row) else row]
    half = len(keys) // 2
    return (await get_many(io, keys[:half], min_version)
            + await get_many(io, keys[half:], min_version))


def _bound(min_version: str | None) -> tuple[str, str | None]:
    return (LOCKED, str(min_version)) if isinstance(min_version, Locked) else ("%s", min_version)


async def _attempt(io: Io, query: str, params: Params,
                   is_harmless: Callable[[Exception], bool]) -> Sequence[Any] | Exception:
    """Returns the query's row, or a harmless error, which leaves the transaction as it was."""
    async with borrow(io) as connection:
        before = status(connection)
        guarded = before == IN_TRANSACTION or (
            connection is io.own_connection and not autocommits(connection))
        if guarded:
            await io.row(connection, "SAVEPOINT mlcache")
        result: Sequence[Any] | Exception
        try:
            result = await io.row(connection, query, params)
        except Exception as error:
            if not is_harmless(error):
                raise
            result = error
            if guarded:
                await io.row(connection, "ROLLBACK TO mlcache")
            elif status(connection) == FAILED:
                if before != IDLE:
                    raise
                await io.row(connection, "ROLLBACK")    # the transaction began with this read
        if guarded:
            await io.row(connection, "RELEASE mlcache")
        return result


class Diagnostics(NamedTuple):
    sqlstate: str = ""      # empty unless PostgreSQL has raised the error
    context: str | None = None
    source_file: str | None = None


def _diagnostics(error: BaseException) -> Diagnostics:
    each: Any
    for each in error, error.__cause__:     # Django wraps the driver's error
        if found := getattr(each, "diag", None):
            return Diagnostics(found.sqlstate or "", found.context, found.source_file)
        if source_file := getattr(each, "server_source_filename", None):    # asyncpg
            return Diagnostics(each.sqlstate, each.context, source_file)
    return Diagnostics()


def _is_of_a_key(error: BaseException) -> bool:
    sqlstate = _diagnostics(error).sqlstate
    return bool(sqlstate) and not sqlstate.startswith(NOT_OF_A_KEY)


def _is_bad_value(error: BaseException) -> bool:
    """An error of the rule's loader has a context.  Only bytea refuses a value with 22023."""
    found = _diagnostics(error)
    return not found.context and (
        found.sqlstate in BAD_VALUE
        or found.sqlstate == "22023" and found.source_file == "encode.c")
