"""Changes for write-back: to Redis if it takes them, else to PostgreSQL, and never to both."""
import json
import re
from datetime import date, time
from decimal import Decimal
from typing import Literal, Mapping
from uuid import UUID

from redis.exceptions import AuthenticationError, BusyLoadingError, ReadOnlyError, ResponseError

from ._database import awaits_commit
from ._gateway import Gateway
from ._interrupts import let_through
from ._io import REDIS_ERRORS, Io, Unsent
from ._postgres import Server, select
from ._reader import Reader

# As text, or a codec that asyncpg has for jsonb would encode the JSON again.
MERGE = "SELECT mlcache.merge(%s, %s::text::jsonb)"
# Through Redis, a time without a zone is UTC.  So the session's zone is set aside for the call.
MERGE_IN_UTC = """SELECT set_config('TimeZone', zone, true) FROM (
    SELECT zone, mlcache.merge(%s, %s::text::jsonb) FROM (
        SELECT zone, set_config('TimeZone', 'UTC', true)
        FROM current_setting('TimeZone') zone OFFSET 0
    ) utc OFFSET 0) merged"""
MAY_BE_TIME = re.compile(r"\d[-:/]\d")


class MergeUnknown(Exception):
    """Redis was sent the change and did not answer.  Sending it again may double it."""


async def merge(reader: Reader, key: str,
                changes: Mapping[str, object]) -> Literal["redis", "postgres"]:
    if not isinstance(key, str):
        raise TypeError(f"a key must be a string, not {type(key).__name__}")
    if not isinstance(changes, Mapping) or not changes:
        raise TypeError("changes must map one column or more to their operands")
    words = [_operand(word) for pair in changes.items() for word in pair]
    # Redis has no word for NULL, and cannot roll back.
    if None not in changes.values() and not awaits_commit(reader.io.own_connection):
        if reader.options.enabled and await _offer(reader, key, words):
            return "redis"
    query = MERGE_IN_UTC if any(map(MAY_BE_TIME.search, words)) else MERGE
    await select(reader.io, query, key, _json(changes))
    reader.note_queued(key)
    return "postgres"


async def _offer(reader: Reader, key: str, words: list[str]) -> bool:
    """Returns False only where it is certain that Redis has not taken the change."""
    "".join(words).encode()     # a lone surrogate fails here, and not amid the changes of others
    if reader.gateway.away_until:
        # One call tries Redis, and the others must not wait for that.
        outcome, = await _offer_all((reader, key), [words])
    else:
        # On connections of their own, a later change could overtake an earlier one and lose to it.
        outcome = await reader.io.in_order(_offer_all, (reader, key), words)
    if isinstance(outcome, Exception):
        raise outcome
    return bool(outcome)


async def _offer_all(group: tuple[Reader, str], changes: list[list[str]]) -> list[bool | Exception]:
    """Sends changes of one key on one connection."""
    reader, key = group
    gateway, server = reader.gateway, await reader.server()
    if not await gateway.has_buffer(server):
        return [False] * len(changes)
    try:
        if await gateway.obstacle(server, key):
            return [False] * len(changes)
    except REDIS_ERRORS as error:
        await gateway.failed("merging without Redis", error)
        return [False] * len(changes)
    replies: list[str | Exception] = []
    try:
        async with reader.io.link(key, is_tested=True) as link:
            for words in changes:
                await reader.io.send(link, "FCALL", "mlc_merge", 1, key, server.namespace, *words)
            await _read_replies(reader.io, link, len(changes), replies)
    except REDIS_ERRORS as error:
        let_through(error)
        replies += [error] * min(1, len(changes) - len(replies))
        # Redis may have finished loading before it read the next change.
        later = ConnectionError(str(error)) if isinstance(error, BusyLoadingError) else error
        replies += [later] * (len(changes) - len(replies))
    return [await _outcome(gateway, server, key, reply) for reply in replies]


async def _read_replies(io: Io, link: object, count: int, replies: list[str | Exception]) -> None:
    """Raises a refusal after the last reply, which closes a link that may lead to a replica."""
    refusal = None
    for _ in range(count):
        try:
            replies.append(await io.reply(link))
        except ResponseError as error:
            replies.append(refusal := error)
    if refusal:
        raise refusal


async def _outcome(gateway: Gateway, server: Server, key: str,
                   reply: str | Exception) -> bool | Exception:
    if not isinstance(reply, Exception):
        await gateway.answered(reply)
        return reply == "ok"
    if str(reply).startswith("MLCARG"):
        return ValueError(str(reply))
    if server.cluster:
        # The driver mends its map of the slots only for commands that it routes itself.
        await gateway.fcall(server, "mlc_peek", [key], server.namespace)
    await gateway.failed("merging without Redis", reply)
    if _is_refusal(reply):
        return False
    unknown = MergeUnknown(f"Redis may or may not have the change of {key!r}: {reply}")
    unknown.__cause__ = reply
    return unknown


def _is_refusal(error: Exception) -> bool:
    # A connection from Sentinel turns READONLY into a ConnectionError.
    return (isinstance(error, (Unsent, ResponseError, BusyLoadingError, AuthenticationError))
            or isinstance(error.__context__, ReadOnlyError) and "previous master" in str(error))


def _operand(value: object) -> str:
    """The value as PostgreSQL's operator ->> would take it out of the JSON."""
    text = _json(value)
    return str(json.loads(text)) if text[0] == '"' else text


def _json(value: object) -> str:
    """Unlike json.dumps(), this keeps all digits of a Decimal."""
    if isinstance(value, Mapping):
        return "{%s}" % ",".join(f"{_json(str(k))}:{_json(v)}" for k, v in value.items())
    if isinstance(value, (list, tuple, set, frozenset)):
        return "[%s]" % ",".join(map(_json, value))
    if isinstance(value, (Decimal, float)):
        if not Decimal(value).is_finite():
            raise ValueError(f"an operand must be finite, not {value}")
        return str(value)
    if isinstance(value, (date, time)):
        value = value.isoformat()
    return json.dumps(str(value) if isinstance(value, UUID) else value, ensure_ascii=False)
