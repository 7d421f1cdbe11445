"""Variables that the application's code reads when a library calls it, as a manager's does.

The key cannot know of them.  So an entry is stored with their digests, and a hit compares those.
A variable is named "global MODULE NAME", with a further name if it is one of a class or module.
"""
import inspect
import sys
import threading
from types import CodeType, ModuleType, SimpleNamespace
from typing import Any, Iterator, Mapping

from .._load import GLOBAL, open_loads
from .._stable import BY_REPR, digest, items_of, stable, state_of, token
from .code import is_own, is_own_class, read

CONTAINERS = (dict, list, set, tuple)
MOST_ITEMS = 200    # A larger container is taken for a constant.


def of_this_thread(value: Any) -> list[object]:
    """A dictionary by thread is a thread-local variable."""
    keys = (threading.current_thread(), threading.get_ident()) if type(value) is dict else ()
    return [value[key] for key in keys if key in value]


def _is_data(value: object) -> bool:
    kind: Any = type(value)
    return kind in BY_REPR or kind in CONTAINERS or kind is SimpleNamespace or (
        is_own_class(kind, "") and not issubclass(kind, type) and not hasattr(kind, "__get__"))


def variables_of(code: CodeType, space: Mapping[str, Any]) -> Iterator[str]:
    module = space.get("__name__", "")
    if getattr(sys.modules.get(module), "__dict__", None) is not space or not is_own(space, ""):
        return
    _, names, of_module = read(code)
    for name in {*of_module, getattr(code, "co_qualname", "").partition(".")[0]} & space.keys():
        if _is_data(value := space[name]):
            yield f"{GLOBAL}{module} {name}"
        elif (is_own(vars(value), "") if type(value) is ModuleType
              else issubclass(type(value), type) and is_own_class(value, "")):
            yield from (f"{GLOBAL}{module} {name} {each}" for each in names
                        if _is_data(inspect.getattr_static(value, each, len)))


def _shown(value: Any, depth: int = 3) -> object:
    kind = type(value)
    if kind in BY_REPR:
        return value
    if not depth or not _is_data(value) or kind in CONTAINERS and len(value) > MOST_ITEMS:
        return ""
    if kind is dict or kind not in CONTAINERS:
        items = items_of(value if kind is dict else state_of(value))
        return [(_shown(key, 0), _shown(each, depth - 1)) for key, each in items]
    shown = [_shown(each, depth - 1) for each in list(value)]
    return sorted(map(stable, shown)) if kind is set else shown


def look_up(variable: str) -> str:
    """Returns its digest, which the loads around the caller depend on from now."""
    module, *path = variable.split(" ")[1:]
    value: object = sys.modules.get(module)
    for name in path:
        value = inspect.getattr_static(value, name, None)
    own = of_this_thread(value)
    if own and not _is_data(own[0]):    # such as a request, which no other call has
        own = [token(own[0])]
    found = digest(stable(_shown(own or value)))
    for load in open_loads():
        load.borrowed.setdefault(variable, found)
    return found
