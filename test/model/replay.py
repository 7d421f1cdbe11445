#!/usr/bin/python3
"""Explores every order of replay, the WAL reader and the deltas of a standby.

One transaction has inserted two rows into a counted table, and its commit is replayed.  Its note
may lack rows, and the standby may be promoted before anybody has read it.  A count that is
maintained must be the one that its reader's snapshot shows.  deltas.py has the rules that hold
on a primary too.  Each rule is broken in turn.  Prints TAP.
"""
from __future__ import annotations

from typing import Callable, NamedTuple

from orders import can_reach, ordered, report

RULES = OWN_RING, WHOLE, SAVEPOINT, CATCH_UP, SUBXIP, POSITION, PROMOTION = (
    "rows count as logged only in the standby's own ring",
    "a note has all rows of a table or none",
    "a note says that a savepoint took rows back",
    "a delta catches up after its snapshot",
    "a stored snapshot lists the transactions of the primary",
    "the position is published after ring and stamps",
    "a delta fails after a promotion",
)

# For each kind of commit: its real rows, those of its note, and the rule that makes it a gap.
FATES = [(2, 2, None), (2, 0, OWN_RING), (2, 1, WHOLE), (1, 2, SAVEPOINT)]
COMMIT = 1  # the tick: the end of its record


class Snapshot(NamedTuple):
    tick: int = 0
    sees: bool = False


class State(NamedTuple):
    # Replay.
    replaying: int = 0
    visible: bool = False
    replayed: int = 0
    promoted: bool = False
    # The WAL reader.
    has_record: bool = False
    ring: int = 0
    logged: int = 0
    gap: int = 0
    position: int = 0
    # The partial aggregate, and the present reader.
    stored: Snapshot = Snapshot()
    rows: int = 0
    own: Snapshot = Snapshot()
    met: int = 0
    misses: bool = False
    wrong: bool = False


Step = Callable[[State], State]
REPLAY: list[Step] = [lambda s: s._replace(replaying=COMMIT), lambda s: s._replace(visible=True),
                      lambda s: s._replace(replayed=COMMIT), lambda s: s._replace(promoted=True)]


def wal_reader(sent: int, is_gap: bool, broken: str) -> list[Step]:
    """It may read the record while that is being replayed, or never."""
    def stamp(s: State) -> State:
        tick = COMMIT * s.has_record
        return s._replace(gap=tick) if is_gap else s._replace(logged=tick)

    steps: list[Step] = [lambda s: s._replace(ring=sent * s.has_record), stamp,
                         lambda s: s._replace(position=COMMIT * s.has_record)]
    return [lambda s: s._replace(has_record=s.replaying > 0), *ordered(broken != POSITION, *steps)]


def readers(real: int, repeatable: bool, broken: str) -> list[Step]:
    """A load and two deltas, of which the first may have its snapshot from before the load."""
    def since(s: State) -> int:
        return min(s.stored.tick, s.own.tick)

    def catch_up(s: State) -> State:
        return s._replace(misses=broken != PROMOTION if s.promoted else s.position < s.replaying)

    def search(s: State) -> State:
        return s._replace(met=s.ring * (s.logged > since(s)))

    def apply(s: State) -> State:
        if s.misses or s.gap > since(s):
            return s
        rows = s.rows + s.met * (s.own.sees - s.stored.sees) * (broken != SUBXIP)
        return s._replace(stored=s.own, rows=rows, wrong=rows != real * s.own.sees)

    load: list[Step] = [lambda s: s._replace(stored=Snapshot(s.replayed)),
                        lambda s: s._replace(stored=Snapshot(s.stored.tick, s.visible),
                                             rows=real * s.visible)]
    begin: list[Step] = [lambda s: s._replace(own=Snapshot(s.replayed)),
                         lambda s: s._replace(own=Snapshot(s.own.tick, s.visible))]
    delta = [*([catch_up, *begin] if broken == CATCH_UP else [*begin, catch_up]), search, apply]
    if repeatable:
        return [*begin, *load, catch_up, search, apply, *delta]
    return [*load, *delta, *delta]


def is_right(broken: str) -> bool:
    return not any(can_reach([REPLAY, wal_reader(sent, rule not in (None, broken), broken),
                              readers(real, repeatable, broken)], State(), lambda s: s.wrong)
                   for real, sent, rule in FATES for repeatable in (False, True))


report(RULES, is_right)
