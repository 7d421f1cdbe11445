"""Holds the sidecar's health check to its word, all day."""
import json
import time
from dataclasses import dataclass

from hosted import HostedWorld
from schema import WATCHED
from worker import Worker

# The table of each watched key, and the table whose change must delete it: a row, a join, a prefix.
CHANGES = {"page": "page", "basket": "item", "account": "account"}
# A probe must not be deleted by the repeated deletion of the probe before it.
PROBE_INTERVAL = 1


@dataclass
class Probe:
    """A cached value whose row has changed since."""

    value: str
    committed_at: float


class Watcher(Worker):
    """Caches a value, changes its row, and leaves both alone until the value is deleted."""

    world: HostedWorld

    def __init__(self, world: HostedWorld) -> None:
        super().__init__(world, pause=0.2)
        self.sql = world.session()
        self.sessions = [self.sql]
        self.tasks = [self.watch, self.set_probes]
        self.probes: dict[str, Probe] = {}
        self.deleted_at = dict.fromkeys(CHANGES, 0.0)

    def set_probes(self) -> None:
        for table, changed in CHANGES.items():
            if table in self.probes or time.monotonic() < self.deleted_at[table] + PROBE_INTERVAL:
                continue
            # The indentation tells this value from one that the application stores too late.
            value = json.dumps(self.true_value(table), indent=1)
            self.world.redis("SET", f"{table}:{WATCHED}", value)
            self.sql(f"UPDATE {changed} SET n = DEFAULT WHERE id = {WATCHED}")
            self.probes[table] = Probe(value, time.monotonic())

    def true_value(self, table: str) -> object:
        return self.world.true_values(self.sql, table, [WATCHED])[WATCHED]

    def stale_since(self, moment: float) -> list[str]:
        """Forgets the probes that are deleted, and returns the others from before that moment."""
        for table, probe in list(self.probes.items()):
            # A failover can lose the change, and then the value is true again.
            if (self.world.redis("GET", f"{table}:{WATCHED}") != probe.value
                    or json.loads(probe.value) == self.true_value(table)):
                del self.probes[table]
                self.deleted_at[table] = time.monotonic()
        return [table for table, probe in self.probes.items() if probe.committed_at < moment]

    def watch(self) -> None:
        vouched = self.world.vouched_time()
        if self.stale_since(vouched) and not self.world.complaint():
            self.report(vouched)

    def report(self, vouched: float) -> None:
        """A health check has just passed, and vouches for the commits before that time."""
        for table in self.stale_since(vouched):
            age = time.monotonic() - self.probes[table].committed_at
            self.world.note("1 silent", f"{table}:{WATCHED} has been stale for {age:.1f} s, "
                                        "and the health check passes")
