"""The main job beside its strongest peers: a row changes, and its key leaves Redis.

BENCH_PARTS chooses among writers, drain and delay.
"""
import os
import time

from application import application
from contenders import ROWS, Cached, Follower, Glue, OwnDelete, Rule, Uncached
from harness import REPETITIONS, Database, Table, cpu, in_turn, other_server, quantile

COMMITS = ROWS // 5             # of the writers at full speed
BACKLOG = ROWS * 3 // 5
RATE = 200                      # commits a second, for the delay
PACED = ROWS // 250
BARE, GLUE = 'a bare server', 'glue in C'


def writers(contenders: list[Uncached]) -> None:
    rates = Table('16 writers, until the last key has gone', 'commits/s')
    costs = Table('16 writers, all processes', 'us of CPU a commit')
    for _ in range(REPETITIONS):
        for each in in_turn(contenders):
            with each.running(), application(each.db, each.table, ROWS, 16,
                                             *each.cache_arguments) as writer:
                processes = [writer.pid, *each.processes()]
                before, began = cpu(*processes), time.monotonic()
                writer.commit(COMMITS, 0)
                each.catch_up()
                seconds = time.monotonic() - began
                each.finish()
                spent = cpu(*processes) - before
                each.check(COMMITS)
            rates.add(each.name, COMMITS / seconds)
            costs.add(each.name, spent / COMMITS)
    rates.print([BARE])
    costs.print([BARE])


def time_backlog(follower: Follower, rows_in_commit: int) -> float:
    db = follower.db
    with follower.running():
        db.stop_process(follower.decoder())
        db.run('SET synchronous_commit = off')
        db.run('CALL bench_write(%s, %s, %s, %s)', follower.table, BACKLOG, rows_in_commit, ROWS)
        db.run('RESET synchronous_commit')
        follower.write_last()
        began = time.monotonic()
        db.resume()
        follower.await_last()
        seconds = time.monotonic() - began
        follower.finish()
        follower.check(BACKLOG)
    return seconds


def drain(contenders: list[Uncached]) -> None:
    followers = [each for each in contenders if isinstance(each, Follower)]
    for rows_in_commit in 1, 100:
        rates = Table(f'a backlog of {rows_in_commit}-row transactions', 'changes/s')
        for _ in range(REPETITIONS):
            for each in in_turn(followers):
                rates.add(each.name, BACKLOG / time_backlog(each, rows_in_commit))
        rates.print([GLUE])


def delay(contenders: list[Uncached]) -> None:
    title = f'{RATE} commits a second'
    delays = {share: Table(f'{title}, from the UPDATE to the deletion, {name}', 'ms')
              for share, name in ((0.5, 'median'), (0.99, '99th percentile'))}
    costs = Table(f'{title}, all processes', 'us of CPU a commit')
    for _ in range(REPETITIONS):
        for each in in_turn(contenders):
            with each.running(), application(each.db, each.table, ROWS, 1,
                                             *each.cache_arguments) as writer:
                each.redis.config_set('notify-keyspace-events', 'Eg')
                processes = [writer.pid, *each.processes()]
                before = cpu(*processes)
                took = sorted(writer.commit(PACED, RATE))
                each.finish()
                spent = cpu(*processes) - before
                each.redis.config_set('notify-keyspace-events', '')
                each.check(PACED)
            costs.add(each.name, spent / PACED)
            if isinstance(each, Cached):
                for share, table in delays.items():
                    table.add(each.name, quantile(took, share) / 1000)
    for table in delays.values():
        table.print([GLUE], digits=2)
    costs.print([BARE])


def run(db: Database) -> None:
    bare = other_server('bare')
    contenders = [
        Uncached(BARE, bare, 'uncached'),
        Rule('the action invalidate', db, 'invalidate'),
        Rule('the action delete', db, 'delete'),
        Glue(GLUE, other_server('logical'), 'glued'),
        OwnDelete("the application's DEL", bare, 'own'),
    ]
    parts = os.environ.get('BENCH_PARTS', 'writers drain delay').split()
    if 'writers' in parts:
        writers([*contenders, Rule('invalidate, by trigger', db, 'invalidate', 'trigger')])
    if 'drain' in parts:
        drain(contenders)
    if 'delay' in parts:
        delay(contenders)
