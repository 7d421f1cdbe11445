"""A program for the Python clients from 1.1 on: program.py REDIS-SOCKET.  Prints what it sees."""
import json
import os
import sys

import mlcache
import psycopg2

PATIENCE = int(os.environ["MLC_PATIENCE"])

connection = psycopg2.connect(user="program")
connection.autocommit = True
options = mlcache.Options(server="redis", timeout=PATIENCE)
with mlcache.Cache(f"unix://app:secret@{sys.argv[1]}", connection, options) as cache:
    seen = [json.loads(cache.get(mlcache.key("product:{kind}:1", kind=kind), near=near))["n"]
            for kind, near in (("plain", False), ("film", False), ("strong", True))]
    seen.append(cache.get_or_load("product:python", "SELECT n FROM item", tags=["items"]))
    with cache.lock("program", ttl=60, wait=60) as lock:
        lock.fence(connection)
    seen.append(cache.merge("product:page:1", {"views": 1000}))
print(*seen)
