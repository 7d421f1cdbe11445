"""A read under a lock, beside FOR UPDATE, an advisory lock and SET NX.

All ways use one table with an eventual rule, so they pay the same for its invalidations.
"""
import json
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from harness import (CACHE, PREFIX, QUICK, REPETITIONS, Database, Table, create_table, in_turn,
                     redis_client, servers_cpu)

ROWS = 1000
TRANSACTIONS = 400 if QUICK else 2000       # in a turn
PLAIN_READ = 'SELECT row_to_json(a)::text FROM account a WHERE id = $1'
PREPARED = {
    'plain_read(int)': PLAIN_READ,
    'for_update(int)': PLAIN_READ + ' FOR UPDATE',
    'advisory_lock(int)': 'SELECT pg_advisory_xact_lock($1)',
    'get_locked(text)': 'SELECT mlcache.get_locked($1)',
    'write(int, int)': 'UPDATE account SET v = $2 WHERE id = $1',
}
# The last statement of each way returns the row.
WAYS = {
    'FOR UPDATE': ['EXECUTE for_update({id})'],
    'advisory lock': ['EXECUTE advisory_lock({id})', 'EXECUTE plain_read({id})'],
    'SET NX': ['EXECUTE plain_read({id})'],
    'get_locked': [f"EXECUTE get_locked('{PREFIX}{{id}}')"],
}
RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end"


@dataclass(frozen=True)
class Load:
    title: str
    workers: int
    keys: int
    writes: bool


LOADS = [
    Load('lock, read, update, commit', workers=1, keys=ROWS, writes=True),
    Load('lock, read, commit', workers=1, keys=ROWS, writes=False),
    Load('8 workers update one key', workers=8, keys=1, writes=True),
    Load(f'8 workers update {ROWS:,} keys', workers=8, keys=ROWS, writes=True),
]


class Worker:
    def __init__(self) -> None:
        self.db = Database()
        self.redis = redis_client(CACHE)
        self.release = self.redis.register_script(RELEASE)
        for name, statement in PREPARED.items():
            self.db.run(f'PREPARE {name} AS {statement}')

    def transaction(self, way: str, key: int, writes: bool) -> None:
        token = os.urandom(8)
        if way == 'SET NX':
            while not self.redis.set(f'lock:{key}', token, nx=True, px=30_000):
                time.sleep(random.uniform(0.001, 0.02))
        self.db.run('BEGIN')
        for statement in WAYS[way]:
            row = self.db.value(statement.format(id=key))
        if writes:
            self.db.run(f"EXECUTE write({key}, {json.loads(row)['v'] + 1})")
        self.db.run('COMMIT')
        if way == 'SET NX':
            self.release([f'lock:{key}'], [token])


def turn(db: Database, workers: list[Worker], way: str, load: Load) -> tuple[float, float]:
    """Returns a transaction's microseconds: of the servers' CPU time, and elapsed."""
    def work(worker: Worker) -> None:
        for _ in range(TRANSACTIONS // load.workers):
            worker.transaction(way, random.randint(1, load.keys), load.writes)

    total = db.value('SELECT sum(v) FROM account')
    cpu_before, began = servers_cpu(db), time.monotonic()
    with ThreadPoolExecutor(load.workers) as pool:
        list(pool.map(work, workers[:load.workers]))
    elapsed = (time.monotonic() - began) * 1e6
    db.wait_applied()
    spent = servers_cpu(db) - cpu_before
    if db.value('SELECT sum(v) FROM account') - total != (TRANSACTIONS if load.writes else 0):
        sys.exit(f'{way} has lost an update')
    return spent / TRANSACTIONS, elapsed / TRANSACTIONS


def run(db: Database) -> None:
    create_table(db, 'account', ROWS)
    db.run(f"SELECT mlcache.attach('account', '{PREFIX}{{id}}')")
    db.wait_applied()
    workers = [Worker() for _ in range(max(load.workers for load in LOADS))]
    for way in WAYS:        # Sessions connect to Redis and keep their plans.
        turn(db, workers, way, LOADS[-1])

    for load in LOADS:
        cpu = Table(f'{load.title}: CPU time of PostgreSQL and Redis', 'us')
        clock = Table(f'{load.title}: elapsed time', 'us')
        for _ in range(REPETITIONS):
            for way in in_turn(WAYS):
                spent, elapsed = turn(db, workers, way, load)
                cpu.add(way, spent)
                clock.add(way, elapsed)
        cpu.print(peers=['FOR UPDATE'])
        clock.print(peers=['FOR UPDATE'])
