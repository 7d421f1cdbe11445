"""Holds chosen removals on their way to Redis: gate.py DIRECTORY SOCKET.

It listens on DIRECTORY/gate.  While the file hold-KEY is there, a removal of that key waits, with
all that follows it on its connection.  The file seen-KEY says that such a removal has been sent.
"""
import re
import sys
from pathlib import Path

from mlcproxy import Link, Proxy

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


class Gate(Proxy):
    patience, read_size = 0.02, 1 << 20

    def to_server(self, link: Link, data: bytes) -> None:
        waiting = link.kept + data
        length = passable(waiting)
        link.server.sendall(waiting[:length])
        link.kept = waiting[length:]

    def on_silence(self, link: Link) -> None:
        self.to_server(link, b"")


Gate(str(DIRECTORY / "gate"), sys.argv[2]).thread.join()
