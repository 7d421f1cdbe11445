"""Locks that exclude other programs and the sessions of mlcache.lock_acquire().

Redis decides who holds a lock, and PostgreSQL whose writes count.  The fencing token is
drawn once the lock is held and used only if it is still held afterwards, so tokens come
in the order of the holders.

Redis keeps one record for a name and an owner.  So the locks of this process that have both
in common share a Hold, and the last of them gives it back.
"""
import os
import random
import secrets
import threading
import weakref
from collections import OrderedDict
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from redis.exceptions import ResponseError, TryAgainError

from . import _clock as time
from ._database import is_exhausted
from ._interrupts import let_through
from ._io import REDIS_ERRORS, Argument, Io, Unsent, log
from ._options import ms, positive
from ._postgres import Locked, Server, current_loan, select
from ._requests import look_again

QUEUED_MS = 4000        # how long a waiter stays in the wait-for graph without asking again
MOMENT = 0.05           # seconds that a holder's read waits for an exhausted pool
MOVE_PAUSE = 0.02       # seconds between tries while the locks move in a cluster
# Has no row where the extension would answer NULL for a free key that the relay is too late for.
PRESENT = """SELECT mlcache.fill_version() FROM pg_extension
WHERE extname = 'mlcache' AND extversion !~ '^1[.][0-3]$'"""
DATABASE_NUMBERS = """SELECT array_agg(coalesce(
    substring(option, '(?:^url=rediss?://[^/]*/|[?&]db=)([0-9]{1,9})')::int, 0))
FROM pg_foreign_server JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw, unnest(srvoptions) option
WHERE fdwname = 'mlcache' AND option ~ '^url=(redis|unix)'"""


class LockError(Exception):
    """What can go wrong with a lock while both servers answer."""


class LockTimeout(LockError):
    """Somebody else held the lock for all of the wait."""


class LockLost(LockError):
    """The lock is not held, and somebody else may have held it since."""


class Deadlock(LockError):
    """Waiting would have closed a cycle, which the message describes."""


@dataclass
class Hold:
    token: int
    mode: str
    ttl: int            # ms, the longest that any of its locks has asked for
    until: float = 0    # by time.monotonic(); Redis has forgotten it by then
    users: dict[object, float] = field(default_factory=dict)    # when each last renewed it

    def is_live(self) -> bool:
        return bool(self.users) and time.monotonic() < self.until


_holds: OrderedDict[tuple[str, str, str], Hold] = OrderedDict()     # last renewed last
_own: ContextVar[tuple[Hold, ...]] = ContextVar("mlcache.holds", default=())
_checked: weakref.WeakSet[Io] = weakref.WeakSet()       # by _check_database()
_mutex = threading.Lock()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_mutex.acquire, after_in_parent=_mutex.release,
                        after_in_child=_mutex.release)


def is_locked() -> bool:
    """Does this thread or task hold a lock?  Then no cached statement or function may answer."""
    return bool(_holds) and any(hold.is_live() for hold in _own.get())


def any_held() -> bool:
    """Also forgets locks that were left to expire."""
    with _mutex:
        while _holds and not next(iter(_holds.values())).is_live():
            _holds.popitem(last=False)
        return bool(_holds)


def _is_moving(error: Exception) -> bool:
    """RedisCluster repeats a call after TRYAGAIN, and in the end raises an error of its own."""
    return isinstance(error, TryAgainError) or "TTL exhausted" in str(error)


class Floor:
    """The version that reads must show while this process holds a lock.

    For the holder it is the present.  Other threads and tasks may be working for it, so they see
    at least what was committed when the last lock was taken.
    """

    last_taken = object()

    def __init__(self, io: Io) -> None:
        self.io = io
        self.known = object(), ""

    async def applied_to(self, given: str | None, server: Server | None) -> str | None:
        if not _holds or not any_held():
            return given
        taken, (known_at, version) = Floor.last_taken, self.known
        if is_locked() or known_at is not taken:
            version = await self._from_redis(server) or await self._from_postgres()
            self.known = taken, version
        return Locked(max(given or "", version))

    async def _from_postgres(self) -> str:
        if not (row := await select(self.io, PRESENT)):
            raise LockError("the database's mlcache is too old for reads under a lock; upgrade it")
        return str(row[0])

    async def _from_redis(self, server: Server | None) -> str | None:
        """Holders that each have a connection would wait for each other for a second one.

        So Redis' version has to do then.  It gives none while it lacks what earlier holders wrote.
        """
        io = self.io
        if not server or server.cluster or current_loan(io) or not is_exhausted(io.database):
            return None
        if is_locked():
            await io.sleep(MOMENT)
            if not is_exhausted(io.database):
                return None
        try:
            look = await io.redis("FCALL", "mlc_look", 0, server.namespace)
        except REDIS_ERRORS:    # the read that follows reports it
            return None
        return str(look[1]) if look else None


