"""Moves money among accounts under locks, while sessions are cancelled and terminated.

The argument is JSON: pg, pooler, redis, locks ("mlcache" or "advisory"), accounts, transfers,
seed and stalls.  It prints what has happened as JSON, and then keeps its sessions idle until
its standard input ends, so that the caller can look for locks that they have left.

A transfer reads balances on one connection, through the cache if the locks are ours, and writes
new ones on another.  So any gap in the exclusion or in the cache's freshness loses an update.
"""
import json
import random
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any

import mlcache
import psycopg2
import redis

OPTIONS = json.loads(sys.argv[1])
OURS = OPTIONS["locks"] == "mlcache"
ACCOUNTS = range(1, OPTIONS["accounts"] + 1)
PATH = 0                # stands for all accounts
LONG_WAIT = 300_000     # ms
WAYS = ("transaction", "transaction", "session", "session", "pooler", "pooler",
        "program", "program")

finished = threading.Event()
counting = threading.Lock()
counts: Counter[str] = Counter()


def count(what: str) -> None:
    with counting:
        counts[what] += 1
        if counts["transfer"] >= OPTIONS["transfers"]:
            finished.set()


class Busy(Exception):
    """A wait has run out."""


class Session:
    def __init__(self, address: str, name: str = "") -> None:
        self.connection = psycopg2.connect(address, application_name=name)
        self.connection.autocommit = True

    def __call__(self, sql: str, *params: Any) -> Any:
        with self.connection.cursor() as cursor:
            cursor.execute(sql, params or None)
            return cursor.fetchone() if cursor.description else None


def name_of(account: int) -> str:
    return "account" if account == PATH else f"account:{account}"


