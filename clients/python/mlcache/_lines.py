"""The bounded store of a near cache.  Threads may share it.

The relay changes an entry in Redis first and tells of it afterwards.  So a reader takes a
ticket before it asks Redis, a removal voids the ticket, and only an answer whose ticket is
still good is kept.
"""
import math
import threading
from collections import OrderedDict
from dataclasses import dataclass
from typing import Generic, Iterable, Sequence, TypeVar

from . import _clock as time

T = TypeVar("T")

SHARE = 8       # one copy takes at most this part of the room


@dataclass
class Line(Generic[T]):
    """A key's place.  Until it has a copy, it is the ticket of the reads under way."""

    tags: Sequence[str]
    copy: T | None = None
    expires: float = math.inf
    size: int = 0


class Lines(Generic[T]):
    def __init__(self, most: int, room: float = math.inf) -> None:
        self.most, self.room, self.used = most, room, 0
        self.mutex = threading.Lock()   # never held while waiting
        self.lines: OrderedDict[str, Line[T]] = OrderedDict()
        self.tagged: dict[str, set[str]] = {}

    def line(self, key: str, tags: Sequence[str] = ()) -> Line[T]:
        """The key's copy, or a ticket for one."""
        with self.mutex:
            line = self.lines.get(key)
            if line is None or time.monotonic() >= line.expires:
                return self._put(key, Line(tags))
            self.lines.move_to_end(key)
            return line

    def keep(self, key: str, ticket: Line[T], copy: T, ttl: float, tags: Sequence[str] = (),
             size: int = 0) -> None:
        with self.mutex:
            if self.lines.get(key) is ticket and size * SHARE <= self.room:
                self._put(key, Line(tags, copy, time.monotonic() + ttl, size))

    def drop(self, keys: Iterable[str] | None = None) -> None:
        with self.mutex:
            for key in list(self.lines) if keys is None else keys:
                self._drop(key)

    def drop_tagged(self, *tags: str) -> None:
        with self.mutex:
            for key in [key for tag in tags for key in self.tagged.get(tag, ())]:
                self._drop(key)

    def _put(self, key: str, line: Line[T]) -> Line[T]:
        self._drop(key)
        self.lines[key] = line
        self.used += line.size
        for tag in line.tags:
            self.tagged.setdefault(tag, set()).add(key)
        while len(self.lines) > self.most or self.used > self.room:
            self._drop(next(iter(self.lines)))
        return line

    def _drop(self, key: str) -> None:
        if line := self.lines.pop(key, None):
            self.used -= line.size
            for tag in set(line.tags):
                self.tagged[tag].remove(key)
                if not self.tagged[tag]:
                    del self.tagged[tag]
