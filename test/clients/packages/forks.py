"""Forks with a strong key in the near cache, and ends without close(): forks.py KEY CHANGE."""
import ctypes
import gc
import os
import sys
import time

import mlcache
import psycopg

KEY, CHANGE = sys.argv[1:]


class Pool:
    """Leaves no connection for a child to inherit."""

    connection = psycopg.connect


def holders():
    with psycopg.connect() as connection:
        lines = connection.execute("SELECT l::text FROM mlcache.lines(%s) l", [KEY]).fetchall()
    return str(lines)


def hold():
    while cache.get(KEY) and f":{os.getpid()}," not in holders():
        time.sleep(0.01)


def in_child(name):
    gc.collect()
    assert f":{os.getppid()}," in holders()
    with psycopg.connect() as connection:
        connection.execute(CHANGE.replace("new", name))
    assert name in cache.get(KEY)
    hold()
    cache.close()


cache = mlcache.Cache(os.environ["MLC_REDIS_URL"], Pool, mlcache.Options(hold=True, timeout=60))
hold()
if os.fork() == 0:
    in_child("child")
    sys.exit()
assert os.wait()[1] == 0
assert "child" in cache.get(KEY)
hold()

# A fork in C runs no hook of Python's, and a child of it must not wait for other threads.
sys.setswitchinterval(1000)
time.sleep(0.1)
if ctypes.PyDLL(None).fork() == 0:
    os._exit(cache._reader.holder.hit(KEY) is not None)
assert os.wait()[1] == 0
