"""Holds chosen removals on their way to Redis: gate.py DIRECTORY SOCKET.

It listens on DIRECTORY/gate.  While the file hold-KEY is there, a removal of that key waits, with
all that follows it on its connection.  The file seen-KEY says that such a removal has been sent.
"""
import contextlib
import re
import select
import socket
import socketserver
import sys
from pathlib import Path

DIRECTORY = Path(sys.argv[1])
UNLINK = re.compile(rb"(?:UNLINK|mlc_unlink_and_publish\r\n\$\d+\r\n\d+)\r\n\$\d+\r\n([\w:]+)\r\n")


def passable(data: bytes) -> int:
    """How many of these bytes may go on."""
    length = len(data)
    for removal in UNLINK.finditer(data):
        key = removal[1].decode()
        if (DIRECTORY / f"hold-{key}").exists():
            (DIRECTORY / f"seen-{key}").touch()
            length = min(length, removal.start())
    return length


class Gate(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        held = b""
        with socket.socket(socket.AF_UNIX) as redis, contextlib.suppress(ConnectionError):
            redis.connect(sys.argv[2])
            while True:
                for source in select.select([self.request, redis], [], [], 0.02)[0]:
                    data = source.recv(1 << 20)
                    if not data:
                        return
                    if source is redis:
                        self.request.sendall(data)
                    else:
                        held += data
                length = passable(held)
                redis.sendall(held[:length])
                held = held[length:]


socketserver.ThreadingUnixStreamServer(str(DIRECTORY / "gate"), Gate).serve_forever()