class BaseLock:
    name: str
    owner: str
    """Pass it to further locks of the same piece of work, so that deadlocks are detected."""
    token: int | None = None
    """The fencing token, between acquire() and release()."""

    def __init__(self, io: Io, name: str, ttl: float, wait: float, shared: bool,
                 owner: str | None) -> None:
        if io.given is None:
            raise LockError("locks need a Redis, and this cache has none")
        self.name = name
        self.owner = owner or secrets.token_hex(12)
        self._io = io
        self._ttl = ms(positive("ttl", ttl))
        self._wait = wait
        self._mode = "S" if shared else "X"
        self._namespace = ""
        self._hold: Hold | None = None
        self._counted = False       # among the users of the hold
        self._granted = False       # so Redis may have a record to renew or release
        # Two threads or tasks that shared this object would be one owner to Redis.
        self._in_use = threading.Lock()

    async def _acquire(self) -> bool:
        if not self._in_use.acquire(blocking=False):
            raise LockError(f"lock {self.name!r} is in use: each holder needs one of its own")
        self.token = self._hold = None
        self._granted = False
        try:
            self._namespace, = await select(self._io, "SELECT mlcache.lock_namespace()")
            await self._check_database()
            if hold := await self._join() or await self._contend():
                self._take(hold)
            look_again()
        finally:
            if self.token is None:
                await self._withdraw()
        return self.token is not None

    @property
    def _key(self) -> tuple[str, str, str]:
        return self._namespace, self.owner, self.name

    async def _join(self) -> Hold | None:
        """What the owner holds already, if that is enough."""
        if not (hold := _holds.get(self._key)):
            return None
        self._ttl, self._granted = max(self._ttl, hold.ttl), True
        if await self._prolong(hold):
            return hold if self._mode in ("S", hold.mode) else None
        with _mutex:
            _holds.pop(self._key, None)
        return None

    def _take(self, had: Hold) -> None:
        any_held()
        now = time.monotonic()
        with _mutex:
            hold = self._hold = _holds.setdefault(self._key, had)
            hold.token, hold.mode, hold.ttl = had.token, had.mode, self._ttl
            hold.until = now + self._ttl / 1000
            # One that was left to expire must not live on through the owner's later locks.
            hold.users = {self: now} | {user: at for user, at in hold.users.items()
                                        if now < at + hold.ttl / 1000}
            self._counted = True
        self.token, Floor.last_taken = hold.token, object()
        _own.set((*(each for each in _own.get() if each is not hold and each.is_live()), hold))

    async def _prolong(self, hold: Hold) -> bool:
        """A record of the same owner may be that of a later hold."""
        ttl = max(self._ttl, hold.ttl)
        if _holds.get(self._key, hold) is not hold or not await self._call(
                "mlc_renew", self.name, self.owner, ttl):
            return False
        with _mutex:
            hold.until = time.monotonic() + ttl / 1000
            if self._counted:
                hold.users[self] = time.monotonic()
            _holds[self._key] = hold
            _holds.move_to_end(self._key)
        return True

    async def _give_back(self) -> bool:
        """Returns whether the lock had lasted."""
        with _mutex:
            hold = self._hold
            if hold and self._counted:
                hold.users.pop(self, None)
                if not hold.users and _holds.get(self._key) is hold:
                    del _holds[self._key]
            self._counted = False
        if hold and hold.users:
            return await self._prolong(hold)
        return self._key not in _holds and bool(
            await self._call("mlc_unlock", self.name, self.owner))

    async def _contend(self) -> Hold | None:
        give_up = time.monotonic() + self._wait
        pause = 0.001
        while True:
            waits = time.monotonic() < give_up
            reply = await self._call("mlc_lock", self.name, self.owner, self._mode, self._ttl,
                                     QUEUED_MS if waits else 0)
            if reply[0] == "deadlock":
                raise Deadlock(reply[1])
            if reply[0] == "ok":
                self._granted = True
                token = await self._draw_token()
                if await self._call("mlc_renew", self.name, self.owner, self._ttl):
                    return Hold(token, self._mode, self._ttl)
            if not waits:
                return None
            await self._io.sleep(pause * random.uniform(0.5, 1))
            pause = min(pause * 2, 0.02)

    async def _check_database(self) -> None:
        """Our connections have the client's settings, but not a database that it has selected."""
        io = self._io
        if isinstance(io.given, str) or io.is_cluster or io in _checked:
            return
        number = int(io.given.get_connection_kwargs().get("db") or 0)
        numbers, = await select(io, DATABASE_NUMBERS)
        _checked.add(io)
        if numbers and number not in numbers:
            log.warning("locks go to database %d of Redis, where they do not exclude PostgreSQL's "
                        "sessions; choose the database with db=, not with select()", number)

    async def _draw_token(self) -> int:
        """The tokens of sharers do not fence each other off."""
        shared = "true" if self._mode == "S" else ""
        token, = await select(self._io, f"SELECT mlcache.lock_token({shared})")
        return int(token)

    async def _withdraw(self) -> None:
        """Leaves nothing in others' way, without hiding the error that led here."""
        try:
            if self._namespace:
                await self._give_back()
                await self._call("mlc_lock_nowait", self.owner)
        except REDIS_ERRORS as error:
            log.warning("lock %r is left to expire: %s", self.name, error)
        finally:
            self._forget()

    async def _enter(self) -> None:
        if not await self._acquire():
            raise LockTimeout(f"lock {self.name!r} was not free within {self._wait} s")

    async def _renew(self) -> None:
        self._need(self._counted and self._hold and await self._prolong(self._hold))

    async def _fence(self, connection: Any) -> None:
        self._need(self.token)
        await self._io.row(connection, "SELECT mlcache.fence_check(%s, %s)",
                           (self.name, self._hold and self._hold.token))
        try:
            await self._renew()
        except REDIS_ERRORS:        # as in SQL, it then counts as held until its ttl is over
            self._need(self._hold and self._hold.is_live())

    async def _release(self) -> None:
        self._need(self.token)
        try:
            lasted = await self._give_back()
            self.token = self._hold = None
        finally:        # after an error of Redis it can be released again, or acquired
            self._set_free()
        self._need(lasted)

    def _forget(self) -> None:
        self.token = self._hold = None
        self._set_free()

    def _set_free(self) -> None:
        if self._in_use.locked():
            self._in_use.release()

    def _need(self, held: object) -> None:
        if not held:
            raise LockLost(f"lock {self.name!r} is not held")

    async def _call(self, function: str, *args: Argument) -> Any:
        """Waits for the end of a move of the locks' hash slot, for as long as a lock lasts."""
        give_up = time.monotonic() + self._ttl / 1000
        # The key leads a cluster's client to the master that has the locks, and asks for TRYAGAIN.
        key = f"mlc:lock:{self._namespace}:retry"
        while True:
            try:
                return await self._send(function, key, self._namespace, *args)
            except REDIS_ERRORS as error:
                if not (self._granted and _is_moving(error)) or time.monotonic() >= give_up:
                    raise
            await self._io.sleep(MOVE_PAUSE)

    async def _send(self, function: str, key: str, *args: Argument) -> Any:
        """Tries once more if no answer comes, since the connection may have been forgotten."""
        # A second release would report the lock as lost, or end the owner's next hold.
        once = function == "mlc_unlock"
        try:
            if function == "mlc_lock":      # it may arrive after the release of its repetition
                async with self._io.link(key, is_tested=True):
                    pass
            return await self._io.redis("FCALL", function, 1, key, *args, once=once)
        except REDIS_ERRORS as error:
            let_through(error)
            if isinstance(error, ResponseError) or once and not isinstance(error, Unsent):
                raise
            if function == "mlc_lock" and not isinstance(error, Unsent):
                log.warning("lock %r is asked for again, and may stay taken for its ttl if the "
                            "first request arrives late: %s", self.name, error)
        return await self._io.redis("FCALL", function, 1, key, *args, once=once)
