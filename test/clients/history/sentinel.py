"""A Redis master with a replica and a sentinel, on loopback and in the current directory."""
import atexit
import contextlib
import os
import pathlib
import random
import socket
import subprocess

import mlctest
import redis


def until(what, condition):
    mlctest.until(condition, what, despite=(redis.RedisError,))


def spawn(command, **options):
    # Linux may share the CPUs out by session, and each backend has its own.
    process = subprocess.Popen([str(word) for word in command], start_new_session=True, **options)
    atexit.register(process.kill)
    return process


def free_port():
    """Is below those that the system hands out, so a killed server's port stays unused."""
    while True:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", random.randrange(8000, 10000)))
            return probe.getsockname()[1]


class Server(redis.Redis):
    def __init__(self, lines="", *arguments):
        self.port = free_port()
        conf = pathlib.Path(f"redis{self.port}.conf").absolute()
        conf.write_text(f"bind 127.0.0.1\nport {self.port}\nlogfile redis{self.port}.log\n"
                        f"save ''\ndbfilename {self.port}.rdb\nrepl-diskless-sync-delay 0\n{lines}")
        self.process = spawn([os.environ["MLC_REDIS_SERVER"], conf, *arguments])
        super().__init__("127.0.0.1", self.port, decode_responses=True)
        until("Redis", lambda: self.info("server")["process_id"] == self.process.pid)


class Sentinel(Server):
    """It fails over only when told to, since a busy machine's master may look dead."""

    def __init__(self):
        self.master = Server()
        super().__init__(f"sentinel monitor main 127.0.0.1 {self.master.port} 1\n"
                         "sentinel down-after-milliseconds main 600000\n", "--sentinel")
        self.execute_command("SENTINEL", "DEBUG", "INFO-PERIOD", 300, "TILT-PERIOD", 1000)

    def add_replica(self):
        """Also makes the sentinel forget earlier masters, which it would choose from."""
        self.replica = Server(f"replicaof 127.0.0.1 {self.master.port}\n")
        self.execute_command("SENTINEL", "RESET", "main")
        until("the replica", lambda: any(
            each["master-link-status"] == "ok" for each in self.sentinel_slaves("main")))

    def promote(self):
        """Returns the old master, which has not been told."""
        until("a failover", lambda: self.sentinel_failover("main"))
        until("the new master", lambda: self.sentinel_master("main")["port"] == self.replica.port)
        old, self.master = self.master, self.replica
        return old
