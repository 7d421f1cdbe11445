"""One cache of history.py: reader.py blocking|asyncio|standby SENTINEL-PORT KEYS FLAW.

Of a key's reads that give the same value in a row, only the first and the last can show a
wrong order, so these are printed: "r KEY VALUE START END".  "n READS OWN" counts all reads,
and those served from the cache's own copy.  SIGUSR2 blocks the reader for longer than a hold,
and SIGHUP for a part of one.
"""
import asyncio
import json
import os
import signal
import sys
import threading
import time

import mlcache
import psycopg
import redis.asyncio.sentinel
from mlcache import _holder

KIND, FLAW = sys.argv[1], sys.argv[4]
SENTINELS = [("127.0.0.1", int(sys.argv[2]))]
KEYS = [f"account:{n}" for n in range(int(sys.argv[3]))]
BURST_NS, REST = int(os.environ["MLC_BURST"]) * 1_000_000, 0.05
own = threading.local()
blocked = []


def count_hits(hit):
    def counting(holder, key, **options):
        copy = holder.hold.copies.get(key) if FLAW == "clock" else hit(holder, key, **options)
        own.reads += copy is not None
        return copy
    return counting


async def read_in_bursts(get):
    while True:
        if blocked:
            time.sleep(blocked.pop())
        runs, latest, reads, own.reads = [], {}, 0, 0
        stop = time.monotonic_ns() + BURST_NS
        try:
            while time.monotonic_ns() < stop:
                for key in KEYS:
                    start = time.monotonic_ns()
                    value = await get(key) if KIND == "asyncio" else get(key)
                    span = start, time.monotonic_ns()
                    if value is NotImplemented:
                        continue
                    if key not in latest or latest[key][1] != value:
                        latest[key] = [key, value, span, span]
                        runs.append(latest[key])
                    latest[key][3] = span
                    reads += 1
        finally:
            lines = [f"r {KEYS.index(key)} {json.loads(value)['n']} {start} {end}\n"
                     for key, value, *spans in runs for start, end in set(spans)]
            os.write(1, "".join([*lines, f"n {reads} {own.reads}\n"]).encode())
        await asyncio.sleep(REST)


def read_standby(connection, key):
    try:
        value, source = connection.execute(
            "SELECT value, (SELECT source FROM mlcache.last_read() WHERE value IS NOT NULL) "
            "FROM mlcache.get(%s) value", [key]).fetchone()
    except psycopg.errors.FeatureNotSupported:      # it may refuse, but never give an old row
        return NotImplemented
    own.reads += source == "L1"
    return value


class Pool:
    """Has a connection for each thread, and no pauses of its own after a crash of the server."""

    def connection(self):
        return self

    def __enter__(self):
        if not hasattr(own, "connection") or own.connection.closed:
            own.connection = psycopg.connect(autocommit=True)
        return own.connection

    async def __aenter__(self):
        if not hasattr(own, "connection") or own.connection.closed:
            own.connection = await psycopg.AsyncConnection.connect(autocommit=True)
        return own.connection

    def __exit__(self, *_):
        pass

    async def __aexit__(self, *_):
        pass


async def read(get):
    while True:
        try:
            await read_in_bursts(get)
        except psycopg.OperationalError:
            await asyncio.sleep(0.2)


async def main():
    if KIND == "standby":
        connection = psycopg.connect(host=os.environ["MLC_STANDBY"], autocommit=True)
        await read_in_bursts(lambda key: read_standby(connection, key))
    driver, kind = ((redis.asyncio.sentinel, mlcache.AsyncCache) if KIND == "asyncio"
                    else (redis, mlcache.Cache))
    client = driver.Sentinel(SENTINELS, socket_timeout=2).master_for("main")
    cache = kind(client, Pool(), mlcache.Options(hold=True, retry_after=0.2))
    if KIND == "blocking":
        threading.Thread(target=asyncio.run, args=[read(cache.get)], daemon=True).start()
    await read(cache.get)


def die(failure):
    threading.__excepthook__(failure)
    os._exit(1)


_holder.Holder.hit = count_hits(_holder.Holder.hit)
if FLAW == "drop":
    _holder.Hold.drop = lambda *_: None
threading.excepthook = die
signal.signal(signal.SIGUSR2, lambda *_: blocked.append(1.5))
signal.signal(signal.SIGHUP, lambda *_: blocked.append(0.3))
asyncio.run(main())
