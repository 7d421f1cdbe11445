"""The Redis of a day: one server, one behind Sentinel, or a cluster."""
from typing import Any, Iterable, Sequence

import redis
from redis.crc import key_slot

from machine import HOST, Machine
from redis_node import Node
from waiting import PATIENCE, until

# No node is taken for dead by chance.  The steps ask for each failover.
NEVER_MS = int(10_000 * PATIENCE)


class Redis:
    """What all topologies share, including the application's client."""

    # The options of CREATE SERVER that lead here.
    location: str

    def __init__(self, machine: Machine, aof: bool, rights: str) -> None:
        self.machine, self.aof, self.rights = machine, aof, rights
        self.passwords = ["first"]
        self.masters: list[Node] = []
        self.others: list[Node] = []        # replicas and sentinels

    def user(self, rights: str) -> list[object]:
        return ["--user", "mlcache", "on", *rights.split(), *(f">{p}" for p in self.passwords)]

    def options(self, node: Node) -> list[object]:
        return ["--save", 9999, 1, "--appendonly", "yes" if self.aof else "no",
                "--appendfsync", "no", "--repl-diskless-sync-delay", 0,
                "--replica-announce-ip", HOST, *self.user(self.rights)]

    def new_node(self) -> Node:
        return Node(self.machine, self.options)

    def master_of(self, key: str) -> Node:
        return self.masters[0]

    def __call__(self, command: str, key: str, *arguments: object) -> Any:
        """Runs a command on the master that has its key."""
        return self.master_of(key)(command, key, *arguments)

    def on_masters(self, *command: object) -> list[Any]:
        return [master(*command) for master in self.masters]

    def on_all(self, *command: object) -> None:
        for node in self.masters + self.others:
            node(*command)

    def pipeline(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        """Runs commands that have one key each.  No hash slot may be moving."""
        masters = [self.master_of(command[1]) for command in commands]
        pipes = {master: master.client.pipeline(transaction=False) for master in set(masters)}
        for master, command in zip(masters, commands):
            pipes[master].execute_command(*command)
        replies = {master: iter(pipe.execute()) for master, pipe in pipes.items()}
        return [next(replies[master]) for master in masters]

    def count(self, keys: Iterable[str]) -> int:
        return sum(self.pipeline([("EXISTS", key) for key in keys]))


class Single(Redis):
    """One server behind an address that can pass to another, as at a hosted service."""

    def __init__(self, machine: Machine, aof: bool, rights: str) -> None:
        super().__init__(machine, aof, rights)
        self.new_address(self.new_node())

    def new_address(self, node: Node) -> None:
        self.link = self.machine.new_dir() / "redis"
        self.location = f"url 'unix://{self.link}'"
        self.switch_to(node)

    def switch_to(self, node: Node) -> None:
        (node.dir / "link").symlink_to(node.socket)
        (node.dir / "link").replace(self.link)
        self.masters = [node]


class Sentinel(Redis):
    """A master, a replica, and one sentinel."""

    def __init__(self, machine: Machine, aof: bool, rights: str) -> None:
        super().__init__(machine, aof, rights)
        master, replica = self.new_node(), self.new_node()
        replica.follow(master)
        self.masters = [master]
        self.sentinel = Node(machine, self.sentinel_options)
        self.others = [replica, self.sentinel]
        self.location = f"url 'redis://{self.sentinel.address}', sentinel 'main'"

    def sentinel_options(self, node: Node) -> list[object]:
        file = node.dir / "sentinel.conf"
        file.write_text(f"sentinel monitor main {HOST} {self.masters[0].port} 1\n"
                        f"sentinel down-after-milliseconds main {NEVER_MS}\n")
        return [file, "--sentinel", *self.user("&* +@all")]

    def fail_over(self) -> None:
        """Kills the master, and brings it back as the new master's replica."""
        old, new = self.masters[0], self.others[0]
        new.catch_up(old)
        old.stop("kill")
        self.promote()
        old.start()
        old.follow(new)

    def promote(self) -> None:
        old, new = self.masters[0], self.others[0]
        until("Sentinel begins a failover", lambda: self.sentinel("SENTINEL", "FAILOVER", "main"))
        until("Sentinel has a new master",
              lambda: self.sentinel.client.sentinel_master("main")["port"] == new.port)
        self.masters[0], self.others[0] = new, old


class Cluster(Redis):
    """Three masters, of which the first has a replica."""

    def __init__(self, machine: Machine, aof: bool, rights: str) -> None:
        super().__init__(machine, aof, rights + " +asking +cluster|slots +zcard +cluster|nodes"
                         " +cluster|countkeysinslot")
        self.masters, self.others = [self.new_node() for _ in range(3)], [self.new_node()]
        # For each hash slot, the index of its master.
        self.owners = [slot * 3 // 16384 for slot in range(16384)]
        for index, master in enumerate(self.masters):
            first = self.owners.index(index)
            master("CLUSTER", "ADDSLOTSRANGE", first, first + self.owners.count(index) - 1)
            master("CLUSTER", "SET-CONFIG-EPOCH", index + 1)
        for master in self.masters:
            self.on_all("CLUSTER", "MEET", HOST, master.port)
        until("the replica knows its master", lambda: self.others[0](
            "CLUSTER", "REPLICATE", self.masters[0]("CLUSTER", "MYID")))
        self.await_agreement()
        addresses = ",".join(node.address for node in self.masters + self.others)
        self.location = f"url 'redis://{addresses}', cluster 'true'"

    def options(self, node: Node) -> list[object]:
        return ["--cluster-enabled", "yes", "--cluster-announce-ip", HOST,
                "--cluster-node-timeout", NEVER_MS, "--cluster-allow-replica-migration", "no",
                *super().options(node)]

    def master_of(self, key: str) -> Node:
        return self.masters[self.owners[key_slot(key.encode())]]

    def await_agreement(self) -> None:
        """Waits until each node serves, and knows the master of each range of hash slots."""
        def agrees(node: Node) -> bool:
            return "cluster_state:ok" in node("CLUSTER", "INFO") and all(
                master[1] == self.masters[self.owners[first]].port
                for first, _, master, *_ in node("CLUSTER", "SLOTS"))
        until("the cluster agrees", lambda: all(map(agrees, self.masters + self.others)))

    def fail_over(self) -> None:
        """Kills the first master, which comes back as the new master's replica."""
        old, new = self.masters[0], self.others[0]
        new.catch_up(old)
        old.stop("kill")
        new("CLUSTER", "FAILOVER", "TAKEOVER")
        self.masters[0], self.others[0] = new, old
        old.start()
        self.await_agreement()

    def move_slot_of(self, key: str) -> None:
        """Moves a hash slot to the next master, key by key as redis-cli does."""
        def epoch(node: Node) -> str:
            return str(node("CLUSTER", "INFO").split("cluster_current_epoch:")[1].split()[0])

        # Otherwise two moves can take the same epoch, and leave a hash slot that no master serves.
        until("the masters know of the last move", lambda: len(set(map(epoch, self.masters))) == 1)
        slot = key_slot(key.encode())
        index = (self.owners[slot] + 1) % len(self.masters)
        source, target = self.master_of(key), self.masters[index]
        target("CLUSTER", "SETSLOT", slot, "IMPORTING", source("CLUSTER", "MYID"))
        source("CLUSTER", "SETSLOT", slot, "MIGRATING", target("CLUSTER", "MYID"))
        while keys := source("CLUSTER", "GETKEYSINSLOT", slot, 10):
            source("MIGRATE", HOST, target.port, "", 0, NEVER_MS, "REPLACE", "KEYS", *keys)
        for master in dict.fromkeys([target, source, *self.masters]):
            master("CLUSTER", "SETSLOT", slot, "NODE", target("CLUSTER", "MYID"))
        self.owners[slot] = index

    def __call__(self, command: str, key: str, *arguments: object) -> Any:
        try:
            return super().__call__(command, key, *arguments)
        except redis.ResponseError as error:
            if not str(error).startswith("ASK "):
                raise
            target, = (node for node in self.masters if str(error).endswith(node.address))
        pipe = target.client.pipeline(transaction=False)
        return pipe.execute_command("ASKING").execute_command(command, key, *arguments).execute()[1]
