"""Compares a hit with what its function gives now."""
import dataclasses
import random
from typing import Any, AsyncContextManager, Callable, Iterator

from . import _rows
from ._database import FAILED
from ._entries import Entries, decode, encode
from ._gateway import Gateway
from ._interrupts import let_through, tolerated
from ._io import log
from ._load import Load
from ._options import Options, ms
from ._recording import record
from ._refusals import Refusals
from ._session import Session
from ._stable import name_of, stable

# A run may have seen a commit that Redis lacks so far.  Only the primary can wait for that.
CAUGHT_UP = ("SELECT mlcache.wait_applied(mlcache.fill_version(), '{} ms')::text"
             " WHERE NOT pg_catalog.pg_is_in_recovery()")
BLIND_WAIT = 1.0    # seconds that commits get to reach Redis, at most, where nobody can be asked
DIFFERS = ("Its hit differs from what it gives now, although nothing that it has read has changed."
           " It depends on something that its key lacks, such as a tenant, a user or the clock,"
           " or reads where that is not recorded.")

_dice = random.SystemRandom()   # the application may have seeded the module's


class Mismatch(AssertionError):
    """With verify="raise", a hit was not what its function gives."""


@dataclasses.dataclass
class Verifier:
    gateway: Gateway
    entries: Entries
    refusals: Refusals
    held: list[Session]     # by the caller
    session: Callable[[list[Session]], AsyncContextManager[Any]]    # one of those, or another

    async def verify(self, load: Load, value: object, error: BaseException | None) -> None:
        label, load.token = load.request.label, ""
        if error is not None and not is_own_failure(error):
            load.outcome = "not_stored"
        elif error is None and is_same(load, value):
            load.outcome = "verified"
        else:
            load.outcome = "differs" if await self._is_still_good(load) else "too_old"
        self.gateway.monitor.count_recorded(load.key, load.outcome)
        if load.outcome == "differs":
            await self.entries.remove(load)
            self.refusals.count(label, DIFFERS)
            if self.gateway.options.verify == "raise":
                raise Mismatch(f"{label}: {DIFFERS}") from error
            log.error("%s: %s", label, DIFFERS)

    async def _is_still_good(self, load: Load) -> bool:
        """Does its entry outlast all commits that its run may have seen?  False if not known."""
        if load.lags or not await self.entries.is_still_there(load):
            return False
        return await self._catch_up() and await self.entries.is_still_there(load)

    async def _catch_up(self) -> bool:
        timeout = self.gateway.options.timeout
        was_aborted = any(session.status() == FAILED for session in self.held)
        with tolerated():
            async with self.session(self.held) as session:
                query = CAUGHT_UP.format(ms(timeout))
                return bool(await record(session, (), query, session.text) == "true")
        if was_aborted:     # there is no other connection, and only the caller may roll back
            await self.gateway.io.sleep(min(timeout, BLIND_WAIT))
        return was_aborted


def is_drawn(options: Options) -> bool:
    share = 1 if options.verify == "raise" else options.verify
    return _dice.random() < share


def is_own_failure(error: BaseException) -> bool:
    """A cancellation, a time limit or an inner function's report says nothing about the hit."""
    try:
        let_through(error)
    except BaseException:
        return False
    return isinstance(error, Exception) and not isinstance(error, Mismatch)


def is_same(load: Load, value: object) -> bool:
    """Compares the value as it would come back, since a serializer may change its types."""
    with tolerated():       # unlike that of the hit, it may be one that cannot be stored
        stored = decode(load.request, encode(load, value))[0]
        try:
            return stable(stored, other=_state) == stable(load.value, other=_state)
        except (TypeError, RecursionError):
            return bool(stored == load.value) or encode(load, stored) == encode(load, load.value)
    return False


def _state(value: Any) -> object:
    """Equal objects may have other pickles, and == may compare too little, as that of a model."""
    if hasattr(value, "__qualname__"):
        return name_of(value)
    return _rows.take_apart(value) or [
        list(part) if isinstance(part, Iterator) else part for part in value.__reduce_ex__(4)]
