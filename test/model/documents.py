#!/usr/bin/python3
"""Explores every interleaving of writers, a reader and the relay's ways back.

One document joins three tables of one row each. The first names the document,
and the way back from each of the others needs the rows before it. A transaction
inserts or deletes one row. Two laws must hold: a cached document is no older
than what is called applied, and at rest everything is applied. Prints TAP.
An argument sets the number of transactions.
"""
import itertools
import sys
from typing import Iterator, NamedTuple, Optional

TRANSACTIONS = int(sys.argv[1]) if sys.argv[1:] else 3
SAFEGUARDS = ('the late snapshot', 'the old image', 'the hold', 'the last step of the hold')


class State(NamedTuple):
    history: tuple[tuple[bool, ...], ...]           # which rows exist after each commit
    running: frozenset[tuple[int, bool]] = frozenset()  # table, and what its writer would find
    log: tuple[tuple[int, bool], ...] = ()          # the same, committed
    position: int = 0                               # commits that have been looked up
    horizon: int = 0                                # commits that a lookup has seen
    holds: tuple[tuple[int, int, int], ...] = ()    # before, until, steps
    cached: Optional[int] = None                    # the commit that the document was read at
    lease: Optional[int] = None                     # the same for a fill that is under way

    @property
    def applied(self) -> int:
        return self.holds[0][0] if self.holds else self.position


def look_up(state: State, position: int, without: str) -> State:
    """One round over the commits up to position, as in src/delivery/relay/round.c."""
    found, depth = False, 0
    for number in range(state.position, position):
        table, early = state.log[number]
        depth = max(depth, table)
        if without != 'the old image' or state.history[number + 1][table]:
            found |= early if without == 'the late snapshot' else all(state.history[-1][:table])
    horizon = len(state.log) if depth else state.horizon
    depth = {'the hold': 0, 'the last step of the hold': depth - 1}.get(without, depth)
    holds = []
    for before, until, steps in state.holds + ((state.position, horizon, depth),):
        if position < until and steps > 0:
            holds.append((before, until, steps))
        elif steps > 1 and position < horizon:
            holds.append((before, horizon, steps - 1))
    state = state._replace(position=position, horizon=horizon, holds=tuple(holds))
    return state._replace(cached=None, lease=None) if found else state


def successors(state: State, without: str) -> Iterator[State]:
    rows = state.history[-1]
    if len(state.log) + len(state.running) < TRANSACTIONS:
        for table in set(range(len(rows))) - {table for table, _ in state.running}:
            early = without == 'the late snapshot' and all(rows[:table])
            yield state._replace(running=state.running | {(table, early)})
    for change in state.running:
        after = tuple(row != (table == change[0]) for table, row in enumerate(rows))
        yield state._replace(running=state.running - {change}, log=state.log + (change,),
                             history=state.history + (after,))
    for position in range(state.position + 1, len(state.log) + 1):
        yield look_up(state, position, without)
    if state.lease is not None:
        yield state._replace(cached=state.lease, lease=None)
    else:
        yield state._replace(cached=None, lease=len(state.log))


def breaks_a_law(state: State) -> bool:
    documents = [all(rows) for rows in state.history]
    if state.cached is not None and documents[state.cached] not in documents[state.applied:]:
        return True
    return state.applied < state.position == len(state.log)


def violation(without: str) -> Optional[State]:
    queue = [State((rows,)) for rows in itertools.product((False, True), repeat=3)]
    seen = set(queue)
    for state in queue:
        if breaks_a_law(state):
            return state
        new = set(successors(state, without)) - seen
        seen |= new
        queue.extend(new)
    return None


def main() -> int:
    failed = 0
    print(f'1..{len(SAFEGUARDS) + 1}')
    for number, without in enumerate(('',) + SAFEGUARDS, 1):
        state = violation(without)
        wrong = bool(state) != bool(without)
        failed += wrong
        print('not ok' if wrong else 'ok', number,
              f'- a law breaks without {without}' if without else '- no law breaks')
        if state:
            print('#', state)
    return failed


if __name__ == '__main__':
    sys.exit(main())
