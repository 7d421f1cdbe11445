"""Finds the context and thread-local variables that a load reads although its code names none.

A library, listener or template tag may take the tenant from one.  So a key says which of them
are set, and a load without a scope runs under a trace.  If code runs that names one whose value
the key lacks, nothing is stored, and later keys have that value.
"""
import contextlib
import contextvars
import functools
import sys
import threading
from types import CodeType, FrameType, ModuleType
from typing import Any, Iterator, Mapping, NamedTuple

from .._drivers.hooks import ONLY_OBSERVE
from .._interrupts import let_through, tolerated
from .._load import Load, open_loads, spoil
from .._stable import BY_REPR, items_of, name_of, slots_of, state_of
from . import callbacks
from .code import LOCALS, PROXY, Names, read

# What these packages keep or read there changes no result, or is in the key in another way.
NEUTRAL = {*sys.stdlib_module_names, *ONLY_OBSERVE, "anyio", "asgi_correlation_id", "asgiref",
           "celery", "flask", "flask_sqlalchemy", "gevent", "loguru", "sentry_sdk", "sniffio",
           "sqlalchemy", "structlog", "werkzeug"} - {"__main__"}
LOGGERS = ("logging", "loguru", "structlog")
MOST_CODES = 100_000
UNSET = object()
LOST_SIGHT = "A part of it has run where its reads cannot be traced. Give it a vary."

Reads = tuple[list[int], list[str], CodeType]   # the locals and the globals that this code names


class Variable(NamedTuple):
    name: str           # the same in other processes
    local: Any
    store: Any          # the ContextVar or threading.local behind it, if that is known


_variables: dict[int, Variable] = {}    # by the id of the local
# By the name that code uses: such ids, each with its module unless it is an object's attribute.
_aliases: dict[str, list[tuple[int, ModuleType | None]]] = {}
_searched: dict[str, int] = {}          # how many globals each module had then
_program = (0, 0)                       # and how many modules there were, and globals of __main__
_searching = threading.RLock()
_learned: dict[object, dict[int, Names]] = {}   # by function: what was read, with these attributes
_reads: dict[int, Reads] = {}           # by the id of the code
_tracing: dict[int, int] = {}           # how many loads need the trace, by thread


@functools.lru_cache(maxsize=10_000)
def _is_local(kind: Any) -> bool:
    return any(name_of(base) in LOCALS for base in kind.__mro__)


def _store_of(local: Any, depth: int = 2) -> Any:
    if issubclass(type(local), (contextvars.ContextVar, threading.local)):
        return local
    inner = [_store_of(each, depth - 1) for each in state_of(local).values()] if depth else []
    return next((each for each in inner if each is not None), None)


def _search(title: str, space: Mapping[str, Any], module: ModuleType | None) -> None:
    """Looks at a module's globals, and at the attributes of those."""
    for name, value in items_of(space):
        kind: Any = type(value)
        if _is_local(kind):
            store = None if name_of(kind) == PROXY else _store_of(value)
            _variables.setdefault(id(value), Variable(f"{title}.{name}", value, store))
            if (id(value), module) not in _aliases.setdefault(name, []):
                _aliases[name].append((id(value), module))
                _reads.clear()
        elif module and kind not in BY_REPR:
            owner = value if issubclass(kind, type) else kind
            if str(owner.__module__).partition(".")[0] not in NEUTRAL:
                with tolerated():    # a proxy may have no object yet
                    _search(f"{title}.{name}", vars(value) if owner is value else state_of(value),
                            None)


def _search_new_modules() -> None:
    global _program
    if _program == (program := (len(sys.modules), len(vars(sys.modules["__main__"])))):
        return
    with _searching:
        for title, module in items_of(sys.modules):
            if type(module) is ModuleType and _searched.get(title) != len(vars(module)) and (
                    title == "flask" or title.partition(".")[0] not in NEUTRAL):
                _searched[title] = len(vars(module))
                _search(title, vars(module), module)
        _program = program


def _is_set(store: Any) -> bool:
    if type(store) is contextvars.ContextVar:
        return store.get(UNSET) is not UNSET
    kind: Any = type(store)
    return store is None or bool(vars(store) or slots_of(kind))


def _is_whole(variable: Variable, names: Names) -> bool:
    """Are these attributes known to be all that it has?"""
    return variable.store is variable.local and names.issuperset(
        getattr(variable.local, "__dict__", ()))


