"""A short way to Redis for the blocking cache's reads and fills of one key.

redis-py's pool, packer and parser cost several times what Redis does for a hit.  So these calls
use connections of their own, which redis-py only opens.  Anything unusual is left to redis-py,
by sending the call again.  That is harmless: a lease goes to the same token twice, and fills once.
"""
import os
from typing import Any, BinaryIO, Sequence

from ._interrupts import let_through
from ._io import Argument

Reply = list[str | int] | str
ARRAY, STRING, INTEGER, ERROR = b"*$:-"


class Link:
    def __init__(self, pool: Any) -> None:
        self.connection = pool.connection_class(**pool.connection_kwargs)
        self.connection.connect()
        self.socket = self.connection._sock
        self.file: BinaryIO = self.socket.makefile("rb")

    def ask(self, command: bytes) -> Reply | None:
        """Returns a string or flat array, which is empty for an error.  None ends the link."""
        self.socket.sendall(command)
        file = self.file
        line = file.readline()
        if not line.endswith(b"\n"):
            return None
        if line[0] == STRING:
            return self._string(int(line[1:]))
        if line[0] != ARRAY:
            return [] if line[0] == ERROR else None
        reply: list[str | int] = []
        for _ in range(int(line[1:])):
            line = file.readline()
            if not line.endswith(b"\n") or line[0] not in (STRING, INTEGER):
                return None
            number = int(line[1:])
            if (item := number if line[0] == INTEGER else self._string(number)) is None:
                return None
            reply.append(item)
        return reply

    def _string(self, size: int) -> str | None:
        if size < 0 or len(data := self.file.read(size + 2)) < size + 2:
            return None
        return data[:size].decode(errors="surrogateescape")

    def close(self) -> None:
        """In a forked child, redis-py leaves the parent's connection open."""
        self.file.close()
        self.connection.disconnect()


class Direct:
    """Threads may share it."""

    def __init__(self, pool: Any) -> None:
        self.pool = pool
        self.pid = os.getpid()
        self.idle: list[Link] = []
        self.closings = 0

    def call(self, words: Sequence[Argument]) -> Reply | None:
        """Raises if Redis is silent or cannot be reached.  Without a reply, ask redis-py."""
        data = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        command = b"*%d\r\n%b" % (
            len(data), b"".join([b"$%d\r\n%b\r\n" % (len(word), word) for word in data]))
        if self.pid != os.getpid():
            self.close()
            self.pid = os.getpid()
        closings, reply = self.closings, None
        try:
            link = self.idle.pop()
        except IndexError:
            link = Link(self.pool)
        try:
            reply = link.ask(command)
        except TimeoutError:
            raise
        except OSError as error:    # Redis may have closed it while it was idle
            let_through(error)
        finally:
            if reply is not None and closings == self.closings:
                self.idle.append(link)
            else:
                link.close()
        return reply

    def close(self) -> None:
        """Later calls open new connections."""
        self.closings += 1
        idle, self.idle = self.idle, []
        while True:
            try:
                idle.pop().close()
            except IndexError:      # another thread may take one meanwhile
                return
