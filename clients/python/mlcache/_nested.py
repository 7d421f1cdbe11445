"""What the vary of an inner function gave, which the key of the load around it does not hold.

The outer entry is stored with its digest, among what it has borrowed.  Each hit calls that vary
again and compares.  The same is done for a scope that takes no arguments.
"""
import inspect
from types import FunctionType
from typing import Any, Callable

from . import _codec
from . import _drivers as drivers
from ._code import code_digest
from ._definition import bound_to, class_name, unwrapped
from ._interrupts import let_through, tolerated
from ._load import INNER, Load, open_loads
from ._stable import digest, refuse, stable, token

Function = Callable[..., object]

MOST_VARIES = 10_000
UNCOMPARED = "It calls a function whose vary or scope a hit could not compare: "
AMBIGUOUS = UNCOMPARED + "there are several of that name. Give both functions the same one."
UNSTORABLE = UNCOMPARED + "it takes arguments that cannot be stored. Use key for those."
FAILED = UNCOMPARED + "it has failed."
CHANGED = UNCOMPARED + "it has changed between two calls."

_varies: dict[str, Function | None] = {}    # None where different ones have the same name


class InnerVary:
    """Is made when its function is decorated, so that a process can hit before it has called it."""

    def __init__(self, label: str, vary: Function) -> None:
        self.vary = vary
        code = getattr(vary, "__code__", None)
        variable = getattr(vary.__self__, "name", "") if inspect.isbuiltin(vary) else ""
        self.name = digest(repr([label, code and code_digest(code), variable]))
        if len(_varies) < MOST_VARIES:
            _varies.setdefault(self.name, vary)
        if not _is_same(_varies.get(self.name, vary), vary):
            _varies[self.name] = None

    def note(self, /, *args: object, **kwargs: object) -> None:
        """Makes the loads around the caller depend on what it gives for these arguments."""
        if not (loads := _lacking(self.vary)):
            return
        if not _varies.get(self.name):
            return _spoil(loads, AMBIGUOUS)
        try:
            name = f"{INNER}{self.name} {_codec.dumps([args, kwargs])}"
        except Exception as error:      # a property of a dataclass may raise anything
            let_through(error)
            return _spoil(loads, UNSTORABLE)
        _borrow(loads, name, _digest_of(self.vary, args, kwargs))


def look_up(name: str) -> str | None:
    """Returns the present digest, if there is one.  The loads around the caller depend on it."""
    of_vary, _, arguments = name.removeprefix(INNER).partition(" ")
    if not (vary := _varies.get(of_vary)):
        return None
    found = _digest_of(vary, *_codec.loads(arguments))
    _borrow(_lacking(vary), name, found)
    return found


def _lacking(vary: Function) -> list[Load]:
    return [load for load in open_loads()
            if not any(_is_same(each, vary) for each in load.request.keyed_by)]


def _is_same(one: Any, other: Any) -> bool:
    """Will the two always give the same?  Two equal variables may differ later."""
    if one is other or type(one) is not FunctionType or type(other) is not FunctionType:
        return bool(one == other)
    return _makeup(one) == _makeup(other)


def _makeup(function: FunctionType) -> object:
    held = [function.__globals__, *(function.__closure__ or ()), *bound_to(function)]
    return code_digest(function.__code__), list(map(id, held))


def _digest_of(vary: Function, args: Any, kwargs: Any) -> str | None:
    def other(value: object) -> object:
        """A hit does not ask where an inner pool leads, so it must be the very same."""
        if isinstance(value, type):
            return class_name(value)
        return token(value) if drivers.kind_of(unwrapped(value)) else refuse(value)

    with tolerated():       # as when no user is set
        return digest(stable(vary(*args, **kwargs), True, other, class_name))
    return None


def _borrow(loads: list[Load], name: str, found: str | None) -> None:
    for load in loads:
        if found is None:
            load.spoil(FAILED, passing=True)
        elif load.borrowed.setdefault(name, found) != found:
            load.spoil(CHANGED)


def _spoil(loads: list[Load], reason: str) -> None:
    for load in loads:
        load.spoil(reason)
