"""The interface for asyncio: AsyncCache and AsyncLock."""
import asyncio
import contextlib
from typing import Any, AsyncIterator, Awaitable, Callable, Mapping, Sequence

from redis.asyncio import ConnectionPool, Redis

from ._io import (PURPOSE, REDIS_ERRORS, Argument, Job, Params, Receive, Unsent, columns, is_pool,
                  plain, published, timeout_of, timeouts)
from ._locks import BaseLock
from ._merge import Taker, merge
from ._options import Options
from ._reader import Reader

# Hits do not suspend, so a loop of them would keep invalidations, and with them writers, waiting.
READS_IN_A_TURN = 256


class AsyncIo:
    def __init__(self, redis: Any, database: Any, timeout: float) -> None:
        self.owns_client = isinstance(redis, str)
        self.client: Any = (Redis.from_url(redis, **timeouts(redis, timeout))
                            if self.owns_client else redis)
        self.timeout = timeout_of(self.client)
        self.database = database
        self.own_connection: Any = None if is_pool(database) else database
        self.node_pools: dict[str, Any] = {}
        self.forget_jobs()

    async def redis(self, *command: Argument) -> Any:
        return plain(await self.client.execute_command(*command))

    @contextlib.asynccontextmanager
    async def link(self, key: str = "") -> AsyncIterator[Any]:
        try:
            pool = await self._pool(key)
            link = await pool.get_connection(*PURPOSE)
        except REDIS_ERRORS as error:
            raise Unsent(str(error)) from error
        try:
            yield link
        except BaseException:
            await link.disconnect()     # else its next user might get our replies
            raise
        finally:
            await pool.release(link)

    async def send(self, link: Any, *command: Argument) -> None:
        await link.send_command(*command, check_health=False)

    async def reply(self, link: Any) -> Any:
        return plain(await link.read_response())

    async def _pool(self, key: str) -> Any:
        if not hasattr(self.client, "get_node_from_key"):
            return self.client.connection_pool
        node = (await self.client.initialize()).get_node_from_key(key)
        if node.name not in self.node_pools:    # the nodes of a cluster have no pool to lend
            self.node_pools[node.name] = ConnectionPool(
                connection_class=node.connection_class, **node.connection_kwargs)
        return self.node_pools[node.name]

    @contextlib.asynccontextmanager
    async def subscription(self, channel: str) -> AsyncIterator[Receive]:
        async def receive(seconds: float) -> str | None:
            return published(await link.get_message(timeout=seconds))

        async with self.client.pubsub() as link:
            await link.subscribe(channel)
            if not await link.get_message(timeout=self.timeout):
                raise TimeoutError("Redis did not confirm the subscription")
            yield receive

    @contextlib.asynccontextmanager
    async def connection(self) -> AsyncIterator[Any]:
        if self.own_connection is None:
            async with self.database.connection() as connection:
                yield connection
        else:
            yield self.own_connection

    async def row(self, connection: Any, query: str, params: Params = None) -> Sequence[Any]:
        async with connection.cursor() as cursor:
            await cursor.execute(query, params)
            return columns(await cursor.fetchone())

    async def call(self, loader: Callable[[Any], Any], connection: Any) -> object:
        return await loader(connection)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def keep_running(self, job: Job) -> None:
        if job not in self.tasks or self.tasks[job].done():
            self.tasks[job] = asyncio.create_task(job(), name="mlcache")

    def forget_jobs(self) -> None:
        self.tasks: dict[Job, asyncio.Task[None]] = {}

    async def close(self) -> None:
        await asyncio.gather(*self.tasks.values())
        for pool in self.node_pools.values():
            await pool.disconnect()
        if self.owns_client:
            await self.client.connection_pool.disconnect()


class AsyncLock(BaseLock):
    """A lock from AsyncCache.lock(), for "async with".  Its methods are those of Lock."""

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


class AsyncCache:
    """Cache for asyncio, with the same methods.

    redis is a URL, or a client of redis.asyncio that has a socket_timeout.  database is an
    AsyncConnectionPool of psycopg, with which tasks may share the cache, or an AsyncConnection.
    """

    def __init__(self, redis: object, database: object, options: Options = Options()) -> None:
        self._io = AsyncIo(redis, database, options.timeout)
        self._reader = Reader(self._io, options)
        self._holds = options.hold
        self._reads = 0

    async def get(self, key: str, *, min_version: str | None = None,
                  near: bool = False) -> str | None:
        self._reads += 1
        if self._reads >= READS_IN_A_TURN:
            await self._give_way()
        if (near or self._holds) and min_version is None and (copy := self._reader.holder.hit(key)):
            return copy[0]
        return await self._reader.get(key, min_version, near)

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
        return await merge(self._reader, key, changes)

    async def version(self) -> str:
        return await self._reader.version()

    async def invalidate(self, key: str) -> None:
        await self._reader.invalidate(key)

    async def invalidate_tag(self, tag: str) -> None:
        await self._reader.invalidate_tag(tag)

    def lock(self, name: str, *, ttl: float = 30, wait: float = 0, shared: bool = False,
             owner: str | None = None) -> AsyncLock:
        return AsyncLock(self._io, name, ttl, wait, shared, owner)

    async def close(self) -> None:
        await self._reader.close()
        await self._io.close()

    async def __aenter__(self) -> "AsyncCache":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
