"""The CPU time of compare() and audit() for a key, beside a plain script and their floor."""
import json
import sys
import time
from typing import Callable, Iterator

from harness import (CACHE, PREFIX, QUICK, REPETITIONS, Database, Table, in_turn, redis_client,
                     servers_cpu)

ROWS = 20_000 if QUICK else 200_000
BATCH = 1000
STALE = range(1000, ROWS + 1, 1000)     # the ids whose values are spoiled
ITEMS = f"""
    CREATE TABLE item (id int PRIMARY KEY, name text, email text, price numeric(12, 2), stock int,
                       active bool, created timestamptz, note text);
    INSERT INTO item
    SELECT n, md5(n::text), n || '@example.com', n / 7.0, mod(n, 50), mod(n, 3) = 0,
           now() - n * interval '1 min', NULL
    FROM generate_series(1, {ROWS}) n"""

cache = redis_client(CACHE)


def cached_batches() -> Iterator[dict[bytes, bytes]]:
    cursor = None
    while cursor != 0:
        cursor, keys = cache.scan(cursor or 0, f'{PREFIX}*', BATCH)
        if keys:
            yield dict(zip(keys, cache.mget(keys)))


def floor(db: Database) -> None:
    """Reads both sides, and compares nothing."""
    db.run('SELECT sum(octet_length(row_to_json(i)::text)) FROM item i')
    for _ in cached_batches():
        pass


def expect_stale(found: int, finder: str) -> None:
    if found != len(STALE):
        sys.exit(f'{finder} has found {found} stale keys instead of {len(STALE)}')


def script(db: Database) -> None:
    """What a user would write.  It knows the values' format, and looks at each key only once."""
    stale = set()
    for batch in cached_batches():
        values = {int(key[len(PREFIX):]): value for key, value in batch.items()}
        db.run('SELECT id, row_to_json(i)::text FROM item i WHERE id = ANY (%s::int[])',
               '{' + ','.join(map(str, values)) + '}')
        rows = dict(db.cursor)
        stale |= {number for number, value in values.items()
                  if json.loads(value) != json.loads(rows[number])}
    expect_stale(len(stale), 'the script')


def compare(db: Database) -> None:
    expect_stale(db.value(f"SELECT count(*) FROM mlcache.compare('item', '{PREFIX}{{id}}')"
                          " WHERE class = 'stale'"), 'compare()')


def audit(db: Database) -> None:
    expect_stale(db.value("SELECT count(*) FROM mlcache.audit('item') WHERE class = 'stale'"),
                 'audit()')


def cache_as_application(db: Database) -> None:
    for first in range(1, ROWS + 1, BATCH):
        rows = db.value('SELECT json_agg(i) FROM item i WHERE id BETWEEN %s AND %s',
                        first, first + BATCH - 1)
        cache.mset({f"{PREFIX}{row['id']}": json.dumps(row) for row in rows})


def cache_under_rule(db: Database) -> None:
    for batch in cached_batches():
        cache.delete(*batch)
    db.run(f"SELECT mlcache.attach('item', '{PREFIX}{{id}}')")
    db.wait_applied()
    for first in range(1, ROWS + 1, BATCH):
        db.run('SELECT count(*) FROM mlcache.mget(ARRAY('
               'SELECT %s || id FROM item WHERE id BETWEEN %s AND %s))',
               PREFIX, first, first + BATCH - 1)


def spoil_values() -> None:
    for number in STALE:
        key = f'{PREFIX}{number}'
        cache.set(key, json.dumps({**json.loads(cache.get(key)), 'stock': -1}), keepttl=True)


def measure(db: Database, name: str, function: Callable[[Database], None]) -> None:
    contenders = {'floor': floor, 'script': script, name: function}
    servers = Table(f'{name}: CPU time of PostgreSQL and Redis for a key', 'us')
    with_client = Table(f'{name}: the same with the client', 'us')
    for _ in range(REPETITIONS):
        for contender in in_turn(contenders):
            servers_before, client_before = servers_cpu(db), time.process_time()
            contenders[contender](db)
            client = (time.process_time() - client_before) * 1e6
            spent = servers_cpu(db) - servers_before
            servers.add(contender, spent / ROWS)
            if contender != 'floor':        # A function in the server would need no client.
                with_client.add(contender, (spent + client) / ROWS)
    servers.print(peers=['floor'], digits=1)
    with_client.print(peers=['script'], digits=1)


def run(db: Database) -> None:
    # Parallel workers and the JIT would add CPU time to the floor's one large query.
    db.run('SET max_parallel_workers_per_gather = 0; SET jit = off')
    db.run(ITEMS)
    db.run('VACUUM ANALYZE item')

    cache_as_application(db)
    spoil_values()
    measure(db, 'compare()', compare)

    cache_under_rule(db)
    spoil_values()
    measure(db, 'audit()', audit)
