"""The interface for asyncio: AsyncCache and AsyncLock."""
import asyncio
import contextlib
import sys
import weakref
from typing import (TYPE_CHECKING, Any, AsyncGenerator, AsyncIterator, Awaitable, Callable,
                    Coroutine, Hashable, Iterable, Mapping, Sequence, TypeVar)

import redis.asyncio as driver
from redis.exceptions import AskError

from ._base import BaseCache, Taker
from ._database import lend, own_connection
from ._exchanges import Commands, Exchanges, Link
from ._gather import Gatherer
from ._io import (PURPOSE, REDIS_ERRORS, Argument, Batch, Job, Params, Receive, Step, columns,
                  published)
from ._locks import BaseLock
from ._options import Options
from ._redis import UNLIMITED, can_spare_busy, node_of, own_client, pools_of, timeout_of

if TYPE_CHECKING:
    from ._iterators import AsyncEvents

T = TypeVar("T")

# Hits do not suspend, so a loop of them would keep invalidations, and with them writers, waiting.
READS_IN_A_TURN = 256
CLOSE_WAIT = 0.05       # seconds for which we wait for a connection to close
RELEASE_WAIT = 0.1      # seconds for which a caller who is cancelled still waits for a release


async def cancellable(step: Coroutine[Any, Any, T],
                      undo: Callable[[T], Awaitable[object]] | None = None) -> T:
    """Runs a step of redis-py that may send, and raises CancelledError whenever the caller gets it.

    redis-py sends inside asyncio.wait_for().  Before Python 3.12 that drops a cancel which comes
    as the sending ends, so there the step gets a task of its own.  undo takes the result of a
    step that has succeeded for a caller who is cancelled.
    """
    try:
        return await (step if sys.version_info >= (3, 12) else _in_own_task(step, undo))
    except RuntimeError as error:
        # uvloop raises this for a write to a connection that was reset while idle.
        if "the handler is closed" in str(error):
            raise driver.ConnectionError(str(error)) from error
        raise


async def _in_own_task(step: Coroutine[Any, Any, T],
                       undo: Callable[[T], Awaitable[object]] | None) -> T:
    task = asyncio.create_task(step, name="mlcache")
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        while task.cancel():
            await asyncio.wait([task], timeout=0.01)
        if not task.cancelled() and not task.exception() and undo:
            await undo(task.result())
        raise


async def give_up(disconnect: Coroutine[Any, Any, None]) -> None:
    """With TLS, redis-py would wait for a dead peer to close.  The loop finishes that alone."""
    with contextlib.suppress(*REDIS_ERRORS, asyncio.TimeoutError):
        await cancellable(asyncio.wait_for(disconnect, CLOSE_WAIT))


async def close_idle(pool: Any) -> None:
    if can_spare_busy(driver, pool):
        await give_up(pool.disconnect(inuse_connections=False))


class LoopClient:
    """The connections to Redis that belong to one event loop."""

    def __init__(self, given: Any, timeout: float) -> None:
        self.given = given
        self.client = own_client(driver, given, timeout)
        self.node_pools: dict[str, Any] = {}
        self.lifetime = self._last_until_shutdown()

    async def _last_until_shutdown(self) -> AsyncGenerator[None, None]:
        """A loop closes its generators before it ends, which is its only notice of that."""
        try:
            yield
        finally:
            await self.close()

    async def close(self) -> None:
        own = [] if self.client is self.given else pools_of(self.client)
        for pool in *own, *self.node_pools.values():
            await pool.disconnect()


def abandon(loops: Mapping[asyncio.AbstractEventLoop, LoopClient]) -> None:
    """Has their connections closed, since a loop also closes a generator that is dropped."""
    for client in loops.values():
        del client.lifetime


