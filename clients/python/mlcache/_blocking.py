"""The blocking interface: Cache and Lock."""
import atexit
import contextlib
import os
import threading
import time
import weakref
from typing import (TYPE_CHECKING, Any, AsyncIterator, Callable, Coroutine, Hashable, Iterable,
                    Mapping, Sequence)

import redis as driver
from redis.exceptions import AskError, RedisClusterException

from ._base import BaseCache, Taker
from ._database import lend, own_connection
from ._direct import Direct
from ._exchanges import Commands, Exchanges, Link
from ._io import PURPOSE, Argument, Batch, Job, Params, Receive, Step, columns, published, run
from ._jobs import Repeater, Worker
from ._locks import BaseLock, any_held
from ._options import Options
from ._redis import can_spare_busy, node_of, own_client, pools_of, timeout_of

if TYPE_CHECKING:
    from ._iterators import Events

_caches: weakref.WeakSet[BaseCache] = weakref.WeakSet()


@atexit.register
def give_holds_back() -> None:
    """Writers would wait for a process that has ended without close()."""
    for cache in list(_caches):
        run(cache._close_reader())


class BlockingIo(Exchanges):
    def __init__(self, redis: Any, database: Any, timeout: float) -> None:
        self.given = redis
        self.client = own_client(driver, redis, timeout)
        self.timeout = timeout_of(redis, timeout)
        self.is_cluster = hasattr(self.client, "get_node_from_key")
        self.nodes: dict[str, tuple[Any, Any]] = {}     # our client of each, and the given one
        self.database = database
        self.own_connection = own_connection(database)
        # Its connections are outside the pool, so they would not count toward a limit.
        is_plain = isinstance(redis, str) and "max_connections" not in redis
        self.short_way = Direct(self.client.connection_pool) if is_plain else None
        self.repeaters: dict[tuple[int, float], Repeater] = {}
        self.forget_jobs()

    def direct(self, *command: Argument) -> Any:
        if not self.short_way:
            return None
        try:
            return self.short_way.call(command)
        except TimeoutError:
            if any_held():      # if Redis has paused, only an open connection takes the release
                self.short_way.close()
            else:
                run(self.reconnect())
            raise

    async def masters(self, keys: Sequence[str]) -> list[str]:
        if not self.is_cluster:
            return [""] * len(keys)
        return [self.client.get_node_from_key(key).name for key in keys]

    async def together(self, steps: Sequence[Coroutine[Any, Any, Any]]) -> list[Any]:
        return [await step for step in steps]

    async def shielded(self, step: Coroutine[Any, Any, Any], wait: bool) -> None:
        await step

    async def gather(self, work: Batch, group: Hashable, item: Any) -> Any:
        return (await work(group, [item]))[0]

    in_order = gather

    async def reconnect(self) -> None:
        if self.short_way:
            self.short_way.close()
        old, self.client = self.client, own_client(driver, self.given, self.timeout)
        for pool in pools_of(old):
            if can_spare_busy(driver, pool):
                pool.disconnect(inuse_connections=False)

    def twin(self) -> "BlockingIo":
        return BlockingIo(self.given, self.database, self.timeout)

    async def hang_up(self) -> None:
        self.close()

    async def _take(self, key: str, ask: AskError | None) -> Link:
        client, given = self.client, self.given
        if self.is_cluster:
            if (node := node_of(given, key, ask)).name not in self.nodes:
                given = given.get_redis_connection(node)
                self.nodes.setdefault(node.name, (own_client(driver, given, self.timeout), given))
            client, given = self.nodes[node.name]
        pool = client.connection_pool
        return Link(pool, pool.get_connection(*PURPOSE), client is given)

    async def _give_back(self, link: Link, is_finished: bool) -> None:
        if not is_finished:
            link.connection.disconnect()
        link.pool.release(link.connection)

    async def _drop_idle(self, pool: Any) -> None:
        if not self.is_cluster:
            if pool is self.client.connection_pool:
                await self.reconnect()      # to the sentinels too
        elif can_spare_busy(driver, pool):
            pool.disconnect(inuse_connections=False)

    async def _write(self, connection: Any, commands: Commands, check_health: bool) -> None:
        connection.send_packed_command(connection.pack_commands(commands), check_health)

    async def _read(self, connection: Any) -> Any:
        return connection.read_response()

    async def _read_and_keep(self, connection: Any) -> Any:
        if not connection.can_read(connection.socket_timeout):
            raise driver.TimeoutError("Redis did not answer")
        return connection.read_response()

    async def _route(self, *command: Argument, **options: str) -> None:
        try:
            self.client.execute_command(*command, **options)
        except RedisClusterException:
            # redis-py 4.3 drops the client of a dead node, and cannot pass a seed that has none.
            for seed in list(self.client.nodes_manager.startup_nodes.values()):
                self.client.get_redis_connection(seed)
            self.client.nodes_manager.initialize()

    @contextlib.asynccontextmanager
    async def subscription(self, channel: str) -> AsyncIterator[Receive]:
        async def receive(seconds: float) -> str | None:
            return published(link.get_message(timeout=seconds))

        with self.client.pubsub() as link:
            link.subscribe(channel)
            if not link.get_message(timeout=self.timeout):
                raise TimeoutError("Redis did not confirm the subscription")
            yield receive

    @contextlib.asynccontextmanager
    async def connection(self) -> AsyncIterator[Any]:
        if self.own_connection is None:
            with lend(self.database) as connection:
                yield connection
        else:
            yield self.own_connection

    async def row(self, connection: Any, query: str, params: Params = None) -> Sequence[Any]:
        with connection.cursor() as cursor:
            cursor.execute(query, params)
            return columns(cursor.description and cursor.fetchone())

    loader_row = row

    async def call(self, loader: Callable[[Any], Any], connection: Any) -> object:
        return loader(connection)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def repeat(self, step: Step, seconds: float) -> Callable[[], object]:
        key = os.getpid(), seconds      # a fork leaves the worker and its steps behind
        return self.repeaters.setdefault(key, Repeater(seconds)).add(step)

    def keep_running(self, job: Job) -> None:
        worker = self.workers.get(job)
        if worker is None or not worker.is_alive():
            with self.starting:
                if self.workers.get(job) is worker:
                    self.workers[job] = Worker(lambda: run(job()))

    def forget_jobs(self) -> None:
        self.workers: dict[Job, Worker] = {}
        self.starting = threading.Lock()

    def close(self) -> None:
        for worker in list(self.workers.values()):
            worker.join()
        if self.short_way:
            self.short_way.close()
        for client, given in (self.client, self.given), *self.nodes.values():
            for pool in () if client is given else pools_of(client):
                pool.disconnect()


