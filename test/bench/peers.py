"""The main job beside its strongest peers: a row changes, and its key leaves Redis.

Each turn has a new start of all servers.  BENCH_PARTS chooses among writers, drain and delay.
"""
import os
import time
from collections.abc import Iterator
from typing import TypeVar

from application import application
from contenders import ROWS, Cached, Follower, Glue, OwnDelete, Rule, Uncached
from harness import (QUICK, REPETITIONS, Database, Table, cpu, in_turn, other_server, quantile,
                     starts)

COMMITS = ROWS * 2 // 5         # of the writers at full speed
BACKLOG = ROWS * 3 // 5
RATE = 200                      # commits a second, for the delay
PACED = ROWS // 125
WRITERS_STARTS = REPETITIONS * (1 if QUICK else 2)
BACKLOG_STARTS = REPETITIONS * (1 if QUICK else 3)
BARE = 'a bare server'

Contender = TypeVar('Contender', bound=Uncached)


def turns(count: int, db: Database, contenders: list[Contender]) -> Iterator[Contender]:
    """Yields each contender once for each of so many starts."""
    for _ in starts(count, db, *{each.db for each in contenders} - {db}):
        for each in contenders:
            each.warm_up()
        yield from in_turn(contenders)


def writers(db: Database, contenders: list[Uncached]) -> None:
    rates = Table('16 writers, until the last key has gone', 'commits/s')
    costs = Table('16 writers, all processes', 'us of CPU a commit')
    for each in turns(WRITERS_STARTS, db, contenders):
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
    rates.print_means()
    rates.change_from(BARE).print_means()
    costs.print_means()


def work_off(follower: Follower, rows_in_commit: int) -> tuple[float, float, float]:
    """Returns a backlog's seconds, and its microseconds of CPU time in the senders and in Redis."""
    db = follower.db
    with follower.running():
        db.stop_process(follower.decoder())
        db.run('SET synchronous_commit = off')
        db.run('CALL bench_write(%s, %s, %s, %s)', follower.table, BACKLOG, rows_in_commit, ROWS)
        db.run('RESET synchronous_commit')
        follower.write_last()
        senders, redis = follower.senders(), follower.redis_pid()
        senders_before, redis_before, began = cpu(*senders), cpu(redis), time.monotonic()
        db.resume()
        follower.await_last()
        seconds = time.monotonic() - began
        follower.finish()
        spent = cpu(*senders) - senders_before, cpu(redis) - redis_before
        follower.check(BACKLOG)
    return seconds, *spent


class Backlog:
    """The figures of one size of commit."""

    def __init__(self, rows_in_commit: int) -> None:
        self.rows_in_commit = rows_in_commit
        title = f'a backlog of {rows_in_commit}-row commits'
        self.costs = [Table(f'{title}, {part}', 'us of CPU a row')
                      for part in ('the relay, or the glue with its walsender', 'Redis', 'both')]
        self.rates = Table(title, 'rows/s')

    def measure(self, follower: Follower) -> None:
        seconds, senders, redis = work_off(follower, self.rows_in_commit)
        for table, spent in zip(self.costs, (senders, redis, senders + redis)):
            table.add(follower.name, spent / BACKLOG)
        self.rates.add(follower.name, BACKLOG / seconds)

    def print(self) -> None:
        for table in self.costs:
            table.print_means(digits=2)
        self.rates.print_means()


def drain(db: Database, contenders: list[Uncached]) -> None:
    followers = [each for each in contenders if isinstance(each, Follower)]
    backlogs = Backlog(1), Backlog(100)
    for each in turns(BACKLOG_STARTS, db, followers):
        for backlog in backlogs:
            backlog.measure(each)
    for backlog in backlogs:
        backlog.print()


def delay(db: Database, contenders: list[Uncached]) -> None:
    title = f'{RATE} commits a second'
    delays = {share: Table(f'{title}, from the UPDATE to the deletion, {name}', 'ms')
              for share, name in ((0.5, 'median'), (0.99, '99th percentile'))}
    costs = Table(f'{title}, all processes', 'us of CPU a commit')
    for each in turns(REPETITIONS, db, contenders):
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
        table.print_means(digits=2)
    costs.print_means()


def run(db: Database) -> None:
    bare = other_server('bare')
    contenders = [
        Uncached(BARE, bare, 'uncached'),
        Rule('the action invalidate', db, 'invalidate'),
        Rule('the action delete', db, 'delete'),
        Glue('glue in C', other_server('logical'), 'glued'),
        OwnDelete("the application's DEL", bare, 'own'),
    ]
    parts = os.environ.get('BENCH_PARTS', 'writers drain delay').split()
    if 'writers' in parts:
        writers(db, [*contenders, Rule('invalidate, by trigger', db, 'invalidate', 'trigger')])
    if 'drain' in parts:
        drain(db, contenders)
    if 'delay' in parts:
        delay(db, contenders)
