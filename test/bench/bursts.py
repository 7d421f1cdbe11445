"""Sixteen readers miss one key at once: their loads, and the longest wait beside no cache."""
import itertools
import time
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from harness import QUICK, Database

READERS = 16
SECONDS = (0.03, 1) if QUICK else (0.03, 1, 10)
QUERY = "SELECT public.report(sales, seconds) FROM public.branch WHERE id = $1"
SCHEMA = f"""
CREATE TABLE branch (id int PRIMARY KEY, sales int, seconds float8);
CREATE FUNCTION report(int, float8) RETURNS text STABLE LANGUAGE plpgsql
    AS 'BEGIN PERFORM pg_sleep($2); RETURN $1; END';
SELECT mlcache.watch('branch'), mlcache.attach('branch', 'report:{{id}}', loader => '{QUERY}')"""
PLAIN = QUERY.replace("$1", "%s")
WAYS = {"get": "SELECT mlcache.get('report:' || %s)",
        "query": f"SELECT mlcache.query('{QUERY}', ARRAY[%s::text])"}
rows = itertools.count(1)


def burst(db: Any, readers: list[Any], sql: str, seconds: float, changes: bool) -> float:
    """Returns the seconds of the slowest reader of a new row."""
    def read(reader: Any) -> float:
        began = time.monotonic()
        reader.run(sql, row)
        return time.monotonic() - began

    db.run("INSERT INTO branch VALUES (%s, 0, %s)", row := next(rows), seconds)
    if not db.value("SELECT mlcache.wait_applied(mlcache.last_commit_version(), '1 min')"):
        raise RuntimeError("the relay did not catch up")
    with ThreadPoolExecutor(READERS) as pool:
        reads = [pool.submit(read, reader) for reader in readers]
        while changes and wait(reads, seconds / 4).not_done:
            db.run("UPDATE branch SET sales = sales + 1 WHERE id = %s", row)
    return max(each.result() for each in reads)


def run(db: Any) -> None:
    db.run(SCHEMA)
    readers = [Database() for _ in range(READERS)]
    for sql in PLAIN, *WAYS.values():
        burst(db, readers, sql, 0, False)
    print(f"\n{'A burst of 16 readers':28} loads  longest s  cache off  ratio")
    for seconds in SECONDS:
        plain = burst(db, readers, PLAIN, seconds, False)
        for way, changes in itertools.product(WAYS, (False, True)):
            longest = burst(db, readers, WAYS[way], seconds, changes)
            loads = sum(reader.value("SELECT source IN ('load', 'row') FROM mlcache.last_read()")
                        for reader in readers)
            name = f"{way}, {seconds} s" + ", changing" * changes
            print(f"{name:28} {loads:5} {longest:10.2f} {plain:10.2f} {longest / plain:6.2f}")
