"""Runs one job, and outlives every process that the job starts.

The keeper adopts the job's orphans, such as a server that pg_ctl has started.  So it sees what
is left running, and the CPU time of them all becomes part of its own resource usage.
"""
from __future__ import annotations

import contextlib
import ctypes
import os
import pathlib
import signal
import time
from typing import Callable

PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER = 1, 36
SIGNALS = {signal.SIGCHLD, signal.SIGTERM, signal.SIGINT, signal.SIGHUP}
GRACE = 10      # seconds for a process to end, once it is asked to or its job has ended


def end_with_parent() -> None:
    """Has this process get SIGTERM even if its parent is killed."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)


def descendants() -> list[int]:
    children: dict[int, list[int]] = {}
    # A glob would raise ESRCH for a process that ends while it looks.
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):      # It has ended.
            stat = pathlib.Path("/proc", name, "stat").read_bytes()
            children.setdefault(int(stat.rpartition(b")")[2].split()[1]), []).append(int(name))
    found = [os.getpid()]
    for pid in found:
        found += children.get(pid, [])
    return found[1:]


def signal_all(number: signal.Signals) -> None:
    for pid in descendants():
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


class Keeper:
    def __init__(self, command: list[str], environment: dict[str, str]) -> None:
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        end_with_parent()
        self.status: int | None = None
        self.alone = self.interrupted = False
        # Linux may share the CPUs out by session.  Python ignores SIGXFSZ, and a shell makes its
        # background commands ignore SIGINT and SIGQUIT; the job must inherit none of that.
        self.pid = os.posix_spawn(
            command[0], command, environment, setsid=True, setsigmask=(),
            setsigdef=(signal.SIGXFSZ, signal.SIGINT, signal.SIGQUIT))

    def reap(self) -> None:
        try:
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == self.pid:
                    self.status = os.waitstatus_to_exitcode(ended[1])
        except ChildProcessError:
            self.alone = True

    def wait(self, seconds: float, condition: Callable[[], bool]) -> bool:
        deadline = time.monotonic() + seconds
        self.reap()
        while not condition() and (left := deadline - time.monotonic()) > 0:
            heard = signal.sigtimedwait(SIGNALS, left)
            self.interrupted |= heard is not None and heard.si_signo != signal.SIGCHLD
            self.reap()
        return condition()

    def end_all(self) -> None:
        signal_all(signal.SIGTERM)
        signal_all(signal.SIGCONT)
        self.wait(GRACE, lambda: self.alone)
        while not self.alone:
            signal_all(signal.SIGKILL)
            self.wait(0.1, lambda: self.alone)


def keep(command: list[str], environment: dict[str, str], limit: float) -> bool:
    """Returns whether the command has succeeded within `limit` seconds, and left nothing running.

    The caller has blocked SIGNALS, and has no other children.
    """
    keeper = Keeper(command, environment)
    clean = False
    if not keeper.wait(limit, lambda: keeper.status is not None or keeper.interrupted):
        print(f"\nnot ok - not finished after {limit:.0f} s", flush=True)
    elif not keeper.interrupted and not (clean := keeper.wait(GRACE, lambda: keeper.alone)):
        for pid in descendants():
            with contextlib.suppress(OSError):
                words = pathlib.Path(f"/proc/{pid}/cmdline").read_text(errors="replace")
                print("\nnot ok - left running:", pid, words.replace("\0", " "), flush=True)
    keeper.end_all()
    return clean and keeper.status == 0
