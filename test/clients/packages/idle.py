"""Every client outlives connections that a load balancer has forgotten."""
import contextlib
import json
import select
import signal
import socket
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import mlcache
import psycopg
import psycopg_pool
from mlctest import PATIENCE, TIMEOUTS, main, quiesce, until
from rig import HERE, Agent, Failed, sql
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
        self.flows: set[socket.socket] = set()
        self.forgotten: dict[socket.socket, str] = {}
        self.dropped = 0        # packets that have met silence
        for server in servers:
            self.ports[server.port] = port = sentinel.free_port()
            listener = socket.create_server(("127.0.0.1", port))
            threading.Thread(target=self._accept, args=[listener, server.port], daemon=True).start()

    def forget(self, how: str) -> None:
        """What each connection carries next meets a "reset", or else "silence"."""
        time.sleep(IDLE)
        self.forgotten.update(dict.fromkeys(list(self.flows), how))

    def _accept(self, listener: socket.socket, port: int) -> None:
        while True:
            client = listener.accept()[0]
            self.flows.add(client)
            threading.Thread(target=self._carry, args=[client, port], daemon=True).start()

    def _carry(self, client: socket.socket, port: int) -> None:
        with (client, contextlib.suppress(OSError),
              socket.create_connection(("127.0.0.1", port)) as server):
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                if client in self.forgotten:
                    if self.forgotten[client] == "reset":
                        break
                    self.dropped += 1
                elif source is client:
                    server.sendall(data)
                else:
                    client.sendall(self._with_own_ports(data))
        self.flows.remove(client)

    def _with_own_ports(self, data: bytes) -> bytes:
        for real, own in self.ports.items():
            for form in b":%d\r\n", b"\n%d\r\n":
                data = data.replace(form % real, form % own)
        return data


class Idle:
    """The clients take each step side by side, since they wait for their timeouts."""

    @classmethod
    def begin(cls, options: str) -> None:
        cls.database = cls.__name__.lower()
        sql(f"CREATE DATABASE {cls.database}")
        cls.session = psycopg.connect(dbname=cls.database, autocommit=True)
        cls.session.execute(f"""CREATE EXTENSION mlcache;
            CREATE SERVER redis FOREIGN DATA WRAPPER mlcache
                OPTIONS ({options}, stream '100', {TIMEOUTS});
            CREATE TABLE item (id int PRIMARY KEY, views int); INSERT INTO item VALUES (1, 0)""")
        cls.applied("""SELECT mlcache.attach('item', 'item:{id}', merge => '{"views": "sum"}')""")

    @classmethod
    def applied(cls, change: str) -> None:
        cls.session.execute(change)
        quiesce(cls.session.execute)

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
            enough = self.balancer.dropped + 2      # each follows a timeout of the driver
            until(lambda: self.balancer.dropped >= enough, "more probes")
            cache.on_lock("lock", "release")
            self.assertEqual(self.balancer.flows - set(self.balancer.forgotten), link)

    def test_a_pool_of_node_redis_gets_its_first_lock(self) -> None:
        with self.forgotten_node("node-redis", 2, minimum=5) as cache:
            self.assertTrue(cache.on_lock("lock", "acquire"))
            cache.on_lock("lock", "release")


class Sentinel(Idle, unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        watcher = sentinel.Sentinel()
        cls.balancer = Balancer(watcher, watcher.master)
        cls.address = {"sentinel": cls.balancer.ports[watcher.port]}
        cls.begin(f"url 'redis://127.0.0.1:{watcher.port}', sentinel 'main'")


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


def tearDownModule() -> None:
    for agent in AGENTS.values():
        agent.stop()


main()
