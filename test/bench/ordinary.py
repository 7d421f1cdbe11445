"""What an ordinary day costs: CPU time at a low rate, the times of single operations, writers."""
import os
import random
import time

import latency
import write
from harness import (CACHE, PREFIX, QUICK, REPETITIONS, Database, Table, cpu, create_table, driver,
                     in_turn, quantile, redis_pid)

SECONDS = 1 if QUICK else 4
RATE = 200                      # a second
RULES = {'eventual': f"'{PREFIX}{{id}}'", 'strong': "'strong:{id}', consistency => 'strong'"}


def paced(db, statement, rate):
    """The ms that each run of the statement took, ascending.  Runs come at random, at this rate."""
    chance, took, due = random.Random(rate), [], time.monotonic()
    for _ in range(rate * SECONDS):
        due += chance.expovariate(rate)
        time.sleep(max(0, due - time.monotonic()))
        text = statement.format(id=random.randint(1, write.ROWS))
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
        'from a commit to Redis': lambda: [
            us / 1000 for us in latency.latencies('redis', CACHE, 'eventual', '', RATE * SECONDS)],
    }
    tables = {0.5: Table('median', 'ms'), 0.99: Table('99th percentile', 'ms')}
    for _ in range(REPETITIONS):
        for contender in in_turn(contenders):
            took = contenders[contender]()
            for share, table in tables.items():
                table.add(contender, quantile(took, share))
    for table in tables.values():
        table.print(digits=2)


def writers(db):
    """The bare server has neither mlcache nor logical WAL."""
    hosts = {'bare server': os.environ['MLC_BARE_HOST'], 'eventual rule': os.environ['PGHOST']}
    sessions = {name: Database(f'host={host}') for name, host in hosts.items()}
    create_table(sessions['bare server'], 'eventual', write.ROWS)
    for fsync in 'off', 'on':
        rates = Table(f'16 writers, fsync {fsync}', 'commits/s')
        for session in sessions.values():
            session.set('fsync', fsync)
        for _ in range(REPETITIONS):
            for name in in_turn(hosts):
                driver(CACHE, 'fill', PREFIX, write.ROWS, write.BYTES, 1)
                rate = write.pgbench(sessions[name], 'eventual', 16)
                db.wait_applied()
                rates.add(name, rate)
        rates.print(['bare server'])


def run(db):
    for table in 'unruled', *RULES:
        create_table(db, table, write.ROWS)
        db.run(f'PREPARE {table} AS UPDATE {table} SET v = v + 1 WHERE id = $1')
    for table, rule in RULES.items():
        db.run(f"SELECT mlcache.attach('{table}', {rule})")
    db.wait_applied()
    driver(CACHE, 'fill', PREFIX, write.ROWS, write.BYTES, 1)
    for part in costs, times, writers:
        if part.__name__ in os.environ.get('BENCH_PARTS', part.__name__):
            part(db)
