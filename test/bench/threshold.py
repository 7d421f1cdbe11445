"""What an UPDATE costs Redis on both sides of the purge threshold, and how long others wait."""
import os
import statistics
import time

from bulk import OTHER, Prober, in_parts
from harness import CACHE, REPETITIONS, Database, redis_client

OTHERS = 400_000
SIZES = {
    'invalidate': (45_000, 55_000, 240_000, 300_000),
    'update': (22_500, 27_500, 60_000),
    'replicate': (45_000, 55_000, 60_000),
}
WANTED = os.environ.get('BENCH_CASES', '').split()


def redis_cpu() -> float:
    info = redis_client(CACHE).info('cpu')
    return float(info['used_cpu_sys'] + info['used_cpu_user'])


def update(db: Database, rows: int) -> tuple[float, float]:
    """Seconds of Redis' CPU, and from the commit until it is applied."""
    cpu = redis_cpu()
    db.run('UPDATE big SET n = n + 1 WHERE id <= %s', rows)
    committed = time.monotonic()
    db.wait_applied()
    return redis_cpu() - cpu, time.monotonic() - committed


def longest_wait(db: Database, rows: int) -> float:
    """In a turn of its own, since the prober costs Redis time too."""
    prober = Prober(db.value('SELECT mlcache.lock_namespace()'))
    prober.start()
    update(db, rows)
    prober.stopping = True
    prober.join()
    return prober.longest


def measure(db: Database, action: str) -> None:
    sizes = SIZES[action]
    db.run("CREATE TABLE big (id int PRIMARY KEY, n int); "
           "SELECT mlcache.attach('big', key => 'big:{id}', action => %s)", action)
    db.wait_applied()
    in_parts(max(sizes),
             lambda *part: db.run('INSERT INTO big SELECT generate_series(%s, %s), 0', *part))
    db.wait_applied()
    turns = [[update(db, rows) for rows in sizes] for _ in range(REPETITIONS)]
    for i, rows in enumerate(sizes):
        cpu = statistics.median(turn[i][0] for turn in turns)
        ratio = statistics.median(turn[i][0] / turn[0][0] for turn in turns)
        applied = statistics.median(turn[i][1] for turn in turns)
        print(f'| {action}, {rows:,} rows | {cpu:.3f} | {ratio:.2f} | {applied:.2f} '
              f'| {longest_wait(db, rows):.2f} |', flush=True)
    db.run('DROP TABLE big')


def run(db: Database) -> None:
    db.run("CREATE TABLE lamp (id int PRIMARY KEY, n int); INSERT INTO lamp VALUES (1, 0); "
           "SELECT mlcache.attach('lamp', key => 'lamp:{id}', action => 'replicate')")
    db.wait_applied()
    in_parts(OTHERS, lambda first, last: redis_client(CACHE).eval(OTHER, 0, first, last))
    print(f'\nBeside {OTHERS:,} other keys, in seconds\n')
    print('| | CPU of Redis | x the smallest | `wait_applied` | Another key waits at most |')
    print('|---|---|---|---|---|')
    for action in WANTED or SIZES:
        measure(db, action)
