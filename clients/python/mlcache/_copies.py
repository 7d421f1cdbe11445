"""Copies of recorded values in the process, kept true by mlc_since at a snapshot's first hit."""
import datetime
import decimal
import os
import uuid
from typing import Any, NamedTuple

from redis.exceptions import ResponseError

from . import _clock as time
from ._drivers import watch_imported
from ._gateway import Gateway
from ._io import REDIS_ERRORS
from ._lines import Line, Lines
from ._load import Load
from ._postgres import Server
from ._requests import Look, Span, current_span
from ._session import may_commit_unseen, sessions
from ._stable import REAL

IMMUTABLE = {type(None), bool, int, float, str, bytes, decimal.Decimal, uuid.UUID,
             *REAL.values(), datetime.time, datetime.timedelta}
LINE_BYTES, CELL_BYTES = 500, 64    # what Python needs beside the text


class Kept(NamedTuple):
    payload: str
    expires: float      # by time.time()
    rows: tuple[tuple[Any, ...], ...] | None    # decoded, if no caller can change them


class Copies:
    def __init__(self, gateway: Gateway) -> None:
        self.gateway, self.options = gateway, gateway.options
        self.refused_until = 0.0
        self._begin()

    def _begin(self) -> None:
        self.pid, self.cursor = os.getpid(), ""
        self.lines = Lines[Kept](self.options.near_size, self.options.near_memory)

    async def line(self, server: Server, key: str, floor: str) -> Line[Kept] | None:
        """A copy that may be served, or a ticket for one.  None if there must be neither."""
        span, now = current_span(), time.monotonic()
        if not (span and span.is_snapshot):
            return None
        if server.cluster or now < self.refused_until or self.gateway.away_until:
            return None
        if span.untracked and not all(each in sessions for each in list(span.untracked)):
            return None     # their commits would not be noticed
        if self.pid != os.getpid():     # another thread may have held the mutex at the fork
            self._begin()
        look = span.looks.get(self)
        if not look or now >= look.until or look.elsewhere is not Span.elsewhere:
            if self.cursor and not (ticket := self.lines.line(key)).copy:
                return ticket
            look = await self._look(span, server)
        return self.lines.line(key) if look and look.applied >= floor else None

    def keep(self, load: Load, payload: str, value: Any) -> None:
        if not load.ticket:
            return
        size, rows = LINE_BYTES + len(payload), None
        if load.request.statement and type(value) is list and all(
                type(row) is tuple and IMMUTABLE.issuperset(map(type, row)) for row in value):
            payload, rows = "", tuple(value)
            size += CELL_BYTES * (len(rows) + sum(map(len, rows)))
        life = min(load.expires - time.time(), self.options.near_ttl)
        self.lines.keep(load.key, load.ticket, Kept(payload, load.expires, rows), life, size=size)

    async def _look(self, span: Span, server: Server) -> Look | None:
        io, asked, elsewhere = self.gateway.io, time.monotonic(), Span.elsewhere
        watch_imported()
        looks = {} if may_commit_unseen() else span.looks
        command = "FCALL", "mlc_since", 0, server.namespace, server.claim, self.cursor
        try:
            reply = io.direct(*command) or await io.redis(*command)
        except ResponseError as error:
            self.refused_until = asked + self.options.retry_after
            self.gateway.monitor.warn("each hit asks Redis", error)
            return None
        except REDIS_ERRORS as error:
            await self.gateway.failed("reading without Redis", error)
            return None
        if reply[0] == "unarmed":
            return None
        word, cursor, applied, left, keys = reply[:5]
        self.lines.drop(keys.split() if word == "some" else None)
        self.cursor = cursor    # only now, or another thread would not hear of these
        looks[self] = look = Look(
            asked + min(left / 1000, self.options.near_silence), applied, elsewhere)
        return look
