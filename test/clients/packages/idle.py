"""Every client outlives connections that a load balancer has forgotten."""
import asyncio
import contextlib
import gc
import json
import signal
import socket
import struct
import subprocess
import sys
import time
import types
import unittest
from concurrent.futures import ThreadPoolExecutor

import mlcache
import psycopg
import psycopg_pool
import redis
import uvloop
from mlcache._io import PURPOSE
from mlcproxy import Link, Proxy
from mlctest import PATIENCE, TIMEOUTS, main, quiesce, until
from rig import HERE, Agent, Failed, configure, sql
from scenarios import CLIENTS, TIMES

sys.path.append(str(HERE.parent / "history"))
import sentinel  # noqa: E402

IDLE = 0.2      # seconds after which the clients take a connection for idle
AGENTS = {client: Agent(client) for client in CLIENTS}
signal.signal(signal.SIGTERM, signal.default_int_handler)   # so that the servers are ended


class Balancer:
    """Stands before each of the servers, and puts its own ports into their replies."""

    def __init__(self, *servers: sentinel.Server) -> None:
        self.ports: dict[int, int] = {}
        self.gates: list[Gate] = []
        self.forgotten: dict[socket.socket, str] = {}
        self.dropped: list[bytes] = []      # packets that have met silence
        self.fatal = b""        # the answer to the next command with this word meets a reset
        for server in servers:
            self.ports[server.port] = port = sentinel.free_port()
            self.gates.append(Gate(self, port, server.port))

    @property
    def flows(self) -> set[socket.socket]:
        return set().union(*(gate.sockets for gate in self.gates))

    def forget(self, how: str) -> None:
        """What each connection carries next meets a "reset", or else "silence"."""
        time.sleep(IDLE)
        self.forgotten.update(dict.fromkeys(list(self.flows), how))

    def reset(self) -> None:
        """Ends each connection now, with a reset."""
        flows = set(self.flows)
        for client in flows:
            with contextlib.suppress(OSError):      # it may just have ended
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.shutdown(socket.SHUT_RD)
        until(lambda: not flows & self.flows, "the resets")

    def passes(self, link: Link, data: bytes) -> bool:
        how = self.forgotten.get(link.client)
        if how == "reset":
            raise ConnectionResetError
        if how:
            self.dropped.append(data)
        return not how

    def with_own_ports(self, data: bytes) -> bytes:
        for real, own in self.ports.items():
            for form in b":%d\r\n", b"\n%d\r\n":
                data = data.replace(form % real, form % own)
        return data


class Gate(Proxy):
    """The balancer's port for one server."""

    def __init__(self, balancer: Balancer, own: int, real: int) -> None:
        self.balancer = balancer
        super().__init__(("127.0.0.1", own), ("127.0.0.1", real))

    def to_server(self, link: Link, data: bytes) -> None:
        balancer = self.balancer
        if balancer.passes(link, data):
            link.server.sendall(data)
            if balancer.fatal and balancer.fatal in data:
                balancer.fatal, balancer.forgotten[link.client] = b"", "reset"

    def to_client(self, link: Link, data: bytes) -> None:
        if self.balancer.passes(link, data):
            link.client.sendall(self.balancer.with_own_ports(data))


def open_database(name: str, options: str) -> psycopg.Connection:
    sql(f"CREATE DATABASE {name}")
    session = psycopg.connect(dbname=name, autocommit=True)
    session.execute(f"""CREATE EXTENSION mlcache;
        CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
            OPTIONS ({options}, stream '100', {TIMEOUTS});
        CREATE TABLE item (id int PRIMARY KEY, views int); INSERT INTO item VALUES (1, 0)""")
    session.execute("""SELECT mlcache.attach('item', 'item:{id}',
                                             merge => '{"views": "sum", "insert": false}')""")
    quiesce(session.execute)
    return session


