"""Checks that a near cache of the Python client drops a recorded value by the stream.

The arguments are the connection string and the socket of Redis.
"""
import sys

import psycopg2
import redis

import mlcache
from mlctest import PATIENCE, until

database = psycopg2.connect(sys.argv[1])
database.autocommit = True
cursor = database.cursor()
store = redis.Redis(unix_socket_path=sys.argv[2], socket_timeout=PATIENCE)
cache = mlcache.Cache(store, database, mlcache.Options(lease=180, near_ttl=600, near_silence=180))
cursor.execute("SELECT mlcache.begin_recording('near')")
key = cursor.fetchone()[0]


def load(_connection):
    cursor.execute("BEGIN; SELECT mlcache.begin_recording('near');"
                   " SELECT price::text FROM product WHERE id = 9")
    price = cursor.fetchone()[0]
    cursor.execute("SELECT reason FROM mlcache.end_recording(%s)", [key])
    assert cursor.fetchone() == (None,)
    cursor.execute("COMMIT")
    return price


def read():
    return cache.get_or_load(key, load, near=True)


def is_near():
    """A copy in the process is served without the entry, and does not bring it back."""
    store.unlink(key)
    return read() and not store.exists(key)


until(is_near)
cursor.execute("UPDATE product SET price = 99 WHERE id = 9")
until(lambda: read() == "99")
cache.close()
