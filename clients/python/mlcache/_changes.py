"""Notices that a function changes one of its arguments, which a hit would not do.

An endpoint may set a status on the response that it is given, or add a background task.  Such an
object is no plain value, so it stands behind key.  A load that changes one is not stored.  Plain
arguments and self often hold only counters or scratch data, so their change is only logged.
"""
import contextlib
import inspect
import itertools
from typing import Any, Iterator, NamedTuple

from ._drivers import kind_of
from ._interrupts import tolerated
from ._load import Load
from ._refusals import Refusals
from ._stable import BY_REPR, name_of, state_of
from ._start import Call

DEPTH = 3           # of the containers inside an argument
HOLDERS = 2         # objects on the way from an argument to a response
MOST_ITEMS = 200    # of one container
UNNAMED = "*args"
RECEIVERS = ("self", "cls", UNNAMED)    # a decorator may hide the signature

Path = tuple[object, ...]


class State(NamedTuple):
    values: dict[Path, object]
    filled: set[str]    # attributes that their class fills at first use, as a cached property is


class Changes:
    """Watches the loads of one function."""

    def __init__(self, refusals: Refusals, signature: inspect.Signature, has_key: bool) -> None:
        self.refusals, self.has_key = refusals, has_key
        self.names = [name for name, each in signature.parameters.items()
                      if each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)]

    @contextlib.contextmanager
    def watching(self, load: Load, call: Call) -> Iterator[None]:
        names = itertools.chain(self.names, itertools.repeat(UNNAMED))
        given = [*zip(names, call.args), *call.kwargs.items()] if load.token else []
        before = [_state(value) for _, value in given]
        yield
        for (name, value), old in zip(given, before):
            if _differs(old, _state(value)):
                self._report(load, name)

    def _report(self, load: Load, name: str) -> None:
        change = f"changes its argument {name}, which a hit would not do"
        if self.has_key and name not in RECEIVERS:
            load.spoil(f"It {change}.  Memoize only the part that reads.")
        else:
            self.refusals.tell_once(f"{load.request.label} {change}.")


def _differs(old: State, new: State) -> bool:
    loaded = new.filled - old.filled
    return old.values != {path: each for path, each in new.values.items() if path[0] not in loaded}


def _state(value: Any) -> State:
    """Its own, and that of the responses which it holds, as a dependency of FastAPI may."""
    state = _own_state(value)
    with tolerated():
        for path, response in _responses(value, (), HOLDERS):
            state.values[path] = _own_state(response).values
    return state


def _responses(holder: object, path: Path, depth: int) -> Iterator[tuple[Path, object]]:
    for name, each in state_of(holder).items() if depth and _is_watched(holder) else ():
        if hasattr(type(each), "status_code") or _is_watched(each) and (
                "status_code" in state_of(each)):
            yield (*path, name, "response"), each
        elif not name.startswith("_"):
            yield from _responses(each, (*path, name), depth - 1)


def _is_watched(value: object) -> bool:
    kind: Any = type(value)
    return not (kind in BY_REPR or issubclass(kind, type) or kind_of(value))


def _own_state(value: Any) -> State:
    """Its items and public attributes.  None of its code runs."""
    kind: Any = type(value)
    state = State({}, set())
    if not _is_watched(value):
        return state
    with tolerated():       # another thread may change it meanwhile
        state.values.update(_leaves(value, ("",), DEPTH))
        for name, each in state_of(value).items():
            if name == "headers":       # frameworks keep those in private
                each = each, state_of(each)
            if not name.startswith("_"):
                state.values.update(_leaves(each, (name,), DEPTH + (name == "headers")))
                if hasattr(type(inspect.getattr_static(kind, name, None)), "__get__"):
                    state.filled.add(name)
    return state


def _leaves(value: Any, path: Path, depth: int) -> Iterator[tuple[Path, object]]:
    """An empty container counts as none, since a read may add one by setdefault()."""
    kind: Any = type(value)
    base: Any = next((each for each in (dict, list, tuple, set) if issubclass(kind, each)), None)
    if base is None:
        yield path, repr(value) if kind in BY_REPR else name_of(kind)
    elif size := base.__len__(value):
        items = dict.items(value) if base is dict else enumerate(base.__iter__(value))
        if not depth or size > MOST_ITEMS:
            yield path, size
        for name, each in itertools.islice(items, MOST_ITEMS if depth else 0):
            yield from _leaves(each, (*path, name), depth - 1)
