"""One Redis process."""
import os
import shutil
from typing import Any, Callable

import mlctest
import redis

from machine import HOST, PORTS, Machine
from waiting import until

mlctest.name_unix_sockets(redis)


class Node:
    """`options` gives the arguments for each start, since passwords change during a day."""

    def __init__(self, machine: Machine, options: Callable[["Node"], list[object]]) -> None:
        self.machine, self.options = machine, options
        self.dir, self.port = machine.new_dir(), next(PORTS)
        self.socket, self.address = self.dir / "sock", f"{HOST}:{self.port}"
        self.client: Any = redis.Redis(unix_socket_path=str(self.socket), decode_responses=True)
        self.start()

    def __call__(self, *command: object) -> Any:
        return self.client.execute_command(*command)

    def start(self) -> None:
        self.process = self.machine.spawn(
            os.environ["MLC_REDIS_SERVER"], *self.options(self), "--dir", self.dir,
            "--unixsocket", self.socket, "--bind", HOST, "--port", self.port,
            "--protected-mode", "no")
        until("Redis starts", lambda: not self.client.info().get("loading"))

    def stop(self, how: str = "fast") -> None:
        """With "kill" it saves nothing, and with "empty" it also loses its data files."""
        if how == "fast":
            self.process.terminate()
        else:
            self.process.kill()
        until("Redis stops", lambda: self.process.poll() is not None)
        if how == "empty":
            (self.dir / "dump.rdb").unlink(missing_ok=True)
            shutil.rmtree(self.dir / "appendonlydir", ignore_errors=True)

    def follow(self, master: "Node") -> None:
        self("REPLICAOF", HOST, master.port)
        self.catch_up(master)

    def catch_up(self, master: "Node") -> None:
        """Waits until this replica has all that its master has now."""
        until("the replica follows",
              lambda: self.client.info("replication").get("master_link_status") == "up")
        offset = master.client.info("replication")["master_repl_offset"]
        until("the replica catches up",
              lambda: self.client.info("replication")["slave_repl_offset"] >= offset)
