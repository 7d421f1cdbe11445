"""Leases, and one caller's wait for the load of another."""
import math
import os
from typing import Any, Awaitable, Callable

from . import _clock as time
from ._gateway import Gateway
from ._interrupts import let_through
from ._options import Options, ms
from ._postgres import Server

GIVEN_BACK = 1          # ms that are left of a lease that is given back
RENEW_EVERY = 1.0       # seconds


def is_lasting(options: Options) -> bool:
    """May a load still fill when its lease is overdue?"""
    return options.lease == Options.lease


def new_token(options: Options) -> str:
    return os.urandom(12).hex() + ("-live-lasting" if is_lasting(options) else "")


def usual_patience(options: Options) -> float:
    """A lasting lease is followed by one that can be renewed to twice its length."""
    return options.lease * (3 if is_lasting(options) else 1)


def keep_alive(gateway: Gateway, server: Server, key: str, token: str, reply: Any,
               serves_stale: Callable[[], Awaitable[bool]] | None = None
               ) -> Callable[[], object] | None:
    """Renews a lease that has joined an overdue load, or whose readers get a stale value.

    The returned function stops that.
    """
    if "joined" not in reply and not serves_stale:
        return None

    async def renew() -> bool:
        word = "extend" if serves_stale and await serves_stale() else "renew"
        answer = await gateway.fcall(
            server, "mlc_get", [key], token, ms(gateway.options.lease), server.namespace, word)
        return bool(answer[0] != "refused")

    try:
        return gateway.io.repeat(renew, RENEW_EVERY)
    except RuntimeError as error:       # the process gets no more threads
        let_through(error)
        gateway.monitor.warn("a lease was not renewed", error)
        return None


class Waiting:
    pause, left = 0.0, math.inf
    is_second_load = False

    def __init__(self, patience: float) -> None:
        self.give_up = time.monotonic() + patience

    def goes_on(self, left: int) -> bool:
        """Takes the ms of the answer "busy", and sets the next pause."""
        if left > self.left:      # the load stored nothing, and another has begun
            if self.is_second_load:
                return False
            self.is_second_load = True
        if left > GIVEN_BACK:
            self.left = left
        self.pause = min(self.pause * 2 or 0.001, 0.05)
        return time.monotonic() < self.give_up
