#!/usr/bin/python3
"""Explores every interleaving of write-back through Redis, with failovers on both sides.

Changes are numbers, so that one that comes twice can be told from two. One model
follows them from Redis into the table, and the other from there to a reader. Each
is explored intact, and then without each of its rules. Prints TAP. The arguments
set the numbers of changes and of faults.
"""
import sys
from typing import Any, Callable, Iterator, NamedTuple, Optional

CHANGES = int(sys.argv[1]) if sys.argv[1:] else 2
FAULTS = int(sys.argv[2]) if sys.argv[2:] else 2

Changes = tuple[int, ...]
Batch = tuple[int, Changes]


class Violation(Exception):
    pass


# ---------- into the table ----------

class Redis(NamedTuple):
    number: int = 1                 # of the open batch
    open: Changes = ()
    sealed: tuple[Batch, ...] = ()

    def seal(self) -> 'Redis':
        if not self.open:
            return self
        return Redis(self.number + 1, (), self.sealed + ((self.number, self.open),))

    def after(self, number: int) -> list[Batch]:
        return [batch for batch in self.seal().sealed if batch[0] > number]


class Postgres(NamedTuple):
    number: int = 0
    table: Changes = ()


class Writing(NamedTuple):
    master: Redis = Redis()
    replica: Redis = Redis()
    primary: Postgres = Postgres()
    standby: Postgres = Postgres()
    adopted: bool = True
    done: int = 0                   # the last batch that the master knows to be committed
    in_hand: Optional[Batch] = None
    taken: int = 0
    excused: frozenset[int] = frozenset()   # Redis has failed over without these
    faults: int = 0


def changes_in(batches: list[Batch]) -> set[int]:
    return {change for _, changes in batches for change in changes}


def flusher(s: Writing, without: str) -> Iterator[Writing]:
    m, known = s.master, s.primary.number
    if s.in_hand:
        number, changes = s.in_hand
        if number > known or without == 'the look at the number':
            yield s._replace(primary=Postgres(number, s.primary.table + changes))
        if number <= known:
            yield s._replace(in_hand=None, done=number)
        elif without == 'the one transaction':
            yield s._replace(in_hand=None, primary=Postgres(known, s.primary.table + changes))
        yield s._replace(in_hand=None)
    elif not s.adopted:
        if without == 'keeping what a promoted Redis has' and known >= m.number:
            m = m._replace(open=())
        if without != 'the seal of a promoted Redis':
            m = m.seal()
        if without != 'the raised number':
            m = m._replace(number=max(m.number, known + 1))
        yield s._replace(master=m, adopted=True, done=known)
    else:
        waiting = [batch for batch in m.sealed if batch[0] > s.done]
        yield s._replace(in_hand=waiting[0]) if waiting else s._replace(master=m.seal())
        safe = s.done if without == 'the wait for standbys' else min(s.done, s.standby.number)
        yield s._replace(master=m._replace(sealed=tuple(b for b in m.sealed if b[0] > safe)))


def write(s: Writing, without: str) -> Iterator[Writing]:
    m, table = s.master, s.primary.table
    to_come = changes_in(m.after(max(s.primary.number, s.done if s.adopted else 0)))
    if len(set(table)) < len(table):
        raise Violation('a change is applied twice')
    if set(range(s.taken)) - set(table) - to_come - s.excused:
        raise Violation('a change is lost')
    if s.taken < CHANGES and (s.adopted or without == 'the arming'):
        yield s._replace(master=m._replace(open=m.open + (s.taken,)), taken=s.taken + 1)
    yield from flusher(s, without)
    yield s._replace(replica=m)
    yield s._replace(standby=s.primary)
    if without == 'the shelter from purges':
        yield s._replace(master=m._replace(open=()))
    if s.faults < FAULTS:
        s = s._replace(faults=s.faults + 1)
        for new in s.replica, Redis():
            gone = changes_in(m.after(0)) - changes_in(new.after(0))
            yield s._replace(master=new, replica=new, adopted=False, excused=s.excused | gone)
        yield s._replace(primary=s.standby, in_hand=None,
                         adopted=s.adopted and without == 'the look of a promoted PostgreSQL')


# ---------- to a reader ----------

class Entry(NamedTuple):
    row: Changes
    lo: int
    hi: int


class Sealed(NamedTuple):
    changes: Changes
    start: int                      # the version when it was sealed
    commit: Optional[int] = None    # once Redis has been told


