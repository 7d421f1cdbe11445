"""Exchanges with Redis, in which no command gets the reply to another.

A time limit may strike between a command and its reply, and redis-py then lends the connection
again.  So no reply of its execute_command() is used.  We close a connection that we leave by an
exception, and one that the application uses too must first echo a random word.

Redis or a load balancer may close or forget idle connections.  Once one is found dead, the other
idle ones of its pool go too, or each would cost a timeout.  After a reset we send the commands
again.  What must not be repeated gets a connection that has just answered.  If none does, Redis
may have paused, so it goes to the silent one.
"""
import contextlib
import os
from typing import Any, AsyncIterator, Awaitable, Callable, Sequence

from redis import exceptions
from redis.exceptions import AskError, ClusterDownError, InvalidResponse, MovedError, ResponseError

from . import _clock as time
from ._interrupts import let_through
from ._io import REDIS_ERRORS, Argument, Unsent, plain

Commands = Sequence[Sequence[Argument]]
Read = Callable[[Any], Awaitable[Any]]
REDIRECTIONS = 3
IDLE_AFTER = 0.1        # seconds without an answer, after which a connection may be dead
RESET = exceptions.ConnectionError, ConnectionError
LOST = exceptions.ConnectionError, exceptions.TimeoutError, OSError
# Where a command has its key, if not right after its name.
KEY_AT: dict[Argument, int] = {"FCALL": 3, "FCALL_RO": 3, "XINFO": 2, b"XREAD": -2}


def name_beside(key: str) -> str:
    """A name in the key's slot that the ACLs of every reader cover."""
    return "mlc:state:" + (key if "}" in key else f"{{{key}}}")


class Link:
    def __init__(self, pool: Any, connection: Any, is_shared: bool) -> None:
        self.pool, self.connection = pool, connection
        self.echo = os.urandom(8).hex() if is_shared else ""    # until it has come back
        self.is_new = True
        self.is_silent = False      # it has not answered its test, but is still open

    def note_answer(self) -> None:
        self.connection.mlcache_answered_at = time.monotonic()

    def may_be_dead(self) -> bool:
        answered_at = getattr(self.connection, "mlcache_answered_at", None)
        if answered_at is None:
            return bool(self.echo)      # one of our own pools has just opened it
        return bool(time.monotonic() >= answered_at + IDLE_AFTER)


class Exchanges:
    """A part of both kinds of Io, which supply the first group of methods."""

    is_cluster: bool
    patience = 0.0

    async def _take(self, key: str, ask: AskError | None) -> Link:
        """A link to the node that ask names, or else to the key's master."""
        raise NotImplementedError

    async def _give_back(self, link: Link, is_finished: bool) -> None:
        raise NotImplementedError

    async def _drop_idle(self, pool: Any) -> None:
        """Has later commands to the pool's master use new connections."""
        raise NotImplementedError

    async def _write(self, connection: Any, commands: Commands, check_health: bool) -> None:
        raise NotImplementedError

    async def _read(self, connection: Any) -> Any:
        raise NotImplementedError

    async def _read_and_keep(self, connection: Any) -> Any:
        """As _read(), but leaves the connection open if it raises TimeoutError."""
        raise NotImplementedError

    async def _route(self, *command: Argument, **options: str) -> None:
        """Has the cluster's client send a command, which updates its map of the slots."""
        raise NotImplementedError

    @contextlib.asynccontextmanager
    async def link(self, key: str = "", ask: AskError | None = None, *,
                   is_tested: bool = False) -> AsyncIterator[Link]:
        try:
            link = await self._take(key, ask)
        except REDIS_ERRORS as error:
            let_through(error)
            raise Unsent(str(error)) from error
        is_lent = is_finished = False
        try:
            if is_tested and link.may_be_dead():
                await self._test(link, self._read)
            is_lent = True
            yield link
            is_finished = not link.is_silent
            link.note_answer()
        except LOST as error:
            let_through(error)
            await self._drop_idle(link.pool)
            if is_lent:
                raise
            raise Unsent(str(error)) from error
        finally:
            await self._give_back(link, is_finished)

    async def _test(self, link: Link, read: Read) -> None:
        await self.send(link, "TIME")       # the ACLs of readers allow no PING
        with contextlib.suppress(ResponseError):    # a refusal is an answer too
            await self._reply(link, read)

    async def send(self, link: Link, *command: Argument) -> None:
        await self._send(link, [command], check_health=False)

    async def _send(self, link: Link, commands: Commands, check_health: bool) -> None:
        if link.is_new and link.echo:
            commands = [("ECHO", link.echo), *commands]
        link.is_new = False
        await self._write(link.connection, commands, check_health)

    async def reply(self, link: Link) -> Any:
        return await self._reply(link, self._read)

    async def _reply(self, link: Link, read: Read) -> Any:
        if link.echo:
            try:
                is_ours = plain(await read(link.connection)) == link.echo
            except ResponseError as error:      # the ACLs may refuse it, which is an answer too
                is_ours = "'echo'" in str(error).lower()
            if not is_ours:
                raise InvalidResponse("the pool has lent a connection with an unread reply")
            link.echo = ""
        return plain(await read(link.connection))

    async def pipeline(self, key: str, commands: Commands, ask: AskError | None = None,
                       once: bool = False) -> list[Any]:
        if once:
            return await self._exchange_once(key, commands, ask)
        try:
            async with self.link(key, ask) as link:
                return await self._exchange(link, commands)
        except RESET as error:
            let_through(error)
        async with self.link(key, ask) as link:
            return await self._exchange(link, commands)

    async def _exchange_once(self, key: str, commands: Commands, ask: AskError | None) -> list[Any]:
        async with self.link(key, ask) as link:
            try:
                if link.may_be_dead():
                    await self._test(link, self._read_and_keep)
            except LOST as error:
                let_through(error)
                await self._drop_idle(link.pool)
                if not isinstance(error, exceptions.TimeoutError):
                    raise Unsent(str(error)) from error
                link.is_silent = True
            else:
                return await self._exchange(link, commands)
            try:
                async with self.link(key, ask, is_tested=True) as other:
                    return await self._exchange(other, commands)
            except Unsent as error:
                await self._send(link, commands, check_health=False)
                raise exceptions.TimeoutError(str(error)) from error

    async def _exchange(self, link: Link, commands: Commands) -> list[Any]:
        replies = []
        await self._send(link, commands, check_health=True)
        for _ in commands:
            try:
                replies.append(await self.reply(link))
            except ResponseError as error:
                replies.append(error)
        return replies

    async def redis(self, *command: Argument, once: bool = False) -> Any:
        if not self.is_cluster:
            return await self._call("", command, None, once)
        key, ask = str(command[KEY_AT.get(command[0], 1)]), None
        for _ in range(REDIRECTIONS):
            try:
                return await self._call(key, command, ask, once)
            except (MovedError, ClusterDownError):
                ask = None
            except AskError as error:
                ask = error
                continue
            except ResponseError:
                raise
            except REDIS_ERRORS as error:
                let_through(error)
                if once and not isinstance(error, Unsent):
                    raise
                ask = None
            await self._route("GET", name_beside(key))
        return await self._call(key, command, ask, once)

    async def find_master(self, key: str) -> None:
        await self._route("GET", name_beside(key), target_nodes="random")

    async def _call(self, key: str, command: Sequence[Argument], ask: AskError | None,
                    once: bool) -> Any:
        commands = [("ASKING",), command] if ask else [command]
        *_, reply = await self.pipeline(key, commands, ask, once)
        if isinstance(reply, ResponseError):
            raise reply
        return reply
