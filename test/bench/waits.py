"""What commits, misses and locks wait for, with fsync on and Redis at a distance."""
import contextlib
import itertools
import mmap
import os
import threading
import time
from collections.abc import Iterator
from typing import NamedTuple

import mlcache
from harness import (BIN, CACHE, QUICK, REPETITIONS, Database, Table, create_table, in_turn,
                     pgbench, quantile, redis_client)

ROWS = 100_000
SECONDS = 2 if QUICK else 4
NEAR_MS, SLOW_MS = 1, 10
TRIP_US, FLUSH_US, FLUSHES = range(3)       # the fields of slow.h
UPDATE = 'UPDATE {} SET v = v + 1 WHERE id = :id;'
WAIT, ASYNC = '-c mlcache.synchronous_apply=on', '-c synchronous_commit=off'
LOCKED = f"""BEGIN;
SELECT mlcache.lock_acquire_xact('row:' || :id) AS token \\gset
SELECT mlcache.fence_check('row:' || :id, :token);
SELECT mlcache.get('strong:' || :id);
{UPDATE.format('strong')}
COMMIT;"""

with open(os.environ['MLC_BENCH_DIALS'], 'r+b') as file:
    dials = memoryview(mmap.mmap(file.fileno(), 0)).cast('q')
unread = itertools.count()


class Load(NamedTuple):
    script: str | None          # None: misses of the Python client
    clients: int = 1
    options: str = ''
    database: str = 'postgres'


class Cost(NamedTuple):
    rate: float
    median_ms: float
    flushes: float
    redis_us: float


WRITERS = {
    'no cache': Load(UPDATE.format('plain'), 16, database='bare'),
    'DEL trigger': Load(UPDATE.format('triggered'), 16, database='bare'),
    'eventual': Load(UPDATE.format('eventual'), 16),
    'waiting': Load(UPDATE.format('eventual'), 16, WAIT),
    'strong': Load(UPDATE.format('strong'), 16),
    'waiting, strong': Load(UPDATE.format('strong'), 16, WAIT),
}
SINGLES = {
    'strong': Load(UPDATE.format('strong')),
    'lock, read, update, commit': Load(LOCKED),
}
MISSES = {'SQL': Load("SELECT mlcache.get('cold:' || :id);"), 'Python': Load(None)}
UNCONCERNED = {
    'without mlcache': Load(UPDATE.format('plain'), 1, ASYNC, 'bare'),
    'beside rules': Load(UPDATE.format('plain'), 1, ASYNC),
}


def client_misses(db: Database) -> tuple[float, list[float]]:
    cache = mlcache.Cache(f'unix://{CACHE}', db.conn, mlcache.Options(timeout=60))
    took: list[float] = []
    end = time.monotonic() + SECONDS
    while (began := time.monotonic()) < end:
        cache.get_or_load(f'own:{next(unread)}', 'SELECT pad FROM cold WHERE id = 1', ttl=60)
        took.append((time.monotonic() - began) * 1000)
    cache.close()
    return len(took) / SECONDS, sorted(took)


def redis_seconds() -> float:
    cpu = redis_client(CACHE).info('cpu')
    return float(cpu['used_cpu_sys'] + cpu['used_cpu_user'])


def measure(db: Database, load: Load, trip_ms: float, flush_ms: float = 0) -> Cost:
    db.wait_applied()
    dials[TRIP_US], dials[FLUSH_US] = int(trip_ms * 1000), int(flush_ms * 1000)
    os.environ.update(PGDATABASE=load.database, PGOPTIONS=load.options)
    seconds, flushes = redis_seconds(), dials[FLUSHES]
    if load.script is None:
        rate, took = client_misses(db)
    else:
        script = f'\\set id random(1, {ROWS})\n{load.script}\n'
        rate, (took,) = pgbench(db, 'waits', [(script, 1)], load.clients, SECONDS)
    return Cost(rate, quantile(took, 0.5), (dials[FLUSHES] - flushes) / len(took),
                (redis_seconds() - seconds) * 1e6 / len(took))


def count(db: Database, title: str, loads: dict[str, Load], peers: list[str]) -> None:
    """Round trips are what the median time grows by when Redis moves away, over that distance."""
    rates = Table(f'{title}, Redis {NEAR_MS} ms away', 'operations/s')
    trips, flushes = Table(title, 'round trips'), Table(title, 'flushes')
    cpu = Table(title, "us of Redis' CPU time")
    for _ in range(REPETITIONS):
        for name in in_turn(loads):
            near = measure(db, loads[name], NEAR_MS)
            far = measure(db, loads[name], NEAR_MS + SLOW_MS)
            rates.add(name, near.rate)
            trips.add(name, (far.median_ms - near.median_ms) / SLOW_MS)
            flushes.add(name, near.flushes)
            cpu.add(name, near.redis_us)
    rates.print(peers)
    trips.print(digits=1)
    flushes.print(digits=2)
    cpu.print()


@contextlib.contextmanager
def open_writer() -> Iterator[None]:
    """Keeps WAL unflushed, as an import does."""
    writer, done = Database('dbname=bare'), threading.Event()

    def write() -> None:
        writer.run('BEGIN')
        while not done.wait(0.001):
            writer.run('INSERT INTO log VALUES (1)')
        writer.conn.close()

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def prepare(db: Database) -> None:
    db.run('CREATE DATABASE bare')
    bare = Database('dbname=bare')
    for session, name in (db, 'plain'), (bare, 'plain'), (bare, 'triggered'):
        create_table(session, name, ROWS)
    bare.run(f"""
        CREATE TABLE log (n int);
        CREATE FUNCTION sync_delete() RETURNS trigger LANGUAGE c AS '{BIN}/delete';
        CREATE TRIGGER remove AFTER UPDATE ON triggered
            FOR EACH ROW EXECUTE FUNCTION sync_delete('{CACHE}', 'triggered:')""")
    for name, level in ('eventual', 'eventual'), ('strong', 'strong'), ('cold', 'eventual'):
        create_table(db, name, ROWS)
        db.run('SELECT mlcache.attach(%s, key => %s, consistency => %s)',
               name, name + ':{id}', level)
    db.set('fsync', 'on')
    measure(db, WRITERS['strong'], NEAR_MS)     # group commit learns the distance


def run(db: Database) -> None:
    prepare(db)
    count(db, '16 writers', WRITERS, ['no cache', 'DEL trigger'])
    count(db, 'One writer', SINGLES, [])
    with open_writer():
        count(db, 'A miss beside a writer', MISSES, [])
    slow = Table(f'16 writers, {SLOW_MS} ms for a trip and for a flush', 'commits/s')
    flushes = Table('Asynchronous commits that concern no cache', 'flushes/s')
    for _ in range(REPETITIONS):
        for name in in_turn(WRITERS):
            slow.add(name, measure(db, WRITERS[name], SLOW_MS, SLOW_MS).rate)
        for name in in_turn(UNCONCERNED):
            cost = measure(db, UNCONCERNED[name], NEAR_MS)
            flushes.add(name, cost.flushes * cost.rate)
    slow.print(['no cache', 'DEL trigger'])
    flushes.print(['without mlcache'], digits=1)
