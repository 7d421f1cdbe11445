"""A world whose primary lacks the library, and is followed by a sidecar."""
from pathlib import Path
from typing import Any

import schema
from postgres import BIN, as_superuser
from waiting import PATIENCE, until
from world import World


class SidecarWorld(World):
    def settings(self) -> list[str]:
        return ["shared_preload_libraries="]

    def set_up_mlcache(self) -> None:
        self.rules = dict(schema.SIDECAR_RULES)
        self.sql("CREATE TABLE barrier (id int PRIMARY KEY); INSERT INTO barrier VALUES (1)")
        self.primary.sql("CREATE ROLE cache LOGIN REPLICATION IN ROLE pg_read_all_data")
        self.dir = self.machine.new_dir()
        (self.dir / "rules").write_text("".join(
            f"{table} {table}:{{id}}\n" for table in [*self.rules, "barrier"]))
        self.start_sidecar()

    def start_sidecar(self) -> None:
        timeout = int(2000 * PATIENCE)
        self.sidecar = self.machine.spawn(
            "env", f"MLCACHE_SIDECAR_DIR={self.dir}",
            f"MLCACHE_PRIMARY_URL=postgres://cache@/postgres?host={self.primary.dir}",
            f"MLCACHE_REDIS_URL=redis://mlcache:first@{self.redis.masters[0].address}"
            f"?stream=10000&timeout={timeout}&connect_timeout={timeout}",
            BIN / "mlcache-sidecar", self.dir / "rules", "--mlcache.delete_delays=100ms,600ms",
            "--mlcache.delete_late_after=0", "--mlcache.reconnect_max=200ms",
            "--log_line_prefix=%m [%p] ",
            *(f"--{setting}" for setting in super().settings()))
        until("the sidecar attaches its rules", lambda: self.admin(
            "SELECT count(*) FROM mlcache.rules") == [len(self.rules) + 1])
        self.admin(Path("quiesce.sql").read_text())

    def stop_sidecar(self) -> None:
        self.sidecar.terminate()
        until("the sidecar stops", lambda: self.sidecar.poll() is not None)

    def admin(self, sql: str, *values: object) -> list[Any]:
        return as_superuser(self.dir, sql, *values)

    def await_quiet(self) -> None:
        """The relay's barrier does not cover the primary, so later changes there must show first.

        The sidecar gets rows from a stream, and reads the tables' definitions at intervals.
        """
        until("the sidecar follows", lambda: not self.admin(
            "SELECT 1 FROM mlcache.health() WHERE finding ~ 'not followed'"))
        for change in "ALTER TABLE barrier DROP IF EXISTS x, ADD x int", "UPDATE barrier SET x = 1":
            super().await_quiet()
            self.redis("SET", "barrier:1", "old")
            self.sql(change)
            until("the sidecar sees a change", lambda: not self.redis("EXISTS", "barrier:1"))
        super().await_quiet()
