#!/usr/bin/python3
"""Explores the record of a Redis Cluster (src/delivery/cluster/record.c), in small scenarios.

    cluster.py [-v]

One hash slot has an entry and the index that leads to it.  They move apart, while masters are lost
and the relay restarts.  Once all changes are delivered, two things must hold:

- When the relay has accepted a survey, the owner has no old entry.
- An old entry that a purge of all has missed is no hit, even before the next survey.

A flush is a restart with no data, since a survey fails at a master whose state is gone.  No node of
another cluster appears, since a login refuses it (src/redis/members.c).

Each scenario is explored intact, and then without each rule that it needs.  Prints TAP; -v adds
the shortest counterexamples.  MLC_LONG adds two larger scenarios.
"""
from __future__ import annotations

import gc
import os
import sys
from dataclasses import dataclass, replace
from functools import cache
from typing import Any, Iterator, NamedTuple

OUTSIDER = 2        # the master that has no hash slot at first


class Entry(NamedTuple):
    is_old: bool = False
    is_below_floor: bool = False
    was_missed: bool = False        # by a purge of all


class Master(NamedTuple):
    # Its data, which a snapshot holds.
    entry: Entry | None = None
    index: bool = False
    has_number: bool = True         # its state has the number of the record
    is_behind: bool = False         # its state shows that it lacks a change

    # How it differs from the record.  Its counters begin anew with each process.
    is_new: bool = False            # a process that the record does not have as a target
    has_moved: bool = False
    has_received: bool = False
    has_sent: bool = False

    # What the relay remembers: '', 'caught up', 'purged', or 'disturbed' by a move since then.
    mending: str = ''


class Record(NamedTuple):
    kind: str = 'good'              # or 'erased', or 'none' after an upgrade
    owner: int = 0
    was_open: bool = False
    hiders: frozenset[int] = frozenset()    # masters that may have stray keys
    has_floor: bool = False


class State(NamedTuple):
    masters: tuple[Master, ...]
    record: Record
    losses: int                     # that may still happen
    targets: int = 2                # how many of the masters are in the map
    owner: int = 0
    migrating_to: int | None = None
    importing: frozenset[int] = frozenset()
    snapshot: tuple[int, Master] | None = None
    is_pending: bool = False        # a change has yet to be delivered


Steps = Iterator[tuple[str, State]]


@cache
def change_master(masters: tuple[Master, ...], n: int, **fields: Any) -> tuple[Master, ...]:
    return *masters[:n], masters[n]._replace(**fields), *masters[n + 1:]


def change(s: State, n: int, **fields: Any) -> State:
    return State(change_master(s.masters, n, **fields), *s[1:])


def change_snapshot(s: State, **fields: Any) -> State:
    return s._replace(snapshot=s.snapshot and (s.snapshot[0], s.snapshot[1]._replace(**fields)))


def change_entries(s: State, **fields: bool) -> State:
    for n, master in enumerate(s.masters):
        if master.entry:
            s = change(s, n, entry=master.entry._replace(**fields))
    if s.snapshot and s.snapshot[1].entry:
        s = change_snapshot(s, entry=s.snapshot[1].entry._replace(**fields))
    return s


def holders(s: State) -> set[int]:
    return {n for n, master in enumerate(s.masters) if master.entry or master.index}


def strays(s: State) -> set[int]:
    return holders(s) - {s.owner}


def is_open(s: State) -> bool:
    return s.migrating_to is not None or bool(s.importing)


def is_unrecorded(s: State, n: int) -> bool:
    return n == OUTSIDER and (n == s.targets or s.masters[n].is_new)


def is_connected(master: Master) -> bool:
    return not master.is_new or bool(master.mending)


def invalidate(s: State, follows: bool = False) -> State:
    """What the owner refuses goes to all targets, behind ASKING.  An outsider shows its index."""
    reached = {s.owner}
    if s.migrating_to is not None:
        reached |= {n for n in s.importing if n < s.targets}
    named = {n for n in s.importing if follows and n == s.migrating_to}
    if any(s.masters[n].index for n in reached | named):
        for n in reached:
            s = change(s, n, entry=None, index=False)
    return s


