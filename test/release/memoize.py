"""For the Python clients from 1.2 on: memoize.py REDIS-SOCKET.  Prints a value once it hits."""
import os
import sys
import time

import mlcache
import psycopg2

PATIENCE = int(os.environ["MLC_PATIENCE"])

connection = psycopg2.connect(user="program")
connection.autocommit = True
options = mlcache.Options(server="redis", timeout=PATIENCE)
with mlcache.Cache(f"unix://app:secret@{sys.argv[1]}", connection, options) as cache:
    runs = []

    @cache.memoize()
    def stock(item):
        runs.append(item)
        with connection.cursor() as cursor:
            cursor.execute("SELECT n FROM stock WHERE id = %s", [item])
            return cursor.fetchone()[0]

    deadline = time.monotonic() + PATIENCE
    seen = {stock(1)}
    while runs and time.monotonic() < deadline and "unavailable" not in cache.stats()["reasons"]:
        runs.clear()
        seen.add(stock(1))
print(*seen, "miss" if runs else "hit")
