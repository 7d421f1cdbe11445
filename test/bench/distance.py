"""Puts a server's unix socket at a distance: distance.py MS SOCKET FAR-SOCKET.

All that is sent to FAR-SOCKET reaches SOCKET so many ms later.  It runs until it is ended.
"""
import sys
import time

from mlcproxy import Link, Proxy

DELAY = float(sys.argv[1]) / 1000


class Distance(Proxy):
    read_size = 1 << 20     # each piece of a request is delayed

    def to_server(self, link: Link, data: bytes) -> None:
        due = time.perf_counter() + DELAY
        while time.perf_counter() < due:    # a sleep would overshoot
            pass
        link.server.sendall(data)


Distance(sys.argv[3], sys.argv[2]).thread.join()
