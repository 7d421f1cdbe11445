"""Spells all that a call can see without a query: code, closure, self, globals and arguments."""
import collections
import contextlib
import contextvars
import functools
import inspect
import itertools
import threading
import uuid
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any, Mapping

from .. import _drivers as drivers
from .._interrupts import let_through
from .._load import open_loads
from .._recorder import Recorder
from .._sources import configuration
from .._stable import (BY_REPR, Opaque, digest, form_of, is_named, items_of, name_of, refuse,
                       slots_of, stable, state_of, token)
from . import threads
from .ambient import Watch, learned_by, note_read, note_run
from .callbacks import of_this_thread
from .code import (CACHED, LOCALS, PROXY, Codes, Names, Reach, defaults_of, functions_in,
                   is_own_class, read)
from .hook import Inference

NEUTRAL, UNFOLLOWED, SQL, LOCAL, DATA, CODE, APP = (
    "neutral unfollowed sql local data code app".split())
SORTS = {
    # They do not make one call's result differ from another's.
    **dict.fromkeys(
        ["mlcache._blocking.Cache", "mlcache._asyncio.AsyncCache", "mlcache._vary.Own",
         "logging.Logger"], NEUTRAL),
    "flask.app.Flask": APP,
    # They lead to a thread, task or process whose queries are not recorded for the call.
    **dict.fromkeys(
        ["queue.Queue", "_queue.SimpleQueue", "asyncio.queues.Queue", "multiprocessing.pool.Pool",
         "multiprocessing.queues.Queue", "concurrent.futures.process.ProcessPoolExecutor",
         "aiodataloader.DataLoader", "strawberry.dataloader.DataLoader"], UNFOLLOWED),
    **dict.fromkeys(["psycopg.sql.Composable", "psycopg2.sql.Composable",
                     "sqlalchemy.sql.elements.TextClause"], SQL),
    **dict.fromkeys(LOCALS, LOCAL),
    **dict.fromkeys(map(name_of, [
        *BY_REPR, tuple, list, set, frozenset, dict, collections.deque, SimpleNamespace]), DATA),
    "django.utils.functional.Promise": DATA,
    **dict.fromkeys(map(name_of, [
        BuiltinFunctionType, FunctionType, MethodType, functools.partial, CACHED, type]), CODE),
}
LARGE = 4000        # characters from which a global variable is not spelled at each call
MOST_SOUGHT = 50    # items of a container that are searched for connections
MOST_REACHES = 5000
BUDGET = 20_000     # objects and names that one call may look at

_too_wide: set[str] = set()     # labels that have exceeded it
_reaches: dict[object, Reach] = {}
_large: dict[object, tuple[object, str]] = {}   # by variable: its value, and the digest


@functools.lru_cache(maxsize=1000)
def _sort(kind: Any) -> str:
    return next((SORTS[name] for name in map(name_of, kind.__mro__) if name in SORTS), "")


