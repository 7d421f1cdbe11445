"""The near cache: copies inside the process, kept coherent by the stream mlc:events.

The relay changes an entry in Redis first and tells of it afterwards.  So a reader takes a
ticket before it asks Redis, an event voids the ticket, and only an answer whose ticket is
still good is kept.  Copies are served only while the stream is known to have been read
to its end a moment ago, and they all go whenever an event may have been missed.
"""
import os
import threading
import time
from collections import OrderedDict
from dataclasses import dataclass
from typing import Any, NamedTuple, Sequence

from redis.exceptions import ResponseError

from ._io import REDIS_ERRORS, Io, log
from ._options import Options, ms

STREAM = "mlc:events"
PAGE = 1000
ANY_TAG = ""            # stands for tags whose names the reader does not know


class Copy(NamedTuple):
    value: str | None
    version: str = ""   # it is no older than this; empty if it must not be kept
    tags: Sequence[str] = ()
    outcome: str = "redis"      # of the read, for the counts


@dataclass
class Line:
    """A key's place.  Until it has a copy, it is the ticket of the reads under way."""

    tags: Sequence[str]
    copy: Copy | None = None
    expires: float = 0


class Position(NamedTuple):
    nonce: str          # of the relay's history; empty while Redis is not armed
    last_id: str = "0-0"
    added: int = 0
    trimmed: int = 0


def fields(pairs: list[Any]) -> dict[str, Any]:
    return dict(zip(pairs[::2], pairs[1::2]))


class Near:
    def __init__(self, io: Io, options: Options) -> None:
        self.io = io
        self.options = options
        self.namespace = ""
        self.stopped = False
        self.pid = os.getpid()
        self.generation = 0             # counts how often the stream was taken up
        self.serves_until = 0.0
        self.mutex = threading.Lock()   # of lines and tagged; never held while waiting
        self.lines: OrderedDict[str, Line] = OrderedDict()
        self.tagged: dict[str, set[str]] = {}

    @property
    def closed(self) -> bool:
        """Green threads run on in a forked child, which has its parent's connections."""
        return self.stopped or self.pid != os.getpid()

    def line(self, key: str, tags: Sequence[str], generation: int) -> Line | None:
        """The key's copy or a ticket for one.  None while the cache must not be used."""
        with self.mutex:
            now = time.monotonic()
            if now >= self.serves_until or generation != self.generation:
                self._drop(key)         # or it could be served after the newer value in Redis
                return None
            line = self.lines.get(key)
            if line is None or line.copy and now >= line.expires:
                return self._put(key, Line(tags))
            self.lines.move_to_end(key)
            return line

    def keep(self, key: str, ticket: Line, copy: Copy, ttl: float) -> None:
        with self.mutex:
            if copy.version and self.lines.get(key) is ticket:
                self._put(key, Line(copy.tags, copy, time.monotonic() + ttl))

    def _put(self, key: str, line: Line) -> Line:
        self._drop(key)
        self.lines[key] = line
        for tag in line.tags:
            self.tagged.setdefault(tag, set()).add(key)
        if len(self.lines) > self.options.near_size:
            self._drop(next(iter(self.lines)))
        return line

    def _drop(self, key: str) -> None:
        line = self.lines.pop(key, None)
        for tag in set(line.tags) if line else ():
            self.tagged[tag].remove(key)
            if not self.tagged[tag]:
                del self.tagged[tag]

    def _apply(self, event: dict[str, str]) -> None:
        with self.mutex:
            if "key" in event:
                self._drop(event["key"])
            elif "tag" in event:
                for key in [*self.tagged.get(event["tag"], ()), *self.tagged.get(ANY_TAG, ())]:
                    self._drop(key)
            else:
                self.lines.clear()
                self.tagged.clear()

    async def follow(self) -> None:
        """Reads the stream until the cache is closed."""
        warned_in = -1
        while not self.closed:
            try:
                await self._follow_until_gap()
            except REDIS_ERRORS as error:
                if warned_in != self.generation:
                    log.warning("the near cache cannot read the events: %s", error)
                warned_in = self.generation
            finally:
                self.serves_until = 0
            await self.io.sleep(0.1)

    async def _follow_until_gap(self) -> None:
        self._apply({})
        asked = time.monotonic()
        nonce, last_id, read, _ = await self._position()
        if not nonce:
            return
        self.generation += 1
        silence = self.options.near_silence
        events: list[Any] = []
        while not self.closed:
            # Counted from the question, since the answer may have been long on its way.
            if len(events) < PAGE:
                self.serves_until = asked + silence
            asked = time.monotonic()
            events = await self._events(last_id, min(silence, self.io.timeout, 1) / 4)
            for last_id, event in events:
                self._apply(fields(event))
            now = await self._position()
            if now.nonce != nonce or now.trimmed > read or now.added < read + len(events):
                return
            read += len(events)

    async def _events(self, last_id: str, wait: float) -> Any:
        # Named in bytes, the command escapes redis-py's parsing, which varies by version.
        reply = await self.io.redis(b"XREAD", "COUNT", PAGE, "BLOCK", ms(wait),
                                    "STREAMS", STREAM, last_id)
        if not reply:
            return []
        return reply[1] if reply[0] == STREAM else reply[0][1]      # RESP3 or RESP2

    async def _position(self) -> Position:
        state = await self.io.redis("FCALL", "mlc_state", 0, self.namespace)
        nonce = state[3] if state[4] == 1 else ""
        try:
            stream = fields(await self.io.redis("XINFO", "STREAM", STREAM))
        except ResponseError as error:
            if "no such key" not in str(error):
                raise
            return Position(nonce)
        added = stream["entries-added"]
        return Position(nonce, stream["last-generated-id"], added, added - stream["length"])
