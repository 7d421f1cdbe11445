"""PostgreSQL servers, and sessions on them."""
import os
import signal
import subprocess
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Callable

import psycopg2

from machine import Machine
from waiting import PATIENCE, until

BIN = Path(os.environ["MLC_PG_BINDIR"])
TEMPLATE = Path.cwd() / "template/data"
MAJOR_VERSION = int((TEMPLATE / "PG_VERSION").read_text())


class Session:
    """A connection that is opened when needed, as by a pool.  `host` tells where to."""

    def __init__(self, host: Callable[[], Path], user: str = "app") -> None:
        self.host, self.user = host, user
        self.connection: Any = None

    def cursor(self) -> Any:
        if not self.connection or self.connection.closed:
            self.connection = psycopg2.connect(
                host=str(self.host()), user=self.user, dbname="postgres",
                options=f"-c statement_timeout={2 * PATIENCE}s")
            self.connection.autocommit = True
        return self.connection.cursor()

    def __call__(self, sql: str, *values: object) -> list[Any]:
        """Returns the rows, or the values if there is one column."""
        cursor = self.cursor()
        cursor.execute(sql, values or None)
        return [row if row[1:] else row[0] for row in cursor] if cursor.description else []

    def close(self) -> None:
        if self.connection:
            self.connection.close()


def as_superuser(host: Path, sql: str, *values: object) -> list[Any]:
    """Runs statements in a new connection."""
    with closing(Session(lambda: host, "postgres")) as session:
        return session(sql, *values)


def remove_shared_memory(pid_file: Path) -> None:
    """The segment of a killed server would stay until the machine restarts.

    A server that is starting or stopping may have none.
    """
    lines = pid_file.read_text().splitlines()
    for segment in "".join(lines[6:7]).split()[1:]:
        subprocess.run(["ipcrm", "-m", segment], stderr=subprocess.DEVNULL)


class Postgres:
    """A new server, or a standby of `source`."""

    def __init__(self, machine: Machine, bindir: Path, settings: list[str],
                 source: "Postgres | None" = None) -> None:
        self.machine, self.bindir, self.settings = machine, bindir, settings
        self.dir = machine.new_dir()
        if source:
            subprocess.run([BIN / "pg_basebackup", "-h", source.dir, "-RNcfast", "-D", "data"],
                           check=True, cwd=self.dir)
        else:
            subprocess.run(["cp", "-a", TEMPLATE, self.dir], check=True)
        self.running = False
        self.start()

    def sql(self, text: str, *values: object) -> list[Any]:
        return as_superuser(self.dir, text, *values)

    def configure(self, change: str) -> None:
        self.sql("ALTER SYSTEM " + change)
        self.sql("SELECT pg_reload_conf()")

    def start(self) -> None:
        if self.running:
            return
        self.process = self.machine.spawn(
            self.bindir / "postgres", "-D", self.dir / "data", "-k", self.dir,
            f"--cluster_name={self.dir.name}", *(f"--{setting}" for setting in self.settings),
            ends_by=signal.SIGQUIT)
        self.running = True
        until("PostgreSQL starts", lambda: self.sql("SELECT 1"))

    def stop(self, how: str = "fast") -> None:
        """With "kill", all its processes end at once, as when their machine fails."""
        if not self.running:
            return
        self.running = False
        children = []
        if how == "kill":
            # A stopped postmaster starts no more children.
            pid = self.process.pid
            os.kill(pid, signal.SIGSTOP)
            os.waitpid(pid, os.WUNTRACED)
            children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            for child in children:
                with suppress(ProcessLookupError):
                    os.kill(int(child), signal.SIGKILL)
            remove_shared_memory(self.dir / "data/postmaster.pid")
        self.process.send_signal(signal.SIGKILL if how == "kill" else signal.SIGINT)
        until("PostgreSQL stops", lambda: self.process.poll() is not None and not any(
            os.path.exists(f"/proc/{child}/cwd") for child in children))