class Lock(BaseLock):
    """A lock from Cache.lock().  "with" acquires it or raises LockTimeout, and releases it."""

    def acquire(self) -> bool:
        """Returns whether the lock was had within the wait.  May raise Deadlock."""
        return run(self._acquire())

    def renew(self) -> None:
        """Holds the lock for another ttl, or raises LockLost."""
        run(self._renew())

    def fence(self, connection: Any) -> None:
        """Fails the connection's transaction (ML002) if a later holder has been there.

        Call it first in every transaction that belongs to the work.
        """
        run(self._fence(connection))

    def release(self) -> None:
        """Gives the lock back.  Raises LockLost if it had not lasted until now."""
        run(self._release())

    def __enter__(self) -> "Lock":
        run(self._enter())
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        run(self._withdraw() if error_type else self._release())


class Cache(BaseCache):
    """Reads a Redis that mlcache keeps coherent, and PostgreSQL where Redis cannot answer.

    redis is a URL, a client of redis-py that has a socket_timeout, or None for SQL alone.
    database is a pool of psycopg 2 or 3, Django's connection, or a connection of psycopg 2
    or 3; with the first two, threads may share the cache.  Nothing is sent before the first call.
    """

    def __init__(self, redis: object, database: object, options: Options = Options()) -> None:
        self._io = BlockingIo(redis, database, options.timeout)
        super().__init__(self._io, options, is_async=False)
        _caches.add(self)

    def get(self, key: str, *, min_version: str | None = None, near: bool = False) -> str | None:
        """Returns the value of a rule's key or of mlcache.set(), or None if there is none.

        On a miss PostgreSQL loads and caches it as the rule says.  The value is no older than
        min_version.  near keeps a copy in this process; that of a strong key is never stale.
        """
        if (near or self._holds) and min_version is None and (copy := self._reader.holder.hit(key)):
            self._reader.monitor.count(key, "near")
            return copy[0]
        return run(self._reader.get(key, min_version, near))

    def get_many(self, keys: Iterable[str], *, min_version: str | None = None,
                 near: bool = False) -> dict[str, str | None]:
        """Returns what get() would for each key, in their order.

        Redis is asked for all at once, and PostgreSQL for all that miss.  A key that cannot
        be read, as when no rule gives it, is left out with a warning.
        """
        return run(self._reader.get_many(keys, min_version, near))

    def get_or_load(self, key: str, loader: str | Callable[[Any], str | None],
                    params: Params = None, *, tags: Sequence[str] = (), ttl: float | None = None,
                    min_version: str | None = None, near: bool = False) -> str | None:
        """Like get(), but a miss is loaded by the application, under a lease.

        loader is a query for one value, with params, or a function that reads through the
        connection it is given.  The entry goes after ttl seconds, by default a day, or when the
        key or one of its tags is invalidated.  Always name the same tags for a key.
        """
        return run(self._reader.get_or_load(key, loader, params, tags, ttl, min_version, near))

    def merge(self, key: str, changes: Mapping[str, object]) -> Taker:
        """Changes columns of the key's row by their merge rules, and says who took the change.

        That is Redis if it can, and PostgreSQL otherwise or inside a transaction.  Raises
        MergeUnknown if Redis' answer is lost: the change is never sent twice.
        """
        return run(self._merge(key, changes))

    def version(self) -> str:
        """Returns a min_version with which reads see everything committed so far."""
        return run(self._reader.version())

    def invalidate(self, key: str) -> None:
        """Has the key removed from every cache once the transaction commits."""
        run(self._reader.invalidate(key))

    def invalidate_tag(self, tag: str) -> None:
        """Has the tag's keys removed from every cache once the transaction commits."""
        run(self._reader.invalidate_tag(tag))

    def position(self) -> str:
        """Returns the end of the stream, for events(after).  It waits and raises as that does."""
        return run(self._follow(None).position())

    def events(self, after: str | None = None) -> "Events":
        """Returns the changes from now on, or from a position on, until close().

        It waits while Redis is away.  An event with the op "gap" stands for any that may be
        missing.  Raises LookupError if the server lacks the option stream.
        """
        from ._iterators import Events
        return Events(self._follow(after))

    def lock(self, name: str, *, ttl: float = 30, wait: float = 0, shared: bool = False,
             owner: str | None = None) -> Lock:
        """Returns a lock, not yet acquired, that lasts ttl seconds unless it is renewed."""
        return Lock(self._io, name, ttl, wait, shared, owner)

    def close(self) -> None:
        """Stops the near cache and events().  Clients and connections passed in stay open."""
        run(self._close_reader())
        run(self._close_followers())
        self._io.close()

    def __enter__(self) -> "Cache":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
