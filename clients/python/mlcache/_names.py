"""What the code of a vary, scope or key names besides its arguments.  None of that code runs."""
import contextlib
import dis
import functools
import inspect
import os
import sys
import threading
from contextvars import ContextVar
from types import BuiltinFunctionType, CodeType, FunctionType, MethodType, ModuleType
from typing import Any, Callable, Iterator, NamedTuple

from ._stable import BY_REPR, form_of, name_of

DEEPEST = 3     # helpers that call helpers
MISSING = object()
CLOCKS = {"time", "datetime"}
# The parts of Python's library that give the state of the process.
STATEFUL = {"os", "posix", "sys", "importlib", "io", "_io", "builtins.globals", "builtins.eval"}
# They keep their attributes for each request.
LOCALS = {"asgiref.local.Local", "werkzeug.local.Local", "werkzeug.local.LocalProxy"}


class Use(NamedTuple):
    """A variable in some code, and the attributes that are taken from it in turn."""

    path: tuple[str, ...]
    is_global: bool
    is_lookup: bool     # it only names an item, as in context.get()[TENANT]


class Imported:
    """A function that is given by its name, and found anew for each call."""

    def __init__(self, find: Callable[[], Callable[[], object]]) -> None:
        self.find = find

    def __call__(self) -> object:
        return self.find()()


class Names:
    def __init__(self, function: object, depth: int = 0) -> None:
        self.depth = depth
        self.variables: list[str] = []      # that all tasks share
        self.unknown: list[str] = []        # may read the context, or anything else
        self.lookups: list[str] = []        # variables that only name an item
        self.sources: set[int] = set()      # the ids of the unknown, and of what reads the context
        self.context: list[ContextVar[Any]] = []
        self.has_local = False              # reads context variables that we cannot list
        self.has_clock = False
        self._add_callable(function)

    def reads_a_context(self) -> bool:
        """Does it read one that is set?  Otherwise it may fall back on something else."""
        return self.has_local or any(each.get(None) is not None for each in self.context)

    def _add_callable(self, function: Any) -> None:
        kind = type(function)
        if kind is Imported:
            self._add_callable(function.find())
        elif kind is functools.partial:
            self._add_callable(function.func)
            for each in *function.args, *function.keywords.values():
                if type(each) not in BY_REPR:
                    self._add(name_of(type(each)), each)
        elif kind is MethodType and type(function.__func__) is FunctionType:
            self._add_code(function.__func__, function.__self__)
        elif kind is FunctionType and not _is_of_python(function):
            self._add_code(function)
        else:
            self._add(name_of(kind), function)

    def _add_code(self, function: Any, *receiver: object) -> None:
        code = function.__code__
        parameters = code.co_varnames[:code.co_argcount]
        defaults = [*zip(reversed(parameters), reversed(function.__defaults__ or ())),
                    *(function.__kwdefaults__ or {}).items()]
        bound = {name: value for name, value in defaults if type(value) not in BY_REPR}
        bound.update(zip(parameters, receiver))
        for name, cell in zip(code.co_freevars, function.__closure__ or ()):
            with contextlib.suppress(ValueError):   # it is not assigned yet
                bound[name] = cell.cell_contents
        for (root, *attributes), is_global, is_lookup in _uses_in(code):
            if is_global:
                value = function.__globals__.get(root, function.__builtins__.get(root, MISSING))
            elif (value := bound.get(root, MISSING)) is MISSING:
                continue
            self._add(".".join([root, *attributes]), _follow(value, attributes), is_lookup)

    def _add(self, name: str, value: Any, is_lookup: bool = False) -> None:
        kind: Any = type(value)
        if kind is ContextVar:
            self.context.append(value)
            self.sources.add(id(value))
        elif value is os.environ:
            self.variables.append(name)
        elif name_of(kind) in LOCALS:
            self.has_local = True
            self.sources.add(id(value))
        elif kind is BuiltinFunctionType and type(value.__self__) not in (ModuleType, type):
            self._add(name, value.__self__)
        elif _is_of_python(value):
            self.has_clock |= _module_of(value) in CLOCKS
        elif kind in (FunctionType, MethodType, functools.partial) and self.depth < DEEPEST:
            self._add_helper(name, value)
        elif issubclass(kind, type) and (form_of(value) or issubclass(value, BaseException)):
            pass    # it makes a plain value or an error
        elif value is MISSING or callable(value) or _is_proxy(kind):
            self.unknown.append(name)
            self.sources.add(id(value))
        else:
            (self.lookups if is_lookup else self.variables).append(name)

    def _add_helper(self, name: str, function: object) -> None:
        """Beside a context that is set, a helper's variables may be defaults or messages."""
        helper = Names(function, self.depth + 1)
        helper.variables += helper.lookups
        if helper.sources:
            self.sources.add(id(getattr(function, "__self__", function)))
        self.context += helper.context
        self.has_local |= helper.has_local
        self.has_clock |= helper.has_clock
        if helper.reads_a_context():
            self.has_local |= bool(helper.unknown)
        elif not (helper.context or helper.unknown):
            self.variables += [f"{name}()"] if helper.variables else []
        elif helper.variables or helper.unknown:
            self.unknown.append(name)


