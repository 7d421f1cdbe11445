"""What a cache tells about itself: counts of reads, the hook for metrics, and warnings."""
from collections import defaultdict
from typing import Callable, TypedDict

from . import _clock as time
from ._interrupts import let_through
from ._io import log
from ._load import loads_around, spoil

HITS = ("near", "redis", "stale")
WARNING_PAUSE = 60      # seconds between two warnings of one kind


class Stats(TypedDict):
    hits: int
    misses: int
    reasons: dict[str, int]
    """How many reads ended with each outcome."""


class Monitor:
    def __init__(self, on_read: Callable[[str, str], object] | None) -> None:
        self.on_read = on_read
        self.outcomes: dict[str, int] = defaultdict(int)
        self.next_warning: dict[str, float] = {}

    def count(self, key: str, outcome: str) -> None:
        """Counts a read by key.  A memoized function around it cannot know when that changes."""
        if loads_around() or self.on_read:
            spoil("It calls get() or get_or_load(), whose values are not recorded.")
            self.count_recorded(key, outcome)
        else:       # saves those calls on each hit in the near cache
            self.outcomes[outcome] += 1

    def count_recorded(self, key: str, outcome: str) -> None:
        self.outcomes[outcome] += 1
        if self.on_read:
            try:
                self.on_read(key, outcome)
            except Exception as error:
                let_through(error)
                self.warn("on_read has failed", repr(error))

    def stats(self) -> Stats:
        reasons = dict(self.outcomes)
        hits = sum(reasons.get(outcome, 0) for outcome in HITS)
        return Stats(hits=hits, misses=sum(reasons.values()) - hits, reasons=reasons)

    def warn(self, what: str, why: object) -> None:
        if time.monotonic() >= self.next_warning.get(what, 0):
            self.next_warning[what] = time.monotonic() + WARNING_PAUSE
            log.warning("%s: %s", what, why)
