"""The relay's duties with Redis 25 ms away: their round trips, and their delays under load."""
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from harness import BINDIR, REPETITIONS, WORK, Database, Table, create_table, redis_client, wait_for
from waits import TRIP_US, dials

TRIP = 0.025
LAST_DELAY = 2
GIVE_UP = 6
RATE = 1000
OPERATIONS = {
    'a commit': 'UPDATE ruled SET v = v + 1 WHERE id = 1',
    'a commit under delete': 'UPDATE own SET v = v + 1 WHERE id = 1',
    'a tag': "SELECT mlcache.invalidate_tag('tag')",
    'a pattern': "SELECT mlcache.invalidate_pattern('ruled:1*')",
    'a purge': "SELECT mlcache.alter_rule('ruled', ttl => '1 h')",
    'a purge under delete': 'TRUNCATE own; INSERT INTO own (id, v, pad) VALUES (1, 0, 0)',
}
near = redis_client(f'{WORK}/cache/redis.sock')


def seconds_until(condition: Callable[[], object]) -> float:
    began = time.monotonic()
    with suppress(AssertionError):
        wait_for(condition, GIVE_UP)
    return time.monotonic() - began


def round_trips(db: Database, sql: str) -> float:
    """The best of three, since a periodic question may be in the way."""
    times = []
    for _ in range(3):
        time.sleep(0.35)
        began = time.monotonic()
        db.run(sql)
        db.wait_applied(db.value('SELECT mlcache.last_commit_version()'))
        times.append(time.monotonic() - began)
    return min(times) / TRIP


def until_armed(db: Database) -> float:
    near.execute_command('FUNCTION', 'FLUSH')
    wait_for(lambda: db.state() != 'armed')
    version = db.commit_version()
    wait_for(lambda: db.value('SELECT applied FROM mlcache.stat_servers') >= version)
    return seconds_until(lambda: db.state() == 'armed')


def lateness(db: Database) -> float:
    db.run(OPERATIONS['a commit under delete'])
    time.sleep(LAST_DELAY / 2)
    near.set('own:1', 'old')
    return seconds_until(lambda: not near.exists('own:1')) - LAST_DELAY / 2


def run(db: Database) -> None:
    trips = Table('from a commit until it is applied', 'round trips')
    delays = Table(f'beside {RATE} commits a second; it gives up after {GIVE_UP} s', 'ms')
    for table in 'ruled', 'own', 'unruled':
        create_table(db, table, 1000)
    db.run("""SELECT mlcache.attach('ruled', 'ruled:{id}'),
        mlcache.attach('own', 'own:{id}', action => 'delete')""")
    db.wait_applied()
    dials[TRIP_US] = int(TRIP * 1e6)
    for name, sql in OPERATIONS.items():
        trips.add(name, round_trips(db, sql))
    for table in 'ruled', 'unruled':
        time.sleep(LAST_DELAY + 1)      # Earlier deletions would pass for the one that is measured.
        script = Path(WORK, 'steady.pgbench')
        script.write_text(f'\\set id random(1, 1000)\nUPDATE {table} SET v = 1 WHERE id = :id;\n')
        with subprocess.Popen([f'{BINDIR}/pgbench', '-nf', script, f'-R{RATE}', '-T999']) as writer:
            try:
                for _ in range(REPETITIONS):
                    delays.add(f'last deletion is late, writes to {table}', 1000 * lateness(db))
                for _ in range(REPETITIONS):
                    delays.add(f'caught up until armed, writes to {table}', 1000 * until_armed(db))
                assert writer.poll() is None, 'the writer has ended'
            finally:
                writer.terminate()
    trips.print(digits=1)
    delays.print()
