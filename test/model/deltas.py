#!/usr/bin/python3
"""Explores every order of the steps of src/queries/resultcache/incremental/refresh.c and changes.c.

One transaction inserts a row into a counted table.  It commits, fails at the last moment, or
commits without logging the row.  Another only moves the clock.  A count that is maintained
must be the one that its reader's snapshot shows.  rechecks.py has the rules of the ring itself.
Each rule is broken in turn.  Prints TAP.
"""
from __future__ import annotations

from typing import Callable, NamedTuple

from orders import can_reach, ordered, report

RULES = TICK, CELLS, READER, STORED, OLDER, ONCE, FAILED, GAP, OLDER_GAP = (
    "the tick is read before the snapshot",
    "commits under way are searched before the chain",
    "a commit counts only if the reader sees it",
    "a commit that the state has is not applied",
    "the search goes back to the older tick",
    "a commit that is met twice counts once",
    "a commit under way is asked whether it has failed",
    "gaps are looked for after the snapshot",
    "a gap counts from the older tick",
)
COMMITTING = 99


class Snapshot(NamedTuple):
    tick: int = 0
    ended: bool = False  # the transaction


class State(NamedTuple):
    clock: int = 0
    # The transaction.
    ended: bool = False
    tick: int = 0
    under_way: bool = False
    chain: int = 0  # the tick of its link
    gap: int = 0  # the stamp of rows that were not logged
    # The partial aggregate.
    stored: Snapshot = Snapshot()
    rows: int = 0
    # The present reader.
    own: Snapshot = Snapshot()
    met: int = 0
    misses: bool = False
    wrong: bool = False


Step = Callable[[State], State]


def transaction(fate: str) -> list[Step]:
    end: list[Step] = [lambda s: s._replace(ended=True)]
    if fate != "fails":
        end.append(lambda s: s._replace(clock=s.clock + 1, tick=s.clock + 1))
    if fate == "unlogged":
        return [lambda s: s._replace(gap=COMMITTING), *end, lambda s: s._replace(gap=s.tick)]
    return [lambda s: s._replace(under_way=True), *end, lambda s: s._replace(chain=s.tick),
            lambda s: s._replace(under_way=False)]


def readers(fate: str, repeatable: bool, broken: str) -> list[Step]:
    """A load and two deltas, of which the first may have its snapshot from before the load."""
    def truth(snapshot: Snapshot) -> int:
        return snapshot.ended and fate != "fails"

    def since(s: State, rule: str) -> int:
        return s.stored.tick if broken == rule else min(s.stored.tick, s.own.tick)

    def cells(s: State) -> State:
        return s._replace(met=s.met + (s.under_way and (fate != "fails" or broken == FAILED)))

    def chain(s: State) -> State:
        return s._replace(met=s.met + (s.chain > since(s, OLDER)))

    def gap(s: State) -> State:
        return s._replace(misses=s.gap > since(s, OLDER_GAP))

    def apply(s: State) -> State:
        weight = (s.own.ended or broken == READER) - (s.stored.ended and broken != STORED)
        rows = s.rows + weight * (s.met if broken == ONCE else min(s.met, 1))
        if not s.misses:
            s = s._replace(stored=s.own, rows=rows, wrong=rows != truth(s.own))
        return s._replace(met=0, misses=False)

    load: list[Step] = [lambda s: s._replace(stored=Snapshot(s.clock)),
                        lambda s: s._replace(stored=Snapshot(s.stored.tick, s.ended)),
                        lambda s: s._replace(rows=truth(s.stored))]
    snapshot: list[Step] = [lambda s: s._replace(own=Snapshot(s.clock, s.own.ended)),
                            lambda s: s._replace(own=Snapshot(s.own.tick, s.ended))]
    begin = ordered(broken != TICK, *snapshot)
    search: list[Step] = [*ordered(broken != CELLS, cells, chain)]
    delta = [gap, *begin, *search, apply] if broken == GAP else [*begin, *search, gap, apply]
    if repeatable:
        return [*begin, *load, *search, gap, apply, *delta]
    return [*load, *delta, *delta]


def is_right(broken: str) -> bool:
    other: list[Step] = [lambda s: s._replace(clock=s.clock + 1)]
    return not any(can_reach([transaction(fate), other, readers(fate, repeatable, broken)],
                             State(), lambda s: s.wrong)
                   for fate in ("commits", "fails", "unlogged") for repeatable in (False, True))


report(RULES, is_right)