class Worker:
    def __init__(self, number: int) -> None:
        self.way = WAYS[number]
        self.random = random.Random(OPTIONS["seed"] * 100 + number)
        self.reader = Session(OPTIONS["pg"])
        self.owner = f"program-{number}"
        self.cache = mlcache.Cache(OPTIONS["redis"], self.reader.connection,
                                   mlcache.Options(timeout=60))
        self.session = self.connect()

    def connect(self) -> Session:
        return Session(OPTIONS["pooler" if self.way == "pooler" else "pg"], self.way)

    def lock_in_sql(self, account: int, shared: bool, wait: int) -> None:
        scope = "" if self.way == "session" else "_xact"
        if OURS:
            if self.session(f"SELECT mlcache.lock_acquire{scope}(%s, '1 h', %s, %s)",
                            name_of(account), f"{wait} ms", shared)[0] is None:
                raise Busy
            return
        try:
            self.session(f"SET LOCAL lock_timeout = {wait};"
                         f"SELECT pg_advisory{scope}_lock{'_shared' * shared}(id)"
                         " FROM unnest(%s) id; RESET lock_timeout",
                         list(ACCOUNTS) if account == PATH else [account])
        except psycopg2.errors.LockNotAvailable as error:
            raise Busy from error

    def release(self, account: int, shared: bool) -> None:
        if OURS:
            self.session("SELECT mlcache.lock_release(%s)", name_of(account))
        else:
            self.session(f"SELECT pg_advisory_unlock{'_shared' * shared}(id) FROM unnest(%s) id",
                         list(ACCOUNTS) if account == PATH else [account])

    def roll_back(self) -> None:
        """A cancelled ROLLBACK leaves a failed transaction, which would refuse the releases."""
        while not self.session.connection.closed:
            try:
                self.session("ROLLBACK")
                return
            except psycopg2.errors.QueryCanceled as error:
                count_error(error)

    @contextmanager
    def locked(self, accounts: list[int], shared: bool, wait: int) -> Iterator[None]:
        """A transaction under these locks, which end in one of the ways that there are."""
        reset = self.random.choice(("", "", "DISCARD ALL", "SELECT pg_advisory_unlock_all()"))
        with ExitStack() as stack:
            if self.way == "session" and reset:
                stack.callback(self.session, reset)
            self.session("BEGIN")
            try:
                for account in accounts:
                    if OURS and self.way == "program":
                        stack.enter_context(self.cache.lock(
                            name_of(account), ttl=3600, wait=wait / 1000, shared=shared,
                            owner=self.owner))
                        continue
                    self.lock_in_sql(account, shared, wait)
                    if self.way == "session" and not reset:
                        stack.callback(self.release, account, shared)
                yield
                self.session("COMMIT")
            except (Busy, mlcache.LockTimeout, psycopg2.Error):
                self.roll_back()
                raise

    def balances(self, accounts: list[int]) -> Any:
        one = ("(mlcache.get('account:%s')::json ->> 'balance')::int" if OURS
               else "(SELECT balance FROM account WHERE id = %s)")
        return self.reader("SELECT " + ", ".join(one % account for account in accounts))

    def step(self, wait: int) -> None:
        pair = sorted(self.random.sample(ACCOUNTS, 2))
        kind = self.random.random()
        if kind < 0.02:
            with self.locked([PATH], True, wait):
                total = sum(self.balances(list(ACCOUNTS)))
            count("total" if total == 0 else "wrong total")
        elif kind < 0.1:
            with self.locked(pair, True, wait):
                seen = list(self.balances(pair))
                real, = self.session("SELECT array_agg(balance ORDER BY id) FROM account"
                                     " WHERE id = ANY (%s)", pair)
            count("look" if seen == real else "wrong look")
        else:
            with self.locked([PATH] if kind < 0.11 else pair, False, wait):
                low, high = self.balances(pair)
                self.session("UPDATE account SET balance = CASE id WHEN %s THEN %s ELSE %s END"
                             " WHERE id IN (%s, %s); INSERT INTO ledger VALUES (%s, -1), (%s, 1)",
                             pair[0], low - 1, high + 1, *pair, *pair)
            count("transfer")
            count("by " + self.way)

    def recover(self) -> None:
        """As a pool does after an error.  That can be cancelled or terminated too."""
        while not finished.is_set() or not self.session.connection.closed:
            try:
                if self.session.connection.closed:
                    self.session = self.connect()
                self.session("ROLLBACK")
                if self.way == "session":
                    self.session("DISCARD ALL")
                return
            except psycopg2.Error as error:
                count_error(error)

    def work(self) -> None:
        try:
            while not finished.is_set():
                wait = self.random.choice((1, 5, *[LONG_WAIT] * 8))
                try:
                    self.step(wait)
                except (Busy, mlcache.LockTimeout):
                    count("short wait" if wait < LONG_WAIT else "wrong wait")
                    # PostgreSQL keeps an advisory lock that is granted as lock_timeout fires.
                    if not OURS:
                        self.recover()
                except psycopg2.Error as error:
                    count_error(error)
                    self.recover()
        finally:
            finished.set()


def count_error(error: psycopg2.Error) -> None:
    """A terminated session may see only that its connection is gone."""
    count(f"error {error.pgcode or '57P01'}")


def disturb() -> None:
    """Goes by the number of transfers, so that a slow machine gets no more of it."""
    choices = random.Random(OPTIONS["seed"])
    session = Session(OPTIONS["pg"])
    due, stall_due = 0, 500
    while not finished.wait(0.01):
        if counts["transfer"] < due:
            continue
        due += choices.randrange(20)
        session(f"SELECT pg_{choices.choice(('cancel', 'cancel', 'terminate'))}_backend("
                "(array_agg(pid))[%s]) FROM pg_stat_activity"
                " WHERE application_name IN ('session', 'transaction')", choices.randint(1, 4))
        if OPTIONS["stalls"] and due > stall_due:
            stall_due += 5000
            redis.Redis.from_url(OPTIONS["redis"]).client_pause(choices.choice((1500, 2500)))
            count("stall")


def main() -> None:
    workers = [Worker(number) for number in range(len(WAYS))]
    with ThreadPoolExecutor(len(workers) + 1) as pool:
        for task in [pool.submit(disturb), *(pool.submit(worker.work) for worker in workers)]:
            task.result()
    print(json.dumps(counts), flush=True)
    sys.stdin.read()


main()
