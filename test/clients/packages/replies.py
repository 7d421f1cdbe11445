"""No read of the Python client gets the reply to a command that a time limit has cut short.

With MLC_CLUSTER the client is that of a cluster, and otherwise it has a plain or a custom pool.
"""
import asyncio
import contextlib
import inspect
import os
import unittest
from unittest import mock

import psycopg
import redis
import redis.asyncio

import mlcache
from mlctest import PATIENCE, main
from rig import REDIS
from scenarios import CLUSTER, open_shop

OPTIONS = mlcache.Options(lease=PATIENCE, retry_after=0)


class TimeIsUp(BaseException):
    """As gevent's Timeout is."""


async def done(result):
    return await result if inspect.isawaitable(result) else result


class Blocking(unittest.IsolatedAsyncioTestCase):
    driver, cache_class, database = redis, mlcache.Cache, psycopg.Connection

    async def open(self, is_custom=False, **settings):
        asyncio.get_running_loop().set_debug(False)     # it costs most of the time
        if CLUSTER:
            self.client = self.driver.RedisCluster("127.0.0.1", CLUSTER, socket_timeout=PATIENCE)
        else:
            class Custom(self.driver.ConnectionPool):
                pass

            pool = (Custom if is_custom else self.driver.ConnectionPool).from_url(
                os.environ["MLC_REDIS_URL"], socket_timeout=PATIENCE, **settings)
            self.client = self.driver.Redis(connection_pool=pool)
        connection = await done(self.database.connect(autocommit=True))
        self.cache = self.cache_class(self.client, connection, OPTIONS)
        self.addCleanup(self.client.close if CLUSTER else pool.disconnect)
        self.addCleanup(connection.close)
        self.addCleanup(self.cache.close)
        await self.assert_own_values()

    async def read(self, name):
        return await done(self.cache.get_or_load("{reply}" + name, "SELECT %s::text", [name]))

    async def assert_own_values(self):
        hits = self.cache.stats()["hits"]
        self.assertEqual([await self.read(name) for name in "baba"], list("baba"))
        self.assertGreaterEqual(self.cache.stats()["hits"], hits + 2)

    async def assert_harmless(self, step):
        """The step's reply comes too late for the pool, which looks for one as it lends."""
        with self.patched("can_read", return_value=False):
            with self.patched("read_response", side_effect=TimeIsUp), self.assertRaises(TimeIsUp):
                await done(step())
            await self.assert_own_values()

    def patched(self, prefix, **behavior):
        """The names of these methods vary with the version of redis-py."""
        kind = self.driver.Connection if CLUSTER else self.driver.UnixDomainSocketConnection
        stack = contextlib.ExitStack()
        for name in dir(kind):
            if name.startswith(prefix):
                stack.enter_context(mock.patch.object(kind, name, **behavior))
        return stack

    async def test_after_a_read(self):
        for is_custom in {False, not CLUSTER}:
            await self.open(is_custom)
            await self.assert_harmless(lambda: self.read("a"))

    async def test_after_a_command_of_the_application(self):
        await self.open(is_custom=True)
        await done(self.client.get("{reply}a"))
        await self.assert_harmless(lambda: self.client.get("{reply}a"))

    if CLUSTER:
        async def test_redirections_are_followed(self):
            await self.open()
            cluster = self.enterContext(redis.RedisCluster("127.0.0.1", CLUSTER))
            slot, source = cluster.keyslot("{moving}"), cluster.get_node_from_key("{moving}")
            target, = (node for node in cluster.get_primaries() if node != source)
            old, new = (node.redis_connection.execute_command for node in (source, target))
            new(b"CLUSTER", "SETSLOT", slot, "IMPORTING", old(b"CLUSTER", "MYID"))
            old(b"CLUSTER", "SETSLOT", slot, "MIGRATING", new(b"CLUSTER", "MYID"))
            self.assertEqual(await self.cache._io.redis("SET", "{moving}", "there"), "OK")
            for node in new, old:
                node(b"CLUSTER", "SETSLOT", slot, "NODE", new(b"CLUSTER", "MYID"))
            self.assertEqual(await self.cache._io.redis("GETDEL", "{moving}"), "there")
    else:
        async def test_a_user_who_may_not_echo(self):
            REDIS.execute_command("ACL SETUSER mute on >mute ~* +@all -echo")
            await self.open(is_custom=True, username="mute", password="mute")
            await self.assert_harmless(lambda: self.client.lpop("{reply}a"))


class Asyncio(Blocking):
    driver, cache_class, database = redis.asyncio, mlcache.AsyncCache, psycopg.AsyncConnection


open_shop()
main()
