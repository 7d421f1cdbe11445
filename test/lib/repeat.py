"""repeat.py LISTEN SERVER MODE: a proxy between unix sockets that turns loads into hits.

With the fault point "results-silence", the server says when the result cache has stored a
statement.  The proxy drops that answer and sends the statement again, so the client gets the
hit.  It repeats only simple queries of one statement, and prints a line for each.

In the MODE "maintained", groups that no ORDER BY sorts may come in another order.  If the rows are
otherwise the same, the client gets the first order.

A session's first transaction after another's DDL stores nothing, and in the isolation suite
that is nearly every one.  So an empty query goes before each BEGIN.
"""
from __future__ import annotations

import re
import select
import socket
import sys
from typing import Iterator

STORED = b"\0Mmlcache: stored\0"
ENDS_SORTED = re.compile(rb"ORDER\s+BY([^()]|\([^()]*\))*$", re.I)
EMPTY_QUERY = b"Q\0\0\0\5\0"
OTHER_NOTICES = b"SWARNING\0Mthe repeated statement has sent other notices\0\0"


def receive(source: socket.socket, buffer: bytearray, type_size: int) -> Iterator[bytes]:
    data = source.recv(1 << 18)
    if not data:
        raise ConnectionResetError
    buffer += data
    while len(buffer) >= type_size + 4:
        size = type_size + int.from_bytes(buffer[type_size:type_size + 4], "big")
        if len(buffer) < size:
            return
        yield bytes(buffer[:size])
        del buffer[:size]


class Answer:
    def __init__(self, first: Answer | None = None) -> None:
        self.first = first
        self.held: list[bytes] = []
        self.notices: list[bytes] = []
        self.rows: list[bytes] = []
        self.stored = False
        self.statements = 0


class Session:
    def __init__(self, client: socket.socket) -> None:
        self.client = client
        self.server = socket.socket(socket.AF_UNIX)
        self.server.connect(sys.argv[2])
        self.requests, self.answers = bytearray(), bytearray()
        self.request = b""
        self.sent_empty = False
        self.answer = Answer()

    def serve(self, ready: list[socket.socket]) -> None:
        if self.server in ready:
            self.client.sendall(b"".join(map(self.passes, receive(self.server, self.answers, 1))))
        if self.client in ready:
            # The startup message has no type.
            for self.request in receive(self.client, self.requests, 1 if self.request else 0):
                if re.match(rb"Q....\s*(BEGIN|START)\b", self.request, re.I | re.S):
                    self.sent_empty = True
                    self.server.sendall(EMPTY_QUERY)
                self.server.sendall(self.request)

    def in_first_order(self, answer: Answer) -> list[bytes]:
        may_differ = sys.argv[3] == "maintained" and not ENDS_SORTED.search(self.request)
        if may_differ and answer.first and sorted(answer.rows) == sorted(answer.first.rows):
            return answer.first.rows
        return answer.rows

    def passes(self, message: bytes) -> bytes:
        """Returns what the client gets now.  Notices do not wait, since a step may block next."""
        answer, kind = self.answer, message[:1]
        if self.sent_empty and kind in b"IZ":
            self.sent_empty = kind == b"I"
            return b""
        answer.statements += kind in b"CE"
        if kind == b"N" and STORED in message:
            answer.stored = True
            return b""
        if kind == b"N" and answer.statements == 0:
            answer.notices.append(message)
            return b"" if answer.first else message
        if kind in b"TDC" and self.request[:1] == b"Q":
            answer.held.append(message)
            return b""
        answer.rows, answer.held = answer.held, []
        held = b"".join(self.in_first_order(answer))
        if kind != b"Z":
            return held + message
        self.answer = Answer()
        if answer.first:
            if answer.notices != answer.first.notices:
                held += b"N" + (4 + len(OTHER_NOTICES)).to_bytes(4, "big") + OTHER_NOTICES
        elif answer.stored and answer.statements == 1 and self.request[:1] == b"Q":
            print(self.request[5:-1])
            self.answer.first = answer
            self.server.sendall(self.request)
            return b""
        return held + message


def main() -> None:
    listener = socket.create_server(sys.argv[1], family=socket.AF_UNIX)
    sessions: list[Session] = []
    while True:
        sockets = [end for session in sessions for end in (session.client, session.server)]
        ready = select.select([listener, *sockets], [], [])[0]
        # The isolation tester learns from its first session that a step is blocked, and by then
        # must have the step's notices.
        for session in sessions[::-1]:
            try:
                session.serve(ready)
            except ConnectionError:
                session.client.close()
                session.server.close()
                sessions.remove(session)
        if listener in ready:
            sessions.append(Session(listener.accept()[0]))


if __name__ == "__main__":
    main()
