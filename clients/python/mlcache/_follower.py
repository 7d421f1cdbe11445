"""Follows the stream mlc:events on a connection of its own, and says where events may be missing.

Each page is read from the last known entry on, that one included.  Redis trims the oldest
entries and a failover loses the newest, so nothing is missing for as long as that entry is there,
unless a consumer has deleted a later one.  XINFO STREAM names the highest such id.
A stream without entries has the position "0-N", where N counts those that are gone.
"""
import re
from collections import deque
from typing import Any, Callable

from redis.exceptions import NoPermissionError, ResponseError

from . import _clock as time
from ._database import autocommits, in_transaction
from ._events import Event, event_of
from ._gateway import Gateway
from ._interrupts import let_through, tolerated
from ._io import REDIS_ERRORS
from ._postgres import Server
from ._stream import (BEGINNING, FIRST_PAGE, STREAM, Extent, count_that_fits, limit_page,
                      read_extent, read_page, size_of)

MAX_PART = 2 ** 64 - 1      # of an id
MAX_PAGE = 250              # entries
IDLE_BYTES = 10_000         # a second, for reading the last entry again
WARN_AFTER = 4              # checks in a row that find Redis unarmed
# All in seconds.
PAUSE = 0.1                 # after a failure
CHECK_EVERY = 1
ARMING_WAIT = 5
NEEDS_STREAM = ("events() needs a server with the option stream: "
                "ALTER SERVER ... OPTIONS (ADD stream '100000')")


def checked(position: object) -> str:
    if not isinstance(position, str):
        raise TypeError(f"after must be the position of an event, not {type(position).__name__}")
    found = re.fullmatch(r"([0-9]{1,20})(?:-([0-9]{1,20}))?", position)
    if not found or max(parts := [int(part) for part in found.groups("0")]) > MAX_PART:
        raise ValueError(f"after must be the position of an event, not {position!r}")
    return f"{parts[0]}-{parts[1]}"


def parts_of(position: str) -> tuple[int, ...]:
    return tuple(map(int, position.split("-")))


def id_before(position: str) -> str:
    ms, sequence = parts_of(position)
    return f"{ms}-{sequence - 1}" if sequence else f"{ms - 1}-{MAX_PART}"


def has_all_after(extent: Extent, position: str) -> bool:
    """Is an older entry left, so that trimming has not come here, and no later one deleted?"""
    newest = max(parts_of(extent.first_id), parts_of(extent.deleted_id))
    return extent.added > extent.gone and newest <= parts_of(position)


