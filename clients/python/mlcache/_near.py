"""The near cache: copies inside the process, kept coherent by the stream mlc:events.

Copies are served only while the stream is known to have been read to its end a moment ago,
and they all go whenever an event may have been missed.  Redis is told how far it has been read,
since a lock that is taken in SQL waits for that.
"""
import os
import secrets
from typing import Any, NamedTuple, Sequence

from . import _clock as time
from ._io import REDIS_ERRORS, Io, log
from ._lines import Line, Lines
from ._options import Options
from ._stream import (FIRST_PAGE, Extent, count_that_fits, fields, limit_page, read_extent,
                      read_page)

MAX_PAGE = 1000         # entries
ANY_TAG = ""            # stands for tags whose names the reader does not know


class Copy(NamedTuple):
    value: str | None
    version: str = ""   # it is no older than this; empty if it must not be kept
    tags: Sequence[str] = ()
    outcome: str = "redis"      # of the read, for the counts


def lacks_events(events: list[Any], read: int, before: Extent) -> bool:
    """Does a page that reaches the end lack an event that the stream had just before?

    A consumer may delete events anywhere.  If none is missing, counting on from those that
    have been read leads to the event that was the last.
    """
    due = before.added - read
    return due > 0 and (due > len(events) or events[due - 1][0] != before.last_id)


class Near:
    def __init__(self, io: Io, options: Options) -> None:
        self.io = io
        self.options = options
        self.namespace = ""
        self.stopped = False
        self.pid = os.getpid()
        self.name = secrets.token_hex(12)
        self.generation = 0             # counts how often the stream was taken up
        self.serves_until = 0.0
        self.lines = Lines[Copy](options.near_size)

    @property
    def closed(self) -> bool:
        """Green threads run on in a forked child, which has its parent's connections."""
        return self.stopped or self.pid != os.getpid()

    def line(self, key: str, tags: Sequence[str], generation: int) -> Line[Copy] | None:
        """The key's copy or a ticket for one.  None while the cache must not be used."""
        if time.monotonic() < self.serves_until:
            line = self.lines.line(key, tags)
            if generation == self.generation and self.serves_until:     # no gap came meanwhile
                return line
        self.lines.drop([key])      # or it could be served after the newer value in Redis
        return None

    def keep(self, key: str, ticket: Line[Copy], copy: Copy, ttl: float) -> None:
        if copy.version:
            self.lines.keep(key, ticket, copy, ttl, copy.tags)

    def _apply(self, event: dict[str, str]) -> None:
        if "tag" in event:
            self.lines.drop_tagged(event["tag"], ANY_TAG)
        else:
            self.lines.drop([event["key"]] if "key" in event else None)

    async def follow(self) -> None:
        """Reads the stream until the cache is closed."""
        warned_in = -1
        while not self.closed:
            try:
                await self._follow_until_gap()
                self.serves_until = 0
                if self.pid == os.getpid():
                    await self._nonce("")
            except REDIS_ERRORS as error:
                if warned_in != self.generation and not self.closed:
                    log.warning("the near cache cannot read the events: %s", error)
                warned_in = self.generation
            finally:
                self.serves_until = 0
            await self.io.sleep(0.1)

    async def _follow_until_gap(self) -> None:
        self._apply({})
        asked = time.monotonic()
        nonce, before = await self._position("")
        last_id, read = before.last_id, before.added
        if not nonce or await self._nonce(last_id) != nonce:
            return
        self.generation += 1
        silence = self.options.near_silence
        self.serves_until = asked + silence
        wait, count, at_end = min(silence, self.io.timeout, 1) / 4, FIRST_PAGE, True
        while not self.closed:
            count = await limit_page(self.io, self.namespace, last_id, count)
            events = await read_page(self.io, last_id, wait if at_end else 0, count=count)
            for last_id, event in events:
                self._apply(fields(event))
            at_end, reported = len(events) < count and not self.closed, time.monotonic()
            # One more than fits, since only a page that is not full shows the end.
            count = min(MAX_PAGE, max(FIRST_PAGE, 4 * len(events)), count_that_fits(events) + 1)
            if at_end and lacks_events(events, read, before):
                return
            new_nonce, now = await self._position(last_id if at_end else None)
            if new_nonce != nonce or now.gone > read or now.added < read + len(events):
                return
            read, before = read + len(events), now
            # Counted from the report before this page: locks since then wait for this process.
            if at_end:
                self.serves_until, asked = asked + silence, reported

    async def _nonce(self, last_id: str | None) -> str:
        """The nonce of the relay's history, which is empty while Redis is not armed.

        Also reports the last event that was applied, or with "" that no copy is served.
        """
        report = () if last_id is None else (self.name, last_id)
        state = await self.io.redis("FCALL", "mlc_state", 0, self.namespace, *report)
        return str(state[3]) if state[4] == 1 else ""

    async def _position(self, last_id: str | None) -> tuple[str, Extent]:
        return await self._nonce(last_id), await read_extent(self.io)
