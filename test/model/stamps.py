#!/usr/bin/python3
"""Explores every interleaving of the result cache's stamps, in small scenarios.

    stamps.py [-v]

A hit must return what its statement could have given by running: under READ COMMITTED a state
that was committed during the statement, under REPEATABLE READ that of the snapshot.  A state of
the database is the set of writers that have committed.  Each process is a list of atomic steps,
and waits at a check that fails, which covers giving up.  Each scenario is explored intact, and
then without each rule that it needs.  Prints TAP; -v adds the shortest counterexamples.
"""
import itertools
import sys
from collections import namedtuple

COLUMNS = (1, 2, 4, 8)
ALL = sum(COLUMNS)
SLOTS = 3
BUCKET_OF = {'a': 0, 'b': 0, 'c': 0, 'd': 1, 'ddl': 2, 'everything': 3,
             'unnamed': 1, 'unseen': 2}
TABLE_OF = {'a': 0, 'c': 0, 'd': 0, 'unnamed': 0, 'unseen': 0, 'b': 1, 'ddl': 2, 'everything': 3}
HINTS = ('unseen', 'unnamed', 'a')      # what a row is stamped as: no reader, another key, its key
NOBODY = frozenset()


def struct(name, **fields):
    return namedtuple(name, fields, defaults=fields.values())


# A history is a tuple of (tick, columns), the oldest first.
Stamp = struct('Stamp', count=0, pending=(), history=((0, ALL),), inherits=False)
Entry = struct('Entry', tick=0, result=NOBODY)
Process = struct(
    'Process', at=0, tick=0, generation=0,
    catalog_tick=0, catalog=NOBODY, snapshot=NOBODY, entry=None,        # of a reader
    flag=False, stamps=True, in_ways=NOBODY, prepared=False, named=NOBODY)  # of a writer
# A bucket is a sorted tuple of (name, stamp), where the rest stamp has the name ''.
Shared = struct('Shared', clock=0, buckets=((('', Stamp()),),) * 4, entry=None,
                mode='absent', generation=0, tables=(0,) * 4, hint='unseen')
State = struct('State', shared=Shared(), committed=NOBODY, announced=NOBODY, processes=())


class Violation(Exception):
    pass


class Rules:
    def __init__(self, without):
        self.without = without

    def has(self, rule):
        return rule != self.without

    def keep(self, rule, steps):
        return steps if self.has(rule) else []

    def order(self, rule, first, second):
        return first + second if self.has(rule) else second + first


# ---------- a history ----------

def shorten(slots, rules):
    while len(slots) > SLOTS:
        (early, these), (late, those) = slots[:2]
        slots[:2] = [(late if rules.has('the later tick of two slots') else early, these | those)]
    return tuple(slots)


def written(history, tick, columns, rules):
    # Writers take their ticks in one order and may reach a bucket in another.
    if rules.has('ticks that never go back'):
        tick = max(tick, history[-1][0])
    return shorten([(t, c & ~columns) for t, c in history if c & ~columns] + [(tick, columns)],
                   rules)


def last_write(history, columns):
    return max(tick for tick, these in history if these & columns)


def merged(one, other, rules):
    ticks = {column: last_write(one + other, column) for column in COLUMNS}
    return shorten([(tick, sum(column for column in COLUMNS if ticks[column] == tick))
                    for tick in sorted(set(ticks.values()))], rules)


def histories(without):
    """Any writes and evictions, in any order of ticks: no column may seem older than it is."""
    rules = Rules(without)
    changes = list(itertools.product((1, 2, 3), range(1, ALL + 1)))
    fresh = Stamp().history
    queue = [(fresh, (0,) * len(COLUMNS))]
    seen = set(queue)
    for history, truth in queue:
        if any(last_write(history, column) < tick for column, tick in zip(COLUMNS, truth)):
            raise Violation('a write is forgotten', [f'{history} stands for the ticks {truth}'])
        for tick, columns in changes:
            later = tuple(max(t, tick) if c & columns else t for c, t in zip(COLUMNS, truth))
            way = written(fresh, tick, columns, rules)
            new = {(written(history, tick, columns, rules), later),
                   (merged(history, way, rules), later)} - seen
            seen |= new
            queue += sorted(new)
    return len(seen)