class Follower:
    """Its state changes only between awaits, so a cancelled call loses no event."""

    def __init__(self, gateway: Gateway, after: str | None, is_closed: Callable[[], bool]) -> None:
        if gateway.io.given is None:
            raise ValueError("events() needs a cache with a Redis")
        self.last_id = None if after is None else checked(after)
        self.gateway, self.io, self.is_closed = gateway, gateway.io.twin(), is_closed
        self.called_at: float | None = time.monotonic()     # None while the caller waits for us
        self.namespace: str | None = None   # empty if PostgreSQL did not answer
        # "0" gives the entries up to this id as they are.  None until it is known.
        self.replay_end = None if self.last_id == BEGINNING else BEGINNING
        self.count = MAX_PAGE if self.last_id == BEGINNING else FIRST_PAGE
        self.patience = self.io.timeout     # for a reply that has entries
        self.gap_since: float | None = None     # when a gap was found that is yet to be given
        self.next_check = self.next_read = 0.0
        self.unarmed_checks = 0
        self.has_failed = False
        self.has_read_last = False          # the entry at last_id has been there
        self.is_at_end = False
        self.may_be_off = False             # the last event is a gap, as in a stream that is off
        self.ready: deque[Event] = deque()

    async def begin(self) -> None:
        """Takes the first step within the call of events()."""
        self.called_at = None
        await self._step()

    async def position(self) -> str:
        """Waits for the position of the stream's end, and closes the follower."""
        try:
            while self.last_id is None:
                if self.is_closed():
                    raise RuntimeError("the cache is closed")
                await self.begin()
            return self.last_id
        finally:
            await self.close()

    async def next_event(self) -> Event | None:
        """Waits for an event.  Returns None once the follower or its cache is closed."""
        while not self.is_closed():
            # A truncate at the end of a full page may belong to a gap on the next one.
            if self.ready and (self.is_at_end or self.ready[-1].op != "truncate"):
                return self.ready.popleft()
            await self._step()
        await self.close()
        return None

    async def close(self) -> None:
        self.is_closed = lambda: True
        await self._hang_up()

    async def _hang_up(self) -> None:
        with tolerated():       # The connection is given up either way.
            await self.io.hang_up()

    async def _step(self) -> None:
        if self.namespace is None:
            self.namespace = await self._find_namespace()
        elif self.may_be_off:
            await self._warn_if_off()
        try:
            if await self._should_read():
                await self._read_patiently()
        except Exception as error:
            let_through(error)
            if self.is_closed():        # Another thread has closed the socket under the driver.
                return
            if isinstance(error, NoPermissionError) or not isinstance(error, REDIS_ERRORS):
                raise
            self.has_failed, self.is_at_end = True, False
            self.gateway.monitor.warn("events() waits for Redis", error)
            await self._hang_up()
            await self.io.sleep(PAUSE)
            if self.io.is_cluster:
                with tolerated():       # The next step meets an error that lasts.
                    await self.io.find_master(STREAM)

    async def _look_up(self) -> Server | None:
        """The stream can be read while PostgreSQL is away, so that is no error."""
        connection = self.io.own_connection
        begins = not (autocommits(connection) or in_transaction(connection)
                      or getattr(connection, "in_atomic_block", False))
        try:
            return await self.gateway.look_up(0)
        except Exception as error:
            let_through(error)
            if isinstance(error, LookupError) and self.namespace is None:
                raise
            return None
        finally:
            if begins:
                with tolerated():
                    await self.io.call(lambda each: each.commit(), connection)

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

    async def _should_read(self) -> bool:
        """At the end of the stream it waits a moment for the next entry."""
        if self.has_failed:
            await self._check_master()      # A silent Redis fails here, and gets no more patience.
        if not self.is_at_end or self.last_id is None:
            return True
        if await read_page(self.io, self.last_id, min(self.io.timeout, 1) / 4, count=1):
            return True
        if time.monotonic() >= self.next_check:
            await self._check_master()
        return time.monotonic() >= self.next_read

    async def _check_master(self) -> bool:
        """False if it is unarmed.  It may have been replaced then, so we connect anew."""
        state, = await self.io.pipeline(STREAM, [("FCALL", "mlc_state", 0, self.namespace or "-")])
        self.next_check = time.monotonic() + CHECK_EVERY
        is_known = self.namespace and not isinstance(state, NoPermissionError)
        if not is_known or not isinstance(state, ResponseError) and state[4] == 1:
            self.unarmed_checks = 0
            return True
        self.unarmed_checks += 1
        if self.unarmed_checks >= WARN_AFTER:
            self.gateway.monitor.warn("Redis is not armed for this database",
                                      "events() waits; see SELECT * FROM mlcache.health()")
        await self._hang_up()
        return False

    async def _read_patiently(self) -> None:
        """After a timeout it asks for one entry and doubles the time, so that any row gets by."""
        began = time.monotonic()
        self.io.patience = self.patience
        try:
            if self.gap_since is not None:
                await self._give_gap(self.gap_since)
            elif self.last_id is None:
                await self._find_start()
            elif self.last_id.startswith("0-"):
                await self._read_oldest(self.last_id)
            else:
                await self._read_after(self.last_id)
        except REDIS_ERRORS:
            self.count = 1
            if time.monotonic() - began > self.patience / 2:
                self.patience *= 2
            raise
        finally:
            self.io.patience = 0
        self.has_failed = False
        self.patience = max(self.io.timeout, min(self.patience, 4 * (time.monotonic() - began)))

    async def _find_end(self) -> str:
        extent = await read_extent(self.io)
        return extent.last_id if extent.added > extent.gone else f"0-{extent.gone}"

    async def _give_gap(self, since: float) -> None:
        """Goes on from the end, since the oldest entries would be trimmed during a reload."""
        end = await self._find_end()
        may_wait = time.monotonic() < since + max(ARMING_WAIT, self.io.timeout)
        if end == BEGINNING and may_wait and not await self._check_master():
            await self.io.sleep(CHECK_EVERY / 2)    # Its arming will announce another gap.
            return
        self.last_id, self.gap_since, self.may_be_off = end, None, True
        self.replay_end, self.has_read_last = BEGINNING, False
        self.ready.append(Event("gap", end))

    def _note_gap(self) -> None:
        while self.ready and self.ready[-1].op == "truncate":   # The gap stands for these.
            self.ready.pop()
        self.gap_since, self.is_at_end = time.monotonic(), False

    async def _find_start(self) -> None:
        """Begins where the stream ended when events() was called, or else with a gap."""
        end = await self._find_end()
        start = end if self.called_at is None else await self._id_at(self.called_at)
        if self.has_failed or start is None:
            self._note_gap()
        elif start == end or parts_of(end) < parts_of(start) and not end.startswith("0-"):
            self.last_id = end
        else:
            entries = await self._read_page(start)
            if entries and has_all_after(await read_extent(self.io), start):
                self._take(entries)
            else:
                self._note_gap()

    async def _id_at(self, moment: float) -> str | None:
        """An id below all that Redis has given since then, or None if that is not known."""
        clock, = await self.io.pipeline(STREAM, [("TIME",)])
        elapsed = time.monotonic() - moment
        # After a longer time, this may be another master with another clock.
        if isinstance(clock, ResponseError) or elapsed > self.io.timeout:
            return None
        return id_before(f"{int((int(clock[0]) + int(clock[1]) / 1e6 - elapsed) * 1000)}-0")

    async def _read_oldest(self, position: str) -> None:
        if self.count > FIRST_PAGE:     # A long page gets ahead of the trimming, but must fit.
            oldest = await read_page(self.io, BEGINNING, count=FIRST_PAGE)
            self.count = min(self.count, count_that_fits(oldest))
        entries = await self._read_page(BEGINNING)
        extent = await read_extent(self.io)
        if position != f"0-{extent.gone}":
            if self.replay_end or not entries:
                self._note_gap()
                return
            self.ready.append(Event("gap", position))
        self.replay_end = self.replay_end or extent.last_id
        self._take(entries)

    async def _read_after(self, position: str) -> None:
        entries = await self._read_page(id_before(position))
        extent = await read_extent(self.io)
        # We may have begun at an end whose entry was deleted before.
        may_be_absent = not self.has_read_last and position in (extent.last_id, extent.deleted_id)
        if parts_of(extent.deleted_id) > parts_of(position):
            self._note_gap()
        elif entries and entries[0][0] == position:
            self._take(entries[1:])
        elif may_be_absent and has_all_after(extent, position):
            self._take(entries)
        else:
            self._note_gap()

    async def _read_page(self, after: str) -> Any:
        """Also sizes the next page by the widest entry of this one."""
        self.count = await limit_page(self.io, self.namespace, after, self.count)
        entries = await read_page(self.io, after, count=self.count + 1)
        last_size = size_of(entries[-1]) if entries else 0
        self.is_at_end = len(entries) <= self.count
        wanted = max(FIRST_PAGE, 4 * len(entries))
        self.count = min(MAX_PAGE, 4 * self.count, wanted, count_that_fits(entries))
        self.next_read = time.monotonic() + max(CHECK_EVERY, last_size / IDLE_BYTES)
        return entries

    def _take(self, entries: list[Any]) -> None:
        for position, pairs in entries:
            event = event_of(position, pairs)
            if event.op == "gap" and parts_of(position) > parts_of(self.replay_end or BEGINNING):
                self._note_gap()
                return
            self.ready.append(event)
            self.last_id, self.has_read_last = position, True