class AsyncIo(Exchanges):
    def __init__(self, redis: Any, database: Any, timeout: float) -> None:
        self.given = redis
        self.timeout = timeout_of(redis, timeout)
        self.is_cluster = hasattr(redis, "get_node_from_key")
        self.database = database
        self.own_connection = own_connection(database)
        self.loops: dict[asyncio.AbstractEventLoop, LoopClient] = {}
        self.gatherer = Gatherer()
        self.forget_jobs()

    async def _here(self) -> LoopClient:
        loop = asyncio.get_running_loop()
        if loop not in self.loops:
            for other in list(self.loops):
                if other.is_closed():
                    self.loops.pop(other, None)
            self.loops[loop] = LoopClient(self.given, self.timeout)
            await anext(self.loops[loop].lifetime)
        return self.loops[loop]

    def direct(self, *command: Argument) -> None:
        return None

    async def masters(self, keys: Sequence[str]) -> list[str]:
        if not self.is_cluster:
            return [""] * len(keys)
        client = await cancellable((await self._here()).client.initialize())
        return [client.get_node_from_key(key).name for key in keys]

    async def together(self, steps: Sequence[Coroutine[Any, Any, Any]]) -> list[Any]:
        return [await steps[0]] if len(steps) == 1 else list(await asyncio.gather(*steps))

    async def shielded(self, step: Coroutine[Any, Any, Any], wait: bool) -> None:
        task = self.gatherer.start(step, asyncio.get_running_loop())
        if wait:
            await asyncio.shield(task)

    async def gather(self, work: Batch, group: Hashable, item: Any) -> Any:
        return await self.gatherer.gather(work, group, item)

    async def in_order(self, work: Batch, group: Hashable, item: Any) -> Any:
        return await self.gatherer.in_order(work, group, item)

    async def reconnect(self) -> None:
        here = await self._here()
        old, here.client = here.client, own_client(driver, self.given, self.timeout)
        for pool in pools_of(old):
            await close_idle(pool)

    def twin(self) -> "AsyncIo":
        twin = AsyncIo(self.given, self.database, self.timeout)
        weakref.finalize(twin, abandon, twin.loops)
        return twin

    async def hang_up(self) -> None:
        await self.close()

    async def _take(self, key: str, ask: AskError | None) -> Link:
        pool = await self._pool(key, ask)
        connection = await cancellable(pool.get_connection(*PURPOSE), undo=pool.release)
        return Link(pool, connection, pool is getattr(self.given, "connection_pool", None))

    async def _give_back(self, link: Link, is_finished: bool) -> None:
        try:
            if not is_finished:
                await give_up(link.connection.disconnect())
        finally:        # a second cancel only cuts short the wait for the closed socket
            await link.pool.release(link.connection)

    async def _drop_idle(self, pool: Any) -> None:
        if self.is_cluster:
            await close_idle(pool)
        elif pool is (await self._here()).client.connection_pool:
            await self.reconnect()      # to the sentinels too

    async def _write(self, connection: Any, commands: Commands, check_health: bool) -> None:
        packed = connection.pack_commands(commands)
        await cancellable(connection.send_packed_command(packed, check_health))

    async def _read(self, connection: Any) -> Any:
        if not self.patience:
            return await connection.read_response()
        usual, connection.socket_timeout = connection.socket_timeout, self.patience
        try:
            return await connection.read_response()
        finally:
            connection.socket_timeout = usual

    async def _read_and_keep(self, connection: Any) -> Any:
        # The connection's own read_response() closes it after a timeout.
        try:
            reply = await cancellable(asyncio.wait_for(connection._parser.read_response(),
                                                       connection.socket_timeout))
        except asyncio.TimeoutError:
            raise driver.TimeoutError("Redis did not answer") from None
        if isinstance(reply, driver.ResponseError):
            raise reply
        return reply

    async def _route(self, *command: Argument, **options: str) -> None:
        await cancellable(self.given.execute_command(*command, **options))

    async def _pool(self, key: str, ask: AskError | None) -> Any:
        here = await self._here()
        if not self.is_cluster:
            return here.client.connection_pool
        node = node_of(await cancellable(here.client.initialize()), key, ask)
        if node.name not in here.node_pools:    # the nodes of a cluster have no pool to lend
            here.node_pools[node.name] = driver.ConnectionPool(
                connection_class=node.connection_class, max_connections=UNLIMITED,
                **node.connection_kwargs)
        return here.node_pools[node.name]

    @contextlib.asynccontextmanager
    async def subscription(self, channel: str) -> AsyncIterator[Receive]:
        async def receive(seconds: float) -> str | None:
            return published(await link.get_message(timeout=seconds))

        async with (await self._here()).client.pubsub() as link:
            await cancellable(link.subscribe(channel))
            if not await link.get_message(timeout=self.timeout):
                raise TimeoutError("Redis did not confirm the subscription")
            yield receive

    @contextlib.asynccontextmanager
    async def connection(self) -> AsyncIterator[Any]:
        if self.own_connection is None:
            async with lend(self.database) as connection:
                yield connection
        else:
            yield self.own_connection

    async def row(self, connection: Any, query: str, params: Params = None) -> Sequence[Any]:
        if params and hasattr(connection, "fetchrow"):
            query %= tuple(f"${place}" for place in range(1, len(params) + 1))
        return await self.loader_row(connection, query, params)

    async def loader_row(self, connection: Any, query: str, params: Params) -> Sequence[Any]:
        if hasattr(connection, "fetchrow"):     # asyncpg
            if params and isinstance(params, Mapping):
                raise TypeError("asyncpg takes $1, $2 and so on, with a sequence of parameters")
            return columns(await connection.fetchrow(query, *params or ()))
        async with connection.cursor() as cursor:
            await cursor.execute(query, params)
            return columns(cursor.description and await cursor.fetchone())

    async def call(self, loader: Callable[[Any], Any], connection: Any) -> object:
        return await loader(connection)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def repeat(self, step: Step, seconds: float) -> Callable[[], object]:
        async def work() -> None:
            await asyncio.sleep(seconds)
            while await step():
                await asyncio.sleep(seconds)

        return self.gatherer.start(work(), asyncio.get_running_loop()).cancel

    def keep_running(self, job: Job) -> None:
        task = self.tasks.get(job)
        if task is None or task.done() or task.get_loop().is_closed():
            self.tasks[job] = asyncio.create_task(job(), name="mlcache")

    def forget_jobs(self) -> None:
        self.tasks: dict[Job, asyncio.Task[None]] = {}

    async def close(self) -> None:
        loop = asyncio.get_running_loop()
        await asyncio.gather(*(task for task in self.tasks.values() if task.get_loop() is loop))
        if here := self.loops.pop(loop, None):
            await here.lifetime.aclose()


