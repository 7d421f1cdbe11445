"""A PostgreSQL and a Redis that a scene can stop and start.  Both listen only on unix sockets."""
import os
import re
import shutil
import signal
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import psycopg2
import redis
from mlctest import PATIENCE, until

BINDIR = Path(os.environ["MLC_PG_BINDIR"])
SERVERS_USER = os.environ["MLC_RUN_AS"] or None


def postgres_major() -> int:
    version = subprocess.check_output([BINDIR / "pg_config", "--version"], text=True)
    return int(re.findall(r"\d+", version)[0])


def make_directory(path: Path) -> None:
    """The servers' user may write there."""
    path.mkdir()
    if SERVERS_USER:
        shutil.chown(path, SERVERS_USER)


def run_program(*command: str | Path) -> None:
    """Runs a program as the servers' user."""
    done = subprocess.run(command, user=SERVERS_USER, cwd="/", text=True, timeout=PATIENCE,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode:
        raise RuntimeError(f"{command[0]} has failed: {done.stdout}")


def stop_process(pid: int, stopped: ExitStack) -> None:
    """Returns when the process stands still.  It goes on when the stack is closed."""
    os.kill(pid, signal.SIGSTOP)
    stopped.callback(os.kill, pid, signal.SIGCONT)
    until(lambda: "State:\tT" in Path(f"/proc/{pid}/status").read_text(), "a process to stop")


class Server:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.log = directory.with_suffix(".log")
        self.environment = dict(os.environ)
        self.process: subprocess.Popen[bytes] | None = None

    def launch(self, *command: str | Path) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, env=self.environment, user=SERVERS_USER,
                                            cwd="/", stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log)

    def send_signal(self, number: int) -> None:
        assert self.process, f"{self.directory.name} is not running"
        self.process.send_signal(number)

    def end(self, number: int) -> None:
        if self.process:
            self.process.send_signal(number)
            self.process.wait(PATIENCE)
            self.process = None


class Postgres(Server):
    """Its socket is in its data directory."""

    def configure(self, *lines: str) -> None:
        with (self.directory / "postgresql.conf").open("a") as file:
            print(*lines, sep="\n", file=file)

    def knows_setting(self, name: str) -> bool:
        return name in (self.directory / "postgresql.conf").read_text()

    def start(self) -> None:
        self.launch(BINDIR / "postgres", "-D", self.directory, "-k", self.directory)
        until(lambda: self.sql("SELECT 1", database="postgres"), "PostgreSQL",
              despite=(psycopg2.OperationalError,), pause=0.03)

    def stop(self) -> None:
        self.end(signal.SIGINT)

    def crash(self) -> None:
        self.end(signal.SIGQUIT)

    def sql(self, text: str, user: str = "postgres", database: str = "shop") -> list[Any]:
        """Runs the text in a new session, and returns the first column of its rows."""
        with closing(psycopg2.connect(host=self.directory, user=user, dbname=database)) as session:
            session.autocommit = True
            cursor = session.cursor()
            cursor.execute(text)
            return [row[0] for row in cursor] if cursor.description else []

    def client(self, program: str, *arguments: str | Path) -> None:
        run_program(BINDIR / program, "-h", self.directory, "-U", "postgres", *arguments)


class Redis(Server):
    """It takes a snapshot only when it is told to."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.socket = directory / "socket"
        self.client = redis.Redis(unix_socket_path=str(self.socket))

    def start(self) -> None:
        self.launch(os.environ["MLC_REDIS_SERVER"], "--port", "0", "--unixsocket", self.socket,
                    "--unixsocketperm", "777", "--dir", self.directory, "--save", "")
        until(self.client.ping, "Redis", despite=(redis.ConnectionError,))

    def crash(self) -> None:
        self.end(signal.SIGKILL)
