"""Guarded reads: from the near cache, then from Redis, then from PostgreSQL."""
import math
import os
import re
from collections import OrderedDict
from typing import Any, Awaitable, Callable, Iterable, Sequence

from . import _bykey as bykey
from . import _clock as time
from . import _postgres as postgres
from ._gateway import Gateway
from ._holder import Holder, clock
from ._io import Params
from ._keys import tag_index
from ._leases import Waiting, is_lasting, keep_alive, new_token, usual_patience
from ._lines import Line
from ._locks import Floor
from ._monitor import HITS
from ._near import ANY_TAG, Copy, Near
from ._options import ms, positive
from ._pipeline import Call, peek
from ._positions import Positions
from ._postgres import Loader, Server, select

MERGING = "merging"     # ends the replies for a key with merge rules, which changes without events
SHORT_PATIENCE = 1.0    # seconds, where the other reader's load may never be filled
UNSENDABLE = re.compile("[\0\ud800-\udfff]")
# The outcome of a read that got this word from Redis and went on to PostgreSQL.
OUTCOMES = {"lease": "miss", "hit": "too_old", "absent": "too_old"}

# Reads past the near cache.  It gets no server if it must bypass Redis, and mlc_peek's reply
# if that has been asked for already.
Read = Callable[[Server | None, Any], Awaitable[Copy]]