class Reading(NamedTuple):
    open: Changes = ()
    sealed: tuple[Sealed, ...] = ()
    rows: tuple[Changes, ...] = ((),)   # by version; batch n is committed as version n
    applied: int = 0
    entry: Optional[Entry] = None
    fill: Optional[Entry] = None
    asked: Optional[tuple[int, tuple[Batch, ...]]] = None   # by SQL: changes by then, the answer
    taken: int = 0


def judge(shown: Changes, taken: int) -> None:
    if len(set(shown)) < len(shown):
        raise Violation('a change is shown twice')
    if set(range(taken)) - set(shown):
        raise Violation('a change is not shown')


def read_in_redis(s: Reading, entry: Entry, without: str) -> None:
    shown = entry.row + s.open
    for batch in s.sealed:
        if batch.commit and (batch.commit <= max(entry.lo, s.applied)
                             or without == 'the lower bound of an entry'):
            continue
        if entry.hi > batch.start and without != 'the upper bound of an entry':
            return
        shown += batch.changes
    judge(shown, s.taken)


def read_in_sql(s: Reading, without: str) -> Reading:
    if not s.asked:
        batches = s.sealed + (Sealed(s.open, s.sealed[-1].start + 1 if s.sealed else s.applied),)
        answer = tuple((batch.start + 1, batch.changes) for batch in batches if not batch.commit)
        return s._replace(asked=(s.taken, answer))
    known = 0 if without == 'the number in the snapshot' else len(s.rows) - 1
    judge(sum((changes for n, changes in s.asked[1] if n > known), s.rows[-1]), s.asked[0])
    return s._replace(asked=None)


def read(s: Reading, without: str) -> Iterator[Reading]:
    now = len(s.rows) - 1
    if s.entry:
        read_in_redis(s, s.entry, without)
        yield s._replace(entry=None)
    elif s.fill:
        yield s._replace(entry=s.fill, fill=None)
    else:
        extra = s.open if without == 'committed rows in entries' else ()
        for seen in range(s.applied, now + 1):
            yield s._replace(fill=Entry(s.rows[seen] + extra, s.applied, now))
    yield read_in_sql(s, without)
    if s.taken <= CHANGES:
        yield s._replace(open=s.open + (s.taken,), taken=s.taken + 1)
    if s.sealed and s.sealed[-1].start == now:
        yield s._replace(rows=s.rows + (s.rows[-1] + s.sealed[-1].changes,))
    elif s.sealed and not s.sealed[-1].commit:
        yield s._replace(sealed=s.sealed[:-1] + (s.sealed[-1]._replace(commit=now),))
    elif s.open:
        yield s._replace(open=(), sealed=s.sealed + (Sealed(s.open, now),))
    if s.applied < now:
        version = s.applied + 1
        for entry in None, Entry(s.rows[version], version, version):
            yield s._replace(applied=version, entry=entry, fill=None)
    commit = s.sealed[0].commit if s.sealed else None
    if commit and (commit <= s.applied or without == 'the wait for the relay'):
        yield s._replace(sealed=s.sealed[1:])


Steps = Callable[[Any, str], Iterator[Any]]
MODELS: list[tuple[Any, Steps, list[str]]] = [
    (Writing(), write, [
        'the one transaction', 'the look at the number', 'the wait for standbys', 'the arming',
        'the seal of a promoted Redis', 'keeping what a promoted Redis has', 'the raised number',
        'the look of a promoted PostgreSQL', 'the shelter from purges']),
    (Reading(), read, [
        'the lower bound of an entry', 'the upper bound of an entry', 'committed rows in entries',
        'the wait for the relay', 'the number in the snapshot']),
]


def explore(start: Any, steps: Steps, without: str) -> int:
    seen, queue = {start}, [start]
    for state in queue:
        new = set(steps(state, without)) - seen
        seen |= new
        queue += new
    return len(seen)


def main() -> None:
    cases = [(start, steps, rule) for start, steps, rules in MODELS for rule in ['', *rules]]
    print(f'1..{len(cases)}')
    for number, (start, steps, without) in enumerate(cases, 1):
        try:
            good, outcome = not without, f'{explore(start, steps, without)} states'
        except Violation as violation:
            good, outcome = bool(without), str(violation)
        print('ok' if good else 'not ok', number, f'- {steps.__name__},',
              f'without {without}:' if without else 'intact:', outcome)


main()
