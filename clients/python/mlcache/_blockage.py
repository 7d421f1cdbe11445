"""Tells a waiter when the load that it waits for may be stuck behind a lock.

The waiter then runs its own query, so that PostgreSQL applies its lock_timeout or sees a deadlock.
To give up at lock_timeout without asking would send all readers of a slow key to the table.
"""
import math
import os
import weakref
from dataclasses import dataclass
from typing import Any, Awaitable, Callable

from . import _clock as time
from ._database import IDLE, IN_TRANSACTION, autocommits, is_exhausted, status
from ._interrupts import let_through
from ._io import Io
from ._postgres import borrow, current_loan

FIRST_LOOK = 0.2    # seconds of waiting; each later look comes after twice the time
HAS_TIMEOUT = "current_setting('lock_timeout') <> '0'"
# A refusal would abort the application's transaction.
MAY_LOOK = """has_table_privilege('pg_locks', 'SELECT')
    AND has_function_privilege('pg_lock_status()', 'EXECUTE')
    AND has_function_privilege('pg_blocking_pids(int)', 'EXECUTE')"""
READS_ARE_BLOCKED = f"""{HAS_TIMEOUT} AND mode = 'AccessShareLock'
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"""
WAITS_FOR_US = "pg_backend_pid() = ANY (pg_blocking_pids(pid))"


@dataclass
class PoolLook:
    """Waiters that came together share a look, or they would open all connections of the pool."""

    ends: float = math.inf      # when its answer gets too old
    is_blocked: bool = False


latest_looks: weakref.WeakKeyDictionary[Io, PoolLook] = weakref.WeakKeyDictionary()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=latest_looks.clear)


class Blockage:
    def __init__(self) -> None:
        self.began = time.monotonic()
        self.due = FIRST_LOOK
        self.holds_locks = False

    def is_due(self) -> bool:
        return time.monotonic() - self.began >= self.due

    async def is_found(self, look: Callable[["Blockage"], Awaitable[bool]]) -> bool:
        """look() finds the caller's connection, and calls ask() unless none is free."""
        if not self.is_due():
            return False
        self.due = 2 * (time.monotonic() - self.began)
        try:
            return await look(self)
        except Exception as error:
            let_through(error)
            if self.holds_locks:    # the application must learn why its transaction has failed
                raise
            return False            # the value may yet come from Redis

    async def ask(self, state: int, text: Callable[[str], Awaitable[Any]]) -> bool:
        """Takes a connection's transaction state, and what runs a query on it."""
        async def holds(condition: str) -> bool:
            return bool(await text(f"SELECT ({condition})::text") == "true")

        if state not in (IDLE, IN_TRANSACTION):
            return False
        self.holds_locks = state == IN_TRANSACTION
        if not await holds(f"({self.holds_locks} OR {HAS_TIMEOUT}) AND {MAY_LOOK}"):
            self.due = math.inf
            return False
        return await holds("EXISTS (SELECT FROM pg_locks WHERE NOT granted AND "
                           f"({READS_ARE_BLOCKED} OR {self.holds_locks} AND {WAITS_FOR_US}))")

    async def ask_database(self, io: Io) -> bool:
        """Asks on the connection that a loader would get, and leaves no new transaction open."""
        if io.own_connection is not None or current_loan(io):
            return await self._borrow_and_ask(io)
        look = latest_looks.get(io)
        if look is None or look.ends <= time.monotonic():
            look = latest_looks[io] = PoolLook()
            try:
                look.is_blocked = await self._borrow_and_ask(io)
            finally:
                look.ends = time.monotonic() + FIRST_LOOK
        elif look.ends == math.inf:
            self.due = 0        # come back for its answer
        return look.is_blocked

    async def _borrow_and_ask(self, io: Io) -> bool:
        async def text(query: str) -> Any:
            return (await io.row(connection, query))[0]

        if is_exhausted(io.database):
            return False
        async with borrow(io) as connection:
            state = status(connection)
            try:
                return await self.ask(state, text)
            finally:
                if state == IDLE and not autocommits(connection):
                    driver = getattr(connection, "connection", connection)
                    await io.call(lambda each: each.commit(), driver)
