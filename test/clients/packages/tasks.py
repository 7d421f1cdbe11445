"""The Celery application of guests.py.  Its broker is the Redis of the test."""
import functools
import os
import pickle
import threading
from typing import Callable

import celery
import psycopg

import mlcache
from mlctest import PATIENCE

URL = os.environ["MLC_REDIS_URL"]
BROKER = URL.replace("unix:", "redis+socket:")
app = celery.Celery(broker=BROKER, backend=BROKER)


def reach(step: str) -> None:
    if os.environ.get("HANGS_IN") == step:
        del os.environ["HANGS_IN"]
        threading.Event().wait()


class Codec:
    def dumps(self, value: object) -> bytes:
        reach("dumps")
        return pickle.dumps(value)

    def loads(self, data: bytes) -> object:
        reach("loads")
        return pickle.loads(data)


@functools.cache
def reader() -> tuple[mlcache.Cache, Callable[[str], str]]:
    connection = psycopg.connect(autocommit=True)
    cache = mlcache.Cache(URL, connection, mlcache.Options(
        timeout=PATIENCE, lease=1, tenant=lambda: reach("tenant"), user=None, release="tests",
        on_read=lambda *_: reach("on_read")))

    @cache.memoize(serializer=Codec())
    def read(key: str) -> str:
        name = connection.execute("SELECT name FROM item WHERE id = 1").fetchone()[0]
        reach("function")
        return name

    return cache, read


@app.task
def read_until_hit(key: str, hangs_in: str = "") -> list[str]:
    os.environ["HANGS_IN"] = hangs_in
    cache, read = reader()
    hits, names = cache.stats()["hits"], set()
    while cache.stats()["hits"] == hits:
        names.add(read(key))
    return list(names)
