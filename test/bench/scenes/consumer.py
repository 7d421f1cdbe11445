"""consumer.py PG_RECVLOGICAL CONNINFO REDIS_SOCKET

The contestant "wal2json", which deletes the pages of the rows that pg_recvlogical prints.  The
tables have REPLICA IDENTITY FULL, so a change names all columns of its old row too.
"""
import json
import re
import subprocess
import sys
import time
from contextlib import closing
from typing import Any, Iterator

import psycopg2
import redis
from mlctest import name_unix_sockets

PG_RECVLOGICAL, CONNINFO, REDIS_SOCKET = sys.argv[1:]
TEMPLATES = {
    "shop_product": [":1:product:{id}", ":1:category:{category_id}"],
    "shop_product_tags": [":1:product:{product_id}"],
    "shop_brand": [":1:brand:{slug}"],
}
# The products whose pages show a row of another table.
PRODUCTS_OF = {
    "shop_brand": "SELECT id FROM shop_product WHERE brand_id = %s",
    "shop_tag": "SELECT product_id FROM shop_product_tags WHERE tag_id = %s",
}
ANY_PAGE = re.compile(r":1:(product|category|brand):[\w-]+")

name_unix_sockets(redis)
cache = redis.Redis(unix_socket_path=REDIS_SOCKET, decode_responses=True)


def keys_of_row(table: str, row: dict[str, Any]) -> Iterator[str]:
    for template in TEMPLATES.get(table, []):
        yield template.format(**row)
    if table in PRODUCTS_OF:
        with closing(psycopg2.connect(CONNINFO)) as session:
            cursor = session.cursor()
            cursor.execute(PRODUCTS_OF[table], [row["id"]])
            yield from (f":1:product:{product}" for product, in cursor)


def keys_of_change(change: dict[str, Any]) -> Iterator[str]:
    if change["action"] == "M":         # a message, by which World.settle() waits for us
        yield change["content"]
    elif change["action"] == "T":       # TRUNCATE
        yield from filter(ANY_PAGE.fullmatch, cache.scan_iter())
    for version in "identity", "columns":
        if version in change:
            row = {column["name"]: column["value"] for column in change[version]}
            yield from keys_of_row(change["table"], row)


def apply(change: dict[str, Any]) -> None:
    while True:
        try:
            if keys := set(keys_of_change(change)):
                cache.delete(*keys)
            return
        except (redis.RedisError, psycopg2.OperationalError) as error:
            print("will try again:", error, file=sys.stderr, flush=True)
            time.sleep(1)


def follow_slot() -> None:
    command = [PG_RECVLOGICAL, "--dbname", CONNINFO, "--slot", "cache", "--plugin", "wal2json",
               "--create-slot", "--if-not-exists", "--start", "--no-loop",
               "--option", "format-version=2", "--file", "-"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as receiver:
        assert receiver.stdout
        for line in receiver.stdout:
            apply(json.loads(line))


while True:
    follow_slot()
    time.sleep(1)
