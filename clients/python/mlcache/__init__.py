"""Reads Redis caches that the extension mlcache keeps coherent with PostgreSQL.

    cache = mlcache.Cache("redis://127.0.0.1:6379", psycopg.connect(autocommit=True))
    cache.get(mlcache.key("product:{id}", id=42))

AsyncCache is the same for asyncio.  All times are in seconds.
"""
import importlib
from typing import TYPE_CHECKING

from ._load import joined
from ._locks import Deadlock, LockError, LockLost, LockTimeout
from ._monitor import Stats
from ._options import Options
from ._requests import ASGIMiddleware, WSGIMiddleware, request

__all__ = ["ASGIMiddleware", "AsyncCache", "AsyncLock", "Cache", "Deadlock", "Event", "Lock",
           "LockError", "LockLost", "LockTimeout", "MergeUnknown", "Mismatch", "Options", "Stats",
           "WSGIMiddleware", "joined", "key", "request"]

# Few programs need all of these, so each is imported when it is first named.
_LATE = {"Cache": "._blocking", "Lock": "._blocking", "AsyncCache": "._asyncio",
         "AsyncLock": "._asyncio", "key": "._keys", "MergeUnknown": "._merge",
         "Mismatch": "._verify", "Event": "._events"}

if TYPE_CHECKING:
    from ._asyncio import AsyncCache, AsyncLock
    from ._blocking import Cache, Lock
    from ._events import Event
    from ._keys import key
    from ._merge import MergeUnknown
    from ._verify import Mismatch
else:
    def __getattr__(name: str) -> object:
        if name not in _LATE:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        module = importlib.import_module(_LATE[name], __name__)
        return globals().setdefault(name, getattr(module, name))

    def __dir__() -> list[str]:
        return list({*globals(), *_LATE})
