"""What a function or page takes from Django's own caches, and what it writes to them.

It is stored with a digest of each such value.  A hit looks the values up again, and counts only
if they are the same.  A load that leaves a value changed is not stored.
"""
import functools
import importlib
import json
import pickle
from types import MethodType
from typing import Any, Callable, Mapping

from django.apps import apps
from django.core.cache import BaseCache, CacheHandler, caches

from .._interrupts import let_through
from .._load import open_loads, run_within, spoil
from .._stable import digest, items_of, stable

ABSENT = object()
FIRST_ARGUMENTS = ("key", "keys", "data")
# Django's base class makes these of the others, which have their hooks.
COMPOSED = ("get_many", "has_key", "set_many", "delete_many", "decr")
Method = Callable[..., Any]
_to_json = json.JSONEncoder(default=str).encode


@functools.cache
def install() -> None:
    create = CacheHandler.create_connection
    CacheHandler.create_connection = lambda self, alias: _watch(create(self, alias), alias)
    for alias in caches:
        if hasattr(caches._connections, alias):
            _watch(caches[alias], alias)
    if apps.is_installed("django.contrib.sites"):
        _sites().SiteManager.get_current = _noting_site(_sites().SiteManager.get_current)


def look_up(name: str) -> str:
    """Returns the present digest.  The loads around the caller now depend on it too."""
    alias, key, version = json.loads(name)
    return _note(name, _sites().SITE_CACHE.get(key, ABSENT) if alias is None
                 else run_within((), caches[alias].get, key, ABSENT, version=version))


def _name(alias: str | None, key: object, version: object = None) -> str:
    return _to_json([alias, key, version])


def _is_new(name: str) -> bool:
    """A load depends on the first value that it takes."""
    return any(name not in load.borrowed for load in open_loads())


def _note_first(name: str, value: object) -> None:
    if _is_new(name):
        _note(name, value)


def _note(name: str, value: object) -> str:
    found = ""
    if value is not ABSENT:
        try:
            found = digest(stable(value, True, pickle.dumps))
        except Exception as error:      # pickling may raise anything
            let_through(error)
            spoil(f"It takes a value from another cache that cannot be compared: {error}.")
            found = "unknown"
    for load in open_loads():
        load.borrowed.setdefault(name, found)
    return found


def _watch(backend: Any, alias: str) -> Any:
    """Outside a load, and when one of its methods calls another, the backend is left alone."""
    def get(plain: Method, key: object, default: object = None, version: object = None,
            **more: Any) -> object:
        value = plain(key, ABSENT, version=version, **more)
        _note_first(_name(alias, key, version), value)
        return default if value is ABSENT else value

    def get_many(plain: Method, keys: Any, version: object = None, **more: Any) -> object:
        found = plain(keys := list(keys), version=version, **more)
        for key in keys:
            _note_first(_name(alias, key, version), found.get(key, ABSENT))
        return found

    def has_key(plain: Method, key: object, version: object = None, **more: Any) -> object:
        look_up(_name(alias, key, version))
        return plain(key, version=version, **more)

    def will_write(keys: Any, version: object) -> None:
        for key in keys:
            if _is_new(name := _name(alias, key, version)):
                look_up(name)
            for load in open_loads():
                load.written.add(name)

    def writing(has_many: bool, version_at: int) -> Method:
        """version_at is the place of that argument after the first."""
        def write(plain: Method, *args: Any, **more: Any) -> object:
            first, *rest = args or [more.pop(next(filter(more.__contains__, FIRST_ARGUMENTS)))]
            if has_many and not isinstance(first, Mapping):
                first = list(first)
            version = rest[version_at] if rest[version_at:] else more.get("version")
            will_write(first if has_many else [first], version)
            return plain(first, *rest, **more)

        return write

    def count(plain: Method, *args: Any, **more: Any) -> object:
        spoil("It counts in one of Django's caches.")
        return plain(*args, **more)

    def clear(plain: Method, *args: Any, **more: Any) -> object:
        spoil("It clears one of Django's caches.")
        return plain(*args, **more)

    hooks: dict[str, Method] = {
        "get": get, "get_many": get_many, "has_key": has_key, "incr": count, "decr": count,
        "set": writing(False, 2), "add": writing(False, 2), "set_many": writing(True, 1),
        "delete": writing(False, 0), "delete_many": writing(True, 0), "clear": clear}
    for name, hook in hooks.items():
        if name not in COMPOSED or not _inherits(backend, name):
            setattr(backend, name, _within_loads(backend, name, hook))
    return backend


def _inherits(backend: Any, name: str) -> bool:
    return getattr(type(backend), name, None) is getattr(BaseCache, name)


def _within_loads(backend: Any, name: str, hook: Method) -> Method:
    plain = getattr(backend, name)

    @functools.wraps(getattr(type(backend), name, plain))
    def method(_: object, /, *args: Any, **kwargs: Any) -> Any:     # Django reads its __func__
        if open_loads():
            return hook(functools.partial(run_within, (), plain), *args, **kwargs)
        return plain(*args, **kwargs)

    return MethodType(method, backend)


def _sites() -> Any:
    return importlib.import_module("django.contrib.sites.models")


def _noting_site(plain: Method) -> Method:
    @functools.wraps(plain)
    def get_current(manager: Any, request: Any = None) -> Any:
        site = plain(manager, request)
        if open_loads():
            for key, kept in items_of(_sites().SITE_CACHE):
                if kept is site:
                    _note_first(_name(None, key), site)
        return site

    return get_current