@dataclass(frozen=True)
class Model:
    losses: int = 1
    has_outsider: bool = False
    adds_outsider: bool = True      # or else each move to it is given up
    hides_strays: bool = False      # as Redis 8.4 does
    is_restricted: bool = False     # by the ACL of release 1.7
    is_upgraded: bool = False
    has_snapshots: bool = True
    without: str = ''

    def has(self, rule: str) -> bool:
        return rule != self.without

    # ---------- Redis and its operator ----------

    def count(self, s: State, *masters: int) -> State:
        for n in masters if self.has('the counts of moves') else ():
            mending = s.masters[n].mending
            if mending and self.has('comparing a master with its greeting'):
                mending = 'disturbed'
            s = change(s, n, has_moved=True, mending=mending)
        return s

    def migrate(self, s: State, source: int, to: int, *keys: str) -> State:
        for key in keys:
            if value := getattr(s.masters[source], key):
                s = change(s, to, **{key: value},
                           has_received=self.is_restricted or is_unrecorded(s, to))
                s = change(s, source, **{key: getattr(Master(), key)},
                           has_sent=is_unrecorded(s, source))
        return self.count(s, source, to)

    def close(self, s: State, owner: int) -> State:
        s = self.count(s, s.owner, owner, *s.importing)
        if owner >= s.targets:
            s = change(s, owner, is_new=True)._replace(targets=owner + 1)
        return s._replace(owner=owner, migrating_to=None, importing=frozenset())

    def reshard(self, s: State) -> Steps:
        giver, to = s.masters[s.owner], s.migrating_to
        for n in set() if is_open(s) else set(range(len(s.masters))) - {s.owner}:
            yield f'open a move to {n}', self.count(s, s.owner, n)._replace(
                migrating_to=n, importing=frozenset({n}))
            moved = change(s, n, entry=giver.entry, index=giver.index)
            moved = change(moved, s.owner, entry=None, index=False)
            if is_unrecorded(s, s.owner) and giver.has_received and self.has('atomic departures'):
                moved = change(moved, s.owner, has_sent=True)
            yield f'move atomically to {n}', self.close(moved, n)
        if to is not None and to in s.importing:
            for key in 'entry', 'index':
                if getattr(giver, key):
                    yield f'migrate the {key}', self.migrate(s, s.owner, to, key)
            if s.owner not in holders(s):
                yield 'close the move', self.close(s, to)

    def fix(self, s: State) -> Steps:
        """redis-cli --cluster fix gathers the keys that it finds at one of their masters."""
        found = strays(s) & s.importing if self.hides_strays else strays(s)
        for owner in found | {s.owner} if found or is_open(s) else ():
            fixed = s
            for n in (found | {s.owner}) - {owner}:
                fixed = self.migrate(fixed, n, owner, 'entry', 'index')
            yield f'fix, with owner {owner}', self.close(fixed, owner)

    def lose(self, s: State, n: int) -> Steps:
        master = s.masters[n]
        data = Master(master.entry, master.index, master.has_number, master.is_behind, is_new=True)
        if self.has_snapshots and not s.snapshot:
            yield f'save {n}', s._replace(snapshot=(n, data))
        left = {'all data': data, 'no data': Master(has_number=False, is_new=True)}
        if s.snapshot and s.snapshot[0] == n:
            left['its snapshot'] = s.snapshot[1]
        for what, new in left.items():
            lost = change(s, n, **new._asdict())._replace(losses=s.losses - 1)
            if not lost.losses:
                lost = lost._replace(snapshot=None)

            # A replica knows of no move.  A master that starts with another's keys imports them.
            yield f'{n} fails over with {what}', lost._replace(
                migrating_to=None if n == s.owner else s.migrating_to, importing=s.importing - {n})
            yield f'{n} restarts with {what}', lost._replace(
                importing=s.importing | ({n} & strays(lost)))

    # ---------- the application ----------

    def use(self, s: State) -> Steps:
        """The relay stores values at a master that is not armed, too."""
        owner = s.masters[s.owner]
        if is_connected(owner) and s.migrating_to is None and not owner.entry:
            yield 'store', change(s, s.owner, entry=Entry(), index=True)
        outdated = change_entries(s, is_old=True)
        if outdated != s:
            yield 'commit', outdated._replace(is_pending=True)

    # ---------- the relay ----------

    def deliver(self, s: State) -> State:
        return invalidate(s, s.record.kind != 'erased' and self.has('following to an outsider'))

    def erase(self, s: State) -> State:
        has_floor = self.has('the floor')
        if self.hides_strays or self.is_restricted:
            s = change_entries(s, is_below_floor=True)
        return s._replace(record=Record('erased', has_floor=has_floor))

    def purge(self, s: State, n: int) -> State:
        """No command reaches the keys of a hash slot that the master neither owns nor imports."""
        if n == s.owner or n in s.importing:
            if s.masters[n].index and self.has("purging an index's members everywhere"):
                s = invalidate(s)
            s = change(s, n, entry=None, index=False)
        s = change(s, n, has_number=False, is_behind=False, mending='purged')
        if s.record.kind == 'erased' and not self.has('a new floor at each purge'):
            return s
        return s if s.record.kind == 'good' else self.erase(s)

    def connect(self, s: State, n: int) -> State:
        """mlc_record_examine(), the catch-up or purge, and mlc_record_join()."""
        master = s.masters[n]
        if n == OUTSIDER and self.has('the purge of an added master'):
            return self.purge(s, n)
        if not master.has_number and self.has('the number in each state'):
            return self.purge(s, n)
        if master.is_behind and n == s.owner and self.has('the catch-up'):
            s = self.deliver(s)
        return change(s, n, is_behind=False, mending='caught up')

    def searched(self, s: State) -> set[int]:
        """The targets whose stray keys a survey counts."""
        return {n for n in range(s.targets) if s.record.kind == 'erased'
                or (s.record.kind == 'good' and s.masters[n].is_new and n != OUTSIDER)}

    def sees_open_slot(self, s: State) -> bool:
        if not self.has('waiting for open slots'):
            return False
        if self.is_restricted:
            return s.migrating_to is not None
        return s.migrating_to is not None or bool(s.importing & self.surveyed(s))

    def surveyed(self, s: State) -> set[int]:
        asks_all = not self.is_restricted and self.has('asking masters without slots')
        return set(range(len(s.masters) if asks_all else s.targets))

    def is_restless(self, s: State) -> bool:
        shown = {n for n in self.surveyed(s) if n >= s.targets}
        if not self.hides_strays and not self.is_restricted:
            shown |= self.searched(s)
        return self.sees_open_slot(s) or bool(strays(s) & shown and self.has('waiting for strays'))

    def hiders(self, s: State) -> frozenset[int]:
        searched = self.searched(s)
        if self.is_restricted and self.has('assuming strays under the old ACL'):
            return s.record.hiders | searched
        found = strays(s) & searched if self.hides_strays else set()
        return (s.record.hiders - searched) | found

    def have_strays_returned(self, s: State) -> bool:
        for n in self.surveyed(s):
            master = s.masters[n]
            if master.has_sent and self.has('doubting keys from an outsider'):
                return True
            if master.has_moved and n in s.record.hiders and self.has('doubting moves of a hider'):
                return True
            if self.is_restricted and master.has_received and not master.is_new:
                if self.has('doubting all arrivals'):
                    return True
        return False

    def is_in_doubt(self, s: State) -> bool:
        if s.record.kind == 'none':
            has_migrated = any(s.masters[n].has_moved for n in self.surveyed(s))
            return self.is_restless(s) or (has_migrated and self.has('doubting a resharded one'))
        lost = self.searched(s)
        if len(lost) > 1 and self.has('doubting two losses'):
            return True

        # A new process has no counters to compare, except with those of its greeting.
        has_moved = (
            self.is_restless(s) or s.record.was_open or s.record.owner != s.owner
            or (self.is_restricted and self.has('doubting any loss under the old ACL'))
            or any(s.masters[n].has_moved for n in self.surveyed(s) - lost)
            or any(s.masters[n].mending == 'disturbed' for n in lost))
        if lost and has_moved and self.has('doubting a loss beside a move'):
            return True
        return self.have_strays_returned(s)

    def accept(self, s: State) -> State:
        hiders = self.hiders(s)
        record = Record('good', s.owner, self.sees_open_slot(s), hiders,
                        s.record.has_floor and bool(hiders))
        for n in strays(s) if s.record.kind == 'erased' else ():
            entry = s.masters[n].entry
            s = change(s, n, entry=entry and entry._replace(was_missed=True))
        masters = tuple(Master(m.entry, m.index, has_received=m.has_received and n == s.targets)
                        for n, m in enumerate(s.masters))
        if s.record.kind != 'good' or masters[:s.targets] != s.masters[:s.targets]:
            s = change_snapshot(s, has_number=False)
        return s._replace(record=record, masters=masters)

    def review(self, s: State) -> Steps:
        """mlc_record_review().  Each master's purge counts until a move disturbs that master."""
        if s.record.kind != 'erased':
            yield ('erase', self.erase(s)) if self.is_in_doubt(s) else ('accept', self.accept(s))
        elif all(m.mending == 'purged' for m in s.masters[:s.targets]) and not self.is_restless(s):
            yield 'accept', self.accept(s)

    def relay(self, s: State) -> Steps:
        for n, master in enumerate(s.masters[:s.targets]):
            if not is_connected(master):
                yield f'connect {n}', self.connect(s, n)
            elif s.record.kind == 'erased' and master.mending != 'purged':
                # A move may begin between the calm survey and the purge that it has ordered.
                yield f'purge {n}', self.purge(s, n)
        if all(map(is_connected, s.masters)):
            yield from self.review(s)
            if s.is_pending:
                delivered = change_snapshot(self.deliver(s), is_behind=True)
                yield 'deliver', delivered._replace(is_pending=False)
        if s.record.kind == 'erased' and not self.has('storing the erasure'):
            s = s._replace(record=Record('none'))
        yield 'restart the relay', s._replace(
            masters=tuple(master._replace(mending='') for master in s.masters))

    # ---------- the search ----------

    def steps(self, s: State) -> Steps:
        yield from self.use(s)
        yield from self.relay(s)
        for step, new in *self.reshard(s), *self.fix(s):
            if self.adds_outsider or new.targets == s.targets:
                yield step, new
        for n in range(OUTSIDER) if s.losses else ():
            yield from self.lose(s, n)

    def explore(self) -> tuple[str, list[str]]:
        """Returns the outcome, and the steps to a stale entry if there is one."""
        masters = (Master(),) * (OUTSIDER + self.has_outsider)
        queue = [State(masters, Record('none' if self.is_upgraded else 'good'), self.losses)]
        origins: dict[State, tuple[State, str] | None] = {queue[0]: None}
        recovers = False
        for state in queue:
            for step, new in self.steps(state):
                recovers |= step == 'accept' and state.record.kind == 'erased'
                if fault := staleness(step, new):
                    trace = [step]
                    while origin := origins[state]:
                        state, step = origin
                        trace.insert(0, step)
                    return fault, trace
                new = simplify(new)
                if new not in origins:
                    origins[new] = state, step
                    queue.append(new)
        assert recovers, 'no purge of all ever ends'
        return f'{len(queue)} states', []


