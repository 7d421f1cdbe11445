"""Background work of the blocking cache: in a thread, or under gevent in a greenlet."""
import os
import sys
import threading
import weakref
from typing import Any, Callable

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
