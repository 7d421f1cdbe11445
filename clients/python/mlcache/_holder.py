"""Copies of strong keys, kept under a hold.

A hold is PostgreSQL's promise that, until a certain time, no strong commit of a key that
this process has read goes through before the process has dropped its copy and said so.
Grants and invalidations come numbered on one channel.  If a number is missing, the link
fails or the time runs out, the hold is over for good, and a new one begins empty.
"""
import contextlib
import mmap
import os
import secrets
import socket
import sys
import threading
import time
from collections import OrderedDict
from functools import partial
from typing import Any, Iterable

from ._database import in_transaction
from ._io import REDIS_ERRORS, Argument, Io, Receive, log
from ._options import Options

FIRST_GRANT = 5.0       # seconds after which a channel that has brought no grant is given up
LONGEST_WAIT = 0.25     # for a message, and so for close()
MOST_UNREAD = 256       # replies to acknowledgements
MADV_WIPEONFORK = 18

# Writers do not wait while this machine is suspended, so the clock must count that time.
if sys.platform == "linux":
    clock = partial(time.clock_gettime, time.CLOCK_BOOTTIME)
elif sys.platform == "win32":
    clock = time.monotonic
else:
    clock = partial(time.clock_gettime, time.CLOCK_MONOTONIC)


def _wiped_by_fork() -> memoryview:
    """Returns room for a number that is 0 again in a forked child."""
    page = mmap.mmap(-1, mmap.PAGESIZE, access=mmap.ACCESS_COPY)
    if sys.platform == "linux":         # servers that fork in C, such as uWSGI, skip Python's hook
        with contextlib.suppress(OSError):
            page.madvise(MADV_WIPEONFORK)
    room = memoryview(page).cast("l")
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=lambda: room.__setitem__(0, 0))
    return room


pid = _wiped_by_fork()  # spares each hit the system call of os.getpid()

# The value, when it expires, and a version that it is no older than.
Held = tuple[str | None, float, str]


class Hold:
    """What is kept under one name in the directory.  Hits read it without the mutex."""

    def __init__(self, namespace: str, size: int) -> None:
        self.id = secrets.token_hex(12)
        self.namespace = namespace
        self.size = size
        self.until = 0.0
        self.length = 0.0               # of the last grant
        self.heard = 0                  # the number of the last message
        self.over = False
        self.mutex = threading.Lock()
        self.copies: OrderedDict[str, Held] = OrderedDict()
        self.tickets: dict[str, object] = {}

    def ticket(self, key: str) -> object:
        """Is taken before Redis is asked, since an invalidation may overtake the answer."""
        with self.mutex:
            return self.tickets.setdefault(key, object())

    def redeem(self, key: str, ticket: object, copy: Held | None) -> None:
        with self.mutex:
            if self.tickets.get(key) is not ticket:
                return
            del self.tickets[key]
            if copy and not self.over:
                self.copies[key] = copy
                if len(self.copies) > self.size:
                    self.copies.popitem(last=False)

    def drop(self, keys: Iterable[str] | None = None) -> None:
        with self.mutex:
            for key in [*self.copies, *self.tickets] if keys is None else keys:
                self.copies.pop(key, None)
                self.tickets.pop(key, None)

    def end(self) -> None:
        self.over = True
        self.drop()

    def call(self, verb: str, *args: Argument) -> tuple[Argument, ...]:
        return "FCALL", f"mlc_near_{verb}", 0, self.namespace, self.id, *args

    def hear(self, message: str) -> bool:
        """Acts on a message.  Returns whether it is to be acknowledged."""
        self.heard += 1
        number, _, text = message.partition(" ")
        word, _, rest = text.partition(" ")
        if number != str(self.heard) or 0 < self.until <= clock():
            self.end()
        elif word == "hold":
            asked, self.length = (int(ms) / 1000 for ms in rest.split()[:2])
            self.until = max(self.until, asked + self.length)
        elif word in ("drop", "all"):
            self.drop(rest.split("\n") if word == "drop" else None)
            return True
        else:
            self.end()
        return False


class Holder:
    """Keeps one hold after the other for this process."""

    def __init__(self, io: Io, options: Options) -> None:
        self.io = io
        self.connection = io.own_connection
        self.options = options
        self.pid = pid[0] = os.getpid()
        self.namespace = ""
        self.stopped = False
        self.complaint = ""
        self.hold = Hold("", 0)

    @property
    def closed(self) -> bool:
        """Green threads run on in a forked child, which must not speak for its parent."""
        return self.stopped or self.pid != os.getpid()

    def hit(self, key: str, sees_the_present: bool = False) -> Held | None:
        hold = self.hold
        now = clock()
        # The time comes first: a grant that arrives later does not vouch for an earlier copy.
        if now < hold.until:
            copy = hold.copies.get(key)
            if copy is not None and now < copy[1] and self.pid == pid[0] and (
                    self.connection is None or sees_the_present
                    or not in_transaction(self.connection)):
                return copy
        return None

    def keep_running(self, namespace: str) -> None:
        self.namespace = namespace
        if not self.closed:
            self.io.keep_running(self._run)

    async def close(self) -> None:
        self.stopped = True
        await self._leave(self.hold)

    async def _run(self) -> None:
        while not self.closed:
            self.hold = hold = Hold(self.namespace, self.options.near_size)
            try:
                async with self.io.subscription(f"mlc:near:{hold.id}") as receive:
                    async with self.io.link() as link:
                        await self._keep(hold, receive, link)
            except REDIS_ERRORS as error:
                self._complain(str(error))
            finally:
                await self._leave(hold)
            if not hold.until:
                await self.io.sleep(LONGEST_WAIT)

    async def _keep(self, hold: Hold, receive: Receive, link: Any) -> None:
        """Asks for grants and obeys invalidations until the hold is over."""
        name = f"{socket.gethostname()[:50]}:{self.pid}"
        give_up = clock() + FIRST_GRANT
        answer: list[str] = []
        while not (hold.over or self.closed) and (asked := clock()) < (hold.until or give_up):
            await self.io.send(link, *hold.call("ask", hold.heard, int(asked * 1000), name))
            answer = await self.io.reply(link)
            if answer[0] not in ("asked", "wait"):
                break
            await self._listen(hold, receive, link, asked)
        if hold.until:
            self.complaint = ""
        elif len(answer) > 1:
            self._complain(answer[1])

    async def _listen(self, hold: Hold, receive: Receive, link: Any, asked: float) -> None:
        """Until it is time to ask again.  Writers wait, so acknowledging comes before all else."""
        unread = 0
        while not (hold.over or self.closed):
            wait = asked + (hold.length / 3 or 0.1) - clock()
            message = await receive(min(max(wait, 0), LONGEST_WAIT))
            if self.pid != os.getpid():
                return
            if message is not None and hold.hear(message):
                await self.io.send(link, *hold.call("ack", hold.heard))
                unread += 1
            if wait <= 0 or unread == MOST_UNREAD:
                break
        for _ in range(unread):
            await self.io.reply(link)

    async def _leave(self, hold: Hold) -> None:
        """Spares the writers their wait.  A forked child must not speak for its parent."""
        if self.pid == os.getpid() and hold.namespace:
            hold.end()
            with contextlib.suppress(*REDIS_ERRORS):    # then the hold runs out by itself
                await self.io.redis(*hold.call("leave"))

    def _complain(self, why: str) -> None:
        if why != self.complaint and not self.closed:
            self.complaint = why
            log.warning("the near cache cannot hold strong keys: %s", why)
