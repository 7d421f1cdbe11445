"""What an ordinary day costs: CPU time at a low rate, and the times of single operations."""
import os
import random
import time

from harness import (CACHE, PREFIX, QUICK, REPETITIONS, Table, cpu, create_table, driver, in_turn,
                     quantile, redis_client, redis_pid)

ROWS = 100_000
BYTES = 128
SECONDS = 1 if QUICK else 4
RATE = 200                      # a second
LAST_SWEEP = 1.9                # seconds; just under SETTLE of delivery/relay/sweep.c
RULES = {'eventual': f"'{PREFIX}{{id}}'", 'strong': "'strong:{id}', consistency => 'strong'"}


def paced(db, statement, rate):
    """The ms that each run of the statement took, ascending.  Runs come at random, at this rate."""
    chance, took, due = random.Random(rate), [], time.monotonic()
    for _ in range(rate * SECONDS):
        due += chance.expovariate(rate)
        time.sleep(max(0, due - time.monotonic()))
        text = statement.format(id=random.randint(1, ROWS))
        began = time.monotonic()
        db.run(text)
        took.append((time.monotonic() - began) * 1000)
    return sorted(took)


def update(table):
    return f'EXECUTE {table}({{id}})'


def costs(db):
    for table, rate in ('eventual', RATE), ('unruled', 5 * RATE):
        figures = Table(f'{rate} commits a second, table {table}', 'us of CPU a commit')
        processes = {'the session': [db.conn.get_backend_pid()],
                     'the relay and Redis': [db.relay_pid(), redis_pid()]}
        for _ in range(REPETITIONS):
            db.wait_applied()
            before = {name: cpu(*pids) for name, pids in processes.items()}
            commits = len(paced(db, update(table), rate))
            spent = {name: cpu(*pids) - before[name] for name, pids in processes.items()}
            for name in processes:
                figures.add(name, spent[name] / commits)
        figures.print(['the session'])


def times(db):
    def timed(statement):
        return lambda: paced(db, statement, RATE)

    contenders = {
        'a commit without a rule': timed(update('unruled')),
        'a strong commit': timed(update('strong')),
        'a commit that waits': timed(
            'SET LOCAL mlcache.synchronous_apply = on; ' + update('eventual')),
        'a lock and its release': timed(
            "SELECT mlcache.lock_acquire('job:{id}'); SELECT mlcache.lock_release('job:{id}')"),
    }
    tables = {0.5: Table('median', 'ms'), 0.99: Table('99th percentile', 'ms')}
    for _ in range(REPETITIONS):
        for contender in in_turn(contenders):
            took = contenders[contender]()
            for share, table in tables.items():
                table.add(contender, quantile(took, share))
    for table in tables.values():
        table.print(digits=2)


def sweep(_):
    """The relay's scan for the marks that strong commits have left."""
    cache = redis_client(CACHE)
    figures = Table('a sweep', 'us of CPU an entry')
    for _ in range(REPETITIONS):
        driver(CACHE, 'fill', PREFIX, ROWS, BYTES, 1)
        before, cursor = cpu(redis_pid()), None
        while cursor != b'0':
            cursor = cache.execute_command('FCALL', 'mlc_sweep', 0, 'bench', cursor or 0, 1000)[0]
        figures.add('Redis', (cpu(redis_pid()) - before) / ROWS)
    figures.print(digits=1)


def sweep_times(monitor):
    end = time.monotonic() + 60
    while (left := end - time.monotonic()) > 0 and monitor.connection.can_read(left):
        seen = monitor.next_command()
        if seen['command'].startswith('FCALL mlc_sweep'):
            yield seen['time']
    raise TimeoutError('the relay has not swept twice')


def attach(db):
    """Returns after the sweeps that the first strong rule causes, which would fall into a turn."""
    with redis_client(CACHE).monitor() as monitor:
        for table, rule in RULES.items():
            db.run(f"SELECT mlcache.attach('{table}', {rule})")
        sweeps = sweep_times(monitor)
        first = next(sweeps)
        next(at for at in sweeps if at > first + LAST_SWEEP)


def run(db):
    for table in 'unruled', *RULES:
        create_table(db, table, ROWS)
        db.run(f'PREPARE {table} AS UPDATE {table} SET v = v + 1 WHERE id = $1')
    attach(db)
    db.wait_applied()
    driver(CACHE, 'fill', PREFIX, ROWS, BYTES, 1)
    for part in costs, times, sweep:
        if part.__name__ in os.environ.get('BENCH_PARTS', part.__name__):
            part(db)
