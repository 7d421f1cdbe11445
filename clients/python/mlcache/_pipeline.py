"""Several calls of Redis' functions in one round trip to each master.

Calls of mlc_peek are answered without Lua where that is possible: MGET reads the entries and
their guards, between two calls of mlc_look (src/redis/lua/hit.lua).  Only mlc_peek notes a
key that may have been evicted, so it is asked the next time for what MGET has missed.
"""
import re
from typing import Any, NamedTuple, Sequence

from redis.exceptions import NoPermissionError, ResponseError

from . import _clock as time
from ._io import REDIS_ERRORS, Argument, Io
from ._postgres import Server

KEYS_IN_AN_MGET = 500
MISSES_KEPT = 10_000
LOOK_AGAIN_AFTER = 60   # seconds, where the ACLs or the library lack mlc_look
ENTRY = re.compile(r"([0-9a-f]{24})\|([0-9a-f]{24})\|\|(G[0-9a-f]*|)\|\|\|(?:@([^|]+))?\|")
HASH_TAG = re.compile(r"[^{]*\{[^}]+\}")


class Call(NamedTuple):
    function: str
    keys: Sequence[str]
    args: Sequence[Argument]

    def words(self) -> tuple[Argument, ...]:
        return self.function, len(self.keys), *self.keys, *self.args


def peek(server: Server, key: str) -> Call:
    return Call("mlc_peek", [key], (server.namespace, 1))


class Pipeline:
    def __init__(self, io: Io) -> None:
        self.io = io
        self.peeks_read_only = False    # ACLs may allow only one of FCALL and FCALL_RO
        self.next_look = 0.0
        self.missed: set[str] = set()

    async def send(self, call: Call) -> Any:
        """Sends one call, and follows a cluster's redirections."""
        verb = self.verb(call.function)
        try:
            return await self.io.redis(verb, *call.words())
        except NoPermissionError:
            if call.function != "mlc_peek":
                raise
        reply = await self.io.redis("FCALL_RO" if verb == "FCALL" else "FCALL", *call.words())
        self.peeks_read_only = verb == "FCALL"
        return reply

    async def send_all(self, server: Server, calls: Sequence[Call]) -> list[Any]:
        """Returns the reply to each call, or its error."""
        places: dict[str, list[int]] = {}
        for place, master in enumerate(await self.io.masters([call.keys[0] for call in calls])):
            places.setdefault(master, []).append(place)
        parts = await self.io.together([self._ask_master(server, [calls[place] for place in own])
                                        for own in places.values()])
        replies: list[Any] = [None] * len(calls)
        for own, part in zip(places.values(), parts):
            for place, reply in zip(own, part):
                replies[place] = reply
        return replies

    def verb(self, function: str) -> str:
        return "FCALL_RO" if function == "mlc_peek" and self.peeks_read_only else "FCALL"

    async def _ask_master(self, server: Server, calls: list[Call]) -> list[Any]:
        guards = {place: guard for place, call in enumerate(calls)
                  if call == peek(server, call.keys[0]) and call.keys[0] not in self.missed
                  and (guard := _guard(call.keys[0]))}
        if len(self.missed) > MISSES_KEPT:
            self.missed.clear()
        elif self.missed:
            self.missed.difference_update([call.keys[0] for call in calls])
        if len(guards) < 2 or time.monotonic() < self.next_look:
            guards = {}
        replies: dict[int, Any] = {}
        try:
            await self._exchange(server, calls, guards, replies)
            if len(replies) < len(calls):
                await self._exchange(server, calls, {}, replies)
            for place, reply in replies.items():
                # Errors of a cluster are redirections, and the ACLs may want the other verb.
                if isinstance(reply, ResponseError if server.cluster else NoPermissionError):
                    try:
                        replies[place] = await self.send(calls[place])
                    except ResponseError as error:
                        replies[place] = error
        except REDIS_ERRORS as error:
            if server.cluster and not replies:
                return await self._ask_by_driver(calls)
            return [replies.get(place, error) for place in range(len(calls))]
        return [replies[place] for place in range(len(calls))]

    async def _ask_by_driver(self, calls: list[Call]) -> list[Any]:
        """A master is gone.  The driver mends its map only for commands that it routes itself."""
        replies: list[Any] = []
        for call in calls:
            try:
                replies.append(await self.send(call))
            except ResponseError as error:
                replies.append(error)
            except REDIS_ERRORS as error:
                return replies + [error] * (len(calls) - len(replies))
        return replies

    async def _exchange(self, server: Server, calls: list[Call], guards: dict[int, str],
                        replies: dict[int, Any]) -> None:
        """Looks at the keys that have a guard here, and sends the other unanswered calls."""
        rest = [place for place in range(len(calls)) if not (place in guards or place in replies)]
        commands: list[Sequence[Argument]] = [
            (self.verb(calls[place].function), *calls[place].words()) for place in rest]
        size, looked = 1 if server.cluster else KEYS_IN_AN_MGET, list(guards)
        chunks = [looked[start:start + size] for start in range(0, len(looked), size)]
        if chunks:
            look = "FCALL", "mlc_look", 0, server.namespace
            commands += [look, *(["MGET", *(name for place in chunk
                                            for name in (calls[place].keys[0], guards[place]))]
                                 for chunk in chunks), look]
        answers = await self.io.pipeline(calls[0].keys[0], commands)
        replies.update(zip(rest, answers))
        if not chunks:
            return
        first, *found, last = answers[len(rest):]
        if isinstance(first, Exception):
            self.next_look = time.monotonic() + LOOK_AGAIN_AFTER
        elif first and isinstance(last, list) and last[:1] == first[:1]:
            applied, prefixes = first[1], tuple(first[2:])
            for chunk, values in zip(chunks, found):
                pairs = () if isinstance(values, Exception) else zip(values[::2], values[1::2])
                for place, (value, guard) in zip(chunk, pairs):
                    if not calls[place].keys[0].startswith(prefixes) and (
                            reply := _peek_reply(value, guard, applied, server.namespace)):
                        replies[place] = reply
                        if reply[0] == "miss" and "||A|" not in (guard or ""):
                            self.missed.add(calls[place].keys[0])


def _guard(key: str) -> str | None:
    """The name of the key's guard.  None for a key that mlc_peek would refuse."""
    if not key or key.startswith("mlc:"):
        return None
    if "}" not in key:
        return "mlc:{" + key + "}"
    tagged = HASH_TAG.match(key)
    if not tagged or key.startswith("state:") or key[0] == "{" and tagged[0] == key:
        return None
    return "mlc:" + key


def _peek_reply(value: str | None, guard: str | None, applied: str, namespace: str) -> Any:
    """What mlc_peek would answer, or None where it must be asked."""
    if value is None or guard is None:
        return ["miss"]
    entry = ENTRY.fullmatch(guard)
    if not entry or entry[4] not in (None, namespace):
        return None
    return ["hit", value, entry[1], entry[2], applied, entry[3]]
