"""What the code of a function names: its variables, attributes, and the functions that it calls.

Only the application's code is followed.  That is the package of the cached function, and all
that lies outside the directories into which libraries are installed.
"""
import collections
import contextlib
import dis
import functools
import glob
import importlib.util
import itertools
import os
import sys
import threading
from types import CodeType, FunctionType, MappingProxyType, MethodType, ModuleType
from typing import Any, Iterable, Iterator, Mapping

from .._stable import BY_REPR, digest, items_of, name_of, stable, state_of

Names = frozenset[str]
Codes = dict[int, tuple[CodeType, Mapping[str, Any]]]   # by id, each with its globals

PROXY = "werkzeug.local.LocalProxy"     # such as Flask's g
LOCALS = ("_contextvars.ContextVar", "_thread._local", name_of(threading.local),
          "asgiref.local.Local", "werkzeug.local.Local", PROXY)
CACHED = type(functools.cache(print))
# Python calls these methods without naming them.
IMPLICIT = frozenset(f"__{name}__" for name in (
    "call", "getattr", "getitem", "iter", "contains", "str", "enter", "aenter", "init",
    "post_init"))
DEEPEST, WIDEST = 2, 100    # how far the contents of a variable are searched for code


def is_own(module: Mapping[str, Any], package: str) -> bool:
    """Are these the globals of a module of the application?"""
    top, file = str(module.get("__name__")).partition(".")[0], module.get("__file__")
    if top in (package, "__main__") and top not in ("django", "rest_framework"):
        return True
    return top != "mlcache" and top not in sys.stdlib_module_names and isinstance(
        file, str) and not _has_libraries(file.rpartition(os.sep + top + os.sep)[0]
                                          or os.path.dirname(file))


@functools.cache
def _has_libraries(directory: str) -> bool:
    return "-packages" in directory or bool(glob.glob("*.dist-info", root_dir=directory))


@functools.lru_cache(maxsize=10_000)
def is_own_class(kind: Any, package: str) -> bool:
    return is_own(getattr(sys.modules.get(kind.__module__), "__dict__", {}), package)


@functools.lru_cache(maxsize=10_000)
def read(code: CodeType) -> tuple[str, Names, Names]:
    """Returns a digest of the code, all names that it reads, and its globals and imports.

    A counter or log that it only adds to does not count as read, or no call would be a hit.
    """
    steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
    counts = collections.Counter[str]()
    for at, step in enumerate(steps):
        if not isinstance(step.argval, str) or "FAST" in step.opname:
            continue
        if step.opname.startswith("STORE"):
            counts[step.argval] -= _adds_in_place(steps[max(at - 2, 0):at])
        elif step.opname.startswith(("LOAD", "IMPORT")) and step.opname != "LOAD_CLOSURE":
            counts[step.argval] += not _is_added_to(steps[at + 1:at + 4])
    names = set(+counts)    # with string constants, which getattr() may be given
    variables = names & {step.argval for step in steps
                         if step.opname in ("LOAD_GLOBAL", "LOAD_NAME")}
    variables |= {f"import {'.' * steps[at - 2].argval}{step.argval}"
                  for at, step in enumerate(steps) if step.opname == "IMPORT_NAME"}
    constants = []
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            constant, inner_names, inner_variables = read(constant)
            names |= inner_names
            variables |= inner_variables
        constants.append(repr(constant) if isinstance(constant, slice) else constant)
    return digest(stable([code.co_code, code.co_names, constants])), Names(names), Names(variables)


def _adds_in_place(before: list[dis.Instruction]) -> bool:
    """Do these steps lead to the store of "name += ..."?"""
    return any(step.opname == "INPLACE_ADD" or step.argrepr == "+=" for step in before) and (
        not before[-1].opname.startswith("STORE"))


def _is_added_to(after: list[dis.Instruction]) -> bool:
    """Do these steps follow the name in "name.append(...)" or "name[key] += ..."?"""
    return any(step.opcode in dis.hasname and step.argval == "append" for step in after[:1]) or (
        [step.opname for step in after[1:]] in (["COPY", "COPY"], ["DUP_TOP_TWO", "BINARY_SUBSCR"]))


