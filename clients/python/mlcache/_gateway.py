"""Calls of Redis' functions, made only while Redis answers and belongs to this database.

A call that is not made or fails gives a reply of one word, which says why: "unreachable",
"refused", "foreign" or "unarmed".
"""
from typing import Any

from redis.exceptions import ReadOnlyError, ResponseError

from . import _clock as time
from ._interrupts import let_through
from ._io import REDIS_ERRORS, Argument, Io
from ._monitor import Monitor
from ._options import Options
from ._pipeline import Call, Pipeline, peek
from ._postgres import Server, look_up

# All in seconds.  A namespace changes hands only after five seconds of its holder's silence.
CLAIM_TRUST = 1
RECONNECT_AFTER = 1     # of being unarmed, which a DDL statement causes for a moment
WARN_AFTER = 3
GATHERED = {"mlc_peek", "mlc_near_peek", "mlc_get", "mlc_get_tagged"}
DIRECT = {"mlc_peek", "mlc_get", "mlc_fill"}


class Gateway:
    def __init__(self, io: Io, options: Options, monitor: Monitor) -> None:
        self.io = io
        self.options = options
        self.monitor = monitor
        self.server: Server | None = None
        self.next_lookup = 0.0
        self.away_until = 0.0
        self.claim = (0.0, "", "")      # until when, for which claim, and the obstacle if any
        self.unarmed_since = 0.0
        self.unarmed_at = 0.0
        self.next_reconnect = 0.0
        self.pipeline = Pipeline(io)

    async def look_up(self, generation: int) -> Server:
        self.server = server = await look_up(self.io, self.options.server, generation)
        self.next_lookup = time.monotonic() + self.options.retry_after
        return server

    async def has_buffer(self, server: Server) -> bool:
        """Only PostgreSQL can tell that the buffer was turned on, so one call at a time asks it."""
        if server.buffers or time.monotonic() < self.next_lookup:
            return server.buffers
        self.next_lookup = time.monotonic() + self.options.retry_after
        return (await self.look_up(server.generation)).buffers

    async def fcall(self, server: Server, function: str, keys: list[str], *args: Argument) -> Any:
        """Only a call that is itself wrong raises."""
        if function in DIRECT and self._is_clear(server):
            try:
                reply = self.io.direct(
                    self.pipeline.verb(function), function, len(keys), *keys, *args)
            except REDIS_ERRORS as error:
                return [await self.failed("reading without Redis", error)]
            if reply:
                await self.answered(reply[0])
                return reply
        reply, = await self.fcall_each(server, [Call(function, keys, args)])
        if isinstance(reply, ValueError):
            raise reply
        return reply

    async def fcall_each(self, server: Server, calls: list[Call]) -> list[Any]:
        """Returns the reply to each call, or a ValueError for one that is itself wrong.

        The calls are of one function.  Reads share their round trip with others of this moment.
        """
        if not calls or calls[0].function not in GATHERED:
            return await self._make(server, calls)
        for call in calls:      # half a surrogate pair must raise here, and not fail the others
            "".join(call.keys).encode()
        replies: list[Any] = await self.io.gather(self._make_lists, server, calls)
        return replies

    async def _make_lists(self, server: Server, lists: list[list[Call]]) -> list[list[Any]]:
        replies = iter(await self._make(server, [call for calls in lists for call in calls]))
        return [[next(replies) for _ in calls] for calls in lists]

    async def _make(self, server: Server, calls: list[Call]) -> list[Any]:
        if not calls:
            return []
        replies: list[Any]
        try:
            if obstacle := await self.obstacle(server, calls[0].keys[0]):
                return [[obstacle] for _ in calls]
            replies = await self.pipeline.send_all(server, calls) if len(calls) > 1 else [
                await self.pipeline.send(calls[0])]
        except REDIS_ERRORS as error:
            if len(calls) > 1:      # it is no fault of any one call
                return [[await self.failed("reading without Redis", error)]] * len(calls)
            replies = [error]
        # Failures come last, so that a master that answers does not hide one that is away.
        for word in {(reply[2] if call.function == "mlc_near_peek" else reply)[0]
                     for call, reply in zip(calls, replies) if not isinstance(reply, Exception)}:
            await self.answered(word)
        return [await self._failed_call(call, reply) if isinstance(reply, Exception) else reply
                for call, reply in zip(calls, replies)]

    async def _failed_call(self, call: Call, error: Exception) -> Any:
        if str(error).startswith("MLCARG") and call.function != "mlc_fill":
            self.away_until = 0
            return ValueError(str(error))
        only_near = call.function == "mlc_near_peek" and isinstance(error, ResponseError)
        what = "the near cache is off" if only_near else "reading without Redis"
        return [await self.failed(what, error)]

    async def obstacle(self, server: Server, key: str) -> str:
        """Why Redis must be left alone now, if it must.  May raise the errors of Redis."""
        if not server.namespace:
            await self.answered("unarmed")
            return "unarmed"
        now = time.monotonic()
        if self.away_until:
            if now < self.away_until:
                return "unreachable"
            self.away_until = now + self.options.retry_after    # one call tries
        until, claim, obstacle = self.claim
        if now >= until or claim != server.claim:
            obstacle = await self._check_claim(server, key)
            self.claim = (0 if obstacle == "unarmed" else now + CLAIM_TRUST, server.claim, obstacle)
        if obstacle:
            await self.answered(obstacle)
        return obstacle

    def _is_clear(self, server: Server) -> bool:
        """Is it known without asking that there is no obstacle?"""
        until, claim, obstacle = self.claim
        return bool(server.namespace and not obstacle and not self.away_until
                    and claim == server.claim and time.monotonic() < until)

    async def _check_claim(self, server: Server, key: str) -> str:
        """A copy of a database has its original's namespace, but not its claim."""
        if not server.cluster:
            holder, system = await self.io.redis(
                "HMGET", "mlc:state:" + server.namespace, "holder", "sysid")
            if holder:
                return "" if holder.startswith(server.claim) else "foreign"
            if not system:
                return "unarmed"
            # Redis was flushed while the relay was arming it, so only the library has the claim.
        try:
            holds, = await self.io.pipeline(
                key, [("FCALL", "mlc_holds", 0, server.namespace, server.claim)])
            if isinstance(holds, ResponseError):
                raise holds
        except REDIS_ERRORS as error:
            let_through(error)
            # The driver mends its map of the slots only for commands that it routes itself.
            await self.pipeline.send(peek(server, key))
            if isinstance(error, ResponseError):
                raise
            return "unreachable"
        return {1: "", 0: "unarmed", -1: "foreign"}[holds]

    async def answered(self, word: str) -> None:
        self.away_until = 0
        if word in ("unarmed", "foreign"):
            await self._not_serving(word)
        elif not self.io.is_cluster:    # there, another master may be unarmed
            self.unarmed_since = 0

    async def failed(self, what: str, error: Exception) -> str:
        let_through(error)
        answered = isinstance(error, ResponseError)
        self.away_until = 0 if answered else time.monotonic() + self.options.retry_after
        self.monitor.warn(what, error)
        if isinstance(error, ReadOnlyError):
            await self._not_serving("unarmed")
        return "refused" if answered else "unreachable"

    async def _not_serving(self, word: str) -> None:
        now = time.monotonic()
        if now >= self.next_lookup:
            self.server = None      # a restore changes the namespace, and a failover the claim
        in_cluster = self.io.is_cluster
        if not self.unarmed_since or in_cluster and now > self.unarmed_at + WARN_AFTER:
            self.unarmed_since = now
        self.unarmed_at = now
        if now >= self.unarmed_since + WARN_AFTER:
            self.monitor.warn(
                "Redis is not armed for this database" if word == "unarmed"
                else "Redis is used by another database",
                "reads go to PostgreSQL; see SELECT * FROM mlcache.health()")
        # The address may lead to a new master by now, while open connections stay on the old one.
        if now >= max(self.unarmed_since + RECONNECT_AFTER, self.next_reconnect) and not in_cluster:
            self.next_reconnect = now + WARN_AFTER
            await self.io.reconnect()
