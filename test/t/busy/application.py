"""The application of the busy day: it writes and reads all the time, and answers the test.

Each line of input is a JSON list of a method's name and arguments, and gets a line in answer.
The writer changes one row of each table.  When it moves on to the next, the copies of the former
must become right, whatever has happened to them meanwhile.
"""
from __future__ import annotations

import itertools
import json
import sys
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import mlcache
import psycopg2
import psycopg2.pool
import redis

from consumer import Consumer
from kinds import KINDS, Kind, Read, cache_aside

ROWS = 200
UNTOUCHED = ROWS            # No writer gets that far.
SLOW_LOAD, LAST_DELAY = 0.4, 1.9    # seconds
OUTAGES = (psycopg2.Error, redis.RedisError, redis.exceptions.RedisClusterException, OSError,
           HTTPException)


class Site(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        row = int(self.path[1:])
        try:
            body = str(cache_aside(app, "page", row)[0]).encode()
        except OUTAGES:
            return self.send_error(503)
        app.renders[row] += 1
        self.send_response(200)
        self.send_header("Cache-Control", "max-age=3600")
        self.send_header("Surrogate-Key", f"page:{row}")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        pass


class Application:
    def __init__(self) -> None:
        self.local = threading.local()
        self.writing = threading.Lock()
        self.current = 1
        self.commits = 0
        self.renders = [0] * (ROWS + 1)
        self.outcomes: dict[str, str] = {}
        self.cache: Any = None
        self.consumer = Consumer()

    def sql(self, query: str, host: str = "primary") -> Any:
        sessions, dsn = vars(self.local), self.places[host]
        if dsn not in sessions or sessions[dsn].closed:
            sessions[dsn] = psycopg2.connect(dsn)
            sessions[dsn].autocommit = True
        with sessions[dsn].cursor() as cursor:
            cursor.execute(query)
            return cursor.fetchone() if cursor.description else None

    def row(self, table: str, row: int) -> int:
        """random() keeps the result cache out."""
        return int(self.sql(f"SELECT n, random() FROM {table} WHERE id = {row}")[0])

    def page(self, row: int) -> Read:
        before = self.renders[row]
        with closing(HTTPConnection("127.0.0.1", self.places["nginx"])) as connection:
            connection.request("GET", f"/{row}")
            response = connection.getresponse()
            if response.status != 200:
                raise HTTPException(response.status)
            return int(response.read()), self.renders[row] == before

    def write(self, kind: Kind) -> None:
        with self.writing:
            self.sql(f"UPDATE {kind.name} SET n = n + 1 WHERE id = {self.current}")
            self.commits += 1

    def keep_going(self, work: Callable[[Kind], Any], pause: float) -> None:
        def run() -> None:
            for kind in itertools.cycle(KINDS):
                with suppress(*OUTAGES):
                    work(kind)
                time.sleep(pause)

        threading.Thread(target=run, daemon=True).start()

    def judge(self, kind: Kind, row: int) -> str:
        try:
            value, hit = kind.read(self, kind.name, row)
            return "stale" if value != self.row(kind.name, row) else "" if hit else "misses"
        except OUTAGES as error:
            return repr(error)

    # What the test calls.

    def connect(self, places: dict[str, Any]) -> None:
        former, self.places = self.cache, places
        self.is_cluster = "cluster" in places
        self.redis: Any = (
            redis.RedisCluster("127.0.0.1", places["cluster"], socket_timeout=1) if self.is_cluster
            else redis.Redis(unix_socket_path=places["redis"], socket_timeout=1))
        self.cache = mlcache.Cache(
            self.redis, psycopg2.pool.ThreadedConnectionPool(2, 5, places["primary"]),
            mlcache.Options(hold=True, on_read=self.outcomes.__setitem__))
        if former:
            former.close()
        if self.commits:
            self.consumer.follow(places)

    def install(self) -> None:
        self.sql(f"""CREATE TABLE link (k int PRIMARY KEY, id int UNIQUE);
            INSERT INTO link SELECT n, n FROM generate_series(1, {ROWS}) n;
            CREATE TABLE ledger (id int PRIMARY KEY); INSERT INTO ledger VALUES (0)""")
        for kind in KINDS:
            self.sql(f"""CREATE TABLE {kind.name} (id int PRIMARY KEY, n int);
                INSERT INTO {kind.name} SELECT id, 0 FROM link""")
        self.attach()

    def attach(self) -> None:
        for kind in KINDS:
            self.sql(kind.rule.replace("$", kind.name))
        self.sql("SELECT mlcache.attach('ledger', 'ledger:{id}')")

    def start(self) -> None:
        site = HTTPServer(("127.0.0.1", self.places["site"]), Site)
        threading.Thread(target=site.serve_forever, daemon=True).start()
        self.consumer.follow(self.places)
        self.keep_going(self.write, 0.008)
        self.keep_going(
            lambda _: self.sql("INSERT INTO ledger SELECT max(id) + 1 FROM ledger"), 0.03)
        self.keep_going(lambda kind: kind.read(self, kind.name, self.current), 0.05)

    def count_commits(self) -> int:
        return self.commits

    def last_consumed(self) -> int:
        return self.consumer.last_row or 0

    def report_events(self) -> dict[str, Any]:
        return self.consumer.report()

    def move_on(self) -> int:
        with self.writing:
            self.current += 1
        return self.current - 1

    def change(self, row: int) -> list[str]:
        """Returns the exact kinds that were stale just after their commit."""
        stale = []
        for kind in KINDS:
            self.sql(f"UPDATE {kind.name} SET n = n + 1 WHERE id = {row}")
            if kind.exact and self.judge(kind, row) == "stale":
                stale.append(kind.name)
        return stale

    def store_late(self, row: int) -> None:
        """A slow reader stores an old row, and a page is made of it."""
        update = f"UPDATE page SET n = n + 1 WHERE id = {row} RETURNING n"
        began = time.monotonic()
        value = self.sql(update)[0]
        time.sleep(SLOW_LOAD)
        self.redis.set(f"page:{row}", value - 1)
        self.page(row)
        if time.monotonic() - began > LAST_DELAY:    # That is too slow for the promise.
            self.sql(update)

    def faults(self, row: int) -> dict[str, str]:
        """The kinds that give no right hit for this row, and what they do instead."""
        return {kind.name: fault for kind in KINDS if (fault := self.judge(kind, row))}

    def cold(self) -> list[str]:
        """What has lost the row that never changes.  It is cached again afterwards."""
        keys = [f"{name}:{UNTOUCHED}" for name in ("eventual", "deleted", "joined")]
        lost = [key for key in keys if not self.redis.exists(key)]
        self.cache.get(keys[0])
        cache_aside(self, "deleted", UNTOUCHED)
        self.cache.get(keys[2])
        return lost + ([] if self.page(UNTOUCHED)[1] else ["the page"])


app = Application()
for line in sys.stdin:
    method, *arguments = json.loads(line)
    print(json.dumps([getattr(app, method)(*arguments)]), flush=True)
