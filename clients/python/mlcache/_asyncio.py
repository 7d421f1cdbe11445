"""The interface for asyncio: AsyncCache and AsyncLock."""
import asyncio
import contextlib
from typing import Any, AsyncIterator, Awaitable, Callable, Coroutine, Sequence

from redis.asyncio import Redis

from ._io import Argument, Params, columns, is_pool, plain, timeout_of, timeouts
from ._locks import BaseLock
from ._options import Options
from ._reader import Reader


class AsyncIo:
    def __init__(self, redis: Any, database: Any, timeout: float) -> None:
        self.owns_client = isinstance(redis, str)
        self.client: Any = (Redis.from_url(redis, **timeouts(redis, timeout))
                            if self.owns_client else redis)
        self.timeout = timeout_of(self.client)
        self.database = database
        self.own_connection: Any = None if is_pool(database) else database
        self.task: asyncio.Task[None] | None = None

    async def redis(self, *command: Argument) -> Any:
        return plain(await self.client.execute_command(*command))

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

    def keep_running(self, job: Callable[[], Coroutine[Any, Any, None]]) -> None:
        if self.task is None or self.task.done():
            self.task = asyncio.create_task(job(), name="mlcache")

    async def close(self) -> None:
        if self.task:
            await self.task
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

    async def get(self, key: str, *, min_version: str | None = None,
                  near: bool = False) -> str | None:
        return await self._reader.get(key, min_version, near)

    async def get_or_load(self, key: str, loader: str | Callable[[Any], Awaitable[str | None]],
                          params: Params = None, *, tags: Sequence[str] = (),
                          ttl: float | None = None, min_version: str | None = None,
                          near: bool = False) -> str | None:
        return await self._reader.get_or_load(key, loader, params, tags, ttl, min_version, near)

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
        self._reader.near.closed = True
        await self._io.close()

    async def __aenter__(self) -> "AsyncCache":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
