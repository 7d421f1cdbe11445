"""Cache.events(): the stream mlc:events as an iterator that says where events may be missing.

Each page is read from the last known entry on, that one included.  Redis trims the oldest
entries and a failover loses the newest, so nothing is missing for as long as that entry is there.
"""
import re
from collections import deque
from typing import Any, Callable, NamedTuple

from redis.exceptions import NoPermissionError, ResponseError

from ._gateway import Gateway
from ._interrupts import let_through, tolerated
from ._io import REDIS_ERRORS, run
from ._postgres import Server
from ._stream import BEGINNING, fields, read_extent, read_page

MAX_PART = 2 ** 64 - 1      # of an id
PAUSE = 0.1                 # seconds after a failure
NEEDS_STREAM = ("events() needs a server with the option stream: "
                "ALTER SERVER ... OPTIONS (ADD stream '100000')")


class Event(NamedTuple):
    """A change from Cache.events().  What its op does not have is None."""

    op: str
    """As in the stream, or "gap" where any number of events may be missing."""
    position: str
    """Pass it to events() to go on after this event."""
    key: str | None = None
    version: str | None = None
    payload: str | None = None
    rule: int | None = None
    tag: str | None = None
    pattern: str | None = None


def event_of(position: str, pairs: list[Any]) -> Event:
    entry = fields(pairs)
    if entry.get("pattern") == "*":     # This is how the relay announces a gap.
        return Event("gap", position)
    rule = int(entry["rule"]) if "rule" in entry else None
    return Event(entry["op"], position, entry.get("key"), entry.get("version"),
                 entry.get("payload"), rule, entry.get("tag"), entry.get("pattern"))


def checked(position: object) -> str:
    if not isinstance(position, str):
        raise TypeError(f"after must be the position of an event, not {type(position).__name__}")
    found = re.fullmatch(r"([0-9]{1,20})(?:-([0-9]{1,20}))?", position)
    if not found or max(parts := [int(part) for part in found.groups("0")]) > MAX_PART:
        raise ValueError(f"after must be the position of an event, not {position!r}")
    return f"{parts[0]}-{parts[1]}"


def id_before(position: str) -> str:
    time, sequence = map(int, position.split("-"))
    return f"{time}-{sequence - 1}" if sequence else f"{time - 1}-{MAX_PART}"


class Follower:
    """Its state changes only between awaits, so a cancelled call loses no event."""

    def __init__(self, gateway: Gateway, after: str | None, is_closed: Callable[[], bool]) -> None:
        if gateway.io.given is None:
            raise ValueError("events() needs a cache with a Redis")
        self.gateway, self.io, self.is_closed = gateway, gateway.io, is_closed
        self.last_id = None if after is None else checked(after)
        self.trimmed = 0                    # entries that were gone when last_id became BEGINNING
        self.namespace: str | None = None   # empty if PostgreSQL did not answer
        self.has_failed = False
        self.is_at_end = False
        self.may_be_off = False             # the last entry is a gap, as in a stream that is off
        self.ready: deque[Event] = deque()

    async def next_event(self) -> Event | None:
        """Waits for an event.  Returns None once the cache is closed."""
        while not self.is_closed():
            if self.ready:
                return self.ready.popleft()
            await self.step()
        return None

    async def step(self) -> None:
        if self.namespace is None:
            self.namespace = await self._find_namespace()
        elif self.may_be_off:
            await self._warn_if_off()
        try:
            if self.last_id is None:
                await self._skip_to_end(is_gap=self.has_failed)
            else:
                await self._read(self.last_id)
        except Exception as error:
            let_through(error)
            if self.is_closed():        # Another thread has closed the socket under the driver.
                return
            if isinstance(error, NoPermissionError) or not isinstance(error, REDIS_ERRORS):
                raise
            self.has_failed = True
            self.gateway.monitor.warn("events() waits for Redis", error)
            await self.io.sleep(PAUSE)

    async def _look_up(self) -> Server | None:
        """The stream can be read while PostgreSQL is away, so that is no error."""
        server = None
        with tolerated():
            server = await self.gateway.look_up(0)
        return server

    async def _find_namespace(self) -> str:
        server = await self._look_up()
        if server and not server.stream:
            raise LookupError(NEEDS_STREAM)
        return server.namespace if server else ""

    async def _warn_if_off(self) -> None:
        server = await self._look_up()
        if server and not server.stream:
            self.gateway.monitor.warn("the stream was turned off", NEEDS_STREAM)
        self.may_be_off = False

    async def _skip_to_end(self, is_gap: bool) -> None:
        last_id, added, self.trimmed = await read_extent(self.io)
        self.last_id = last_id if added > self.trimmed else BEGINNING
        if is_gap:
            self.ready.append(Event("gap", self.last_id))

    async def _read(self, last_id: str) -> None:
        wait = min(self.io.timeout, 1) / 4
        if self.is_at_end and not await read_page(self.io, last_id, wait, count=1):
            await self._check_master()
        if last_id == BEGINNING:
            entries = await read_page(self.io, last_id)
            is_whole = (await read_extent(self.io))[2] == self.trimmed
        else:
            entries = await read_page(self.io, id_before(last_id))
            if is_whole := bool(entries) and entries[0][0] == last_id:
                del entries[0]
        self.is_at_end = len(entries) < 2
        if entries:
            gap = [] if is_whole else [Event("gap", last_id)]
            self.ready.extend(gap + [event_of(*entry) for entry in entries])
            self.last_id = entries[-1][0]
            self.may_be_off = self.ready[-1].op == "gap"
        elif not is_whole:
            await self._skip_to_end(is_gap=True)

    async def _check_master(self) -> None:
        """A master that was replaced may go on answering.  The gateway then connects anew."""
        if not self.namespace or self.io.is_cluster:
            return
        try:
            state = await self.io.redis("FCALL", "mlc_state", 0, self.namespace)
        except NoPermissionError:
            return
        except ResponseError:       # It has no library.
            state = [0]
        await self.gateway.answered("armed" if state[-1] == 1 else "unarmed")


class Events:
    def __init__(self, follower: Follower) -> None:
        self._follower = follower
        run(follower.step())

    def __iter__(self) -> "Events":
        return self

    def __next__(self) -> Event:
        if (event := run(self._follower.next_event())) is None:
            raise StopIteration
        return event


class AsyncEvents:
    def __init__(self, follower: Follower) -> None:
        self._follower = follower

    def __aiter__(self) -> "AsyncEvents":
        return self

    async def __anext__(self) -> Event:
        if (event := await self._follower.next_event()) is None:
            raise StopAsyncIteration
        return event