class AsyncLock(BaseLock):
    """A lock from AsyncCache.lock(), for "async with".  Its methods are those of Lock."""

    _io: AsyncIo

    async def acquire(self) -> bool:
        return await self._acquire()

    async def renew(self) -> None:
        await self._renew()

    async def fence(self, connection: Any) -> None:
        await self._fence(connection)

    async def release(self) -> None:
        await self._release()

    async def __aenter__(self) -> "AsyncLock":
        await self._enter()
        return self

    async def __aexit__(self, error_type: object, *_: object) -> None:
        await (self._withdraw() if error_type else self._release())

    async def _release(self) -> None:
        await self._finish(super()._release())

    async def _withdraw(self) -> None:
        await self._finish(super()._withdraw())

    async def _finish(self, release: Coroutine[Any, Any, None]) -> None:
        """Runs a release to its end, even under anyio, which cancels each await."""
        loop = asyncio.get_running_loop()
        task = self._io.gatherer.start(release, loop)
        try:
            await asyncio.shield(task)
        except asyncio.CancelledError:
            # The caller may go on to take the lock again, or to end the loop.
            until = loop.time() + RELEASE_WAIT
            while not task.done() and loop.time() < until:
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([task], timeout=until - loop.time())
            if task.cancelled():        # asyncio.run() cancels all tasks, and waits for the caller
                await super()._withdraw()
            raise


class AsyncCache(BaseCache):
    """Cache for asyncio, with the same methods.

    redis is a URL, a client of redis.asyncio that has a socket_timeout, or None.  database is a
    pool of psycopg or asyncpg, with which tasks may share the cache, or one of their connections.
    """

    def __init__(self, redis: object, database: object, options: Options = Options()) -> None:
        self._io = AsyncIo(redis, database, options.timeout)
        super().__init__(self._io, options, is_async=True)
        self._reads = 0

    async def get(self, key: str, *, min_version: str | None = None,
                  near: bool = False) -> str | None:
        self._reads += 1
        if self._reads >= READS_IN_A_TURN:
            await self._give_way()
        if (near or self._holds) and min_version is None and (copy := self._reader.holder.hit(key)):
            self._reader.monitor.count(key, "near")
            return copy[0]
        return await self._reader.get(key, min_version, near)

    async def get_many(self, keys: Iterable[str], *, min_version: str | None = None,
                       near: bool = False) -> dict[str, str | None]:
        values = await self._reader.get_many(keys, min_version, near)
        self._reads += len(values)
        if self._reads >= READS_IN_A_TURN:
            await self._give_way()
        return values

    async def get_or_load(self, key: str, loader: str | Callable[[Any], Awaitable[str | None]],
                          params: Params = None, *, tags: Sequence[str] = (),
                          ttl: float | None = None, min_version: str | None = None,
                          near: bool = False) -> str | None:
        self._reads += 1
        if self._reads >= READS_IN_A_TURN:
            await self._give_way()
        return await self._reader.get_or_load(key, loader, params, tags, ttl, min_version, near)

    async def _give_way(self) -> None:
        self._reads = 0
        await asyncio.sleep(0)

    async def merge(self, key: str, changes: Mapping[str, object]) -> Taker:
        return await self._merge(key, changes)

    async def version(self) -> str:
        return await self._reader.version()

    async def invalidate(self, key: str) -> None:
        await self._reader.invalidate(key)

    async def invalidate_tag(self, tag: str) -> None:
        await self._reader.invalidate_tag(tag)

    async def position(self) -> str:
        return await self._follow(None).position()

    def events(self, after: str | None = None) -> "AsyncEvents":
        """Without a position, it begins with a gap if its first step comes late."""
        from ._iterators import AsyncEvents
        return AsyncEvents(self._follow(after))

    def lock(self, name: str, *, ttl: float = 30, wait: float = 0, shared: bool = False,
             owner: str | None = None) -> AsyncLock:
        return AsyncLock(self._io, name, ttl, wait, shared, owner)

    async def close(self) -> None:
        await self._close_reader()
        await self._close_followers()
        await self._io.close()

    async def __aenter__(self) -> "AsyncCache":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