@functools.lru_cache(maxsize=1000)
def _uses_in(code: CodeType) -> list[Use]:
    inner = [use for each in code.co_consts if type(each) is CodeType for use in _uses_in(each)]
    return list(dict.fromkeys([*_own_uses(code), *inner]))


def _own_uses(code: CodeType) -> Iterator[Use]:
    steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
    for at, step in enumerate(steps):
        if step.opname == "IMPORT_NAME":
            yield Use((f"import {step.argval}",), True, False)
        if step.opname not in ("LOAD_GLOBAL", "LOAD_DEREF") and "LOAD_FAST" not in step.opname:
            continue
        # From Python 3.13 on, one step may load two variables.
        *others, name = step.argval if type(step.argval) is tuple else [step.argval]
        yield from (Use((each,), False, False) for each in others)
        end = at + 1
        while steps[end].opname in ("LOAD_ATTR", "LOAD_METHOD"):
            end += 1
        is_subscript = steps[end].opname == "BINARY_SUBSCR" or steps[end].argrepr == "[]"
        yield Use((name, *(each.argval for each in steps[at + 1:end])),
                  step.opname == "LOAD_GLOBAL", is_subscript or steps[at - 1].argval == "get")


def _follow(value: Any, attributes: list[str]) -> object:
    """Returns the last attribute, or the object whose own code would give the next."""
    for name in attributes:
        kind = type(value)
        if kind is ContextVar or name_of(kind) in LOCALS or issubclass(kind, threading.local):
            break
        found: Any = inspect.getattr_static(value, name, MISSING)
        if type(found) is property:
            return MethodType(found.fget, value) if found.fget else MISSING
        if type(found) is FunctionType and found is inspect.getattr_static(kind, name, None):
            return MethodType(found, value)
        if type(found) is classmethod:
            return MethodType(found.__func__, value)
        if type(found) is staticmethod:
            return found.__func__
        if found is MISSING or type(found) is not FunctionType and hasattr(type(found), "__get__"):
            break
        value = found
    return value


def _is_proxy(kind: type) -> bool:
    """Does code of its class give its attributes or items?"""
    return any(type(getattr(kind, name, None)) is FunctionType
               for name in ("__getattr__", "__getattribute__", "__getitem__"))


def _module_of(value: Any) -> str:
    owner = value if value.__module__ else getattr(value, "__self__", value)
    return str(owner.__module__).partition(".")[0]


def _is_of_python(value: Any) -> bool:
    """Is it a function or class of Python's library that gives nothing of a tenant by itself?"""
    if type(value).__module__ == "operator":    # as from attrgetter()
        return True
    if not issubclass(type(value), (type, FunctionType, BuiltinFunctionType)):
        return False
    module = _module_of(value)
    return module in sys.stdlib_module_names and STATEFUL.isdisjoint([module, name_of(value)])