# ---------- the steps ----------

def bucket(shared, name):
    return dict(shared.buckets[BUCKET_OF[name]])


def with_bucket(shared, name, stamps):
    return shared._replace(buckets=put(shared.buckets, BUCKET_OF[name],
                                       tuple(sorted(stamps.items()))))


def put(items, index, item):
    return items[:index] + (item,) + items[index + 1:]


def is_good(shared, name, columns, tick):
    stamps = bucket(shared, name)
    stamp = stamps.get(name, stamps[''])
    pending = stamp.pending + (stamps[''].pending if stamp.inherits else ())
    last = min(last_write(stamp.history, columns), shared.tables[TABLE_OF[name]])
    return not any(mask & columns for mask in pending) and last <= tick


class Model(Rules):
    """A scenario.  A step takes the state and its process, and yields what they can become."""

    def __init__(self, without, tags=(('a', 1),), ways=1, catalogs=False, switches=False):
        super().__init__(without)
        self.ways, self.catalogs, self.switches = ways, catalogs, switches
        self.names = [name for name, _ in tags]
        self.tags = [*tags, ('everything', ALL)] if switches else tags
        self.programs = {}
        self.writers, self.concerned, self.ddl = [], set(), set()

    def add(self, who, steps):
        self.programs[f'{who} {len(self.programs)}'] = [
            (step,) if isinstance(step, str) else step for step in steps]
        return self

    # A writer

    def writer(self, ddl=False, prepared=False, aborts=False, **changes):
        who = len(self.programs)
        self.writers.append(who)
        if any(changes.get(name, 0) & columns for name, columns in self.tags):
            (self.ddl if ddl else self.concerned).add(who)
        if ddl:
            changes['ddl'] = ALL
        count_in = [('count_in', *change) for change in changes.items()]
        count_out = [('count_out', *change) for change in changes.items()]
        if aborts:
            return self.add('writer', count_in + count_out)
        stamp = [('stamp', *change) for change in changes.items()]
        if not self.has('stamping and counting out at once'):
            stamp = count_out + [('record', *change) for change in changes.items()]
        decide = self.order('the flag before the state', ['set_flag'], ['read_state'])
        decide, clear = (decide, ['clear_flag']) if self.switches else ([], [])
        commit, send = [('commit', who)], [('send_messages', who)] if ddl else []
        stamp = ['take_tick'] + stamp
        if prepared:
            steps = self.order('the flag until PREPARE', ['prepare'], clear)
            end = commit + self.order('a prepared one is over after its messages', send, ['end'])
            steps += self.order('counting in until a prepared one is over', end, stamp)
        elif not self.has('the tick after the commit'):
            steps = stamp[:1] + commit + send + stamp[1:] + clear
        elif not self.has('the flag until the messages'):
            steps = commit + clear + send + stamp
        else:
            steps = commit + self.order('the tick after the messages', send, stamp) + clear
        return self.add('writer', decide + self.order('counting in before the commit',
                                                      count_in, steps[:1]) + steps[1:])

    def hinted_writer(self):
        """Writes the row that the entry reads and another, each under the hint of its moment."""
        who = len(self.programs)
        self.concerned.add(who)
        return self.add('writer', [
            ('name_row', True), ('name_row', False), *[('if_named', 'count_in', n) for n in HINTS],
            ('commit', who), 'take_tick', *[('if_named', 'stamp', n) for n in HINTS]])

    def name_row(self, s, p, is_read):
        name = {s.shared.hint} - (NOBODY if is_read else {'a'})
        earlier = p.named if self.has('what any row left unnamed') else p.named & {'a'}
        yield s, p._replace(named=earlier | name)

    def if_named(self, s, p, step, name):
        yield from getattr(self, step)(s, p, name, 1) if name in p.named else [(s, p)]

    def change_hint(self, s, p):
        """A hint may come late, age or be overwritten, so it can become anything at any time."""
        for hint in HINTS:
            yield s._replace(shared=s.shared._replace(hint=hint)), p

    def set_flag(self, s, p):
        yield s, p._replace(flag=True)

    def clear_flag(self, s, p):
        yield s, p._replace(flag=False)

    def read_state(self, s, p):
        stamps = s.shared.mode == 'on' or (
            s.shared.mode == 'starting' and self.has('stamping while starting'))
        yield s, p._replace(stamps=stamps, flag=p.flag and not stamps)

    def count_in(self, s, p, name, columns):
        if p.stamps:
            stamps = bucket(s.shared, name)
            place = name if name in stamps else ''
            stamp = stamps[place]
            stamps[place] = stamp._replace(count=stamp.count + 1,
                                           pending=tuple(sorted((*stamp.pending, columns))))
            s = s._replace(shared=with_bucket(s.shared, name, stamps))
            p = p._replace(in_ways=p.in_ways | {name}) if place else p
        yield s, p

    def prepare(self, s, p):
        yield s, p._replace(prepared=True)

    def commit(self, s, p, who):
        yield s._replace(committed=s.committed | {who}), p

    def send_messages(self, s, p, who):
        yield s._replace(announced=s.announced | {who}), p

    def end(self, s, p):
        yield s, p._replace(prepared=False)

    def take_tick(self, s, p):
        if p.stamps:
            tick = s.shared.clock + 1
            s, p = s._replace(shared=s.shared._replace(clock=tick)), p._replace(tick=tick)
        yield s, p

    def record(self, s, p, name, columns):
        if p.stamps:
            stamps = bucket(s.shared, name)
            exact = name in stamps and (name in p.in_ways or self.has('stamping the way of now'))
            place = name if exact else ''
            stamps[place] = stamps[place]._replace(
                history=written(stamps[place].history, p.tick, columns, self))
            tables, table = s.shared.tables, TABLE_OF[name]
            tick = max(p.tick, tables[table]) if self.has("a table's latest tick") else p.tick
            s = s._replace(shared=with_bucket(s.shared, name, stamps)._replace(
                tables=put(tables, table, tick)))
        yield s, p

    def count_out(self, s, p, name, columns):
        stamps = bucket(s.shared, name)
        exact = name in (p.in_ways if self.has('counting out where it counted in') else stamps)
        place = name if exact else ''
        if p.stamps and place in stamps:
            stamp = stamps[place]
            busy = stamp.count > 1 and self.has('the pending columns of others')
            others = list(stamp.pending) if busy else []
            if columns in others:
                others.remove(columns)
            stamps[place] = stamp._replace(count=stamp.count - 1, pending=tuple(others))
            if not stamps[''].count:
                stamps = {key: way._replace(inherits=False) for key, way in stamps.items()}
            s = s._replace(shared=with_bucket(s.shared, name, stamps))
        yield s, p._replace(in_ways=p.in_ways - {name})

    def stamp(self, s, p, name, columns):
        for after in self.record(s, p, name, columns):
            yield from self.count_out(*after, name, columns)

    # A reader

    def begin(self, repeatable):
        """The start of a transaction."""
        steps = []
        if self.catalogs:
            steps += self.order('the tick before the catalogs', ['read_catalog_tick'], ['refresh'])
        if repeatable:
            steps += self.order("the tick before a transaction's snapshot",
                                ['read_clock'], ['take_snapshot'])
        return steps

    def loader(self, repeatable=False, has_written=False):
        steps = self.begin(repeatable) + (['see_on'] if self.switches else [])
        if not repeatable:
            steps += self.order("the tick before a load's snapshot",
                                ['read_clock'], ['take_snapshot'])
        elif not self.has("the transaction's tick for its loads"):
            steps += ['read_clock']
        steps += [('register', name) for name in self.names]
        if self.catalogs:
            steps += self.keep("'ddl' at the catalogs' tick", [('check_catalogs', 'ddl')])
        if self.catalogs and self.switches:
            # DDL that commits while the database is absent does not stamp 'ddl'.
            steps += self.keep("'everything' at the catalogs' tick",
                               [('check_catalogs', 'everything')])
        if self.switches:
            # Since it saw ON, the load may have overlapped commits that do not stamp.
            steps += self.keep('the generation of a load', ['check_generation'])
        if not has_written or not self.has('no store after an own write'):
            steps += [('store', has_written)]
        return self.add('loader', steps)

    def hitter(self, repeatable=False, has_written=False):
        # Under READ COMMITTED the snapshot only marks the start of the statement.
        steps = [step for step in self.begin(repeatable) if step != 'read_catalog_tick']
        steps += [] if repeatable else ['take_snapshot']
        if self.switches and self.has('a hit only when on'):
            steps = self.order('the snapshot before the look at the state', steps, ['see_on'])
        steps += ['fetch'] + [('check', *tag, repeatable) for tag in self.tags]
        if not has_written or not self.has('no hit after an own write'):
            steps += [('answer', repeatable, has_written)]
        return self.add('hitter', steps)

    def other_loads(self, *names):
        return self.add('loads', [('register', name) for name in names])

    def read_catalog_tick(self, s, p):
        yield s, p._replace(catalog_tick=s.shared.clock)

    def refresh(self, s, p):
        yield s, p._replace(catalog=s.announced & self.ddl)

    def read_clock(self, s, p):
        yield s, p._replace(tick=s.shared.clock)

    def take_snapshot(self, s, p):
        yield s, p._replace(snapshot=s.committed & self.concerned)

    def see_on(self, s, p):
        if s.shared.mode == 'on':
            yield s, p._replace(generation=s.shared.generation)

    def check_generation(self, s, p):
        if s.shared.generation == p.generation:
            yield s, p._replace(generation=0)

    def register(self, s, p, name):
        stamps = bucket(s.shared, name)
        victims = [''] if len(stamps) <= self.ways else [
            key for key, way in stamps.items()
            if key and not (way.count and self.has('evicting only idle ways'))]
        if name in stamps or not victims:
            yield s, p
            return
        for victim in victims:
            new, rest = dict(stamps), stamps['']
            evicted = new.pop(victim)
            if self.has('merging an evicted way'):
                rest = rest._replace(history=merged(rest.history, evicted.history, self))
            new[''] = rest
            new[name] = Stamp(
                history=(rest if self.has("the copy of the rest's history") else Stamp()).history,
                inherits=rest.count > 0 and self.has('inheriting commits under way'))
            yield s._replace(shared=with_bucket(s.shared, name, new)), p

    def check_catalogs(self, s, p, name):
        if is_good(s.shared, name, ALL, p.catalog_tick):
            yield s, p

    def store(self, s, p, has_written):
        result = p.snapshot | p.catalog | ({'uncommitted'} if has_written else NOBODY)
        yield s._replace(shared=s.shared._replace(entry=Entry(p.tick, result))), p

    def fetch(self, s, p):
        if s.shared.entry:
            yield s, p._replace(entry=s.shared.entry)

    def check(self, s, p, name, columns, repeatable):
        tick = p.entry.tick
        if repeatable and self.has("the transaction's tick for its hits"):
            tick = min(tick, p.tick)
        if is_good(s.shared, name, columns, tick) or not self.has(f"'{name}' in each entry"):
            yield s, p

    def answer(self, s, p, repeatable, has_written):
        result = p.entry.result
        if has_written:
            raise Violation('a hit lacks an own write')
        if result - s.committed:
            raise Violation('a hit shows an uncommitted write')
        if p.snapshot - result:
            raise Violation('a hit is stale')
        if p.catalog - result:
            raise Violation('a hit has stale catalogs')
        if repeatable and result & self.concerned != p.snapshot:
            raise Violation('a hit is newer than its snapshot')
        self.results.add(result)
        yield s, p

    # Switching on and off

    def switcher(self):
        """A reader that switches the database on.  It is added after the writers."""
        flags = self.keep('the wait for flags', [('see_flag_clear', who) for who in self.writers])
        prepared = self.keep('the wait for prepared ones', ['see_all_recorded'])
        stamp = self.keep("the stamp of 'everything'", ['take_tick', ('record', 'everything', ALL)])
        waits = self.order('flags before prepared ones', flags, prepared)
        return self.add('switcher', ['start'] + self.order("the waits before 'everything'",
                                                           waits, stamp) + ['switch_on'])

    def with_mode(self, s, mode):
        return s._replace(shared=s.shared._replace(mode=mode, generation=s.shared.generation + 1))

    def start(self, s, p):
        if s.shared.mode == 'absent':
            s = self.with_mode(s, 'starting')
        if s.shared.mode == 'starting':
            yield s, p._replace(generation=s.shared.generation)

    def see_flag_clear(self, s, p, who):
        if not s.processes[who].flag:
            yield s, p

    def see_all_recorded(self, s, p):
        if all(other.stamps for other in s.processes if other.prepared):
            yield s, p

    def switch_on(self, s, p):
        if s.shared.mode == 'starting' and (s.shared.generation == p.generation
                                            or not self.has('the generation of a switch')):
            yield self.with_mode(s, 'on'), p

    def switch_off(self, s, p):
        yield self.with_mode(s, 'absent'), p

    def crash(self, s, p):
        """Ends the processes that have begun.  A prepared transaction loses its record."""
        yield State(Shared(), s.committed, s.committed, tuple(
            Process(other.at, stamps=False, prepared=True) if other.prepared
            else Process(len(program) if other.at else 0)
            for other, program in zip(s.processes, self.programs.values()))), p

    # The search

    def successors(self, s):
        for index, (who, program) in enumerate(self.programs.items()):
            at = s.processes[index].at
            if at == len(program):
                continue
            self.step = who, program[at]
            name, *arguments = program[at]
            for new, p in getattr(self, name)(s, s.processes[index], *arguments):
                p = p._replace(at=at + 1) if at + 1 < len(program) else Process(at + 1)
                yield new._replace(processes=put(new.processes, index, p))

    def explore(self, mode='on'):
        queue = [State(Shared(mode=mode), processes=(Process(),) * len(self.programs))]
        origins = {queue[0]: None}
        self.results = set()
        for state in queue:
            try:
                for new in self.successors(state):
                    if new not in origins:
                        origins[new] = state, self.step
                        queue.append(new)
            except Violation as violation:
                steps = [self.step]
                while origins[state]:
                    state, step = origins[state]
                    steps.insert(0, step)
                raise Violation(*violation.args, [
                    f'{who}: {" ".join(map(str, step))}' for who, step in steps]) from None
        if len(self.results) < 2 and not self.without:
            raise Violation('nothing hits, before or after a write', [])
        return len(queue)


