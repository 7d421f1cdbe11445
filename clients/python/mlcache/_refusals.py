"""Why loads were not cached: counts for the user, and what to do differently next time."""
from collections import Counter
from dataclasses import dataclass, field

from . import _clock as time
from ._io import log
from ._load import Load
from ._stable import items_of

NO_QUERY = ("It has run no query on a tracked connection, so nothing would remove it."
            " Pass its connection or pool to track().")
UNTRACKED = "It uses a connection that is not tracked. Pass that or its pool to track()."
FOREIGN = ("It reads through a connection that was taken before the call, and that neither its"
           " arguments nor the option transaction name.")
UNSTORABLE = "Its value cannot be stored: "
UNREGISTERED = "The hits that it has used could not be registered: "
STRAYS = "It chooses a role or a search_path, and has no scope that names it."
WRITES = "It changes a value in another cache, as a throttle does, and a hit would not."
RAISED = "It has raised an exception."

MOST_LABELS = 2000
MOST_REASONS = 10       # of a label
MOST_FILLS = 2          # loads of one key in a row that may change another cache to fill it
FIRST_PAUSE, LONGEST_PAUSE = 0.25, 30.0     # seconds


@dataclass
class Record:
    reasons: Counter[str] = field(default_factory=Counter)
    failures: int = 0           # in a row
    until: float = 0.0          # when a statement is tried again
    needs: frozenset[str] = frozenset()     # the settings that it was found to read


class Refusals:
    def __init__(self) -> None:
        self.libraries: frozenset[str] = frozenset()    # their settings, which any load may read
        self.records: dict[str, Record] = {}
        self.told: set[str] = set()
        self.writers: dict[str, int] = {}   # by key: its loads in a row that changed another cache

    def counts(self) -> dict[str, dict[str, int]]:
        return {label: dict(record.reasons) for label, record in items_of(self.records)}

    def tell_once(self, message: str) -> None:
        if message not in self.told and len(self.told) < MOST_LABELS:
            self.told.add(message)
            log.warning("%s", message)

    def is_failing(self, label: str, times: int = 1) -> bool:
        return label in self.records and self.records.get(label, Record()).failures >= times

    def is_paused(self, label: str) -> bool:
        record = self.records.get(label)
        return record is not None and time.monotonic() < record.until

    def strays(self, label: str) -> bool:
        """What such a function leaves in its session would become the key of its next call."""
        record = self.records.get(label)
        return record is not None and STRAYS in record.reasons

    def needs(self, label: str) -> frozenset[str]:
        record = self.records.get(label)
        return self.libraries | record.needs if record else self.libraries

    def succeeded(self, label: str) -> None:
        if record := self.records.get(label):
            record.failures = 0

    def count(self, label: str, reason: str) -> Record:
        if label not in self.records and len(self.records) >= MOST_LABELS:
            self.records = dict(list(items_of(self.records))[MOST_LABELS // 2:])
        record = self.records.setdefault(label, Record())
        if reason in record.reasons or len(record.reasons) < MOST_REASONS:
            record.reasons[reason] += 1
        return record

    def note_writes(self, load: Load, has_changed: bool) -> None:
        """A load that only fills another cache soon finds the value there, and is then stored."""
        times = self.writers.pop(load.key, 0) + 1
        if has_changed:
            if len(self.writers) >= MOST_LABELS:
                self.writers.clear()
            self.writers[load.key] = times
            load.spoil(WRITES, passing=times <= MOST_FILLS)

    def note(self, load: Load) -> bool:
        """Returns whether its reason is likely to hold for the next load too."""
        request, reason = load.request, load.reason
        record = self.count(request.label, reason)
        if load.passing or self._learn(load, record):
            return False
        if not request.statement:
            self.tell_once(f"{request.label} is not cached: {reason}")
        record.failures += 1
        if record.failures > 1:     # a driver's first use of a type may read the catalogs
            pause = FIRST_PAUSE * 2 ** min(record.failures - 2, 16)
            record.until = time.monotonic() + min(pause, LONGEST_PAUSE)
        return True

    def _learn(self, load: Load, record: Record) -> bool:
        """Mends the keys of later loads, and returns whether that will do.

        A statement runs in the session that its key is made from, so the key can take any setting
        from there.  A function may choose its tenant itself, and must declare it.
        """
        self.libraries |= {name[1:] for name in load.needs if name[0] == "+"}
        names = {name for name in load.needs if name[0] != "+"} - self.libraries
        if load.request.statement or names == {"*"} and any("=" in each for each in load.claims):
            record.needs |= names
        return bool(load.needs) and names <= record.needs
