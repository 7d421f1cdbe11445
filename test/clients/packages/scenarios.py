"""What the scenarios for all clients share.

MLC_CLIENTS names the clients to test.  MLC_CLUSTER is the port of a node of a Redis Cluster.
"""
import contextlib
import json
import os
import re
import unittest

from mlctest import until
from rig import HERE, REDIS, Agent, Failed, Wire, applied, make_shop, sql

CLIENTS = os.environ.get("MLC_CLIENTS", "blocking asyncio ioredis node-redis").split()
CLUSTER = int(os.environ.get("MLC_CLUSTER", 0))
WIRE = Wire()
# No time runs out unless a test wants it to.
TIMES = dict(timeout=600, lease=600, patience=600, retry_after=0, negative_ttl=600,
             near_ttl=600, near_silence=600, queue_time=600)


class Scenario:
    table = "product"

    @classmethod
    def setUpClass(cls):
        cls.cache = Agent(cls.client)
        cls.addClassCleanup(cls.cache.stop)

    def open(self, pool=True, postgres={}, user=None, **options):
        """Makes a cache, and a row whose name is "old".  An option of None has its default."""
        applied(f"INSERT INTO {self.table} (name) VALUES ('old')")
        self.number = sql(f"SELECT max(id) FROM {self.table}")
        self.key, self.free = f"{self.table}:{self.number}", f"free:{self.number}"
        self.query = f"SELECT row_to_json(p)::text FROM {self.table} p WHERE id = {self.number}"
        self.change = f"UPDATE {self.table} SET name = 'new' WHERE id = {self.number}"
        options = {name: value for name, value in {**TIMES, **options}.items() if value is not None}
        self.cache.open(CLUSTER or WIRE.path, postgres, pool, user, **options)
        self.addCleanup(self.cache.end)

    def readers(self):
        return [lambda **o: self.cache.get(self.key, **o),
                lambda **o: self.cache.by_query(self.key, self.query, **o),
                lambda **o: self.cache.by_function(self.free, self.query, tags=["search"], **o)]

    def all_read(self, name, **options):
        self.assertEqual([json.loads(read(**options))["name"] for read in self.readers()],
                         [name] * 3)

    def fill(self, key, query, **options):
        """Reads until Redis answers, as a second loader shows that is not run."""
        def hit():
            value = self.cache.by_query(key, query, **options)
            with contextlib.suppress(Failed):
                return self.cache.by_query(key, "SELECT 1 / 0", **options) == value
        until(hit)

    def fails(self, pattern, call, *args, **options):
        self.assertRaisesRegex(Failed, pattern, call, *args, **options)

    def allow(self, lines=None):
        """Gives the user "app" the first so many of the manual's ACL lines."""
        manual = (HERE.parents[2] / "docs/reference/redis.md").read_text("utf-8")
        REDIS.acl_deluser("app")
        for line in re.findall("^ACL SETUSER app .*", manual, re.M)[:lines]:
            REDIS.execute_command(*line.replace("product", self.table).split())
        return "app"

    def is_near(self, read):
        WIRE.commands.clear()
        read(near=True)
        return WIRE.count(b"_peek") + WIRE.count(b"mlc_get") == 0

    def keep_near(self, read):
        until(lambda: self.is_near(read))


def open_shop():
    if CLUSTER:
        make_shop(f"url 'redis://127.0.0.1:{CLUSTER}', cluster 'true', stream '10000', "
                  "arming_timeout '0'")
    else:
        make_shop()


def for_each_client(*suites):
    cases = [type(f"{suites[0].__name__}_{client}", (*suites, unittest.TestCase),
                  {"client": client}) for client in CLIENTS]
    return {case.__name__: case for case in cases}
