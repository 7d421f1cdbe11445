"""The calls of one coroutine function in one turn of the event loop, as from gather().

A coroutine starts later than its call, and a time or a flag in its vary may change meanwhile.
But if it would start with the vary of a sibling, their tasks share the variable of their tenant.
"""
import asyncio

from ._clock import monotonic, time
from ._load import Request


def seconds() -> tuple[int, int]:
    return int(time()), int(monotonic())


class Siblings:
    def __init__(self) -> None:
        self.requests: list[Request] = []
        self._began = seconds()

    def add(self, request: Request) -> None:
        """Leaves out a call that a rounded time may tell from the others."""
        if seconds() == self._began:
            self.requests.append(request)


def of_this_turn(by_loop: dict[object, Siblings]) -> Siblings:
    loop = asyncio.get_running_loop()
    if loop not in by_loop:
        by_loop[loop] = Siblings()
        loop.call_soon(by_loop.pop, loop)
    return by_loop[loop]