class Reader:
    def __init__(self, gateway: Gateway) -> None:
        self.gateway = gateway
        self.io = io = gateway.io
        self.options = options = gateway.options
        self.monitor = gateway.monitor
        self.near = Near(io, options)
        self.holder = Holder(io, options)
        self.positions = Positions(io)
        self.floor = Floor(io)
        self.queued: OrderedDict[str, float] = OrderedDict()    # until when, by key
        self.follows = False            # has a key been read that needs the stream?
        self.on_standby = False         # did the last load run on one?

    async def get(self, key: str, min_version: str | None, near: bool) -> str | None:
        min_version = await self._at_least(min_version)

        async def read(server: Server | None, reply: Any) -> Copy:
            if server:
                reply = reply or await self.gateway.fcall(
                    server, "mlc_peek", [key], server.namespace, 1)
                if copy := _peeked(reply, min_version):
                    return copy
            return Copy(await bykey.get(self.io, key, min_version), outcome=_outcome(reply))

        return await self._read(key, [ANY_TAG], None, min_version, near, read)

    async def get_many(self, keys: Iterable[str], min_version: str | None,
                       near: bool) -> dict[str, str | None]:
        if isinstance(keys, str):
            raise TypeError("keys must be a list of strings")
        keys = list(dict.fromkeys(keys))
        min_version = await self._at_least(min_version)
        _check(keys, min_version)
        found: dict[str, Any] = {}      # a Copy, whose value a miss gets later, or an error
        now = time.monotonic()
        for key in keys:
            if UNSENDABLE.search(key):
                found[key] = ValueError("a key must not have a NUL or half a surrogate pair")
            elif now < self.queued.get(key, 0):
                found[key] = Copy(None, outcome="queued")
        if rest := [key for key in keys if key not in found]:
            found.update(await self._cached_copies(rest, min_version, near))
        if missed := [key for key, copy in found.items()
                      if isinstance(copy, Copy) and copy.outcome not in HITS]:
            for key, value in zip(missed, await bykey.get_many(self.io, missed, min_version)):
                failed = isinstance(value, Exception)
                found[key] = value if failed else found[key]._replace(value=value)
        values = {}
        for key in keys:
            if isinstance(copy := found[key], Copy):
                self.monitor.count(key, copy.outcome)
                values[key] = copy.value
            else:
                self.monitor.warn("a key was left out", f"{key[:100]!r}: {copy}")
        return values

    async def _cached_copies(self, keys: list[str], min_version: str | None,
                             near: bool) -> dict[str, Any]:
        """For each key a hit, an empty Copy with the outcome of its miss, or an error."""
        def copy_in(reply: Any) -> Any:
            if isinstance(reply, Exception):
                return reply
            return _peeked(reply, min_version) or Copy(None, outcome=_outcome(reply))

        if not self.options.enabled:
            return dict.fromkeys(keys, Copy(None, outcome="off"))
        if await postgres.has_own_view(self.io):
            return dict.fromkeys(keys, Copy(None, outcome="transaction"))
        found: dict[str, Any] = {}
        if (near or self.options.hold) and (server := await self._near_server()):
            lines = {}
            for key in keys:
                copy, line = await self._near_copy(server, key, [ANY_TAG], min_version, near)
                if copy:
                    found[key] = copy
                else:
                    lines[key] = line
            for key, (kind, reply) in zip(lines, await self._peek_and_hold(server, list(lines))):
                if reply:
                    found[key] = copy_in(reply)
                if kind == "eventual":
                    await self._keep_near(
                        server, key, [ANY_TAG], None, near, lines[key], found[key])
        if rest := [key for key in keys if key not in found]:
            server = await self.server()
            replies = await self.gateway.fcall_each(server, [peek(server, key) for key in rest])
            found.update(zip(rest, map(copy_in, replies)))
        return found

    async def get_or_load(self, key: str, loader: Loader, params: Params, tags: Sequence[str],
                          ttl: float | None, min_version: str | None, near: bool) -> str | None:
        if isinstance(tags, str):
            raise TypeError("tags must be a list of strings")
        tags = tuple(tags)
        ttl_ms = 0 if ttl is None else ms(positive("ttl", ttl))
        min_version = await self._at_least(min_version)

        async def read(server: Server | None, reply: Any) -> Copy:
            token = new_token(self.options)
            if server and not _cached(reply, min_version):
                reply = await self._ask(server, key, token, tags, ttl_ms)
            if copy := _cached(reply, min_version):
                return copy._replace(tags=tags)
            leased, filled, outcome = bool(reply and reply[0] == "lease"), False, _outcome(reply)
            # The loader would miss merged changes that are not in the table yet.
            by_rule = bool(reply and reply[-1] == MERGING)
            stop_renewing = leased and server and keep_alive(
                self.gateway, server, key, token, reply)
            try:
                if not by_rule:
                    began = time.monotonic()
                    loaded = await postgres.load(self.io, loader, params, min_version, leased)
                    self.on_standby = loaded.on_standby
                    if server and loaded.bound:
                        filled = await self._fill(server, key, token, loaded, ttl, reply[1], began)
                    # Only the extension can make a standby catch up for a strong key.
                    by_rule = loaded.on_standby and await bykey.is_strong(self.io, key)
            finally:
                if stop_renewing:
                    stop_renewing()
                if server and leased and not filled:
                    await self._give_back(server, key, token)
            if by_rule:
                return Copy(await bykey.get(self.io, key, min_version), outcome=outcome)
            if leased and not filled:
                outcome = "standby" if loaded.on_standby else "not_stored"
            return Copy(loaded.value, reply[1] if filled else "", tags, outcome)

        return await self._read(key, tags, ttl, min_version, near, read)

    async def server(self) -> Server:
        return self.gateway.server or await self.gateway.look_up(self.near.generation)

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
            self.near.stopped = True
            await self.holder.close()

    async def _at_least(self, min_version: str | None) -> str | None:
        _check([], version := await self.positions.version_of(min_version))
        return await self.floor.applied_to(version, self.gateway.server)

    async def _fill(self, server: Server, key: str, token: str, loaded: postgres.Loaded,
                    ttl: float | None, applied: str, began: float) -> bool:
        life = self._life(loaded.value, ttl)
        reply = await self.gateway.fcall(
            server, "mlc_fill", [key], token, loaded.value or "",
            0 if life == math.inf else ms(life), applied, loaded.bound or "",
            int(loaded.value is None), server.namespace)
        took = time.monotonic() - began
        if reply != "ok" and took > self.options.lease and not is_lasting(self.options):
            self.monitor.warn("a value was not cached",
                              f"its loader took {took:.1f} s, longer than the option lease")
        return bool(reply == "ok")

    async def _give_back(self, server: Server, key: str, token: str) -> None:
        """Cuts the lease to 1 ms, so that nobody waits for a fill that will not come."""
        await self.gateway.fcall(server, "mlc_get", [key], token, 1, server.namespace)

    async def _read(self, key: str, tags: Sequence[str], ttl: float | None, min_version: str | None,
                    near: bool, read: Read) -> str | None:
        """Checks the arguments, decides whether a cache may answer, and counts the outcome."""
        _check([key], min_version)
        if self.queued and time.monotonic() < self.queued.get(key, 0):
            copy = Copy(await bykey.get(self.io, key, min_version), outcome="queued")
        elif not self.options.enabled:
            copy = (await read(None, None))._replace(outcome="off")
        elif await postgres.has_own_view(self.io):
            copy = (await read(None, None))._replace(outcome="transaction")
        elif near or self.options.hold:
            copy = await self._read_near(key, tags, ttl, min_version, near, read)
        else:
            copy = await read(await self.server(), None)
        self.monitor.count(key, copy.outcome)
        return copy.value

    async def _read_near(self, key: str, tags: Sequence[str], ttl: float | None,
                         min_version: str | None, near: bool, read: Read) -> Copy:
        """Puts the near cache before read()."""
        if not (server := await self._near_server()):
            return await read(await self.server(), None)
        copy, line = await self._near_copy(server, key, tags, min_version, near)
        if copy:
            return copy
        (kind, reply), = await self._peek_and_hold(server, [key])
        copy = await read(server, reply)
        if kind == "eventual":
            await self._keep_near(server, key, tags, ttl, near, line, copy)
        return copy

    async def _near_server(self) -> Server | None:
        """The server, if the near cache can be used with it."""
        if self.near.stopped:
            return None
        self._notice_fork()
        server = await self.server()
        if server.cluster:
            self.monitor.warn("the near cache is off", "it needs a server that is no cluster")
            return None
        return server

    async def _near_copy(self, server: Server, key: str, tags: Sequence[str],
                         min_version: str | None,
                         near: bool) -> tuple[Copy | None, Line[Copy] | None]:
        """The copy in this process, or else a ticket if one may be kept."""
        if (held := self.holder.hit(key, sees_the_present=True)) and held[2] >= (min_version or ""):
            return Copy(held[0], outcome="near"), None
        line = await self._near_line(server, key, tags) if near and self.follows else None
        if line and line.copy and line.copy.version >= (min_version or ""):
            return Copy(line.copy.value, outcome="near"), None
        return None, line

    async def _keep_near(self, server: Server, key: str, tags: Sequence[str], ttl: float | None,
                         near: bool, line: Line[Copy] | None, copy: Copy) -> None:
        """For a key that is not strong.  The first such key starts the stream."""
        if line:
            self.near.keep(key, line, copy, min(self._life(copy.value, ttl), self.options.near_ttl))
        elif near and not self.follows:
            self.follows = True
            await self._near_line(server, key, tags)

    async def _peek_and_hold(self, server: Server, keys: list[str]) -> list[tuple[str, Any]]:
        """Returns how each key may be kept, and mlc_peek's reply.  Keeps strong keys' copies."""
        hold, asked, results = self.holder.hold, clock(), []
        tickets, held = {key: hold.ticket(key) for key in keys}, {}
        try:
            answers = await self.gateway.fcall_each(
                server, [Call("mlc_near_peek", [key], (server.namespace, hold.id)) for key in keys])
            for key, answer in zip(keys, answers):
                failed = isinstance(answer, Exception) or len(answer) == 1
                kind, ttl_ms, reply = ("no", 0, None) if failed else answer
                copy = _cached(reply, None)
                if copy and copy.version and kind == "held":
                    life = min(ttl_ms / 1000 or math.inf, self.options.near_ttl)
                    held[key] = copy.value, asked + life, copy.version
                elif copy and copy.version and kind == "no":
                    self.holder.keep_running(server.namespace)
                results.append((kind, reply))
            return results
        finally:
            for key, ticket in tickets.items():
                hold.redeem(key, ticket, held.get(key))

    def _notice_fork(self) -> None:
        """A child has its parent's copies, but nobody who would drop them."""
        if self.holder.pid != os.getpid():
            self.io.forget_jobs()
            self.near, self.gateway.server = Near(self.io, self.options), None
            self.holder = Holder(self.io, self.options)

    def _life(self, value: str | None, ttl: float | None) -> float:
        return min(ttl or math.inf, self.options.negative_ttl if value is None else math.inf)

    async def _near_line(self, server: Server, key: str, tags: Sequence[str]) -> Line[Copy] | None:
        # A change of the server's options begins a new generation: the stream may be off now.
        if server.generation != self.near.generation:
            server = await self.gateway.look_up(self.near.generation)
        if not server.cluster and not self.near.stopped:
            self.near.namespace = server.namespace
            self.io.keep_running(self.near.follow)
            if server.stream:
                return self.near.line(key, tags, server.generation)
        self.monitor.warn("the near cache keeps strong keys only",
                          "others need a server with a stream")
        return None

    async def _ask(self, server: Server, key: str, token: str, tags: Sequence[str],
                   ttl_ms: int) -> Any:
        """Asks for a copy or a lease, and again for a while if somebody else is loading."""
        indexes = [tag_index(tag, key, server.namespace, server.cluster) for tag in tags]
        args = token, ms(self.options.lease), server.namespace
        waiting = None
        while True:
            reply = await (
                self.gateway.fcall(server, "mlc_get_tagged", [key, *indexes], *args, ttl_ms) if tags
                else self.gateway.fcall(server, "mlc_get", [key], *args))
            if reply[0] != "busy":
                return reply
            waiting = waiting or Waiting(self._patience())
            if not waiting.goes_on(reply[1]):
                return reply
            await self.io.sleep(waiting.pause)

    def _patience(self) -> float:
        if self.options.patience is not None:
            return self.options.patience
        # A standby fills nothing, and a loader may have the connection that the other one needs.
        if self.on_standby or postgres.current_loan(self.io):
            return min(self.options.lease, SHORT_PATIENCE)
        return usual_patience(self.options)


def _check(keys: list[str], min_version: str | None) -> None:
    for key in keys:
        if not isinstance(key, str):
            raise TypeError(f"a key must be a string, not {type(key).__name__}")
    if min_version is not None and not re.fullmatch("[0-9a-f]{24}", min_version):
        raise ValueError("min_version must be 24 lower-case hex digits, as from version(),"
                         " or a position in the WAL of a publisher")


def _peeked(reply: Any, min_version: str | None) -> Copy | None:
    """The copy in mlc_peek's reply, which does not name the tags."""
    copy = _cached(reply, min_version)
    return copy._replace(tags=[ANY_TAG]) if copy and len(reply) > 5 and len(reply[5]) > 1 else copy


def _outcome(reply: Any) -> str:
    return OUTCOMES.get(reply[0], str(reply[0])) if reply else ""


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
