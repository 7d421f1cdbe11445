"""Workers that add to one counter under a lock, and the check of what they have done."""
import json
from contextlib import suppress
from typing import Iterator

import psycopg2

from waiting import PATIENCE
from worker import Worker
from world import World

# Two spellings of the counter's key, and a holder that reads over another connection.
WAYS = ["counter:1", "counter:01", "elsewhere"]
# A Redis that returns from a snapshot can have a released lock again, and keeps it for its ttl.
TIMES = f"ttl => '10 s', wait => '{PATIENCE} s'"


class Locker(Worker):
    def __init__(self, world: World, way: str) -> None:
        super().__init__(world, pause=0.15)
        self.way, self.sql, self.reader = way, world.session(), world.session()
        self.sessions, self.tasks = [self.sql, self.reader], [self.count]

    def count(self) -> None:
        try:
            self.sql("BEGIN")
            value, token = self.lock_and_read()
            since, = self.sql("SELECT clock_timestamp()")
            n = json.loads(value)["n"] + 1
            self.sql("UPDATE counter SET n = %s; INSERT INTO ledger VALUES "
                     "(%s, %s, tstzrange(%s, clock_timestamp())); COMMIT", n, n, token, since)
        except psycopg2.Error:
            with suppress(psycopg2.Error):
                self.sql("ROLLBACK")
            raise

    def lock_and_read(self) -> tuple[str, int | None]:
        """Returns the counter's value and the token, which only lock() tells."""
        if self.way != "elsewhere":
            return self.sql(f"SELECT mlcache.get_locked(%s, {TIMES})", self.way)[0], None
        # This read caches the value that the next holder outdates.
        self.reader("SELECT mlcache.get('counter:1')")
        token, = self.sql(f"SELECT mlcache.lock('counter:1', {TIMES})")
        return self.reader("SELECT mlcache.get('counter:1')")[0], token


def check_ledger(world: World) -> Iterator[tuple[str, str]]:
    """Yields the harms in the turns since the last verdict, and keeps only the last turn."""
    turns = """SELECT n, token, held, lag(n) OVER w AS last_n, lag(held) OVER w AS last_held,
                      max(token) OVER (w ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS top
               FROM ledger WINDOW w AS (ORDER BY lower(held))"""
    for harm, condition in [("7 two holders", "held && last_held"),
                            ("7 lost update", "n <> last_n + 1"),
                            ("7 token falls", "token <= top")]:
        if wrong := world.sql(f"SELECT t::text FROM ({turns}) t WHERE {condition}"):
            yield harm, wrong[0]
    world.sql("UPDATE ledger SET token = (SELECT max(token) FROM ledger);"
              "DELETE FROM ledger WHERE lower(held) < (SELECT max(lower(held)) FROM ledger)")
