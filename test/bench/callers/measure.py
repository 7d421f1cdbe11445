"""Prints the tables, and fails if an aim is missed: measure.py CLIENTS LAST-CLIENTS [PART...]."""
import contextlib
import itertools
import os
import random
import statistics
import subprocess
import sys
from pathlib import Path

import rig
from mlcproxy import Proxy

HERE, WORK = Path(__file__).parent, Path(os.environ["MLC_WORK"])
DRIVERS = "psycopg 3", "psycopg 2", "asyncpg", "SQLAlchemy", "node-postgres"
WAYS = "nothing", "transaction", "argument"
GUIDED = WAYS[1:]
ROUTES = {"direct": os.environ["PGHOST"], "PgBouncer": os.environ["MLC_POOLER"]}
REDIS_URL = os.environ["MLC_REDIS_URL"]
CALLERS, POOL_SIZE = 8, 10
LEAST_KEPT = 0.85
failures = []


class Program(rig.Agent):
    def __init__(self, clients, driver):
        self.is_node = driver == "node-postgres"
        command = (["node", HERE / "program.js"] if self.is_node
                   else [sys.executable, HERE / "program.py"])
        self.process = subprocess.Popen([*command, os.path.abspath(clients), driver], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    @contextlib.contextmanager
    def started(self, way, host, redis_url=REDIS_URL, size=POOL_SIZE, lent=0):
        self.start(way, host, redis_url, size, lent)
        yield
        self.close()


class Counter(Proxy):
    """A round trip begins whenever a client sends after it has heard from the server."""

    trips = 0

    def to_server(self, link, data):
        self.trips += not link.kept
        link.kept = data
        super().to_server(link, data)

    def to_client(self, link, data):
        link.kept = b""
        super().to_client(link, data)


def postgres_counter(route):
    (WORK / route).mkdir()
    socket = ".s.PGSQL." + os.environ["PGPORT"]
    return Counter(str(WORK / route / socket), f"{ROUTES[route]}/{socket}")


TO_POSTGRES = {route: postgres_counter(route) for route in ROUTES}
TO_REDIS = Counter(str(WORK / "counter"), os.environ["MLC_REDIS_SOCKET"])


def hits(programs, way, case):
    def share(rounds, writes):
        balances = rig.sql("SELECT array_agg(n ORDER BY id) FROM account")
        return program.load(balances, rounds, writes) / (10 * rounds * CALLERS)

    program = programs[0]
    for route, host in ROUTES.items():
        with program.started(way, host):
            share(1, False)     # fills the cache
            quiet, writing = share(3, False), share(8, True)
        kept = writing / quiet if quiet else 0
        if way in GUIDED and min(quiet, kept) < LEAST_KEPT:
            failures.append(f"{case}, {route}: too few hits")
        yield from (f"{100 * each:.0f} %" for each in (quiet, kept))


def trips_of_hit(program, route, inside):
    """What a call adds to a request, to PostgreSQL and to Redis.  None if it is no hit."""
    def count(calls):
        before = [each.trips for each in counters]
        misses, _ = program.requests(1, inside, calls)
        return misses, *(each.trips - old for each, old in zip(counters, before))

    counters = TO_POSTGRES[route], TO_REDIS
    program.requests(POOL_SIZE, inside, True)
    # The medians leave out what a client sends in the background.
    with_call, without = (map(statistics.median, zip(*(count(calls) for _ in range(5))))
                          for calls in (True, False))
    misses, *added = (a - b for a, b in zip(with_call, without))
    return None if misses else added


def trips(programs, way, case):
    def spell(found):
        return "{} + {}".format(*found) if found else "no hit"

    for route in ROUTES:
        both = []
        for program in programs:
            with program.started(way, str(WORK / route), f"unix://{WORK}/counter"):
                both.append([trips_of_hit(program, route, inside) for inside in (False, True)])
        for place, now, last in zip(("outside", "inside"), *both):
            if way in GUIDED and (not now or any(a > b for a, b in zip(now, last or now))):
                failures.append(f"{case}, {route}, {place} a transaction: too many round trips")
            yield f"{spell(now)} ({spell(last)})"


def time(programs, way, _):
    warming, calls = (1000, 100) if programs[0].is_node else (20, 20)
    for size in 2, 50:
        with contextlib.ExitStack() as stack:
            for program in programs:
                stack.enter_context(program.started(way, ROUTES["direct"], size=size,
                                                    lent=size - 1))
                program.requests(warming, False, True)
            turns = [{program: program.requests(calls, False, True)
                      for program in random.sample(programs, 2)} for _ in range(7)]
        if any(misses for turn in turns for misses, _ in turn.values()):
            yield from ("no hit", "")
            continue
        now, last = ([turn[program][1] / calls for turn in turns] for program in programs)
        yield f"{1e6 * statistics.median(now):.0f}"
        yield f"{statistics.median(a / b for a, b in zip(now, last)):.2f}"


PARTS = {
    "hits": (hits, "Hits without writes, and the share of them that is kept with writes",
             ROUTES, ["hits", "kept"]),
    "trips": (trips, "Round trips of a hit, to PostgreSQL + to Redis (in the last release)",
              ROUTES, ["outside a transaction", "inside"]),
    "time": (time, "The client's CPU time for a hit",
             ["2 connections", "50 connections"], ["µs", "x the last release"])}


def row(*cells):
    return "| " + " | ".join(cells) + " |"


def main():
    tables = {name: [] for name in sys.argv[3:] or PARTS}
    if unknown := tables.keys() - PARTS:
        sys.exit(f"there is no part {unknown.pop()}")
    rig.sql(f"""CREATE EXTENSION mlcache;
        CREATE SERVER redis FOREIGN DATA WRAPPER mlcache OPTIONS (url '{REDIS_URL}');
        CREATE TABLE item (id int PRIMARY KEY, n int);
        CREATE TABLE account (LIKE item INCLUDING ALL);
        INSERT INTO item SELECT id, 7 * id FROM generate_series(0, 2) id;
        INSERT INTO account SELECT generate_series(0, {CALLERS - 1}), 0""")
    rig.applied("SELECT mlcache.watch('item'), mlcache.watch('account')")
    for driver in DRIVERS:
        programs = [Program(clients, driver) for clients in sys.argv[1:3]]
        for (name, rows), way in itertools.product(tables.items(), WAYS):
            rows.append(row(driver, way, *PARTS[name][0](programs, way, f"{driver}, {way}")))
        for program in programs:
            program.stop()
    for name, rows in tables.items():
        _, title, *columns = PARTS[name]
        heads = ["", "told", *map(": ".join, itertools.product(*columns))]
        print(f"\n### {title}\n", row(*heads), "|---" * len(heads) + "|", *rows, sep="\n")
    sys.exit("\n".join(failures) or None)


if __name__ == "__main__":
    main()
