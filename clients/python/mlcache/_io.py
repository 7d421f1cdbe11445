"""What the protocol needs from the world.

The protocol is written once, in coroutines that wait only through an Io.  Under asyncio
they really wait.  The blocking Io never suspends, so there they run to their end in one
step, without an event loop.
"""
import logging
from typing import (Any, AsyncContextManager, Awaitable, Callable, Coroutine, Hashable, Mapping,
                    Protocol, Sequence, TypeVar, cast)

import redis
from redis.exceptions import RedisClusterException, RedisError

REDIS_ERRORS = (RedisError, RedisClusterException, OSError)
# Since redis-py 5.3, a pool warns if it is told what the connection is for.
PURPOSE = () if getattr(redis, "VERSION")[:2] >= (5, 3) else ("FCALL",)

T = TypeVar("T")
Params = Sequence[object] | Mapping[str, object] | None
Argument = str | bytes | int
Job = Callable[[], Coroutine[Any, Any, None]]
Step = Callable[[], Coroutine[Any, Any, bool]]
Batch = Callable[[Any, list[Any]], Awaitable[list[Any]]]
Receive = Callable[[float], Awaitable[str | None]]

log = logging.getLogger("mlcache")


class Unsent(RedisError):
    """There was no connection to send the command on."""


class Io(Protocol):
    given: Any
    """The application's Redis.  With None, nothing but PostgreSQL may be used."""
    timeout: float
    """How long Redis may take to answer."""
    patience: float
    """If not 0, how long a whole reply may take where the driver limits that."""
    is_cluster: bool
    database: Any
    """What the application gave."""
    own_connection: Any
    """The application's connection to PostgreSQL, or None where it gave a pool."""

    def direct(self, *command: Argument) -> Any:
        """Sends a call that may be repeated by a shorter way.  Without a reply, use redis()."""

    async def redis(self, *command: Argument, once: bool = False) -> Any:
        """Sends a command, and returns its reply as plain() makes it.

        After a reset it is sent again.  With once, an idle connection is tested first instead.
        A cluster's command is also sent again if its master fails, but with once only if unsent.
        """

    async def pipeline(self, key: str, commands: Sequence[Sequence[Argument]]) -> list[Any]:
        """Sends commands on one connection to the key's master.  A reply may be a ResponseError."""

    async def masters(self, keys: Sequence[str]) -> list[str]:
        """Names the master of each key."""

    async def together(self, steps: Sequence[Coroutine[Any, Any, Any]]) -> list[Any]:
        """Returns their results.  Under asyncio they run side by side."""

    async def shielded(self, step: Coroutine[Any, Any, Any], wait: bool) -> None:
        """Runs a step to its end, even if the caller is cancelled."""

    async def gather(self, work: Batch, group: Hashable, item: Any) -> Any:
        """Returns the item's result of work(group, items), with the items of this moment."""

    async def in_order(self, work: Batch, group: Hashable, item: Any) -> Any:
        """As gather(), but the items of one event loop wait for the group's work under way."""

    async def reconnect(self) -> None:
        """Has later commands use new connections to Redis."""

    def twin(self) -> "Io":
        """Returns another Io for the same servers, with its own connections to Redis."""

    async def hang_up(self) -> None:
        """Closes a twin's connections, also those in use.  Later commands open new ones."""

    async def find_master(self, key: str) -> None:
        """Asks some node of a cluster who has the key, since its last master may be silent."""

    def link(self, key: str = "", *, is_tested: bool = False) -> AsyncContextManager[Any]:
        """Lends a connection to the key's master, which repeats no command.  May raise Unsent.

        Read every reply, unless you leave by an exception.  With is_tested, a connection that has
        been idle must first answer.
        """

    async def send(self, link: Any, *command: Argument) -> None:
        """Sends a command without waiting for its reply."""

    async def reply(self, link: Any) -> Any:
        """Returns the next reply as plain() makes it."""

    def subscription(self, channel: str) -> AsyncContextManager[Receive]:
        """Subscribes, and lends a function that waits so many seconds for the next message."""

    def connection(self) -> AsyncContextManager[Any]:
        """Lends a connection to PostgreSQL.  Use borrow(), which knows about running loaders."""

    async def row(self, connection: Any, query: str, params: Params = None) -> Sequence[Any]:
        """Returns the first row of a query of ours, or an empty one.  Its placeholder is %s."""

    async def loader_row(self, connection: Any, query: str, params: Params) -> Sequence[Any]:
        """The same for the application's query, which has the placeholders of its driver."""

    async def call(self, loader: Callable[[Any], Any], connection: Any) -> object:
        """Runs the application's loader."""

    async def sleep(self, seconds: float) -> None:
        """Waits."""

    def repeat(self, step: Step, seconds: float) -> Callable[[], object]:
        """Repeats a step in the background while it gives True.  Returns what stops that."""

    def keep_running(self, job: Job) -> None:
        """Starts the background job, unless it runs."""

    def forget_jobs(self) -> None:
        """Is called after a fork, which leaves the jobs behind."""


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits only through a BlockingIo, and so never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise RuntimeError("a blocking call was suspended")


def plain(reply: Any) -> Any:
    """A reply of RESP2 or RESP3, decoded or not, as lists, strings and numbers."""
    if isinstance(reply, bytes):
        return reply.decode(errors="surrogateescape")
    if isinstance(reply, list):
        return [plain(item) for item in reply]
    if isinstance(reply, dict):
        return [plain(item) for pair in reply.items() for item in pair]
    return reply


def published(message: Any) -> str | None:
    """The text in what PubSub.get_message() has returned."""
    return str(plain(message["data"])) if message and message["type"] == "message" else None


def columns(row: Any) -> Sequence[Any]:
    """The values of a row, whether the connection makes tuples or dictionaries."""
    return tuple(row.values() if isinstance(row, Mapping) else row or ())
