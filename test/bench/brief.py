"""The drain and near hits without their peers, short enough for test/bench/versus."""
import drain
import near
from harness import CACHE, PREFIX, REPETITIONS, Table, create_table, driver, redis_client, wait_for

ROWS = 50_000
BYTES = 128


def time_drain(db, rows):
    db.pause()
    version, _ = drain.write_backlog(db, 'brief', rows, ROWS)
    driver(CACHE, 'fill', PREFIX, ROWS, BYTES, 1)
    seconds = drain.time_mlcache(db, version)
    drain.check_invalidated(ROWS)
    # Repeated deletions must not run into the next figure.
    cache = redis_client(CACHE)
    state, = cache.keys('mlc:state:*')
    wait_for(lambda: not cache.hexists(state, 'pending'))
    return seconds


def drains(db, rates, action, label):
    db.run(f"SELECT mlcache.attach('brief', '{PREFIX}{{id}}', action => %s)", action)
    for _ in range(REPETITIONS):
        for rows in 1, 100:
            rates.add(f'{label}, {rows}-row transactions', ROWS / time_drain(db, rows))
    db.run("SELECT mlcache.detach('brief')")


def run(db):
    rates = Table('rates', 'a second')
    create_table(db, 'brief', ROWS)
    drains(db, rates, 'invalidate', 'invalidate')
    db.run("ALTER SERVER redis OPTIONS (ADD stream '100000')")
    drains(db, rates, 'invalidate', 'invalidate with the stream')
    db.run("ALTER SERVER redis OPTIONS (DROP stream)")
    near.attach(db)
    for _ in range(REPETITIONS):
        rates.add('hits of a near cache in Python', near.blocking_rate())
    drains(db, rates, 'delete', 'delete')
    rates.print()
