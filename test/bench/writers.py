"""Where the time of 16 writers goes, step by step from a bare server to one with a rule."""
import os
import time

import write
from harness import (CACHE, PREFIX, REPETITIONS, TICK, Database, Table, children_cpu, cpu,
                     create_table, driver, in_turn, redis_pid, wait_for)

BARE = 'bare server'
PARTS = 'sessions', 'pgbench', 'relay', 'Redis', 'other processes', 'idle'


def idle_cpu():
    with open('/proc/stat', encoding='ascii') as stat:
        return sum(map(int, stat.readline().split()[4:6])) * TICK


def children(pid):
    with open(f'/proc/{pid}/task/{pid}/children', encoding='ascii') as pids:
        return set(pids.read().split())


def measure(db, table):
    """Commits a second, and the microseconds of each part for a commit."""
    postmaster = db.postmaster_pid()
    relay, redis, resident = db.relay_pid(), redis_pid(), children(postmaster)

    def clocks():
        parts = {'sessions': children_cpu(postmaster), 'pgbench': children_cpu(os.getpid()),
                 'relay': cpu(relay) if relay else 0, 'Redis': cpu(redis), 'idle': idle_cpu()}
        parts['other processes'] = time.monotonic() * 1e6 * os.cpu_count() - sum(parts.values())
        return parts

    before = clocks()
    rate = write.pgbench(db, table, 16)
    wait_for(lambda: children(postmaster) <= resident)
    commits = rate * write.SECONDS
    return rate, {part: (now - before[part]) / commits for part, now in clocks().items()}


def run(db):
    bare = Database(f"host={os.environ['MLC_BARE_HOST']}")
    for session, table in (bare, 'unruled'), (db, 'unruled'), (db, 'eventual'):
        create_table(session, table, write.ROWS)
    db.run(f"SELECT mlcache.attach('eventual', '{PREFIX}{{id}}')")

    def without_relay():
        db.pause()
        figures = measure(db, 'unruled')
        db.resume()
        return figures

    def under_rule():
        driver(CACHE, 'fill', PREFIX, write.ROWS, write.BYTES, 1)
        return measure(db, 'eventual')

    contenders = {BARE: lambda: measure(bare, 'unruled'), 'library and logical WAL': without_relay,
                  'rule on another table': lambda: measure(db, 'unruled'),
                  'eventual rule': under_rule}
    for fsync in 'off', 'on':
        rates = Table(f'16 writers, fsync {fsync}', 'commits/s')
        times = {part: Table(f'fsync {fsync}, {part}', 'us a commit') for part in PARTS}
        for session in bare, db:
            session.set('fsync', fsync)
        for _ in range(REPETITIONS):
            for name in in_turn(contenders):
                db.wait_applied()
                rate, parts = contenders[name]()
                rates.add(name, rate)
                for part, table in times.items():
                    table.add(name, parts[part])
        rates.print([BARE])
        for table in times.values():
            table.print(digits=1)
