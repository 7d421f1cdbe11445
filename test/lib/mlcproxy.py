"""A proxy for tests and benchmarks, whose subclasses delay, drop or alter what it carries.

Each connection has one thread for both directions.  While a subclass waits in a method, nothing
else passes on that connection.
"""
from __future__ import annotations

import contextlib
import select
import socket
import threading
from dataclasses import dataclass

Address = str | tuple[str, int]     # the path of a unix socket, or a host and a port


@dataclass(eq=False)
class Link:
    """One connection through the proxy."""

    client: socket.socket
    server: socket.socket
    kept: bytes = b""       # whatever a subclass wants to remember of the connection


def _socket_for(address: Address) -> socket.socket:
    return socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)


class Proxy:
    """Listens from its creation until the process ends.  An OSError in a method ends the link."""

    patience: float | None = None       # seconds of silence after which on_silence() is called
    read_size = 1 << 16                 # bytes that to_server() or to_client() gets at most

    def __init__(self, address: Address, target: Address) -> None:
        self.target = target            # of new connections
        self.sockets: set[socket.socket] = set()    # those of the clients that are connected
        self.listener = _socket_for(address)
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.listener.bind(address)
        self.listener.listen()
        self.thread = threading.Thread(target=self._accept, daemon=True)
        self.thread.start()

    def to_server(self, link: Link, data: bytes) -> None:
        link.server.sendall(data)

    def to_client(self, link: Link, data: bytes) -> None:
        link.client.sendall(data)

    def on_silence(self, link: Link) -> None:
        """Is called when neither end has sent anything for `patience` seconds."""

    def _accept(self) -> None:
        while True:
            client = self.listener.accept()[0]
            self.sockets.add(client)
            threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        target = self.target
        with client, _socket_for(target) as server, contextlib.suppress(OSError):
            server.connect(target)
            self._carry(Link(client, server))
        self.sockets.remove(client)

    def _carry(self, link: Link) -> None:
        while True:
            ready = select.select([link.client, link.server], [], [], self.patience)[0]
            if not ready:
                self.on_silence(link)
            elif not (data := ready[0].recv(self.read_size)):
                return
            elif ready[0] is link.client:
                self.to_server(link, data)
            else:
                self.to_client(link, data)
