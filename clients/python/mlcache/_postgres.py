"""What a cache asks of PostgreSQL, and on which connection."""
import contextlib
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, AsyncIterator, Callable, NamedTuple, Sequence

from ._database import ACTIVE, FAILED, has_room, in_transaction, status
from ._io import Io, Params

SERVER = """
SELECT coalesce(o ->> 'namespace', 'db' || d.oid) AS namespace,
       coalesce((o ->> 'cluster')::boolean, false) AS cluster,
       coalesce((o ->> 'stream')::int, 0) > 0 AS stream,
       coalesce(current_setting('mlcache.buffer_keys', true), '0') <> '0' AS buffers
FROM pg_foreign_server s JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw, pg_database d,
     LATERAL (SELECT json_object_agg(option_name, option_value) AS o
              FROM pg_options_to_table(srvoptions)) options
WHERE fdwname = 'mlcache' AND datname = current_database() AND o ->> 'kind' IS NULL
  AND srvname = coalesce(%s::name, srvname)
ORDER BY srvname LIMIT 1"""
UNWRITTEN = "pg_current_xact_id_if_assigned() IS NULL"
SEES_THE_PRESENT = f"{UNWRITTEN} AND current_setting('transaction_isolation') ~ '^read '"
# Raises the error of mlcache.get() on a standby that has not replayed the version.
CHECK_REPLAYED = """SELECT CASE WHEN pg_is_in_recovery()
    THEN (SELECT count(*) FROM mlcache.mget('{}', min_version => %s)) END"""

Loader = str | Callable[[Any], Any]


class Locked(str):
    """The min_version of a process that holds a lock."""


class Server(NamedTuple):
    namespace: str      # empty if the database has no server
    cluster: bool
    stream: bool
    buffers: bool       # Redis may take merged changes
    claim: str          # how this database's name begins in Redis
    generation: int     # of the near cache, when PostgreSQL was asked


class Loaded(NamedTuple):
    value: str | None
    bound: str | None   # the version to fill it with, if it is safe to cache
    on_standby: bool


@dataclass
class Loan:
    """A connection that a pool has lent to a running loader."""

    pool: Any
    connection: Any
    users: int = 0      # calls inside the loader that are using it
    over: bool = False


loans: ContextVar[tuple[Loan, ...]] = ContextVar("mlcache.loans", default=())


def current_loan(io: Io) -> Loan | None:
    for loan in reversed(loans.get()):
        if loan.pool is io.database and not loan.over:
            return loan
    return None


@contextlib.asynccontextmanager
async def borrow(io: Io) -> AsyncIterator[Any]:
    """Lends a connection.  Inside a loader it is the loader's own.

    Loaders that each waited for a second one would deadlock the pool.  The exception is a
    loader's connection that is busy, since it may be streaming rows until this call returns.
    """
    loan = current_loan(io)
    if loan is None or status(loan.connection) == ACTIVE and has_room(io.database):
        async with io.connection() as connection:
            yield connection
        return
    loan.users += 1
    try:
        yield loan.connection
    finally:
        loan.users -= 1


async def call_loader(io: Io, loader: Callable[[Any], Any], connection: Any) -> object:
    """Runs the application's function, whose calls of any cache on this pool use its connection."""
    loan = Loan(io.database, connection)
    token = loans.set((*loans.get(), loan))
    try:
        return await io.call(loader, connection)
    finally:
        loans.reset(token)
        loan.over = True
        while loan.users:       # a task that the loader started and did not wait for
            await io.sleep(0.005)


async def select(io: Io, query: str, *params: object) -> Sequence[Any]:
    async with borrow(io) as connection:
        return await io.row(connection, query, params)


async def look_up(io: Io, name: str | None, generation: int) -> Server:
    row = await select(io, SERVER, name)
    if not row and name:
        raise LookupError(f"this database has no mlcache server {name}")
    if not row:
        return Server("", False, False, False, "", generation)
    claim, = await select(io, "SELECT mlcache.claim_prefix()")
    return Server(row[0], row[1], row[2], row[3], claim, generation)


async def has_own_view(io: Io) -> bool:
    """Has the application's transaction written, or does it keep a snapshot?"""
    return (in_transaction(io.own_connection)
            and not (await select(io, "SELECT " + SEES_THE_PRESENT))[0])


async def load(io: Io, loader: Loader, params: Params, min_version: str | None,
               to_fill: bool) -> Loaded:
    """Runs the application's loader.

    Its value is not safe to cache if it came from a standby, from a snapshot older than the
    lease, or from a transaction whose writes may yet be rolled back.
    """
    async with borrow(io) as connection:
        safe = SEES_THE_PRESENT if in_transaction(connection) else UNWRITTEN
        bound = (f"CASE WHEN NOT pg_is_in_recovery() AND {safe} THEN mlcache.fill_version() END"
                 if to_fill else "NULL")
        facts = f"{bound} AS bound, pg_is_in_recovery() AS standby"
        if min_version:     # in a statement of its own, so that the loader's snapshot is later
            await io.row(connection, CHECK_REPLAYED, (min_version,))
        if isinstance(loader, str):
            query = f"SELECT ({loader.rstrip().rstrip(';')}\n)::text AS value, {facts}"
            return Loaded(*await io.loader_row(connection, query, params))
        value = await call_loader(io, loader, connection)
        if not (value is None or isinstance(value, str)):
            raise TypeError(f"a loader must return str or None, not {type(value).__name__}")
        if status(connection) == FAILED:        # the loader has caught an error
            return Loaded(value, None, False)
        return Loaded(value, *await io.row(connection, "SELECT " + facts))