class Idle:
    """The clients take each step side by side, since they wait for their timeouts."""

    @classmethod
    def begin(cls, options: str) -> None:
        cls.database = cls.__name__.lower()
        cls.session = open_database(cls.database, options)

    def place(self, client: str) -> dict[str, str]:
        return {"database" if "redis" in client else "dbname": self.database}

    def in_each_client(self, scenario) -> None:
        """Runs a generator for each client, and forgets all connections whenever they yield."""
        for how, timeout in ("reset", PATIENCE), ("silence", 2):
            for client, agent in AGENTS.items():
                agent.open(self.address, self.place(client), False, None,
                           **{**TIMES, "timeout": timeout, "near_silence": 1, "retry_after": 0.1})
            runs = [scenario(agent, f"{self.id()}-{client}-{how}")
                    for client, agent in AGENTS.items()]
            with ThreadPoolExecutor(len(runs)) as workers:
                while any(list(workers.map(lambda run: next(run, False), runs))):
                    self.balancer.forget(how)
                list(workers.map(lambda agent: agent.end(), AGENTS.values()))

    def test_locks(self) -> None:
        def scenario(cache, name):
            cache.new_lock("lock", name, ttl=600)
            cache.hold(name, "SELECT")
            yield True
            self.assertTrue(cache.on_lock("lock", "acquire"), name)
            yield True
            cache.on_lock("lock", "release")
            self.assertEqual(self.session.execute(
                "SELECT * FROM mlcache.lock_holders(%s)", [name]).fetchall(), [])

        self.in_each_client(scenario)

    def test_hits(self) -> None:
        def scenario(cache, name):
            def read(value, **options):
                before = cache.stats()["reasons"]
                found = cache.by_query(name, f"SELECT '{value}'", **options)
                return found, next(word for word, count in cache.stats()["reasons"].items()
                                   if count > before.get(word, 0))

            def await_hits(value):
                until(lambda: read(value) == (value, "redis"), f"a hit of {name}")
                if not isinstance(self.address, int):       # a cluster has no near cache
                    until(lambda: read(value, near=True) == (value, "near"), f"a copy of {name}")

            await_hits("old")
            yield True
            if name.endswith("reset") and "ioredis" not in name:    # its cluster drops the node
                self.assertEqual(read("old"), ("old", "redis"), name)
            cache.invalidate(name)
            await_hits("new")

        self.in_each_client(scenario)

    def test_merges_count_once(self) -> None:
        def scenario(cache, name):
            until(lambda: cache.merge("item:1", {"views": 0}) == "redis")
            yield True
            cache.merge("item:1", {"views": 1})
            until(lambda: cache.merge("item:1", {"views": 0}) == "redis")

        self.in_each_client(scenario)
        self.session.execute("SELECT mlcache.flush('item')")
        self.assertEqual(self.session.execute("SELECT views FROM item").fetchone(),
                         (2 * len(CLIENTS),))

    def test_events(self) -> None:
        def scenario(cache, name):
            cache.follow(cache.position())
            for value in "ab":
                self.session.execute("SELECT mlcache.set(%s, %s)", [name, json.dumps(value)])
                while (event := cache.next_event())["key"] != name:
                    self.assertNotEqual(event["op"], "gap", name)
                self.assertEqual(json.loads(event["payload"]), value)
                yield True

        self.in_each_client(scenario)


