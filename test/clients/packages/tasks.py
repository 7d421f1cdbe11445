"""The Celery application of guests.py.  Its broker is the Redis of the test."""
import contextvars
import functools
import os
import pickle
import threading
import types

import celery
import psycopg

import mlcache
from mlctest import PATIENCE

URL = os.environ["MLC_REDIS_URL"]
BROKER = URL.replace("unix:", "redis+socket:")
app = celery.Celery(broker=BROKER, backend=BROKER)
TENANT = contextvars.ContextVar("tenant")       # a miss is traced only while a variable is set


def reach(step: str) -> None:
    if os.environ.get("HANGS_IN") == step:
        del os.environ["HANGS_IN"]
        threading.Event().wait()


class Globals(dict[str, object]):
    """The trace of a miss looks into the globals of each function that is called."""

    def get(self, *_: object) -> None:
        reach("trace")


class Codec:
    def dumps(self, value: object) -> bytes:
        reach("dumps")
        return pickle.dumps(value)

    def loads(self, data: bytes) -> object:
        reach("loads")
        return pickle.loads(data)


@functools.cache
def reader(is_told: bool) -> tuple[mlcache.Cache, types.FunctionType]:
    connection = psycopg.connect(autocommit=True)
    cache = mlcache.Cache(URL, connection, mlcache.Options(
        timeout=PATIENCE, lease=1, vary=() if is_told else None,
        on_read=lambda *_: reach("on_read")))

    @cache.memoize(serializer=Codec(), key=lambda key, _: key)
    def read(key: str, helper: types.FunctionType) -> str:
        name = connection.execute("SELECT name FROM item WHERE id = 1").fetchone()[0]
        reach("function")
        helper()
        return name

    return cache, read


@app.task
def read_until_hit(is_told: bool, key: str, hangs_in: str = "") -> list[str]:
    os.environ["HANGS_IN"] = hangs_in
    TENANT.set(1)
    cache, read = reader(is_told)
    hits, names = cache.stats()["hits"], set()
    while cache.stats()["hits"] == hits:
        names.add(read(key, types.FunctionType((lambda: None).__code__.replace(), Globals())))
    return list(names)
