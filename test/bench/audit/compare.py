"""test/bench/audit/compare: see there."""
import os
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from common import cache, db, sql

PAUSE = 1  # seconds between the two looks
STALE = "SELECT count(*) FROM mlcache.compare('item', 'item:{id}') WHERE class = 'stale'"


def fill(first: int, last: int) -> None:
    for start in range(first, last + 1, 1000):
        cache.mset(dict(sql("""
            INSERT INTO item SELECT g, md5(g::text), g / 7.0, now() FROM generate_series(%s, %s) g
            RETURNING 'item:' || id, json_build_object('value', item)::text""",
                            start, min(start + 999, last))))
    sql("UPDATE item SET price = 0 WHERE mod(id, 10) = 0; ANALYZE item")


def measure(keys: int) -> tuple[float, float]:
    """Returns the seconds without the pause, and the most MB of the backend's own memory."""
    status = Path(f"/proc/{db.get_backend_pid()}/status")
    began, peak = time.monotonic(), 0.0
    with ThreadPoolExecutor() as pool:
        call = pool.submit(sql, STALE)
        while wait([call], 0.02).not_done:
            peak = max(peak, int(re.findall(r"RssAnon:\s*(\d+)", status.read_text())[0]) / 1024)
    seconds = time.monotonic() - began - PAUSE
    if call.result() != [(keys // 10,)]:
        sys.exit(f"found {call.result()} stale keys among {keys}")
    print(f"{keys} keys: {seconds:.2f} s, {keys / seconds:.0f} a second, {peak:.1f} MB")
    return seconds, peak


def main(keys: int) -> None:
    sql("""CREATE EXTENSION mlcache;
        CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url %s, timeout '10000');
        CREATE TABLE item (id int PRIMARY KEY, name text, price numeric(12, 2), at timestamptz)""",
        os.environ["MLC_REDIS_URL"])
    fill(1, keys)
    small = measure(keys)
    fill(keys + 1, 10 * keys)
    large = measure(10 * keys)
    print(f"ratios: time {large[0] / small[0]:.1f}, memory {large[1] / small[1]:.1f}")


main(int(sys.argv[1]))