def simplify(s: State) -> State:
    """Once the record is erased, only the keys and the purges matter."""
    if s.record.kind != 'erased':
        return s
    return s._replace(masters=tuple(
        Master(master.entry, master.index, mending='purged' if master.mending == 'purged' else '')
        for master in s.masters))


def staleness(step: str, s: State) -> str:
    entry = s.masters[s.owner].entry
    if not entry or not entry.is_old or s.is_pending:
        return ''
    if step == 'accept':
        return 'an old entry stays'
    is_armed = s.record.kind == 'good' and not any(master.is_new for master in s.masters)
    if is_armed and entry.was_missed and not (entry.is_below_floor and s.record.has_floor):
        return 'an old entry returns as a hit'
    return ''


SCENARIOS = {
    'one loss': (Model(), [
        'the catch-up', 'the number in each state', 'the counts of moves', 'storing the erasure',
        'doubting a loss beside a move', 'waiting for open slots',
        'comparing a master with its greeting']),
    'two losses': (Model(losses=2, has_snapshots=False), [
        'doubting two losses', 'waiting for strays']),
    'an added master': (Model(losses=0, has_outsider=True), [
        'the purge of an added master', 'asking masters without slots', 'atomic departures',
        'doubting keys from an outsider', "purging an index's members everywhere",
        'following to an outsider']),
    'hidden strays': (Model(hides_strays=True), ['the floor', 'doubting moves of a hider']),
    'hidden strays, two losses': (Model(losses=2, hides_strays=True, has_snapshots=False), [
        'a new floor at each purge']),
    'the old ACL': (
        Model(is_restricted=True, has_outsider=True, adds_outsider=False, has_snapshots=False),
        ['assuming strays under the old ACL', 'doubting any loss under the old ACL']),
    'the old ACL, an added master': (Model(losses=0, is_restricted=True, has_outsider=True), [
        'doubting all arrivals']),
    'an upgrade': (Model(is_upgraded=True), ['doubting a resharded one']),
}
if os.environ.get('MLC_LONG'):
    SCENARIOS['an added master, one loss'] = Model(has_outsider=True, has_snapshots=False), []
    SCENARIOS['the old ACL, snapshots'] = Model(is_restricted=True), []


def main() -> int:
    cases = [(name, replace(model, without=rule))
             for name, (model, rules) in SCENARIOS.items() for rule in ['', *rules]]
    failed = 0
    gc.disable()        # states have no cycles
    print(f'1..{len(cases)}')
    for number, (name, model) in enumerate(cases, 1):
        outcome, trace = model.explore()
        good = bool(trace) == bool(model.without)
        failed += not good
        print('ok' if good else 'not ok', number, f'- {name},',
              f'without {model.without}:' if model.without else 'intact:', outcome, flush=True)
        if trace and (not good or '-v' in sys.argv):
            print('#  ', '; '.join(trace))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
