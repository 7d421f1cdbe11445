"""How long the writers of other rows wait beside an import and backfills at one of two sites."""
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
INSERT INTO product VALUES (1), (2);
""" + attach("event", n="sum") + attach("product", sold="sum")
PAUSE = 0.01
keys = itertools.count(1)

# Both sites write the same three rows, and insert into the table that is being loaded.
# Each statement comes with its pause at the site of the load, in seconds.
OTHERS: list[tuple[Callable[[], str], float]] = [
    (lambda: "UPDATE product SET sold = sold + 1, sold_at = now() WHERE id = 1", PAUSE),
    (lambda: "UPDATE product SET sold = sold + 1 WHERE id = 2", 2),
    (lambda: "UPDATE event SET n = n + 1 WHERE id = 0", PAUSE),
    (lambda: f"INSERT INTO event VALUES (-{next(keys)})", PAUSE),
]


def longest_waits(both: list[Site], load: str, arrived: str) -> dict[str, float]:
    """Runs the load at the first site, and goes on until the second has had it."""
    def write(site: Site, statement: Callable[[], str], pause: float) -> None:
        with closing(Session(site.dsn)) as session:
            while going:
                began = time.monotonic()
                session(statement())
                longest[site.name] = max(longest[site.name], time.monotonic() - began)
                time.sleep(pause if site is both[0] else PAUSE)

    longest: dict[str, float] = defaultdict(float)
    going = True
    with ThreadPoolExecutor(len(both) * len(OTHERS)) as pool:
        sessions = [pool.submit(write, site, *other) for site in both for other in OTHERS]
        try:
            began = time.monotonic()
            both[0](load)
            until("the load to arrive", lambda: both[1](arrived), 0.1)
            longest["all"] = time.monotonic() - began
            sold = both[1]("SELECT max(sold_at) FROM product")
            until("the way back", lambda: both[0]("SELECT max(sold_at) >= %s FROM product", sold))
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
        "An import": f"INSERT INTO event SELECT i, 0, md5(i::text)"
                     f" FROM generate_series(1, {rows}) i",
        "A backfill": add.format(1, rows),
        **{f"A backfill in steps of {step}":
           f"DO $$ BEGIN FOR low IN 1..{rows} BY {step} LOOP"
           f" {add.format('low', f'low + {step - 1}')}; COMMIT; END LOOP; END $$"
           for step in (1000, 50)},
    }
    print("| Load | Result |\n|---|---|")
    for count, (name, load) in enumerate(loads.items()):
        took = longest_waits(both, load, f"SELECT n = {count} FROM event WHERE id = {rows}")
        print(f"| {name}: longest wait at its own site | {1000 * took['ams']:.0f} ms |")
        print(f"| {name}: longest wait at the other site | {1000 * took['fra']:.0f} ms |")
        print(f"| {name}: until the other site has it | {1000 * took['all']:.0f} ms |")
    same(agreed(both, "SELECT sum(n) FROM event WHERE id > 0"), [((len(loads) - 1) * rows,)])
    agreed(both, "TABLE product ORDER BY id")
    return True
