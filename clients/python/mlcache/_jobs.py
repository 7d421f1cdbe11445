"""Background work of the blocking cache: in a thread, or under gevent in a greenlet."""
import os
import sys
import threading
import weakref
from typing import Any, Callable

from ._io import Step, log, run

greenlets: weakref.WeakSet[Any] = weakref.WeakSet()


def _end_greenlets() -> None:
    """Unlike threads they survive a fork, and would take messages that are for the parent."""
    for greenlet in list(greenlets):
        greenlet.kill(block=False)


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_end_greenlets)


class Worker:
    def __init__(self, work: Callable[[], None]) -> None:
        monkey = sys.modules.get("gevent.monkey")
        self.running: Any
        if monkey and monkey.is_module_patched("threading"):
            self.running = sys.modules["gevent"].spawn(work)
            greenlets.add(self.running)
        else:
            self.running = threading.Thread(target=work, name="mlcache", daemon=True)
            self.running.start()

    def is_alive(self) -> bool:
        return not self.running.dead if self.running in greenlets else bool(self.running.is_alive())

    def join(self) -> None:
        self.running.join()


class Repeater:
    """Runs steps in one worker, since most are stopped before their first turn."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self.steps: set[Step] = set()
        self.is_running = False
        self.mutex = threading.Lock()

    def add(self, step: Step) -> Callable[[], object]:
        """Its first turn comes after one or two pauses.  Returns what stops it."""
        with self.mutex:
            if not self.is_running:
                Worker(self._work)
                self.is_running = True
            self.steps.add(step)
        return lambda: self.steps.discard(step)

    def _work(self) -> None:
        while True:
            with self.mutex:
                older = self.steps.copy()
            threading.Event().wait(self.seconds)    # applications' tests patch time.sleep
            for step in older:
                try:
                    if step in self.steps and not run(step()):
                        self.steps.discard(step)
                except Exception:
                    self.steps.discard(step)
                    log.exception("a background step has failed")
            with self.mutex:
                if not self.steps:
                    self.is_running = False
                    return
