"""The directory of one day, and the processes that run in it."""
import itertools
import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from waiting import PATIENCE, until

Process = subprocess.Popen[bytes]
# Each player has a loopback address of its own, so no other test can take its ports.
HOST = f"127.{os.getpid() // 250 % 250 + 1}.{os.getpid() % 250}.251"
PORTS = itertools.count(5001)


def send(pids: list[int], number: int) -> None:
    """Sends a signal to those of the processes that still exist."""
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def read_proc(pid: int, file: str) -> str:
    """Returns the empty string if the process is gone."""
    try:
        return Path(f"/proc/{pid}/task/{pid}/{file}").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""


def state_of(pid: int) -> str:
    """Returns the kernel's letter for a process.  One that is gone counts as a zombie."""
    return read_proc(pid, "stat").rpartition(") ")[2][:1] or "Z"


def has_ended(pid: int) -> bool:
    return state_of(pid) in "ZX"


def freeze(pid: int) -> list[int]:
    """Stops a process and its descendants, and returns them.  A stopped one forks no more."""
    send([pid], signal.SIGSTOP)
    until("a process stops", lambda: state_of(pid) in "TZX", pause=0.001)
    return [pid, *(each for child in read_proc(pid, "children").split()
                   for each in freeze(int(child)))]


class Machine:
    """All servers of a day write to one log, which the oracle reads."""

    def __init__(self) -> None:
        self.dir = Path(tempfile.mkdtemp(dir=Path.cwd()))
        self.log = self.dir / "log"
        self.log.touch()
        self.processes: list[tuple[Process, int]] = []

    def new_dir(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.dir))

    def spawn(self, *command: object, ends_by: int = signal.SIGTERM) -> Process:
        """Starts a server, which gets the signal `ends_by` when the day or its player ends."""
        with self.log.open("a") as log:
            process = subprocess.Popen(
                ["setpriv", f"--pdeathsig={signal.Signals(ends_by).name}", *map(str, command)],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.processes.append((process, ends_by))
        return process

    def close(self, keep_log: bool) -> None:
        for process, ends_by in reversed(self.processes):
            process.send_signal(ends_by)
            process.wait(PATIENCE)
        if keep_log:
            self.log.rename(self.dir.with_suffix(".log"))
        shutil.rmtree(self.dir)
