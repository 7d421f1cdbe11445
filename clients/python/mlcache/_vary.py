"""Names a call by what the programmer has told: the function, its arguments and vary."""
import contextlib
import functools
import hashlib
import importlib
import inspect
import pathlib
import sys
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any, Callable

from . import _drivers as drivers
from ._interrupts import let_through
from ._options import Options, Vary, check_vary
from ._sources import configuration
from ._stable import BY_REPR, Opaque, digest, name_of, refuse, stable, state_of, token


@functools.cache
def _file_digest(file: str) -> str:
    """Empty for code that has no file."""
    try:
        return hashlib.sha256(pathlib.Path(file).read_bytes()).hexdigest()
    except OSError:
        return ""


def note_file(function: Any) -> None:
    """Reads a function's file as it is decorated.  By its first call, a deploy may have come."""
    if code := getattr(inspect.unwrap(function), "__code__", None):
        _file_digest(code.co_filename)


def _place_of(function: Any, release: str | None) -> object:
    """Where a function is written.  Without a release, an edit of that file begins anew."""
    code = function.__code__
    return code.co_firstlineno, release or _file_digest(code.co_filename) or token(code)


class Definition:
    """A function as it is at its first call: where it is written, and what it is bound to.

    The closures of one factory and the methods of two objects are different functions.
    """

    def __init__(self, function: object, release: str | None) -> None:
        self.release = release
        self.sources: list[Any] = []
        self.seen: set[int] = set()
        try:
            self.name = digest(stable(function, True, self._other))
        except Exception as error:      # a lazy object or __cache_key__() may raise anything
            let_through(error)
            raise Opaque(f"a look at what it encloses has raised {type(error).__name__}") from error

    def _other(self, value: Any) -> object:
        kind = type(value)
        if drivers.kind_of(source := _unwrapped(value)):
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
            return refuse(value)
        if name_of(kind) in ("mlcache._blocking.Cache", "mlcache._asyncio.AsyncCache"):
            return ""
        return state_of(value).get("__wrapped__") or token(value)

    def _in_decorator(self, value: Any) -> object:
        """The identity of a library's lock or tracer would keep processes from sharing."""
        is_neutral = _is_of_library(value) and not drivers.kind_of(_unwrapped(value))
        return "" if is_neutral else self._other(value)

    def _function(self, function: Any) -> object:
        if id(function) in self.seen:
            return name_of(function)
        self.seen.add(id(function))
        bound = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
        for cell in function.__closure__ or ():
            with contextlib.suppress(ValueError):   # it is not assigned yet
                bound.append(cell.cell_contents)
        if wrapped := vars(function).get("__wrapped__"):
            return wrapped, stable([each for each in bound if each is not wrapped], True,
                                   self._in_decorator)
        return name_of(function), _place_of(function, self.release), bound


def _is_of_library(value: Any) -> bool:
    """Is this function, or this object's class, a part of Python or of an installed package?"""
    if type(value) in (MethodType, functools.partial, SimpleNamespace):     # they only hold others
        return False
    module = value.__globals__.get("__name__") if type(value) is FunctionType else (
        value if issubclass(type(value), type) else type(value)).__module__
    file = getattr(sys.modules.get(module), "__file__", None) or ""
    return str(module).partition(".")[0] in sys.stdlib_module_names or "-packages" in file


def _unwrapped(value: Any) -> Any:
    """A monitoring agent may have put its proxy around a connection."""
    return drivers.unwrap(value) if hasattr(type(value), "__wrapped__") else value


class Told:
    """Spells one call.  Methods raise Opaque if it must not be cached.

    own gives the value of the function's own vary.  is_ambient says that it takes no arguments.
    """

    watch, advice = None, ""
    global_sources = ()

    def __init__(self, options: Options, own: Callable[[], object], is_ambient: bool) -> None:
        self.options, self.own, self.is_ambient = options, own, is_ambient
        self.sources: list[Any] = []
        self.vary = self.inner_vary = frozenset[str]()

    def argument(self, value: object) -> str:
        """Raises TypeError for an object whose class gives it no spelling."""
        return stable(value, True, lambda each: self._source(each) or refuse(each))

    def behind(self, value: object) -> object:
        """A key does not stand for the connections among the arguments and their attributes."""
        inner = () if type(value) in BY_REPR else (value, *state_of(value).values())
        return [source for each in inner if (source := self._source(each))]

    def context(self) -> str:
        """Spells what the vary of the cache and that of the function give."""
        try:
            shared = self._items(self.options.vary() if callable(self.options.vary) else ())
            own = self._items(self.own())
        except Exception as error:      # as when no tenant is set
            let_through(error)
            why = error if isinstance(error, TypeError) else type(error).__name__
            raise Opaque(f"its vary has failed: {why}") from error
        self.vary = frozenset(shared + own)
        self.inner_vary = frozenset(own if self.is_ambient else ())
        return repr([shared, own])

    def _items(self, value: Any) -> list[str]:
        items = value if type(value) in (tuple, list) else [value]
        return [self.argument(each) for each in (value.items() if type(value) is dict else items)]

    def _source(self, value: object) -> object:
        if not drivers.kind_of(source := _unwrapped(value)):
            return None
        self.sources.append(source)
        return [Definition(configuration(source), self.options.release).name]


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Annotations may name what only a type checker imports."""
    options: dict[str, Any] = {}
    if sys.version_info >= (3, 14):
        options["annotation_format"] = importlib.import_module("annotationlib").Format.STRING
    return inspect.signature(function, **options)


class Own:
    """The vary of one function or view, which may take its arguments."""

    def __init__(self, vary: Vary | None) -> None:
        check_vary(vary)
        self.vary = vary
        # The default of ContextVar.get is not meant for an argument.
        taken = [*signature_of(vary).parameters.values()] if (
            callable(vary) and not inspect.isbuiltin(vary)) else []
        self.takes_arguments = any(each.default is each.empty for each in taken)
        if not self.takes_arguments and any(each.kind != each.KEYWORD_ONLY for each in taken):
            raise TypeError("vary has only optional parameters, so it is unclear whether it takes "
                            "the arguments: give it none, or no default")

    def told(self, options: Options, /, *args: Any, **kwargs: Any) -> Told | None:
        """Returns None if the cache has no vary either."""
        if (vary := self.vary) is None and options.vary is None:
            return None
        if self.takes_arguments and callable(vary):
            return Told(options, functools.partial(vary, *args, **kwargs), False)
        return Told(options, lambda: vary() if callable(vary) else (), True)