# ---------- the scenarios ----------

def two_writers(without):
    return Model(without).writer(a=1).writer(a=3).loader().hitter().explore()


def two_columns(without):
    return Model(without).writer(a=1).writer(a=2).loader().hitter().explore()


def an_abort(without):
    return Model(without).writer(a=1).writer(a=1, aborts=True).loader().hitter().explore()


def eviction(without):
    return Model(without).writer(a=1).writer(b=1).loader().other_loads('b', 'a').hitter().explore()


def two_ways(without):
    model = Model(without, tags=[('a', 1), ('b', 1)], ways=2)
    return model.writer(a=1, b=1).loader().other_loads('c', 'a').hitter().explore()


def two_buckets(without):
    model = Model(without, tags=[('a', 1), ('d', 1)])
    return model.writer(a=1, d=1).writer(d=1).loader().hitter().explore()


def repeatable_read(without):
    model = Model(without).writer(a=1).loader().loader(repeatable=True)
    return model.hitter(repeatable=True).explore()


def hints(without, repeatable=False):
    model = Model(without, tags=[(name, 1) for name in HINTS]).hinted_writer()
    return model.add('hints', ['change_hint'] * 2).loader().hitter(repeatable).explore()


def hints_repeatable(without):
    return hints(without, repeatable=True)


