"""Slow reads beside writes, with the result cache and without, by the CPU time of one session."""
import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor

from harness import REPETITIONS, Database, Table, in_turn
from results import start

ROWS = 1_000_000
CLOSED = ("SELECT at::date, sum(total) FROM sale"
          " WHERE at >= '2020-03-01' AND at < '2020-04-01' GROUP BY 1")
CHANGING = f'SELECT count(*), sum(total) FROM sale WHERE id > {ROWS - 50_000}'
SALE = 'INSERT INTO sale (at, total) VALUES (now(), 1)'
BATCH = 'INSERT INTO sale (at, total) SELECT now(), 1 FROM generate_series(1, 1000)'
LAST = '(SELECT max(id) FROM sale)'
PURGE = f'DELETE FROM sale WHERE id BETWEEN {LAST} - 999 AND {LAST}'
VIEWERS, MAX_AGE, WATCHED = 20, 5, 15


@contextlib.contextmanager
def selling(name):
    with start(f'dbname={name}', SALE, '-R1000', '-T600', clients=1) as process:
        try:
            yield
        finally:
            process.terminate()


def cpu(db):
    time.sleep(0.002)    # the kernel counts when the process leaves its CPU
    with open(f'/proc/{db.conn.get_backend_pid()}/schedstat') as counts:
        return int(counts.read().split()[0]) / 1e9


def compare(title, text, times, before=lambda: None, between=lambda name: None):
    """The sessions take turns at each statement and share a CPU, whose speed may drift."""
    table = Table(title, 'in a second of CPU time')
    sessions = {name: Database(f'dbname={name}') for name in ('off', 'on')}
    for db in sessions.values():
        os.sched_setaffinity(db.conn.get_backend_pid(), {max(os.sched_getaffinity(0))})
    for _ in range(REPETITIONS):
        before()
        began = {name: cpu(db) for name, db in sessions.items()}
        for _ in range(times):
            for name in in_turn(sessions):
                between(name)
                sessions[name].run(text)
        for name, db in sessions.items():
            table.add(name, times / (cpu(db) - began[name]))
    table.print(['off'])


def view(_):
    db, end = Database('dbname=on'), time.monotonic() + WATCHED
    db.run(f"SET mlcache.result_max_age = '{MAX_AGE}s'")
    while time.monotonic() < end:
        db.run(CHANGING)
        time.sleep(0.1)


def make_databases(db):
    """Returns a session of each of the databases "off" and "on", which have the same sales."""
    db.set('max_parallel_workers_per_gather', 0)    # their time would not be counted
    db.run('CREATE DATABASE off')
    first = Database('dbname=off')
    first.run(f"""
        CREATE TABLE sale (id serial PRIMARY KEY, at timestamptz, total numeric);
        INSERT INTO sale (at, total) SELECT timestamptz '2020-01-01' + n * interval '10 s', n % 500
        FROM generate_series(1, {ROWS}) n; CREATE INDEX ON sale (at)""")
    first.run('VACUUM ANALYZE')
    first.conn.close()
    db.run('CREATE DATABASE "on" TEMPLATE "off"')
    others = {name: Database(f'dbname={name}') for name in ('off', 'on')}
    others['on'].run('CREATE EXTENSION mlcache; SELECT mlcache.cache_results()')
    return others


def run(db):
    others = make_databases(db)
    cached = others['on']

    def load():
        for _ in range(3):
            cached.run(CLOSED)

    compare('A slow read that every write changes', CHANGING, 40,
            between=lambda name: others[name].run(SALE))
    with selling('off'), selling('on'):
        compare('A closed month, once a second beside 1,000 inserts a second', CLOSED, 2, load,
                lambda name: time.sleep(0.5))
    compare('Inserts of one row beside a slow entry', SALE, 4000, load)
    compare('Inserts of 1,000 rows beside a slow entry', BATCH, 30, load)
    compare('Deletes of 1,000 rows beside a slow entry', PURGE, 30, load)

    cached.run(f"SET mlcache.result_max_age = '{MAX_AGE}s'")
    for text in CHANGING, CHANGING, 'SELECT mlcache.reset_stats()':
        cached.run(text)
    with selling('on'), ThreadPoolExecutor(VIEWERS) as pool:
        list(pool.map(view, range(VIEWERS)))
    hits, runs = cached.row("SELECT hits, misses + skipped FROM mlcache.stat_results"
                            " WHERE query ~ 'FROM sale'")
    print(f'\n{VIEWERS} viewers, a maximum age of {MAX_AGE} s:'
          f' {hits} hits and {runs} loads in {WATCHED} s')
