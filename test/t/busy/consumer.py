"""The busy day's consumer of events.

Between two gaps the versions of each key must rise.  The table "ledger" gets one row with each
commit, so its keys must also come in order, and without a hole.
"""
from __future__ import annotations

import threading
from typing import Any

import mlcache
import psycopg2
import redis


def client_of(places: dict[str, Any]) -> Any:
    """With Sentinel or a cluster it finds a new master by itself."""
    if "cluster" in places:
        return redis.RedisCluster("127.0.0.1", places["cluster"], socket_timeout=1)
    if "sentinels" in places:
        sentinels = [("127.0.0.1", port) for port in places["sentinels"]]
        return redis.Sentinel(sentinels, socket_timeout=1).master_for("mymaster")
    return redis.Redis(unix_socket_path=places["redis"], socket_timeout=1)


class Consumer:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.address = ""
        self.position: str | None = None
        self.versions: dict[object, str] = {}
        self.last_row: int | None = None
        self.ledger_rule: int | None = None
        self.faults: list[str] = []
        self.doubts: list[str] = []     # purges that are wrong unless they begin a gap
        self.gaps = 0

    def follow(self, places: dict[str, Any]) -> None:
        address = "any" if "cluster" in places or "sentinels" in places else places["redis"]
        if address == self.address:
            return
        if self.address:
            self.cache.close()
            self.thread.join()
        self.address = address
        database = psycopg2.connect(places["primary"])
        database.autocommit = True
        self.cache: Any = mlcache.Cache(client_of(places), database)
        events = self.cache.events(self.position)
        database.close()
        self.thread: threading.Thread = threading.Thread(
            target=self.consume, args=[events], daemon=True)
        self.thread.start()

    def consume(self, events: Any) -> None:
        for event in events:
            with self.lock:
                self.take(event)
                self.position = event.position

    def take(self, event: Any) -> None:
        if event.op == "gap":
            self.gaps += 1
            self.versions, self.last_row, self.doubts = {}, None, []
            return
        subject = event.key or (event.op, event.rule, event.tag, event.pattern)
        if event.version <= self.versions.get(subject, ""):
            self.doubts.append(f"{event} after {self.versions[subject]}")
        self.versions[subject] = event.version
        if event.op == "truncate":
            if event.rule == self.ledger_rule:
                self.last_row = None
            return
        self.faults += self.doubts
        self.doubts = []
        if event.key and event.key.startswith("ledger:"):
            row = int(event.key.removeprefix("ledger:"))
            if self.last_row not in (None, row - 1):
                self.faults.append(f"{event} after row {self.last_row}")
            self.last_row, self.ledger_rule = row, event.rule

    def report(self) -> dict[str, Any]:
        """The first faults and the number of gaps since the last report."""
        with self.lock:
            report = {"faults": self.faults[:5], "gaps": self.gaps}
            self.faults, self.gaps = [], 0
        return report