def own_writes(without):
    model = Model(without).writer(a=1).loader().loader(has_written=True)
    return model.hitter().hitter(has_written=True).explore()


def two_phases(without):
    return Model(without).writer(a=1, prepared=True).writer(a=1).loader().hitter().explore()


def ddl(without):
    return Model(without, catalogs=True).writer(a=ALL, ddl=True).loader().hitter().explore()


def switch(without, repeatable_load=False, repeatable_hit=False, **writer):
    """The cache is on, goes off and comes on again, all beside one writer."""
    model = Model(without, switches=True, catalogs='ddl' in writer).writer(a=1, **writer)
    model.add('admin', ['switch_off']).switcher()
    return model.loader(repeatable_load).hitter(repeatable_hit).explore()


def switch_plain(without):
    return switch(without)


def switch_repeatable_hit(without):
    return switch(without, repeatable_hit=True)


def switch_repeatable_load(without):
    return switch(without, repeatable_load=True)


def switch_two_phases(without):
    return switch(without, prepared=True)


def switch_ddl(without):
    return switch(without, ddl=True)


def switch_prepared_ddl(without):
    return switch(without, ddl=True, prepared=True)


def interrupted_switch(without):
    model = Model(without, switches=True).writer(a=1).switcher().switcher()
    return model.add('admin', ['switch_off']).loader().hitter().explore('absent')


