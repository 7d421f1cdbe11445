"""What some objects held at one moment, from which copies can be made later.

It runs no code of their classes, and never writes to the objects.
"""
import collections
import enum
import functools
import operator
import threading
from pathlib import PurePath
from types import ModuleType, SimpleNamespace
from typing import Any, Callable, Iterable, NamedTuple
from uuid import UUID

from ._drivers import kind_of
from ._stable import BY_REPR, is_lazy, slots_of, state_of

CopyOf = Callable[[Any], Any]

MOST_OBJECTS = 32       # of one root, the nearest first
MOST_ITEMS = 200        # of one object
BASES = collections.OrderedDict, dict, list, set, tuple, SimpleNamespace, object


class State(NamedTuple):
    original: Any
    attributes: dict[str, Any]
    items: list[Any]    # for a dictionary its keys and values in turn

    def held(self) -> list[Any]:
        return [*self.attributes.values(), *self.items]


class Snapshot:
    def __init__(self, roots: Iterable[object]) -> None:
        self.states: dict[int, State] = {}      # by the id of the object
        for root in roots:
            queue, limit = [root], len(self.states) + MOST_OBJECTS
            for value in queue:
                if len(self.states) == limit:
                    break
                if id(value) not in self.states and (state := _state_of(value)):
                    self.states[id(value)] = state
                    queue += [each for each in state.held() if type(each) not in BY_REPR]

    def changed(self) -> list[int]:
        """The ids of the objects that hold something else by now."""
        return [at for at, state in self.states.items() if _has_changed(state)]

    def restore(self, ids: list[int]) -> CopyOf:
        """Returns what gives a copy for these objects and their holders, and any other as it is."""
        wanted, holders = set[int](), set(ids)
        copies: dict[int, object] = {}
        while holders:
            wanted |= holders
            holders = {at for at, state in self.states.items()
                       if at not in wanted and not holders.isdisjoint(map(id, state.held()))}

        def copy_of(value: Any) -> Any:
            if id(value) in copies or id(value) not in wanted:
                return copies.get(id(value), value)
            kind: Any = type(value)
            base, state = _base_of(kind), self.states[id(value)]
            content = [map(copy_of, state.items)] if base is tuple else []
            copy = copies[id(value)] = base.__new__(kind, *content)
            _fill(copy, state, copy_of)
            return copy

        return copy_of


@functools.lru_cache(maxsize=1000)
def _base_of(kind: Any) -> Any:
    """The built-in class that can make a copy, if any.  __del__() might close what both hold."""
    is_unique = issubclass(kind, (type, enum.Enum, ModuleType, threading.local, PurePath, UUID))
    if kind in BY_REPR or kind is object or is_unique or hasattr(kind, "__del__") or is_lazy(kind):
        return None
    base: Any = next(each for each in BASES if issubclass(kind, each))
    try:
        base.__new__(kind)
    except TypeError:       # a class in C has more state than we see
        return None
    return base


def _state_of(value: Any) -> State | None:
    kind: Any = type(value)
    if not (base := _base_of(kind)) or kind_of(value):
        return None
    if base in (SimpleNamespace, object):
        return State(value, state_of(value), [])
    if base.__len__(value) > MOST_ITEMS:
        return None
    if issubclass(base, dict):
        items = [each for item in dict(base.items(value)).items() for each in item]
    else:
        items = list(base.__iter__(value))
    return State(value, state_of(value), items)


def _has_changed(before: State) -> bool:
    now = _state_of(before.original)
    if not now or len(now.items) != len(before.items) or [*now.attributes] != [*before.attributes]:
        return True
    return not all(map(operator.is_, before.held(), now.held()))


def _fill(copy: Any, state: State, copy_of: CopyOf) -> None:
    kind: Any = type(copy)
    base = _base_of(kind)
    for name, value in state.attributes.items():
        if slot := slots_of(kind).get(name):
            slot.__set__(copy, copy_of(value))
        else:
            object.__getattribute__(copy, "__dict__")[name] = copy_of(value)
    if issubclass(kind, collections.defaultdict):
        copy.default_factory = state.original.default_factory
    if issubclass(base, dict):
        for key, value in zip(state.items[::2], state.items[1::2]):
            base.__setitem__(copy, key, copy_of(value))
    elif base is list:
        list.extend(copy, map(copy_of, state.items))
    elif base is set:
        set.update(copy, state.items)
