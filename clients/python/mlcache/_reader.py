"""Guarded reads: from the near cache, then from Redis, then from PostgreSQL."""
import math
import os
import re
import secrets
import time
from collections import OrderedDict
from typing import Any, Awaitable, Callable, NamedTuple, Sequence

from redis.exceptions import NoPermissionError, ResponseError

from ._holder import Holder, clock
from ._io import REDIS_ERRORS, Argument, Io, Params, in_transaction, log, select
from ._keys import tag_index
from ._near import ANY_TAG, Copy, Line, Near
from ._options import Options, ms, positive

SERVER = """
SELECT coalesce(o ->> 'namespace', 'db' || d.oid) AS namespace,
       coalesce((o ->> 'cluster')::boolean, false) AS cluster,
       coalesce((o ->> 'stream')::int, 0) > 0 AS stream
FROM pg_foreign_server s JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw, pg_database d,
     LATERAL (SELECT json_object_agg(option_name, option_value) AS o
              FROM pg_options_to_table(srvoptions)) options
WHERE fdwname = 'mlcache' AND datname = current_database()
  AND srvname = coalesce(%s::name, srvname)
ORDER BY srvname LIMIT 1"""
UNWRITTEN = "pg_current_xact_id_if_assigned() IS NULL"
SEES_THE_PRESENT = f"{UNWRITTEN} AND current_setting('transaction_isolation') ~ '^read '"
MERGING = "merging"     # ends the replies for a key with merge rules, which changes without events

Loader = str | Callable[[Any], Any]


class Server(NamedTuple):
    namespace: str
    cluster: bool
    stream: bool
    generation: int     # of the near cache, when PostgreSQL was asked


# Reads past the near cache.  It gets no server if it must bypass Redis, and mlc_peek's reply
# if that has been asked for already.
Read = Callable[[Server | None, Any], Awaitable[Copy]]


