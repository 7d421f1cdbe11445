"""Names functions and classes by their definitions, so that equal ones share their entries."""
import contextlib
import functools
import sys
import weakref
from types import (BuiltinFunctionType, CodeType, FunctionType, MethodType, ModuleType,
                   SimpleNamespace)
from typing import Any

from . import _drivers as drivers
from ._code import class_files, code_digest, file_digest
from ._interrupts import let_through
from ._stable import Opaque, digest, is_named, name_of, stable, state_of, token

PRIVATE = "@"   # begins a name that holds an object's identity, and is useless after that object

_class_names = weakref.WeakKeyDictionary[type, str]()
_taken_names: set[str] = set()


def class_name(kind: type) -> str:
    """Tells apart the classes of one name that a factory or a loop makes."""
    if known := _class_names.get(kind):
        return known
    name = name_of(kind)
    if is_named(kind) and name not in _taken_names:
        _class_names[kind] = name
        _taken_names.add(name)
        return name
    from ._classes import name_by_content
    return _class_names.setdefault(kind, name_by_content(kind))


class Definition:
    """A function as it is at its first call: its code, and what it encloses or is bound to.

    Raises Opaque if that cannot be looked at.
    """

    def __init__(self, function: object, release: str | None) -> None:
        self.release = release
        self.sources: list[Any] = []
        self.left_out: list[object] = []    # the objects of libraries that its decorators hold
        self.seen: dict[int, int] = {}      # the order in which functions were met, by id
        self.is_private = False
        try:
            spelled = digest(stable(function, True, self._other, self._class_name))
        except Exception as error:      # a lazy object or __cache_key__() may raise anything
            let_through(error)
            raise Opaque(f"a look at what it encloses has raised {type(error).__name__}") from error
        self.name = PRIVATE + spelled if self.is_private else spelled

    def _other(self, value: Any) -> object:
        kind = type(value)
        if drivers.kind_of(source := unwrapped(value)):
            self.sources.append(source)
            return ""
        if kind is FunctionType:
            return self._function(value)
        if kind in (MethodType, BuiltinFunctionType):
            return getattr(value, "__func__", value.__name__), value.__self__
        if kind is functools.partial:
            return value.func, value.args, value.keywords
        if kind is ModuleType:
            return value.__name__
        if issubclass(kind, type):
            return self._class_name(value), self.release or class_files(value)
        if name_of(kind) in ("mlcache._blocking.Cache", "mlcache._asyncio.AsyncCache"):
            return ""
        if wrapped := state_of(value).get("__wrapped__"):
            return self._class_name(kind), self._decorated(wrapped, _attributes(value))
        self.is_private = True
        return token(value)

    def _class_name(self, kind: type) -> str:
        name = class_name(kind)
        self.is_private |= name.startswith(PRIVATE)
        return name

    def _function(self, function: Any) -> object:
        if id(function) in self.seen:
            return self.seen[id(function)]
        self.seen[id(function)] = len(self.seen)
        code, wrapped = function.__code__, vars(function).get("__wrapped__")
        if wrapped and function.__globals__.get("__name__", "").startswith("mlcache."):
            return wrapped
        bound = bound_to(function)
        if wrapped:
            return code_digest(code), self._decorated(wrapped, bound + _attributes(function))
        file = self.release or file_digest(code.co_filename) or token(code)
        return (name_of(function), code_digest(code), code.co_firstlineno, file,
                self._decorated(bound, _attributes(function)))

    def _decorated(self, inner: object, added: list[object]) -> object:
        return inner, stable([each for each in added if each is not inner], True,
                             self._in_decorator, self._class_name)

    def _in_decorator(self, value: Any) -> object:
        """The identity of a library's lock or tracer would keep processes from sharing."""
        if _is_of_library(value) and not drivers.kind_of(unwrapped(value)):
            self.left_out.append(value)
            return ""
        return self._other(value)


def bound_to(function: Any) -> list[object]:
    """Its defaults and its closure.  Globals that are no module's, as under exec(), count too."""
    bound = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    for cell in function.__closure__ or ():
        with contextlib.suppress(ValueError):   # it is not assigned yet
            bound.append(cell.cell_contents)
    space = function.__globals__
    if getattr(sys.modules.get(space.get("__name__")), "__dict__", None) is not space:
        bound += [space[name] for name in _names_in(function.__code__) if name in space]
    return bound


def _names_in(code: CodeType) -> list[str]:
    inner = [each for each in code.co_consts if type(each) is CodeType]
    return [*code.co_names, *(name for each in inner for name in _names_in(each))]


def _attributes(function: object) -> list[object]:
    return [item for item in state_of(function).items() if not item[0].startswith("__")]


def _is_of_library(value: Any) -> bool:
    """Is this function, or this object's class, a part of Python or of an installed package?"""
    if type(value) in (MethodType, functools.partial, SimpleNamespace):     # they only hold others
        return False
    module = value.__globals__.get("__name__") if type(value) is FunctionType else (
        value if issubclass(type(value), type) else type(value)).__module__
    file = getattr(sys.modules.get(module), "__file__", None) or ""
    package = str(module).partition(".")[0]
    return package == "mlcache" or package in sys.stdlib_module_names or "-packages" in file


def unwrapped(value: Any) -> Any:
    """A monitoring agent may have put its proxy around a connection."""
    return drivers.unwrap(value) if hasattr(type(value), "__wrapped__") else value
