"""What a function or page takes from Django's own caches.

It is stored with a digest of each such value.  A hit looks the values up again, and counts only
if they are the same.
"""
import functools
import importlib
import json
import pickle
from typing import Any, Callable

from django.apps import apps
from django.core.cache import CacheHandler, caches

from .._interrupts import let_through
from .._load import open_loads, run_within, spoil
from .._stable import digest, items_of, stable

ABSENT = object()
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

    def filled(keys: Any, rest: tuple[Any, ...], more: dict[str, Any]) -> None:
        """A load that fills in what it has missed lasts as long as that value."""
        for key in keys:
            name = _name(alias, key, more.get("version", rest[1] if rest[1:] else None))
            for load in open_loads():
                if load.borrowed.get(name) == "":
                    del load.borrowed[name]
            if _is_new(name):
                look_up(name)

    def set_one(plain: Method, key: object, value: object, *rest: Any, **more: Any) -> object:
        result = plain(key, value, *rest, **more)
        filled([key], rest, more)
        return result

    def set_many(plain: Method, data: Any, *rest: Any, **more: Any) -> object:
        result = plain(data, *rest, **more)
        filled(data, rest, more)
        return result

    def count(plain: Method, *args: Any, **more: Any) -> object:
        spoil("It counts in one of Django's caches.")
        return plain(*args, **more)

    hooks: dict[str, Method] = {
        "get": get, "get_many": get_many, "has_key": has_key, "set": set_one, "add": set_one,
        "set_many": set_many, "incr": count, "decr": count}
    for name, hook in hooks.items():
        setattr(backend, name, _within_loads(getattr(backend, name), hook))
    return backend


def _within_loads(plain: Method, hook: Method) -> Method:
    @functools.wraps(plain)
    def method(*args: Any, **kwargs: Any) -> Any:
        if open_loads():
            return hook(functools.partial(run_within, (), plain), *args, **kwargs)
        return plain(*args, **kwargs)

    return method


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
