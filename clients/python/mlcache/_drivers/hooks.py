"""Finds code of others that stands between our hook and the driver.  A hit would skip it."""
import functools
from types import FunctionType
from typing import Any

from .._stable import name_of

INTERPOSED = "statements are not cached, since they pass through "
# Packages whose classes of connections and cursors run a statement as it is.
ONLY_OBSERVE = {"psycopg", "psycopg2", "asyncpg", "django", "mlcache", "opentelemetry", "ddtrace",
                "newrelic", "elasticapm", "aws_xray_sdk", "django_prometheus"}


@functools.lru_cache(maxsize=1000)
def interposer(cls: Any, further: str = "cursor") -> str:
    """Names the base of a connection's or cursor's class that has an execute() of its own."""
    return next((name_of(each) for each in cls.__mro__
                 if each.__module__.partition(".")[0] not in ONLY_OBSERVE
                 and any(not getattr(vars(each)[name], "mlcache_adds", False)
                         for name in {"execute", further} & vars(each).keys())), "")


@functools.lru_cache(maxsize=100)
def is_of(package: str, *methods: Any) -> bool:
    """Are these the package's own functions?  A wrapper may copy their names, but not this."""
    return all(type(each) is FunctionType and each.__globals__["__name__"].startswith(package + ".")
               for each in methods)