def _reads_of(code: CodeType, space: Mapping[str, Any]) -> Reads:
    if known := _reads.get(id(code)):
        return known
    if len(_reads) >= MOST_CODES:
        _reads.clear()
    known = [], [], code
    if str(space.get("__name__")).partition(".")[0] not in NEUTRAL and code.co_name != "<module>":
        known = [found for name in code.co_names for found, module in _aliases.get(name, ())
                 if module is None or id(space.get(name)) == found or any(
                     space.get(each) is module or f".{module.__name__}".endswith(f".{each}")
                     for each in code.co_names)], list(callbacks.variables_of(code, space)), code
    return _reads.setdefault(id(code), known)


def _only_logs(frame: FrameType | None) -> bool:
    """Is it a filter or formatter, which may well read the id of the request?"""
    for _ in range(3):
        frame = frame and frame.f_back
        if frame and str(frame.f_globals.get("__name__")).partition(".")[0] in LOGGERS:
            return frame.f_code.co_name != "catch_wrapper"      # a decorator of loguru
    return False


def _is_traced(seen: list[bool]) -> bool:
    """Give it an empty list, which the trace fills."""
    return bool(seen)


def _called(frame: FrameType, event: str, _: object) -> None:
    code = frame.f_code
    if (reads := _reads.get(id(code))) and not (reads[0] or reads[1]) or event != "call":
        return
    if code is _is_traced.__code__:
        frame.f_locals["seen"].append(True)
        return
    try:
        of_context = _reads_of(code, frame.f_globals)[0]
        if not _only_logs(frame):
            note_run(code, frame.f_globals)
            for found in of_context:
                note_read(found, read(code)[1])
    except Exception as error:      # it would be raised in the application's code
        let_through(error)
        spoil(f"A look at {code.co_name}() has raised {type(error).__name__}.")


def _watch_of(load: Load) -> "Watch | None":
    return getattr(load.request.hook, "watch", None)


def note_run(code: CodeType, space: Mapping[str, Any]) -> None:
    """Makes the open loads depend on the globals of code that their keys do not cover."""
    for load in open_loads():
        if (watch := _watch_of(load)) and id(code) not in watch.codes:
            watch.codes.add(id(code))
            for variable in _reads_of(code, space)[1]:
                callbacks.look_up(variable)


def note_read(found: int, names: Names) -> None:
    """Tells the open loads that these attributes of a variable may have been read."""
    for load in open_loads():
        watch = _watch_of(load)
        if watch and found in watch.keyed and not names <= watch.keyed[found]:
            watch.learn(found, names)
            load.spoil(f"It reads {_variables[found].name}, which its key has from now on.",
                       passing=True)


def learned_by(label: object) -> list[tuple[Variable, Names]]:
    return sorted([(_variables[each], names) for each, names in items_of(_learned.get(label, {}))],
                  key=lambda each: each[0].name)


class Watch:
    """What the key of one call holds of the variables that are set."""

    def __init__(self, label: object, in_key: Mapping[int, object], names: Names,
                 codes: set[int], has_sources: bool) -> None:
        _search_new_modules()
        self.label, self.has_sources = label, has_sources
        self.codes = codes      # the ids of those whose globals are accounted for
        self.keyed = {found: names if found in in_key else Names()
                      for found, each in items_of(_variables)
                      if _is_set(each.store) and not (found in in_key and _is_whole(each, names))}

    def names(self) -> list[str]:
        return sorted(_variables[found].name for found in self.keyed)

    def learn(self, found: int, names: Names) -> None:
        known = _learned.get(self.label, {})
        _learned[self.label] = {**known, found: names | known.get(found, names)}

    def check(self, load: Load) -> None:
        """The load's context may have reached a thread by a way that has no hook."""
        if self.keyed and not _is_traced([]):
            load.spoil(LOST_SIGHT)

    @staticmethod
    @contextlib.contextmanager
    def tracing(load: Load) -> Iterator[None]:
        """A debugger or a tool for coverage may have the trace, and a profiler the other hook.

        They may also take it meanwhile, and Python drops a trace that raises an exception.
        """
        hooks: Any = (sys.gettrace, sys.settrace), (sys.getprofile, sys.setprofile)
        thread = threading.get_native_id()
        free = [put for get, put in hooks if get() is None]
        if free and thread not in _tracing:     # else it would hide a gap from the earlier load
            free[0](_called)
        _tracing[thread] = _tracing.get(thread, 0) + 1
        try:
            yield
        finally:
            if not _is_traced([]):
                load.spoil(LOST_SIGHT, passing=True)
            _tracing[thread] -= 1
            if not _tracing[thread]:
                del _tracing[thread]
                for get, put in hooks:
                    if get() is _called:
                        put(None)