class Reader:
    def __init__(self, io: Io, options: Options) -> None:
        self.io = io
        self.options = options
        self.near = Near(io, options)
        self.holder = Holder(io, options)
        self.queued: OrderedDict[str, float] = OrderedDict()    # until when, by key
        self.follows = False            # has a key been read that needs the stream?
        self.server: Server | None = None
        self.next_lookup = 0.0
        self.away_until = 0.0
        self.next_warning = 0.0
        self.peeks_read_only = False    # ACLs may allow only one of FCALL and FCALL_RO

    async def get(self, key: str, min_version: str | None, near: bool) -> str | None:
        async def read(server: Server | None, reply: Any) -> Copy:
            if server:
                reply = reply or await self.fcall("mlc_peek", 1, key, server.namespace, 1)
                if copy := _cached(reply, min_version):
                    has_tags = len(reply) > 5 and len(reply[5]) > 1
                    return copy._replace(tags=[ANY_TAG]) if has_tags else copy
            return await self._select(key, min_version)

        return await self._read(key, [ANY_TAG], None, min_version, near, read)

    async def get_or_load(self, key: str, loader: Loader, params: Params, tags: Sequence[str],
                          ttl: float | None, min_version: str | None, near: bool) -> str | None:
        if isinstance(tags, str):
            raise TypeError("tags must be a list of strings")
        tags = tuple(tags)
        ttl_ms = 0 if ttl is None else ms(positive("ttl", ttl))

        async def read(server: Server | None, reply: Any) -> Copy:
            token = secrets.token_hex(12)
            if server and not _cached(reply, min_version):
                reply = await self._ask(server, key, token, tags, ttl_ms)
            if copy := _cached(reply, min_version):
                return copy._replace(tags=tags)
            if server and reply and reply[-1] == MERGING:
                # The loader would miss the changes that are not in the table yet.
                if reply[0] == "lease":
                    await self._give_back(server, key, token)
                return await self._select(key, min_version)
            if not (server and reply and reply[0] == "lease"):
                return Copy((await self._load(loader, params, False))[0])
            filled = False
            try:
                value, bound = await self._load(loader, params, True)
                life = self._life(value, ttl)
                filled = bound is not None and "ok" == await self.fcall(
                    "mlc_fill", 1, key, token, value or "", 0 if life == math.inf else ms(life),
                    reply[1], bound, int(value is None), server.namespace)
                return Copy(value, reply[1] if filled else "", tags)
            finally:
                if not filled:
                    await self._give_back(server, key, token)

        return await self._read(key, tags, ttl, min_version, near, read)

    async def version(self) -> str:
        # last_commit_version() knows only its own session, which a pool does not give back.
        return str((await select(self.io, "SELECT mlcache.fill_version()"))[0])

    async def invalidate(self, key: str) -> None:
        await select(self.io, "SELECT mlcache.invalidate(%s)", key)

    async def invalidate_tag(self, tag: str) -> None:
        await select(self.io, "SELECT mlcache.invalidate_tag(%s)", tag)

    def note_queued(self, key: str) -> None:
        """Redis does not see PostgreSQL's queue, so it is passed by until the flusher has come."""
        self.queued[key] = time.monotonic() + self.options.queue_time
        if len(self.queued) > self.options.near_size:
            self.queued.popitem(last=False)

    async def close(self) -> None:
        self._notice_fork()
        if not self.near.closed:
            self.near.closed = True
            await self.holder.close()

    async def _select(self, key: str, min_version: str | None) -> Copy:
        return Copy(*await select(self.io, "SELECT mlcache.get(%s, min_version => %s)",
                                  key, min_version))

    async def _give_back(self, server: Server, key: str, token: str) -> None:
        """Cuts the lease to 1 ms, so that nobody waits for a fill that will not come."""
        await self.fcall("mlc_get", 1, key, token, 1, server.namespace)

    async def _read(self, key: str, tags: Sequence[str], ttl: float | None, min_version: str | None,
                    near: bool, read: Read) -> str | None:
        """Puts the near cache before read()."""
        if not isinstance(key, str):
            raise TypeError(f"a key must be a string, not {type(key).__name__}")
        if min_version is not None and not re.fullmatch("[0-9a-f]{24}", min_version):
            raise ValueError("min_version must be 24 lower-case hex digits, as from version()")
        if self.queued and time.monotonic() < self.queued.get(key, 0):
            return (await self._select(key, min_version)).value
        if in_transaction(self.io.own_connection):
            if not (await select(self.io, "SELECT " + SEES_THE_PRESENT))[0]:
                return (await read(None, None)).value
        server = self.server or await self.look_up()
        if not (near or self.options.hold) or self.near.closed:
            return (await read(server, None)).value
        if server.cluster:
            self._warn("the near cache is off", "it needs a server that is no cluster")
            return (await read(server, None)).value
        self._notice_fork()
        if (held := self.holder.hit(key, sees_the_present=True)) and held[2] >= (min_version or ""):
            return held[0]
        line = await self._near_line(server, key, tags) if near and self.follows else None
        if line and line.copy and line.copy.version >= (min_version or ""):
            return line.copy.value
        kind, reply = await self._peek_and_hold(server, key)
        copy = await read(server, reply)
        if kind == "eventual" and line:
            self.near.keep(key, line, copy, min(self._life(copy.value, ttl), self.options.near_ttl))
        elif kind == "eventual" and near and not self.follows:
            self.follows = True
            await self._near_line(server, key, tags)
        return copy.value

    async def _peek_and_hold(self, server: Server, key: str) -> tuple[str, Any]:
        """Returns how the key may be kept, and mlc_peek's reply.  Keeps a strong key's copy."""
        hold, asked, held = self.holder.hold, clock(), None
        ticket = hold.ticket(key)
        try:
            answer = await self.fcall("mlc_near_peek", 1, key, server.namespace, hold.id)
            if not answer:
                return "no", None
            kind, ttl_ms, reply = answer
            self.answered(reply[0])
            copy = _cached(reply, None)
            if copy and copy.version and kind == "held":
                life = min(ttl_ms / 1000 or math.inf, self.options.near_ttl)
                held = copy.value, asked + life, copy.version
            elif copy and copy.version and kind == "no":
                self.holder.keep_running(server.namespace)
            return kind, reply
        finally:
            hold.redeem(key, ticket, held)

    def _notice_fork(self) -> None:
        """A child has its parent's copies, but nobody who would drop them."""
        if self.holder.pid != os.getpid():
            self.io.forget_jobs()
            self.near, self.server = Near(self.io, self.options), None
            self.holder = Holder(self.io, self.options)

    def _life(self, value: str | None, ttl: float | None) -> float:
        return min(ttl or math.inf, self.options.negative_ttl if value is None else math.inf)

    async def _near_line(self, server: Server, key: str, tags: Sequence[str]) -> Line | None:
        # A change of the server's options begins a new generation: the stream may be off now.
        if server.generation != self.near.generation:
            server = await self.look_up()
        if not server.cluster and not self.near.closed:
            self.near.namespace = server.namespace
            self.io.keep_running(self.near.follow)
            if server.stream:
                return self.near.line(key, tags, server.generation)
        self._warn("the near cache keeps strong keys only", "others need a server with a stream")
        return None

    async def look_up(self) -> Server:
        generation = self.near.generation
        row = await select(self.io, SERVER, self.options.server)
        if not row:
            name = self.options.server or "at all"
            raise LookupError(f"this database has no mlcache server {name}")
        self.next_lookup = time.monotonic() + self.options.retry_after
        self.server = server = Server(row[0], row[1], row[2], generation)
        return server

    async def _ask(self, server: Server, key: str, token: str, tags: Sequence[str],
                   ttl_ms: int) -> Any:
        """Asks for a copy or a lease, and again for a while if somebody else is loading."""
        indexes = [tag_index(tag, key, server.namespace, server.cluster) for tag in tags]
        args: list[Argument] = [1 + len(tags), key, *indexes, token, ms(self.options.lease),
                                server.namespace]
        give_up = time.monotonic() + self.options.patience
        pause = 0.001
        while True:
            reply = await (self.fcall("mlc_get_tagged", *args, ttl_ms) if tags
                           else self.fcall("mlc_get", *args))
            if not reply or reply[0] != "busy" or time.monotonic() >= give_up:
                return reply
            await self.io.sleep(pause)
            pause = min(pause * 2, 0.05)

    async def _load(self, loader: Loader, params: Params,
                    to_fill: bool) -> tuple[str | None, str | None]:
        """Returns the value, and the version to fill it with if it is safe to cache.

        It is not if it came from a standby, from a snapshot older than the lease, or from
        a transaction whose writes may yet be rolled back.
        """
        async with self.io.connection() as connection:
            safe = SEES_THE_PRESENT if in_transaction(connection) else UNWRITTEN
            bound = (f"CASE WHEN NOT pg_is_in_recovery() AND {safe} THEN mlcache.fill_version() END"
                     if to_fill else "NULL")
            if isinstance(loader, str):
                query = f"SELECT ({loader.rstrip().rstrip(';')}\n)::text AS value, {bound} AS bound"
                row = await self.io.row(connection, query, params)
                return row[0], row[1]
            value = await self.io.call(loader, connection)
            if not (value is None or isinstance(value, str)):
                raise TypeError(f"a loader must return str or None, not {type(value).__name__}")
            return value, (await self.io.row(connection, "SELECT " + bound))[0] if to_fill else None

    async def fcall(self, *args: Argument) -> Any:
        """Returns None where Redis fails.  Only a call that is itself wrong raises."""
        if self.is_away():
            return None
        try:
            reply = await self._send(*args)
        except REDIS_ERRORS as error:
            if str(error).startswith("MLCARG") and args[0] != "mlc_fill":
                self.away_until = 0
                raise ValueError(str(error)) from None
            only_near = args[0] == "mlc_near_peek" and isinstance(error, ResponseError)
            self.failed("the near cache is off" if only_near else "reading without Redis", error)
            return None
        self.answered(reply[0])
        return reply

    def is_away(self) -> bool:
        if self.away_until:
            if time.monotonic() < self.away_until:
                return True
            self.away_until = time.monotonic() + self.options.retry_after   # one call tries
        return False

    def answered(self, word: str) -> None:
        self.away_until = 0
        if word == "unarmed" and time.monotonic() >= self.next_lookup:
            self.server = None          # a restored database has another namespace

    def failed(self, what: str, error: Exception) -> None:
        answered = isinstance(error, ResponseError)
        self.away_until = 0 if answered else time.monotonic() + self.options.retry_after
        self._warn(what, error)

    async def _send(self, *args: Argument) -> Any:
        read_only = args[0] == "mlc_peek" and self.peeks_read_only
        try:
            return await self.io.redis("FCALL_RO" if read_only else "FCALL", *args)
        except NoPermissionError:
            if args[0] != "mlc_peek":
                raise
        reply = await self.io.redis("FCALL" if read_only else "FCALL_RO", *args)
        self.peeks_read_only = not read_only
        return reply

    def _warn(self, what: str, why: object) -> None:
        if time.monotonic() >= self.next_warning:
            self.next_warning = time.monotonic() + 60
            log.warning("%s: %s", what, why)


def _cached(reply: Any, min_version: str | None) -> Copy | None:
    """The copy in Redis' reply, if there is one and it is new enough."""
    match reply:
        case ["hit", value, lo, _, applied, *_]:
            copy = Copy(value, max(lo, applied))
        case ["absent", lo, _, applied, *_]:
            copy = Copy(None, max(lo, applied))
        case _:
            return None
    if copy.version < (min_version or ""):
        return None
    return Copy(copy.value) if reply[-1] == MERGING else copy
