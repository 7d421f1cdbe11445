"""Throughput, and lag beside autovacuum and hot rows, as a table for test/bench/versus."""
import time
from collections.abc import Callable

from application import (SLOW_TO_VACUUM, attach, like_two_posts, merge, open_transaction,
                         start_autovacuum, writers)
from world import WORK, Site, connect, run, same, settle, until

ROWS = 30000
SCHEMA = f"""
CREATE TABLE item (id int PRIMARY KEY, n bigint);
INSERT INTO item SELECT generate_series(1, {ROWS}), 0;
""" + attach("item", n="sum")
MERGE = """SELECT mlcache.merge('item:' || :k, '{"n": 1}')"""
UPDATE = "UPDATE item SET n = n + 1 WHERE id = :k"


def rate(group: list[Site], statement: str | None) -> float:
    """Changes a second, until the last site has them.  None stands for a bulk update."""
    before = group[-1]("SELECT sum(n) FROM item")
    (WORK / "load").write_text(f"\\set k random(1, {ROWS})\n{statement};\n")
    began = time.monotonic()
    if statement:
        run("pgbench", "-n", "-c4", f"-t{ROWS // 4}", "-Mprepared", "-f", WORK / "load",
            group[0].dsn)
    else:
        group[0]("UPDATE item SET n = n + 1")
    group[0]("SELECT mlcache.flush('item')")
    if len(group) > 1:
        settle(group)
    took = time.monotonic() - began
    same(group[-1]("SELECT sum(n) FROM item"), before + ROWS)
    return ROWS / took


def longest_lag(seconds: int, write: Callable[[], object], target: Site, key: int) -> str:
    """Counts up one post.  Meanwhile a bystander at the target writes a row of its own."""
    def has_arrived() -> bool:
        before = time.monotonic()
        target("UPDATE post SET n = n + 1 WHERE id = 5000")
        stalls.append(time.monotonic() - before)
        return bool(target(read) > count or time.monotonic() > began + seconds)

    read = f"SELECT n FROM post WHERE id = {key}"
    lags: list[float] = []
    stalls: list[float] = []
    end = time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        count = target(read)
        write()
        until("the change", has_arrived, 0.02)
        lags.append(time.monotonic() - began)
    return f"{1000 * max(lags):.0f} ms; a bystander's longest write {1000 * max(stalls):.0f} ms"


def main(seconds: int = 10) -> bool:
    both = ams, fra = [Site(name, SCHEMA + SLOW_TO_VACUUM + attach("post", n="sum"))
                       for name in ("ams", "fra")]
    connect(both)
    alone = Site("ams", SCHEMA, named=False)
    settle(both)
    print("| Load | Result |\n|---|---|")
    print(f"| merge() in one database | {rate([alone], MERGE):.0f} a second |")
    print(f"| Single updates to another site | {rate(both, UPDATE):.0f} a second |")
    print(f"| A bulk update to another site | {rate(both, None):.0f} a second |")
    if seconds == 0:
        return True
    start_autovacuum(ams)
    with open_transaction(ams, "UPDATE post SET note = 'long' WHERE id = 6000"):
        with writers([ams] * 3, lambda: "UPDATE post SET note = note WHERE id = 100;"
                     "SELECT pg_sleep(0.2)"):
            lag = longest_lag(seconds, lambda: ams(merge("post:100", n=1)), ams, 100)
            print(f"| Longest lag of a merge into a busy row | {lag} |")
        with writers(both * 6, like_two_posts):
            lag = longest_lag(seconds, lambda: fra("UPDATE post SET n = n + 1 WHERE id = 200"),
                              ams, 200)
            print(f"| Longest lag of a site beside hot rows | {lag} |")
    return True
