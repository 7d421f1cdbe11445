"""How long the writers of other rows wait beside an import and a backfill at one of two sites."""
import itertools
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from application import attach
from world import Session, Site, agreed, connect, same, until

SCHEMA = """
CREATE TABLE event (id int PRIMARY KEY, n int DEFAULT 0, body text);
CREATE TABLE product (id int PRIMARY KEY, sold int DEFAULT 0, sold_at timestamptz);
INSERT INTO event VALUES (0);
INSERT INTO product VALUES (1);
""" + attach("event", n="sum") + attach("product", sold="sum")
keys = itertools.count(1)

# Both sites write the same two rows, and insert into the table that is being loaded.
OTHERS: list[Callable[[], str]] = [
    lambda: "UPDATE product SET sold = sold + 1, sold_at = now()",
    lambda: "UPDATE event SET n = n + 1 WHERE id = 0",
    lambda: f"INSERT INTO event VALUES (-{next(keys)})",
]


def longest_waits(both: list[Site], statements: list[str], arrived: str) -> dict[str, float]:
    """Runs the statements at the first site, and goes on until the second has had them."""
    def write(site: Site, statement: Callable[[], str]) -> None:
        with closing(Session(site.dsn)) as session:
            while going:
                began = time.monotonic()
                session(statement())
                longest[site.name] = max(longest[site.name], time.monotonic() - began)
                time.sleep(0.01)

    longest: dict[str, float] = defaultdict(float)
    going = True
    with ThreadPoolExecutor(len(both) * len(OTHERS)) as pool:
        sessions = [pool.submit(write, *pair) for pair in itertools.product(both, OTHERS)]
        try:
            began = time.monotonic()
            for statement in statements:
                both[0](statement)
            until("the load to arrive", lambda: both[1](arrived), 0.1)
            longest["all"] = time.monotonic() - began
            sold = both[1]("SELECT sold_at FROM product")
            until("the way back", lambda: both[0]("SELECT sold_at >= %s FROM product", sold))
        finally:
            going = False
        for session in sessions:
            session.result()
    return longest


def main(rows: int = 100000) -> bool:
    both = [Site(name, SCHEMA) for name in ("ams", "fra")]
    connect(both)
    agreed(both, "SELECT")
    add = "UPDATE event SET n = n + 1 WHERE id BETWEEN {} AND {}"
    loads = {
        "An import": [f"INSERT INTO event SELECT i, 0, md5(i::text)"
                      f" FROM generate_series(1, {rows}) i"],
        "A backfill": [add.format(1, rows)],
        "A backfill in steps": [add.format(low, min(low + 999, rows))
                                for low in range(1, rows, 1000)],
    }
    print("| Load | Result |\n|---|---|")
    for count, (name, statements) in enumerate(loads.items()):
        took = longest_waits(both, statements, f"SELECT n = {count} FROM event WHERE id = {rows}")
        print(f"| {name}: longest wait at its own site | {1000 * took['ams']:.0f} ms |")
        print(f"| {name}: longest wait at the other site | {1000 * took['fra']:.0f} ms |")
        print(f"| {name}: until the other site has it | {1000 * took['all']:.0f} ms |")
    same(agreed(both, "SELECT sum(n) FROM event WHERE id > 0"), [(2 * rows,)])
    agreed(both, "TABLE product")
    return True