class OneRedis(Idle, unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.server = sentinel.Server()
        cls.balancer = Balancer(cls.server)
        cls.address = f"redis://127.0.0.1:{cls.balancer.ports[cls.server.port]}"
        cls.begin(f"url 'redis://127.0.0.1:{cls.server.port}'")

    def test_one_dead_connection_stands_for_all_idle_ones(self) -> None:
        def job(number):
            with cache.lock(f"job:{number}"):
                pass

        others = set(self.balancer.flows)
        with (psycopg_pool.ConnectionPool(f"dbname={self.database}") as pool,
              mlcache.Cache(self.address, pool, mlcache.Options(timeout=PATIENCE)) as cache,
              ThreadPoolExecutor(4) as workers):
            until(lambda: list(workers.map(job, range(8)))
                  and len(self.balancer.flows - others) > 1)
            own = self.balancer.flows - others
            self.balancer.forget("reset")
            job(0)
            until(lambda: not own & self.balancer.flows)

    @unittest.skipIf(redis.VERSION < (5,), "older versions never close a dropped client's pool")
    def test_a_reconnect_spares_the_connections_of_other_threads(self) -> None:
        with mlcache.Cache(self.address, self.session, mlcache.Options(timeout=PATIENCE)) as cache:
            asyncio.run(cache._io.reconnect())
            busy = cache._io.client.connection_pool.get_connection(*PURPOSE)
            busy.send_command("ECHO", "mine")
            asyncio.run(cache._io.reconnect())
            gc.collect()
            self.assertEqual(busy.read_response(), b"mine")
            busy.disconnect()

    def test_a_release_reaches_a_redis_that_pauses(self) -> None:
        def release(agent):
            with self.assertRaises(Failed):
                agent.on_lock("lock", "release")

        # With a password, no connection opens during the pause.
        self.server.execute_command("ACL", "SETUSER", "shop", "on", ">secret", "~*", "&*", "+@all")
        address = f"redis://shop:secret@127.0.0.1:{self.server.port}"
        for client, agent in AGENTS.items():
            agent.open(address, self.place(client), False, None, **{**TIMES, "timeout": 2})
            agent.new_lock("lock", f"paused:{client}", ttl=600)
            self.assertTrue(agent.on_lock("lock", "acquire"))
        time.sleep(IDLE)
        self.server.process.send_signal(signal.SIGSTOP)
        try:
            with ThreadPoolExecutor(len(AGENTS)) as workers:
                list(workers.map(release, AGENTS.values()))
        finally:
            self.server.process.send_signal(signal.SIGCONT)
        until(lambda: not self.session.execute(
            "SELECT FROM mlcache.lock_holders('paused')").rowcount, "the releases")
        for agent in AGENTS.values():
            agent.end()

    def test_a_read_that_times_out_leaves_a_connection_for_the_release(self) -> None:
        self.server.execute_command("ACL", "SETUSER", "shop", "on", ">secret", "~*", "&*", "+@all")
        address = f"redis://shop:secret@127.0.0.1:{self.server.port}"
        with mlcache.Cache(address, self.session, mlcache.Options(timeout=2)) as cache:
            until(lambda: cache.get("item:1") and cache.stats()["hits"])
            with self.assertRaises(redis.RedisError), contextlib.ExitStack() as pause:
                with cache.lock("reading", ttl=600):
                    pause.callback(self.server.process.send_signal, signal.SIGCONT)
                    self.server.process.send_signal(signal.SIGSTOP)
                    with self.assertRaises(TimeoutError):
                        cache._io.direct("TIME")
        until(lambda: not self.session.execute(
            "SELECT FROM mlcache.lock_holders('reading')").rowcount, "the release")

    @contextlib.contextmanager
    def forgotten_node(self, client: str, timeout: float, **driver: int):
        if client not in CLIENTS:
            self.skipTest(f"{client} is not among MLC_CLIENTS")
        agent = Agent(client)
        try:
            agent.open({"url": self.address, **driver}, {"database": self.database}, False, None,
                       **{**TIMES, "timeout": timeout})
            agent.new_lock("lock", self.id(), ttl=600)
            until(lambda: agent.by_query(self.id(), "SELECT 'a'") and agent.stats()["hits"])
            self.balancer.forget("silence")
            yield agent
        finally:
            agent.process.kill()    # destroy() of node-redis' pool may leave busy connections open
            agent.process.communicate()

    def test_a_command_timeout_of_ioredis_counts_as_silence(self) -> None:
        with self.forgotten_node("ioredis", PATIENCE, commandTimeout=1000) as cache:
            self.assertTrue(cache.on_lock("lock", "acquire"))
            link = self.balancer.flows - set(self.balancer.forgotten)
            enough = len(self.balancer.dropped) + 2      # each follows a timeout of the driver
            until(lambda: len(self.balancer.dropped) >= enough, "more probes")
            cache.on_lock("lock", "release")
            self.assertEqual(self.balancer.flows - set(self.balancer.forgotten), link)

    def test_node_stays_away_from_a_client_that_blocks_again(self) -> None:
        def is_probed():
            """Does a probe wait behind the BLPOP?"""
            return not self.server.llen(jobs) and any(
                "b" in each["flags"] and each["cmd"] == "blpop" and int(each["qbuf"])
                for each in self.server.client_list())

        for client in {"ioredis", "node-redis"} & set(CLIENTS):
            cache, jobs, others = AGENTS[client], f"jobs:{client}", set(self.balancer.flows)
            cache.open(self.address, self.place(client), False, None, **{**TIMES, "timeout": 2})
            cache.hold(jobs, "SELECT")
            own = self.balancer.flows - others
            cache.take_jobs(jobs)
            time.sleep(IDLE)
            cache.hold(jobs, "SELECT")
            link, = self.balancer.flows - others - own
            until(is_probed)
            time.sleep(1)       # so that its answer is late
            self.server.rpush(jobs, "first")
            until(lambda: is_probed() or link not in self.balancer.flows, "the next probe")
            self.assertIn(link, self.balancer.flows, client)
            self.server.rpush(jobs, "last")
            until(lambda: link not in self.balancer.flows, "the end of the link")
            cache.end()

    def test_a_lock_is_not_sent_on_an_idle_connection_that_is_silent(self) -> None:
        """It might arrive after its release."""
        with mlcache.Cache(self.address, self.session, mlcache.Options(timeout=2)) as cache:
            with cache.lock("late"):
                self.balancer.dropped.clear()
            self.balancer.forget("silence")
            with cache.lock("late"):
                self.assertNotIn(b"mlc_lock", b"".join(self.balancer.dropped))

    def test_uvloop_outlives_a_reset(self) -> None:
        async def reset():
            self.balancer.reset()
            await asyncio.sleep(IDLE)

        async def work():
            async with (await psycopg.AsyncConnection.connect(
                            dbname=self.database, autocommit=True) as session,
                        mlcache.AsyncCache(self.address, session,
                                           mlcache.Options(timeout=PATIENCE)) as cache):
                await cache.get("item:1")
                await reset()
                self.assertIn("views", await cache.get("item:1"))
                await reset()
                async with cache.lock("uvloop"):
                    await reset()
                # The pool of redis-py 4 lends no connection that was reset, so reset a lent one.
                with self.assertRaises(redis.ConnectionError):
                    async with cache._io.link() as link:
                        await reset()
                        await cache._io.send(link, "TIME")

        with contextlib.closing(uvloop.new_event_loop()) as loop:
            loop.run_until_complete(work())

    def test_a_pool_of_node_redis_gets_its_first_lock(self) -> None:
        with self.forgotten_node("node-redis", 2, minimum=5) as cache:
            self.assertTrue(cache.on_lock("lock", "acquire"))
            cache.on_lock("lock", "release")


class Selected(unittest.TestCase):
    """The application has chosen database 2 with select()."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.server = sentinel.Server()
        cls.balancer = Balancer(cls.server)
        cls.url = f"redis://127.0.0.1:{cls.balancer.ports[cls.server.port]}"
        cls.session = open_database("selected", f"url 'redis://127.0.0.1:{cls.server.port}/2'")

    def open(self, client: str) -> Agent:
        if client not in CLIENTS:
            self.skipTest(f"{client} is not among MLC_CLIENTS")
        AGENTS[client].open({"url": self.url, "select": 2}, {"database": "selected"}, False, None,
                            **{**TIMES, "timeout": 2})
        self.addCleanup(AGENTS[client].end)
        return AGENTS[client]

    def test_ioredis_is_followed(self) -> None:
        cache = self.open("ioredis")
        until(lambda: cache.merge("item:1", {"views": 0}) == "redis")
        cache.new_lock("lock", "payout")
        with self.session.transaction():
            self.session.execute("SELECT mlcache.lock('payout')")
            self.balancer.forget("silence")
            self.assertFalse(cache.on_lock("lock", "acquire"))
        until(lambda: cache.on_lock("lock", "acquire"))
        cache.on_lock("lock", "release")

    def test_node_redis_locks_only_on_its_own_connection(self) -> None:
        cache = self.open("node-redis")
        cache.new_lock("lock", "refund")
        self.balancer.forget("silence")
        with self.assertRaisesRegex(Failed, "did not answer"):
            cache.on_lock("lock", "acquire")
        until(lambda: cache.get("item:1") and cache.stats()["hits"])
        until(lambda: cache.merge("item:1", {"views": 0}) == "redis")

    def test_python_warns(self) -> None:
        def lock(client):
            with (client, mlcache.Cache(client, self.session) as cache, cache.lock("python")):
                pass

        with self.assertNoLogs("mlcache"):
            lock(redis.Redis(port=self.server.port, db=2, socket_timeout=PATIENCE))
        client = redis.Redis(port=self.server.port, socket_timeout=PATIENCE)
        client.select(2)
        with self.assertLogs("mlcache") as logs:
            lock(client)
        self.assertIn("not with select()", logs.output[0])


class Tls(unittest.TestCase):
    def test_asyncio_does_not_wait_for_dead_connections_to_close(self) -> None:
        async def job(cache):
            async with cache.lock("tls", shared=True):
                pass

        async def work():
            async with (await psycopg.AsyncConnection.connect(
                            dbname="tls", autocommit=True) as session,
                        mlcache.AsyncCache(url, session) as cache):
                while len(balancer.flows) < 2:
                    await asyncio.gather(job(cache), cache.get("item:1"))
                async with cache.lock("tls"):
                    balancer.forget("silence")
                await job(cache)

        subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
                       "-subj /CN=redis -addext subjectAltName=IP:127.0.0.1 "
                       "-keyout key.pem -out cert.pem".split(), check=True, capture_output=True)
        port = sentinel.free_port()
        server = sentinel.Server(f"tls-port {port}\ntls-cert-file cert.pem\n"
                                 "tls-key-file key.pem\ntls-auth-clients no\n")
        balancer = Balancer(types.SimpleNamespace(port=port))
        open_database("tls", f"url 'redis://127.0.0.1:{server.port}'").close()
        url = (f"rediss://127.0.0.1:{balancer.ports[port]}?ssl_ca_certs=cert.pem"
               f"&socket_timeout=2&socket_connect_timeout={10 * PATIENCE}")
        asyncio.run(asyncio.wait_for(work(), PATIENCE))


class Sentinel(Idle, unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        watcher = sentinel.Sentinel()
        cls.balancer = Balancer(watcher, watcher.master)
        cls.address = {"sentinel": cls.balancer.ports[watcher.port]}
        cls.begin(f"url 'redis://127.0.0.1:{watcher.port}', sentinel 'main'")


class Failover(unittest.TestCase):
    def test_a_link_of_node_redis_leaves_a_deposed_master(self) -> None:
        if "node-redis" not in CLIENTS:
            self.skipTest("node-redis is not among MLC_CLIENTS")
        agent, watcher = AGENTS["node-redis"], sentinel.Sentinel()
        watcher.add_replica()
        agent.open({"sentinel": watcher.port}, {}, False, None, **TIMES)
        self.addCleanup(agent.end)
        agent.open_link()
        self.assertEqual(agent.port_of_link(), watcher.master.port)
        # Sentinel must not demote it, since that ends the link too.
        watcher.promote().execute_command("ACL", "SETUSER", "default", "-multi", "-client|kill")
        until(lambda: agent.port_of_link() == watcher.master.port, "the new master")


class Cluster(Idle, unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        nodes = [sentinel.Server(f"cluster-enabled yes\ncluster-config-file nodes{number}\n"
                                 "cluster-announce-ip 127.0.0.1\ncluster-node-timeout 600000\n")
                 for number in range(2)]
        for number, node in enumerate(nodes):
            node.execute_command("CLUSTER", "ADDSLOTSRANGE", 8192 * number, 8192 * number + 8191)
        nodes[0].execute_command("CLUSTER", "MEET", "127.0.0.1", nodes[1].port)
        until(lambda: all(node.cluster("INFO")["cluster_state"] == "ok" for node in nodes))
        cls.balancer = Balancer(*nodes)
        cls.address = cls.balancer.ports[nodes[0].port]
        cls.begin(f"url 'redis://127.0.0.1:{nodes[0].port}', cluster 'true'")

    def test_python_does_not_repeat_a_release(self) -> None:
        client = redis.RedisCluster("127.0.0.1", self.address, socket_timeout=PATIENCE)
        with client, mlcache.Cache(client, self.session) as cache:
            with self.assertRaises(redis.ConnectionError), cache.lock("once", ttl=600):
                self.balancer.fatal = b"mlc_unlock"
        self.assertFalse(self.session.execute("SELECT FROM mlcache.lock_holders('once')").rowcount)


def tearDownModule() -> None:
    for agent in AGENTS.values():
        agent.stop()


configure("mlcache.buffer_keys", "100000")
main()
