"""Holds the sidecar's health check to its word, all day."""
import json
import time

from hosted import HostedWorld
from schema import WATCHED
from worker import Worker

# The table of each watched key, and the table whose change must delete it: a row, a join, a prefix.
CHANGES = {"page": "page", "basket": "item", "account": "account"}
# A probe must not be deleted by the repeated deletion of the probe before it.
PROBE_INTERVAL = 1


class Watcher(Worker):
    """Caches a value, changes its row, and leaves both alone until the value is deleted."""

    world: HostedWorld

    def __init__(self, world: HostedWorld) -> None:
        super().__init__(world, pause=0.2)
        self.sql = world.session()
        self.sessions = [self.sql]
        self.tasks = [self.watch, self.set_probes]
        # By table, the cached value whose row has changed since.
        self.probes: dict[str, str] = {}
        self.deleted_at = dict.fromkeys(CHANGES, 0.0)

    def set_probes(self) -> None:
        for table, changed in CHANGES.items():
            if table in self.probes or time.monotonic() < self.deleted_at[table] + PROBE_INTERVAL:
                continue
            value = self.world.spell(self.true_value(table))
            self.world.redis("SET", f"{table}:{WATCHED}", value)
            self.sql(f"UPDATE {changed} SET n = DEFAULT WHERE id = {WATCHED}")
            self.probes[table] = value

    def true_value(self, table: str) -> object:
        return self.world.true_values(self.sql, table, [WATCHED])[WATCHED]

    def forget_deleted(self) -> None:
        for table, value in list(self.probes.items()):
            # A failover can lose the change, and then the value is true again.
            if (self.world.redis("GET", f"{table}:{WATCHED}") != value
                    or json.loads(value) == self.true_value(table)):
                del self.probes[table]
                self.deleted_at[table] = time.monotonic()

    def watch(self) -> None:
        """A health check that passes vouches for all that was committed before it began."""
        self.forget_deleted()
        if self.probes and not self.world.complaint():
            self.forget_deleted()
            for table in self.probes:
                self.world.note("1 silent", f"the health check passes, and {table}:{WATCHED} "
                                            "has outlasted a change")