def _with_inner(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _with_inner(constant)


def defaults_of(function: Any) -> list[object]:
    return [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]


def functions_in(value: Any) -> Iterator[FunctionType]:
    """The plain functions behind a function, property or other decorated method."""
    seen = set()
    while value is not None and id(value) not in seen:
        seen.add(id(value))
        kind = type(value)
        if kind is FunctionType:
            yield value
        if kind in (classmethod, staticmethod, property):
            value = value.fget if kind is property else value.__func__
        else:
            own = getattr(value, "__dict__", {}) if hasattr(kind, "__get__") else {}
            value = own.get("__wrapped__", own.get("func"))


class Reach:
    """All code of the application that a function or class leads to by name.  It is found once."""

    def __init__(self, start: Any, names: Names, package: str) -> None:
        self.start, self.package = start, package
        self.names = set(names | IMPLICIT)
        self.codes: list[str] = []
        self.met: Codes = {}
        # Of modules and classes.  Their values may change, and are looked up at each call.
        self.variables: list[tuple[Mapping[str, Any], str]] = []
        self.spaces: dict[int, Mapping[str, Any]] = {}
        self.seen: set[tuple[int, str]] = set()
        self.pending: list[Any] = [start]
        while self.pending:
            while self.pending:
                self._follow(self.pending.pop())
            for owner, space in items_of(self.spaces):
                self._look_up(owner, space, self.names)
        self.digest, self.all_names = digest("".join(self.codes)), Names(self.names)

    def _follow(self, value: Any, depth: int = 0) -> None:
        kind: Any = type(value)
        if kind is str and not depth:   # which getattr() may be given
            self.names.add(value)
        if kind in BY_REPR:
            return
        if depth and name_of(kind) in LOCALS:
            self.variables.append(({"": value}, ""))
        elif depth < DEEPEST:
            for each in list(itertools.islice(self._contents(value), WIDEST)):
                if not issubclass(type(each), type):    # of a relation, it would lead to all models
                    self._follow(each, depth + 1)
        if is_own_class(kind, self.package):    # a library calls the methods that it overrides
            self.names.update(name for base in kind.__mro__[:-1] for name in vars(base)
                              if name[0] != "_" and not is_own_class(base, self.package)
                              and any(name in vars(own) for own in kind.__mro__
                                      if is_own_class(own, self.package)))
        self.spaces.update({id(base): vars(base)
                            for base in (value if issubclass(kind, type) else kind).__mro__
                            if is_own_class(base, self.package)})
        if kind is ModuleType and is_own(vars(value), self.package):
            self.spaces[id(vars(value))] = vars(value)
        elif kind is MethodType:
            self.pending += value.__func__, value.__self__
        elif kind is functools.partial:
            self.pending.append(value.func)
        # What the first function wraps differs between the closures that share this result.
        is_first = value is self.start and kind is FunctionType
        for function in [value] if is_first else functions_in(value):
            if is_own(function.__globals__, self.package):
                code, names, variables = read(function.__code__)
                self.codes += code, repr([each for each in defaults_of(function)
                                          if type(each) in BY_REPR])
                self.names |= names
                self.met.update((id(each), (each, function.__globals__))
                                for each in _with_inner(function.__code__))
                self._look_up(id(function.__globals__), function.__globals__, variables)
                for name in sorted(each[7:] for each in variables if each.startswith("import ")):
                    with contextlib.suppress(ImportError):
                        self.pending.append(sys.modules.get(importlib.util.resolve_name(
                            name, function.__globals__.get("__package__"))))

    def _contents(self, value: Any) -> Iterable[object]:
        """What a registry, a descriptor such as that of a manager, or a function holds."""
        kind: Any = type(value)
        if value is self.start or kind is CACHED:
            return ()
        if kind in (dict, MappingProxyType):
            return list(value.values())
        if kind in (list, tuple):
            return list(value)
        if kind is FunctionType:
            return *defaults_of(value), vars(value).get("registry")     # of singledispatch
        return state_of(value).values() if hasattr(kind, "__get__") else ()

    def _look_up(self, owner: int, space: Mapping[str, Any], names: set[str] | Names) -> None:
        for name in sorted(names.intersection(space)):
            if (owner, name) not in self.seen:
                self.seen.add((owner, name))
                self.pending.append(value := space[name])
                if self._holds_data(value):
                    self.variables.append((space, name))

    def _holds_data(self, value: Any) -> bool:
        kind = type(value)
        if kind is FunctionType:      # a closure, unless of a decorator or for super()
            return (is_own(value.__globals__, self.package) and "__wrapped__" not in vars(value)
                    and value.__code__.co_freevars not in ((), ("__class__",)))
        return kind in (CACHED, MethodType, functools.partial) or not (
            hasattr(kind, "__get__") or issubclass(kind, (type, ModuleType)))