class Fingerprint:
    """One call's look at its function.  Methods raise Opaque if the call must not be cached."""

    vary, vary_values, inner_vary = (), (), frozenset[str]()
    private = ""

    def __init__(self, recorder: Recorder, label: str, has_scope: bool) -> None:
        if recorder.gateway.options.enabled:
            threads.follow()
        self.refusals = recorder.refusals
        self.label, self.budget = label, 0 if label in _too_wide else BUDGET
        self.package = label.partition(".")[0]
        self.has_scope = has_scope      # which then stands for thread-local and context variables
        self.sources: list[Any] = []    # the connections, pools and Sessions that were met
        self.global_sources: list[Any] = []
        self.names: Names = Names()     # all that the code met so far reads
        self.is_global = False          # are we inside a variable of a module or class?
        self.locals: dict[int, Any] = {}    # thread-local and context variables, by id
        self.codes: Codes = {}
        self.watch: Watch | None = None     # for those that a load may read besides
        self.seen: dict[object, tuple[int, object]] = {}

    def context(self) -> str:
        """Spells the thread-local and context variables that were met.  Call it last."""
        named = [] if self.has_scope else self._ambient()
        return self.enclosed([named, *map(self._local, list(self.locals.values()))])

    def hook(self) -> Inference:
        return Inference(self.refusals, self.label, self.watch)

    def used_sources(self) -> list[Any]:
        return self.sources or self.global_sources

    def _ambient(self) -> list[object]:
        function = self.label, hash(frozenset(self.codes))      # lambdas share their label
        named: list[object] = [self._named(vars(threading.current_thread()))]
        for variable, names in learned_by(function):
            self.locals[id(variable.local)] = variable.local
            self.names |= names
            named += variable.name, names
        for found in self.locals:   # a hit reads them for the loads around it
            note_read(found, self.names)
        for code, space in self.codes.values() if open_loads() else ():
            note_run(code, space)
        self.watch = Watch(function, self.locals, self.names, set(self.codes),
                           bool(self.sources or self.global_sources))
        return [*named, *self.watch.names()]

    def _named(self, state: Mapping[str, Any]) -> list[object]:
        """What the application has put on an object of a library, as far as the code names it."""
        return [(name, each) for name, each in items_of(state)
                if name in self.names and name[0] != "_" and (
                    type(each) in (str, int, uuid.UUID) or is_own_class(each.__class__, "")
                    or name.isupper())]

    def argument(self, value: object) -> str:
        """Raises TypeError for an object whose class gives it no spelling."""
        return stable(value, True, lambda each: self._source(each) or refuse(each))

    def enclosed(self, value: object) -> str:
        """An object without a spelling counts by identity, and by the attributes that are named."""
        try:
            return stable(value, True, self.other)
        except (Opaque, RecursionError):
            raise
        except Exception as error:      # a lazy object or __cache_key__() may raise anything
            let_through(error)
            raise Opaque(f"a look at what it encloses has raised {type(error).__name__}") from error

    def behind(self, value: object) -> object:
        """What neither key nor __cache_key__() stands for: its methods, and its connections."""
        kind: Any = type(value)
        return is_own_class(kind, self.package) and self._code(kind), self.seek(value)

    def seek(self, value: Any, depth: int = 4) -> list[object]:
        """Spells only the connections in a value for which a key or scope stands."""
        kind: Any = type(value)
        if kind in BY_REPR or not depth or _sort(kind) in (NEUTRAL, APP):
            return []
        if source := self._source(value):
            return [source]
        if issubclass(kind, (dict, list, tuple)):
            inner = list(itertools.islice(
                dict.values(value) if issubclass(kind, dict) else value, MOST_SOUGHT))
        else:
            self._reach(kind)
            # A library's object may give its state by other names, as a request does.
            inner = [each for name, each in state_of(value).items() if name in self.names
                     or name.lstrip("_") in self.names
                     or drivers.kind_of(each) and not drivers.lends(each)]
        return [found for each in inner for found in self.seek(each, depth - 1)]

    def other(self, value: Any) -> object:
        """What stands for a value that stable() cannot spell."""
        kind: Any = type(value)      # isinstance() would make a lazy proxy look for its object
        sort = _sort(kind)
        self._spend(1)
        if sort == NEUTRAL or self.is_global and drivers.kind_of(value):
            return ""
        if source := self._source(value):
            return source
        visit = id(value), kind is FunctionType or len(self.names)
        if visit in self.seen:
            return self.seen[visit][0]
        self.seen[visit] = len(self.seen), value
        if kind is FunctionType:
            return self._function(value)
        if kind is MethodType:
            return digest(self.enclosed(value.__func__)), self._whole(value.__self__)
        if kind is BuiltinFunctionType:
            return value.__name__, value.__self__
        if issubclass(kind, functools.partial):
            return value.func, value.args, value.keywords
        if issubclass(kind, ModuleType):
            return value.__name__, self._code(value)
        if issubclass(kind, type):
            return self._class(value)
        if kind is CACHED:
            return self._cached(value)
        if sort == SQL:
            return str(value)
        if sort == APP:
            return self._named(value.config)
        if sort == LOCAL:
            self.locals[id(value)] = value
            return ""
        return self._object(value, not self.is_global)

    def _spend(self, steps: int) -> None:
        self.budget -= steps
        if self.budget < 0:
            _too_wide.add(self.label)
            raise Opaque("it leads to more objects than can be looked at in each call")

    def _source(self, value: object) -> object:
        kind: Any = type(value)
        if _sort(kind) == UNFOLLOWED:
            raise Opaque(f"it uses a {name_of(kind)} from before the call, whose queries"
                         " would not be recorded")
        if hasattr(kind, "__wrapped__"):    # a monitoring agent's proxy
            value = drivers.unwrap(value)
        if not drivers.kind_of(value):
            return None
        (self.global_sources if self.is_global else self.sources).append(value)
        added = state_of(value) if is_own_class(kind, self.package) else {}
        return [self.enclosed([configuration(value), [
            (name, each) for name, each in added.items() if name in self.names
            and type(each) in BY_REPR and not name.startswith("_")]])]

    def _reach(self, start: Any) -> Reach:
        """Closures of one code share theirs."""
        is_function = type(start) is FunctionType
        key = (self.package, *((id(start.__code__), id(start.__globals__)) if is_function
                               else (id(start), self.names)))
        if not (reach := _reaches.get(key)):
            if len(_reaches) >= MOST_REACHES:
                _reaches.clear()
                _large.clear()
            reach = _reaches[key] = Reach(
                start, Names() if is_function else self.names, self.package)
        if not reach.all_names <= self.names:
            self.names = self.names | reach.all_names if self.names else reach.all_names
        return reach

    def _code(self, start: Any) -> str:
        """The code of what lies inside a global is not followed, or it might be all there is."""
        if self.is_global:
            return ""
        reach, self.is_global = self._reach(start), True
        self._spend(len(reach.seen))
        self.codes |= reach.met
        spelled = [self._variable(space, name) for space, name in reach.variables]
        self.is_global = False
        return digest("\0".join([reach.digest, *spelled]))

    def _variable(self, space: Mapping[str, Any], name: str) -> str:
        kind: Any = type(value := space.get(name))
        if kind in BY_REPR:
            return repr(value)
        if drivers.lends(value) or drivers.kind_of(value) == "sqlalchemy":
            return stable(self._source(value))
        if drivers.kind_of(value) == "django" and not self.has_scope:
            own = vars(getattr(getattr(value, "cursor", None), "__self__", value))
            return self.enclosed(self._named(own))
        if kind.__name__ == "LazySettings":     # Django's
            return repr([(each, setting) for each in sorted(filter(str.isupper, self.names))
                         if type(setting := getattr(value, each, None)) in BY_REPR])
        if own_entries := of_this_thread(value):
            self.locals[id(value)] = own_entries
            return ""
        if not _sort(kind) and not is_own_class(kind, self.package):
            return ""
        if (known := _large.get((id(space), name))) and known[0] is value:
            return known[1]
        before, self.seen, known_locals = self.seen, {}, len(self.locals)
        try:
            text = self.enclosed(value)
        except RecursionError:      # a registry that holds itself
            text = ""
        self.seen = before
        if not 0 < len(text) < LARGE and len(self.locals) == known_locals:
            _large[id(space), name] = value, digest(text)
        return digest(text)

    def _function(self, function: Any) -> object:
        code, wrapped = function.__code__, vars(function).get("__wrapped__")
        if wrapped and function.__globals__.get("__name__", "").startswith("mlcache."):
            return [wrapped]
        own, names, _ = read(code)
        called, cells = self._code(function), []
        for name, cell in zip(code.co_freevars, function.__closure__ or ()):
            with contextlib.suppress(ValueError):   # it is not assigned yet
                cells += [cell.cell_contents] if name in names else []
        if wrapped and any(each is wrapped for each in cells):
            cells = [wrapped, *(self._of_decorator(each) for each in cells if each is not wrapped)]
        # Functions come first, since they may name attributes of the objects.
        ordered = sorted(enumerate(cells), key=lambda cell: not callable(cell[1]))
        defaults = list(map(self._of_decorator, defaults_of(function)))
        return name_of(function), own, called, defaults, [
            (place, digest(self.enclosed(self._whole(each)))) for place, each in ordered]

    def _whole(self, value: object) -> object:
        kind: Any = type(value)
        is_spelled = form_of(kind) and is_own_class(kind, self.package)
        return value, self.behind(value) if is_spelled and not self.is_global else None

    def _of_decorator(self, value: Any) -> object:
        """The identity of a lock, tracer or sentinel would keep processes from sharing entries."""
        kind: Any = type(value)
        if _sort(kind) or is_own_class(kind, self.package) or drivers.kind_of(value):
            return value
        return stable(value, True, lambda _: "")

    def _class(self, kind: type) -> object:
        """The classes that a factory makes have one name, so all that they define counts."""
        return name_of(kind), self._code(kind), [
            [(name, next(functions_in(each), each)) for name, each in items_of(vars(base))
             if name != "_abc_impl" and not (inspect.isgetsetdescriptor(each)
                                             or inspect.ismemberdescriptor(each))
             and (not name.startswith("__") or callable(each))]
            for base in kind.__mro__ if not (self.is_global or is_named(base))]

    def _cached(self, function: Any) -> object:
        """What functools.cache keeps for a function without parameters."""
        code = getattr(function.__wrapped__, "__code__", None)
        is_kept = (code and not (code.co_argcount or code.co_kwonlyargcount
                                 or code.co_flags & (inspect.CO_VARARGS | inspect.CO_VARKEYWORDS))
                   and function.cache_info().currsize)
        return not self.is_global and function.__wrapped__, [function()] if is_kept else []

    def _local(self, local: Any) -> object:
        kind: Any = type(local)
        values: dict[str, object] = {}
        if kind is contextvars.ContextVar:
            with contextlib.suppress(LookupError):
                values[""] = local.get()
        elif kind is list:      # of_this_thread()
            values[""] = local[0]
        elif name_of(kind) == PROXY:
            values = self._behind_proxy(local)
        else:
            own = {*getattr(local, "__dict__", ()), *slots_of(kind)}
            values = {name: getattr(local, name) for name in sorted(self.names)
                      if (name in own or not hasattr(kind, name)) and hasattr(local, name)}
        return self.seek(values) if self.has_scope else values

    def _behind_proxy(self, proxy: Any) -> dict[str, object]:
        try:
            value = proxy._get_current_object()
        except RuntimeError:    # there is no request
            return {}
        kind: Any = type(value)
        if name_of(kind) == "flask.ctx._AppCtxGlobals":
            return {name: each for name, each in sorted(items_of(vars(value)))
                    if name in self.names}
        if not (self.has_scope or _sort(kind) or form_of(kind) or drivers.kind_of(value)):
            raise Opaque(f"it reads the {name_of(kind)} of its caller, and has no scope")
        return {"": value}

    def _object(self, value: object, by_identity: bool) -> object:
        code = self._code(type(value))
        return by_identity and token(value), code, [
            (name, each) for name, each in sorted(state_of(value).items()) if name in self.names]
