"""aside.py PRIMARY REPLICA REDIS_SOCKET ROWS KEY: a cache-aside program beside a writer.

The writer changes each row, some twice, and ends the relay twice.  Prints key and value
wherever the last SET stored an old value within the last delay after the row's last commit.
"""
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Optional

import psycopg2
import redis

LAST_DELAY = 2.0
END_RELAY = ("SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
             " WHERE backend_type = 'mlcache relay'")
UPDATE = "UPDATE item SET n = n + 1 WHERE id = %s RETURNING n"

primary, replica = psycopg2.connect(sys.argv[1]), psycopg2.connect(sys.argv[2])
primary.autocommit = replica.autocommit = True
cache = redis.Redis(unix_socket_path=sys.argv[3])
rows = int(sys.argv[4])
key = sys.argv[5]    # with {} for the row


def run(connection: Any, query: str, *parameters: int) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(query, parameters)
        return cursor.fetchall()


def read(row: int, slowness: float) -> Optional[tuple[int, float]]:
    """Returns what a miss has set, and when."""
    if cache.get(key.format(row)) is not None:
        return None
    value = run(replica, "SELECT n FROM item WHERE id = %s", row)[0][0]
    time.sleep(slowness)
    cache.set(key.format(row), value)
    return value, time.monotonic()


def main() -> None:
    chance = random.Random(1)
    history = []
    with ThreadPoolExecutor(50) as readers:
        for row in range(rows):
            reading = readers.submit(read, row, chance.choice([0, 0.02, 0.2, 0.8]))
            for _ in range(chance.choice([1, 1, 2])):
                began = time.monotonic()
                value = run(primary, UPDATE, row)[0][0]
                time.sleep(0.01)
            history.append((row, value, began, reading))
            if row == rows // 2:
                run(primary, END_RELAY)
    run(primary, END_RELAY)
    for row, value, began, reading in history:
        stored = reading.result()
        if stored and stored[0] != value and began < stored[1] < began + LAST_DELAY:
            print(key.format(row), stored[0])


main()
