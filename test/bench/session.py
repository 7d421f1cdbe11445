"""A session's CPU time for an UPDATE that commits, beside a server without mlcache.

The sessions share one CPU with their clients and take short turns, so that drift cancels.
A server and a session are each lucky or not with their place in memory.  So the servers start
many times, and the figure of a start is the mean of several new sessions.
"""
import contextlib
import os
import statistics

from application import application
from harness import (PREFIX, QUICK, REPETITIONS, Database, Table, cpu, create_table, in_turn,
                     other_server, starts)

ROWS = 1000
COMMITS = 200                   # in a turn
TURNS = 5 if QUICK else 20      # of a session
SESSIONS = 3                    # of a start
STARTS = REPETITIONS * (1 if QUICK else 8)
BASE = 'no mlcache'


def measure(tables: dict[str, tuple[Database, str]]) -> dict[str, list[float]]:
    """For each contender, the microseconds of an UPDATE in each turn."""
    one_cpu = {max(os.sched_getaffinity(0))}
    took: dict[str, list[float]] = {name: [] for name in tables}
    with contextlib.ExitStack() as stack:
        writers = {name: stack.enter_context(application(db, table, ROWS, 1))
                   for name, (db, table) in tables.items()}
        for writer in writers.values():
            for pid in writer.pid, *writer.backends:
                os.sched_setaffinity(pid, one_cpu)
            writer.commit(ROWS, 0)
        for _ in range(TURNS):
            for name in in_turn(writers):
                before = cpu(*writers[name].backends)
                writers[name].commit(COMMITS, 0)
                took[name].append((cpu(*writers[name].backends) - before) / COMMITS)
    return took


def percent_more(took: dict[str, list[float]], name: str) -> float:
    return 100 * (statistics.median(a / b for a, b in zip(took[name], took[BASE])) - 1)


def run(db: Database) -> None:
    db.run('CREATE DATABASE without_extension')
    tables = {
        BASE: (other_server('logical'), 'unruled'),
        'pg_stat_statements': (other_server('statements'), 'unruled'),
        'the library merely loaded': (Database('dbname=without_extension'), 'unruled'),
        'a table without a rule': (db, 'unruled'),
        'a table with a rule': (db, 'ruled'),
    }
    for owner, table in tables.values():
        create_table(owner, table, ROWS)
    db.run(f"SELECT mlcache.attach('ruled', '{PREFIX}{{id}}')")
    db.wait_applied()

    times = Table("an UPDATE, the session's CPU time", 'us')
    extra = Table('more than without mlcache, turn by turn', '%')
    others = [owner for owner, _ in tables.values() if owner is not db]
    for _ in starts(STARTS, db, *others):
        sessions = [measure(tables) for _ in range(SESSIONS)]
        for name in tables:
            times.add(name, statistics.mean(statistics.median(took[name]) for took in sessions))
            if name != BASE:
                extra.add(name, statistics.mean(percent_more(took, name) for took in sessions))
    times.print_means(digits=1)
    extra.print_means(digits=1)
