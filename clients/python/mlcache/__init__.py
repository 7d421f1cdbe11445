"""Reads Redis caches that the extension mlcache keeps coherent with PostgreSQL.

    cache = mlcache.Cache("redis://127.0.0.1:6379", psycopg.connect(autocommit=True))
    cache.get(mlcache.key("product:{id}", id=42))

AsyncCache is the same for asyncio.  All times are in seconds.
"""
from ._asyncio import AsyncCache, AsyncLock
from ._blocking import Cache, Lock
from ._keys import key
from ._load import joined
from ._locks import Deadlock, LockError, LockLost, LockTimeout
from ._merge import MergeUnknown
from ._monitor import Stats
from ._options import Options
from ._requests import ASGIMiddleware, WSGIMiddleware, request
from ._verify import Mismatch

__all__ = ["ASGIMiddleware", "AsyncCache", "AsyncLock", "Cache", "Deadlock", "Lock", "LockError",
           "LockLost", "LockTimeout", "MergeUnknown", "Mismatch", "Options", "Stats",
           "WSGIMiddleware", "joined", "key", "request"]
