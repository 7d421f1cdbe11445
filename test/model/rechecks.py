#!/usr/bin/python3
"""Explores every order of the steps of a recheck.

They are in src/queries/: recording/recheck/ring.c and resultcache/store/revalidate.c.

One commit changes the result, and another does not.  The ring may overwrite the first once it is
over.  A reader must get what its snapshot shows, or under READ COMMITTED something newer.  Stamps
are left out, so every reader rechecks.  Each rule is then broken in turn.  Prints TAP.
"""
from __future__ import annotations

from typing import Callable, NamedTuple

from orders import can_reach, ordered, report

RULES = SHOW, LINK, LATEST, CLOCK, CELLS, COPY, SNAPSHOT, LOAD = (
    "rows are shown before their commit is visible",
    "a record is linked before its cell is cleared",
    "a link has the latest tick that it leads to",
    "a reader takes the clock first",
    "a reader takes the cells before the chain",
    "a reader looks for an overrun after it has copied",
    "an older snapshot's tick counts",
    "a load takes the clock before its snapshot",
)


class State(NamedTuple):
    clock: int = 0
    changed: bool = False  # the database
    ticks: tuple[int, int] = (0, 0)  # of the other commit, and of the one that matters
    shown: bool = False
    chain: tuple[tuple[int, bool], ...] = ()  # tick, and whether it matters; the newest first
    overwritten: bool = False
    # The entry.
    verified: int = 0
    result: bool = False
    # The present reader.
    began: int = 0
    sees: bool = False
    now: int = 0
    needs: bool = False
    misses: bool = False
    wrong: bool = False


Step = Callable[[State], State]


def commit(matters: bool, broken: str) -> list[Step]:
    def tick(s: State) -> State:
        new = s.clock + 1
        return s._replace(clock=new, ticks=(s.ticks[0], new) if matters else (new, s.ticks[1]))

    def link(s: State) -> State:
        earlier = s.chain[0][0] if s.chain and broken != LATEST else 0
        return s._replace(chain=((max(s.ticks[matters], earlier), matters), *s.chain))

    if not matters:
        return [tick, link]
    return [*ordered(broken != SHOW, lambda s: s._replace(shown=True),
                     lambda s: s._replace(changed=True)),
            tick, *ordered(broken != LINK, link, lambda s: s._replace(shown=False)),
            lambda s: s._replace(overwritten=True)]


def recheck(repeatable: bool, broken: str) -> list[Step]:
    def chain(s: State) -> State:
        since = min(s.verified, s.began) if repeatable and broken != SNAPSHOT else s.verified
        for tick, matters in s.chain:
            if tick <= since:
                break
            s = s._replace(needs=s.needs or matters)
        return s

    def serve(s: State) -> State:
        if not s.misses:
            s = s._replace(verified=max(s.verified, s.now),
                           wrong=s.result != s.sees if repeatable else s.result < s.sees)
        return s._replace(needs=False, misses=False)

    clock: list[Step] = [lambda s: s._replace(now=s.clock)]
    search = ordered(broken != CELLS, lambda s: s._replace(needs=s.needs or s.shown), chain)
    search += ordered(broken != COPY,
                      lambda s: s._replace(misses=s.misses or s.needs and not s.overwritten),
                      lambda s: s._replace(misses=s.misses or s.needs and s.overwritten))
    return [*(search + clock if broken == CLOCK else clock + search), serve]


def is_right(repeatable: bool, broken: str) -> bool:
    """The first reader's snapshot is from before the load.  The second meets what it has left."""
    begin: list[Step] = [lambda s: s._replace(began=s.clock), lambda s: s._replace(sees=s.changed)]
    load = ordered(broken != LOAD, lambda s: s._replace(verified=s.clock),
                   lambda s: s._replace(result=s.changed))
    processes = [commit(True, broken), commit(False, broken),
                 begin + load + recheck(repeatable, broken) + begin + recheck(False, broken)]
    return not can_reach(processes, State(), lambda s: s.wrong)


report(RULES, lambda rule: is_right(False, rule) and is_right(True, rule))