def crash(without):
    model = Model(without, switches=True).writer(a=1, prepared=True).add('server', ['crash'])
    return model.switcher().loader().hitter().explore()


SCENARIOS = {
    histories: ['the later tick of two slots'],
    two_writers: ['counting in before the commit', 'the tick after the commit',
                  'stamping and counting out at once', 'ticks that never go back',
                  "the tick before a load's snapshot", "a table's latest tick"],
    two_columns: ['counting out where it counted in'],
    an_abort: ['the pending columns of others'],
    eviction: ["the copy of the rest's history", 'inheriting commits under way',
               'stamping the way of now', 'evicting only idle ways', 'merging an evicted way'],
    two_ways: [],
    two_buckets: [],
    repeatable_read: ["the tick before a transaction's snapshot",
                      "the transaction's tick for its hits",
                      "the transaction's tick for its loads"],
    hints: ["'unnamed' in each entry", "'unseen' in each entry", 'what any row left unnamed'],
    hints_repeatable: [],
    own_writes: ['no hit after an own write', 'no store after an own write'],
    two_phases: ['counting in until a prepared one is over'],
    ddl: ["'ddl' at the catalogs' tick", 'the tick before the catalogs',
          'the tick after the messages'],
    switch_plain: ['the flag before the state', 'stamping while starting', 'the wait for flags',
                   "the stamp of 'everything'", "'everything' in each entry", 'a hit only when on'],
    switch_repeatable_hit: ['the generation of a load',
                            'the snapshot before the look at the state'],
    switch_repeatable_load: ["the waits before 'everything'"],
    switch_two_phases: ['the flag until PREPARE', 'flags before prepared ones'],
    switch_ddl: ["'everything' at the catalogs' tick", 'the flag until the messages'],
    switch_prepared_ddl: ['a prepared one is over after its messages'],
    interrupted_switch: ['the generation of a switch'],
    crash: ['the wait for prepared ones'],
}


def main():
    cases = [(scenario, rule) for scenario, rules in SCENARIOS.items() for rule in ['', *rules]]
    failed = 0
    print(f'1..{len(cases)}')
    for number, (scenario, without) in enumerate(cases, 1):
        try:
            good, outcome, trace = not without, f'{scenario(without)} states', []
        except Violation as violation:
            good, (outcome, trace) = bool(without), violation.args
        failed += not good
        print('ok' if good else 'not ok', number, f'- {scenario.__name__},',
              f'without {without}:' if without else 'intact:', outcome, flush=True)
        for line in trace if not good or '-v' in sys.argv else ():
            print('#  ', line)
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
