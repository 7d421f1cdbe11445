"""The cache's own clients of redis-py, blocking or for asyncio.

They have the settings of the application's client, but never retry: recent versions of
redis-py do so by default, with pauses that would hold a read up for many seconds.  The cache
can also replace their connections without disturbing the application.
"""
import copy
import functools
from typing import Any

import redis
from redis.connection import parse_url

# The settings that ask for retries, or that tie a connection to the application's pool.
NOT_COPIED = ("retry", "connection_pool", "cache", "maint", "orig_", "oss_cluster_maint")
# By default a pool of redis-py 8 refuses the 101st connection, which would fail a lock.
UNLIMITED = 2 ** 31


@functools.lru_cache
def named_unix_connection(driver: Any) -> type:
    """redis-py 4 puts these into its messages.  Without them a failure is an AttributeError."""
    return type("NamedUnixConnection", (driver.UnixDomainSocketConnection,),
                {"host": "unix", "port": "socket"})


def own_client(driver: Any, given: Any, timeout: float) -> Any:
    """driver is redis or redis.asyncio.  Returns given itself if it cannot be copied."""
    client = copy_of(driver, given, timeout)
    if client is not given and getattr(redis, "VERSION")[0] < 5:
        if (pool := client.connection_pool).connection_class is driver.UnixDomainSocketConnection:
            pool.connection_class = named_unix_connection(driver)
    return client


def copy_of(driver: Any, given: Any, timeout: float) -> Any:
    if isinstance(given, str):
        settings = {} if given.startswith("unix:") else {"socket_connect_timeout": timeout}
        # A client of Redis.from_url() that is dropped closes the connections of other threads.
        return driver.Redis(connection_pool=driver.ConnectionPool.from_url(     # the URL wins
            given, socket_timeout=timeout, max_connections=UNLIMITED, **settings))
    pool = getattr(given, "connection_pool", None)
    kind: Any = type(pool)
    if pool is None or not kind.__module__.startswith("redis."):     # a cluster, or a custom pool
        return given
    settings = {name: value for name, value in pool.connection_kwargs.items()
                if not name.startswith(NOT_COPIED)}
    settings.update(connection_class=pool.connection_class, max_connections=limit_of(driver, pool))
    if hasattr(pool, "sentinel_manager"):
        manager = copy.copy(pool.sentinel_manager)
        manager.sentinels = [own_client(driver, each, timeout) for each in manager.sentinels]
        pool = kind(pool.service_name, manager, is_master=pool.is_master,
                    check_connection=pool.check_connection, **settings)
    elif isinstance(pool, driver.BlockingConnectionPool):
        pool = kind(timeout=pool.timeout, **settings)
    else:
        pool = kind(**settings)
    return driver.Redis(connection_pool=pool)


def limit_of(driver: Any, pool: Any) -> int:
    """The limit that the application has chosen.  A blocking pool queues, so it keeps any."""
    if isinstance(pool, driver.BlockingConnectionPool):
        return int(pool.max_connections)
    is_default = pool.max_connections == driver.ConnectionPool().max_connections
    return UNLIMITED if is_default else int(pool.max_connections)


def node_of(cluster: Any, key: str, ask: Any) -> Any:
    """The node that an AskError names, if the client knows it, or else the key's master."""
    return ask and cluster.get_node(ask.host, ask.port) or cluster.get_node_from_key(key)


def pools_of(client: Any) -> list[Any]:
    """The pools to close with a client that own_client() has made."""
    pool = client.connection_pool
    sentinels = pool.sentinel_manager.sentinels if hasattr(pool, "sentinel_manager") else []
    return [pool, *(each.connection_pool for each in sentinels)]


def can_spare_busy(driver: Any, pool: Any) -> bool:
    """Can it close only its idle connections?  A blocking pool is left to the collector instead."""
    return not isinstance(pool, driver.BlockingConnectionPool)


def timeout_of(given: Any, default: float) -> float:
    """That of the client which own_client() would make.  Raises ValueError for a wrong URL."""
    if given is None:
        return 0
    if isinstance(given, str):
        timeout = parse_url(given).get("socket_timeout", default)
    else:
        timeout = given.get_connection_kwargs().get("socket_timeout")
    if not timeout:
        raise ValueError("a silent Redis would hang every read: "
                         "give the client a socket_timeout, or pass a URL instead")
    return float(timeout)
