"""The events of Cache.events()."""
from typing import Any, NamedTuple

from ._stream import fields


class EventTuple(NamedTuple):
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


class Event(EventTuple):
    """A change from Cache.events().  What its op does not have is None.

    Programs unpack it into eight values, so deleted and template are attributes only.
    """

    deleted: bool = False
    """Of an invalidate: no row has the key at this version.  False promises nothing."""
    template: str | None = None
    """Of a truncate: the key template of its rule."""

    def __repr__(self) -> str:
        more = "".join(f", {name}={value!r}" for name, value in vars(self).items())
        return f"{super().__repr__()[:-1]}{more})"


def event_of(position: str, pairs: list[Any]) -> Event:
    entry = fields(pairs)
    if entry.get("pattern") == "*":     # This is how the relay announces a gap.
        return Event("gap", position)
    rule = int(entry["rule"]) if "rule" in entry else None
    event = Event(entry["op"], position, entry.get("key"), entry.get("version"),
                  entry.get("payload"), rule, entry.get("tag"), entry.get("pattern"))
    if "deleted" in entry:
        event.deleted = True
    if "template" in entry:
        event.template = entry["template"]
    return event
