"""What runs all day: a writer, readers, and a mirror of the table price."""
import json
import random
import time
from typing import Any

from postgres import Session
from schema import APP, IDS, STRONG, rows
from worker import Worker
from world import World

# Half the last of mlcache.delete_delays.  The manual promises nothing for a slower load.
SLOW_LOAD = 0.3


class Application(Worker):
    def __init__(self, world: World, seed: int) -> None:
        super().__init__(world, pause=0.05)
        self.random = random.Random(seed)
        self.sql = world.session()
        self.replica = Session(lambda: (world.standby or world.primary).dir)
        self.sessions = [self.sql, self.replica]
        self.tasks = [self.write, self.read, self.read, self.follow]
        if world.rules.get("account", {}).get("consistency") == "strong":
            self.tasks.append(self.read_own_write)
        # A row is seldom written twice between two verdicts, since that would heal its key.
        self.order = [(table, id) for table in world.rules for id in APP
                      if table not in world.prefixes]
        self.random.shuffle(self.order)
        self.slow_keys: set[str] = set()
        self.mirror: dict[int, Any] = {}
        self.position = ""

    def current_row(self) -> tuple[str, int]:
        return self.order[self.ticks % len(self.order)]

    def write(self) -> None:
        table, id = self.current_row()
        if self.random.random() < 0.1:
            self.sql(f"DELETE FROM {table} WHERE id = {id}")
        else:
            self.sql(f"INSERT INTO {table} (id, ref) VALUES ({id}, {self.random.choice(APP)}) "
                     "ON CONFLICT (id) DO UPDATE SET n = excluded.n, ref = excluded.ref")

    def read_own_write(self) -> None:
        if self.ticks % 4 == 0:
            n, = self.sql(f"UPDATE account SET n = DEFAULT WHERE id = {STRONG} RETURNING n")
            value, = self.sql(f"SELECT mlcache.get('account:{STRONG}')")
            if not value or json.loads(value)["n"] != n:
                self.world.note("1 strong read", f"{value} after the commit of {n}")

    def read(self) -> None:
        """Reads the row that was just written or any other, on the primary or the standby."""
        table, id = self.current_row()
        if self.random.random() < 0.5:
            table, id = self.random.choice(list(self.world.rules)), self.random.choice(IDS)
        sql = self.replica if table != "account" and self.random.random() < 0.5 else self.sql
        if self.world.is_filled_by_app(table):
            self.fill(sql, table, id)
        else:
            sql("SELECT mlcache.get(%s)", f"{table}:{id}")

    def fill(self, sql: Session, table: str, id: int) -> None:
        """The usual cache-aside code."""
        key = f"{table}:{id}"
        if self.world.redis("EXISTS", key):
            return
        began = time.monotonic()
        try:
            for row in self.world.true_values(sql, table, [id]).values():
                self.world.redis("SET", key, json.dumps(row))
        finally:
            if time.monotonic() - began > SLOW_LOAD:
                self.slow_keys.add(key)

    def follow(self) -> None:
        """The manual's consumer of events.  It also notes each purge and gap."""
        redis, note = self.world.redis, self.world.note
        events = redis("XRANGE", "mlc:events", self.position or "+", "+")
        must_reload = not events or events[0][0] != self.position
        if must_reload:
            note("3 gap", "the mirror's last event has left the stream")
            events = redis("XREVRANGE", "mlc:events", "+", "-", "COUNT", 1)
        for _, event in events[1:]:
            table, _, id = event.get("key", event.get("template", "")).partition(":")
            if "key" in event and table == "price":
                self.mirror[int(id)] = self.row_after(event, int(id))
            elif "key" not in event and table not in ["barrier", *self.world.prefixes]:
                note(f"3 purge {table}" if table else "3 gap", f"the event {event}")
                must_reload |= table in ("price", "")
        if must_reload:
            self.mirror = rows(self.sql, "price")
        self.position = events[-1][0] if events else ""

    def row_after(self, event: dict[str, str], id: int) -> Any:
        if "payload" in event:
            return json.loads(event["payload"])
        return None if "deleted" in event else rows(self.sql, "price", [id]).get(id)

    def settle(self) -> None:
        super().settle()
        self.follow()
