"""A world whose primary lacks the library, and whose sidecar has a JSON file of rules."""
import json
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any, Iterable

import schema
from machine import freeze, has_ended, send
from postgres import BIN, Postgres, Session, as_superuser, remove_shared_memory
from waiting import PATIENCE, Stuck, until
from world import World

# Copies in a row have pauses, which double up to this many seconds.
LONGEST_PAUSE = 128
# A change of the catalog and one of a row.  The file must not contain the column's name.
BARRIERS = ["ALTER TABLE barrier DROP IF EXISTS pulse, ADD pulse int",
            "UPDATE barrier SET pulse = 1"]
# This key has no row, so only a purge deletes it.
WITNESS = "visit:0"


class HostedWorld(World):
    prefixes = ["account"]

    def settings(self) -> list[str]:
        return ["shared_preload_libraries="]

    def set_up_mlcache(self) -> None:
        self.rules = {table: dict(options) for table, options in schema.HOSTED_RULES.items()}
        self.more_rules: list[dict[str, Any]] = []

        self.primary.configure("SET max_slot_wal_keep_size = '1GB'")
        self.primary.sql("CREATE ROLE cache LOGIN REPLICATION IN ROLE pg_read_all_data;"
                         "GRANT CREATE ON DATABASE postgres TO app")
        self.sql("""CREATE TABLE barrier (id int PRIMARY KEY); INSERT INTO barrier VALUES (1);
            CREATE INDEX ON basket (ref); ALTER TABLE page ADD shelf int DEFAULT 1;
            CREATE PUBLICATION mlcache WITH (publish_via_partition_root = true)""")
        self.publish()

        nodes = ",".join(node.address for node in self.redis.masters + self.redis.others)
        timeout = int(2000 * PATIENCE)
        self.redis_url = (f"redis://mlcache:first@{nodes}?stream=10000&timeout={timeout}"
                          f"&connect_timeout={timeout}")
        if "cluster" in self.kind:
            self.redis_url += "&cluster=true"
        home = self.machine.new_dir()
        self.file, self.address = home / "rules.json", home / "primary"
        self.volume, self.snapshot = home / "volume", home / "snapshot"
        self.point_address_at(self.primary)
        self.launch_sidecar()
        self.await_health()
        self.take_snapshot()

    def publish(self, without: str = "") -> None:
        tables = [table for table in [*self.rules, "barrier"] if table != without]
        self.sql("ALTER PUBLICATION mlcache SET TABLE " + ", ".join(tables))

    def point_address_at(self, server: Postgres) -> None:
        """The sidecar knows the primary by an address that passes on, as at a hosted service."""
        self.address.unlink(missing_ok=True)
        self.address.symlink_to(server.dir)

    def file_of_rules(self, without: str = "") -> str:
        entries: list[dict[str, Any]] = [{"relation": "barrier", "key": "barrier:{id}"}]
        for table, rule in self.rules.items():
            relation = {} if "query" in rule else {"relation": table}
            entries.append({"key": table + ":{id}", **relation, **rule})
        return json.dumps([entry | {"action": "delete"} for entry in entries + self.more_rules])

    def is_filled_by_app(self, table: str) -> bool:
        return True

    def true_values(self, sql: Session, table: str,
                    ids: Iterable[int] = schema.IDS) -> dict[int, Any]:
        """Each value under a prefix depends on all rows of its table, as a search result does."""
        if table not in self.prefixes:
            return super().true_values(sql, table, ids)
        digest, = sql(f"SELECT md5(json_agg(t ORDER BY id)::text) FROM {table} t")
        return {id: {"digest": digest} for id in ids}

    def spell(self, row: Any) -> str:
        """The line breaks tell this value from one that the application may store too late."""
        return json.dumps(row, indent=1)

    def admin(self, sql: str, *values: object) -> list[Any]:
        return as_superuser(self.volume, sql, *values)

    def command(self, *arguments: object) -> list[str]:
        return ["env", f"MLCACHE_SIDECAR_DIR={self.volume}",
                f"MLCACHE_PRIMARY_URL=postgres://cache@/postgres?host={self.address}",
                f"MLCACHE_REDIS_URL={self.redis_url}",
                str(BIN / "mlcache-sidecar"), *map(str, arguments)]

    def launch_sidecar(self) -> None:
        self.file.write_text(self.file_of_rules())
        self.sidecar = self.machine.spawn(*self.command(
            self.file, "--mlcache.delete_delays=100ms,600ms", "--mlcache.reconnect_max=200ms",
            "--mlcache.delete_late_after=0",
            "--log_line_prefix=%m [%p] sidecar ", "--dynamic_shared_memory_type=mmap",
            *(f"--{setting}" for setting in super().settings())))

    def is_running(self) -> bool:
        return self.sidecar.poll() is None

    def start_sidecar(self) -> None:
        """Does not wait for it, so the next step may meet its start or its copy."""
        if not self.is_running():
            self.launch_sidecar()

    def stop_sidecar(self, how: str = "fast") -> None:
        """With "kill", all its processes end at once, as when their container is killed."""
        if not self.is_running():
            return
        family = []
        if how == "kill":
            family = freeze(self.sidecar.pid)
            send(family, signal.SIGKILL)
            for file in self.volume.glob("*/postmaster.pid"):
                remove_shared_memory(file)
        else:
            self.sidecar.terminate()
        until("the sidecar stops", lambda: not self.is_running() and all(map(has_ended, family)))

    def kill_process(self, pid: int) -> None:
        """Kills one process of the sidecar, after which the sidecar may exit."""
        self.killed.add(pid)
        send([pid], signal.SIGKILL)

    def take_snapshot(self) -> None:
        """Copies the volume as it is at one moment, like a snapshot of a disk."""
        shutil.rmtree(self.snapshot, ignore_errors=True)
        self.volume.mkdir(exist_ok=True)
        family = freeze(self.sidecar.pid) if self.is_running() else []
        try:
            subprocess.run(["cp", "-a", self.volume, self.snapshot], check=True)
        finally:
            send(family, signal.SIGCONT)

    def complaint(self) -> str:
        """Runs the health check, and returns the empty string if it passes."""
        check = subprocess.run(self.command("health"), stdin=subprocess.DEVNULL, text=True,
                               capture_output=True, timeout=2 * PATIENCE)
        return f"status {check.returncode}: {check.stderr}" if check.returncode else ""

    def await_health(self) -> None:
        """A sidecar that has exited is started again, as a container would be."""
        def is_healthy() -> bool:
            if not self.is_running():
                if not self.killed:
                    self.note("6 exit", f"the sidecar has exited with {self.sidecar.returncode}")
                self.launch_sidecar()
            return not self.complaint()

        try:
            until("the health check passes", is_healthy, PATIENCE + LONGEST_PAUSE, pause=0.4)
        except Stuck as stuck:
            raise Stuck(stuck.args[0], self.complaint()) from None

    def await_quiet(self) -> None:
        """The sidecar reads the primary's catalog at intervals, and gets its rows from a stream.

        So a later change of each sort must show.  The sidecar may find meanwhile that it needs a
        new copy, whose purge deletes the barrier's key too soon.  Then the barrier is repeated.
        """
        def passes_without_a_purge() -> object:
            self.redis("SET", WITNESS, "old")
            for change in BARRIERS:
                self.redis("SET", "barrier:1", "old")
                self.sql(change)
                until("the sidecar sees a change", lambda: not self.redis("EXISTS", "barrier:1"),
                      PATIENCE + LONGEST_PAUSE)
                self.await_relay()
            return self.redis("DEL", WITNESS)

        self.await_relay()
        until("the purges end", passes_without_a_purge, PATIENCE + LONGEST_PAUSE)

    def await_relay(self) -> None:
        """A new copy removes the barrier's functions, so each call creates them."""
        def is_at_rest() -> object:
            self.admin(Path("quiesce.sql").read_text())
            return self.admin("SELECT mlctest.quiesce('10 s')")

        self.await_health()
        until("the relay comes to rest", is_at_rest)
