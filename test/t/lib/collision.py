"""collision.py URL SQL: prints item.n as a memoized function gives it after SQL has run."""
import sys

import psycopg2

import mlcache

connection = psycopg2.connect("")
connection.autocommit = True
cache = mlcache.Cache(sys.argv[1], connection, mlcache.Options(
    timeout=60, lease=60, tenant=None, user=None, release="tests"))


@cache.memoize()
def number() -> int:
    cursor = connection.cursor()
    cursor.execute("SELECT n FROM item")
    return int(cursor.fetchall()[0][0])


number()
connection.cursor().execute(sys.argv[2])
print(number(), cache.stats()["hits"])
