"""Compares a hit with what its function gives now."""
import random
from typing import Any, Iterator

from . import _rows
from ._entries import decode, encode
from ._interrupts import let_through, tolerated
from ._load import Load
from ._options import Options
from ._stable import name_of, stable

# A run may have seen a commit that Redis lacks so far.  Only the primary can wait for that.
CAUGHT_UP = ("SELECT mlcache.wait_applied(mlcache.fill_version(), '{} ms')::text"
             " WHERE NOT pg_catalog.pg_is_in_recovery()")
DIFFERS = ("Its hit differs from what it gives now, although nothing that it has read has changed."
           " It depends on something that its vary lacks, such as a tenant or the clock,"
           " or reads where that is not recorded.")

_dice = random.SystemRandom()   # the application may have seeded the module's


class Mismatch(AssertionError):
    """With verify="raise", a hit was not what its function gives."""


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
