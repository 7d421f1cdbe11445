"""Random writes at three sites whose tables refuse many of them.  Output is TAP.

Links are cut, a check comes and goes at single sites, rejected changes are retried, and a
migration adds and fills a counter at one site after the other.  The first rows are never
deleted, so their sums are known.
"""
import json
import os
import random
import time
from collections import Counter

import psycopg2

from world import Site, agreed, connect, heal, partition, settle, until

KEYS, LASTING = 12, 4
SCHEMA = f"""
CREATE TABLE item (id int PRIMARY KEY, n int NOT NULL DEFAULT 0, handle int UNIQUE,
    place int UNIQUE DEFERRABLE, low int DEFAULT 0, high int DEFAULT 9, tags text[],
    CONSTRAINT span CHECK (low <= high));
INSERT INTO item (id, handle, place) SELECT i, i, i FROM generate_series(0, {LASTING - 1}) i;
SELECT mlcache.attach('item', key => 'item:{{id}}',
    merge => '{{"n": "sum", "tags": "union", "insert": true}}');
"""
ADDITIONS = [
    "UPDATE item SET n = n + {d} WHERE id = {lasting}",
    "UPDATE item SET n = n + {d}, handle = {v} WHERE id = {lasting}",
    "SELECT mlcache.merge('item:{lasting}', jsonb_build_object('n', {d}))",
]
WRITES = [
    "INSERT INTO item (id, n, handle, place) VALUES ({k}, {d}, {v}, {w})",
    "INSERT INTO item (id, n, handle) VALUES ({k}, {d}, {v}) ON CONFLICT (id) DO NOTHING",
    "INSERT INTO item (id, n) VALUES ({k}, {d}) ON CONFLICT (id) DO UPDATE SET n = item.n + {d}",
    "DELETE FROM item WHERE id = {k}",
    "UPDATE item SET n = n + {d}, place = {v} WHERE id = {k}",
    "UPDATE item SET handle = {v} WHERE id = {j}",
    "UPDATE item SET low = {d} WHERE id = {j}",
    "UPDATE item SET high = {d} WHERE id = {j}",
    "UPDATE item SET tags = tags[:2] || chr(65 + {v} + {d} % 2 * 32) WHERE id = {j}",
    "UPDATE item SET place = {v} + {w} - place WHERE place IN ({v}, {w})",
    "UPDATE item SET handle = -1 - handle WHERE handle IN ({v}, {w});"
    "UPDATE item SET handle = {v} + {w} + 1 + handle WHERE handle < 0",
    "SELECT mlcache.retry(id) FROM (SELECT id FROM mlcache.rejected"
    " ORDER BY (id + {v}) % 7 LIMIT 1) one",
]
REFUSALS = ("23505", "23514", "40001", "40P01")
dice = random.Random(int(os.environ.get("SITES_SEED", 1)))


def attempt(site, statement):
    try:
        site(statement)
    except psycopg2.Error as error:
        # The flusher may have written the row, and removed the entry that is retried.
        if error.pgcode not in REFUSALS and not (error.pgcode == "42704" and "retry" in statement):
            raise
        return False
    return True


def migration(site, counters):
    """Adds this site's next counter."""
    counters[site] += 1
    rules = {"n": "sum", "tags": "union", "insert": True,
             **{f"c{i + 1}": "sum" for i in range(counters[site])}}
    name = f"c{counters[site]}"
    until("the migration", lambda: attempt(
        site, f"ALTER TABLE item ADD {name} int NOT NULL DEFAULT 0; SELECT mlcache.detach('item');"
        f"SELECT mlcache.attach('item', key => 'item:{{id}}', merge => '{json.dumps(rules)}');"
        f"UPDATE item SET {name} = 7 WHERE id < {LASTING}"))


def make_picky(site, picky):
    site("ALTER TABLE item DROP CONSTRAINT IF EXISTS picky"
         + (", ADD CONSTRAINT picky CHECK (n % 5 <> 4) NOT VALID" if picky else ""))


def play(group, counters, sums, most):
    site = dice.choice(group)
    values = {"k": dice.randrange(LASTING, KEYS), "j": dice.randrange(KEYS),
              "lasting": dice.randrange(LASTING), "d": dice.randrange(10),
              "v": dice.randrange(16), "w": dice.randrange(16)}
    act = dice.random()
    if act < 0.01:
        partition([site], [other for other in group if other is not site])
    elif act < 0.03:
        heal()
        settle(group)
    elif act < 0.05:
        make_picky(site, dice.random() < 0.5)
    elif act < 0.06 and counters[site] < most:
        make_picky(site, False)
        migration(site, counters)
    elif act < 0.12:
        site.sealed()
    elif act < 0.35:
        if attempt(site, dice.choice(ADDITIONS).format(**values)):
            sums[values["lasting"]] += values["d"]
    else:
        attempt(site, dice.choice(WRITES).format(**values))


def unnamed_differences(group):
    """The keys in which sites differ that do not list them."""
    versions = {key: set() for key in range(KEYS)}
    for site in group:
        rows = dict(site.rows("SELECT id, item::text FROM item"))
        listed = site.rows("SELECT key FROM mlcache.rejected WHERE writer LIKE 'site %'")
        for key, seen in versions.items():
            if (f"item:{key}",) not in listed:
                seen.add(rows.get(key))
    return {key: seen for key, seen in versions.items() if len(seen) > 1}


def come_to_rest(group):
    """What a site applies can make it write once more."""
    for _ in range(2):
        for site in group:
            until("waiting values", lambda site=site: site(
                "SELECT NOT EXISTS (SELECT FROM mlcache.site_stamp WHERE coalesce(number, 0) = 0)"))
        settle(group)


def verdicts(group, sums, most):
    # A second or two after DDL the flusher writes refused rows, and removes their entries.
    for site in group:
        until("the retries after the migrations", lambda site=site: site(
            "SELECT NOT EXISTS (SELECT FROM mlcache.site_definition WHERE to_retry)"))
    come_to_rest(group)
    listed = sum(site("SELECT count(*) FROM mlcache.rejected") for site in group)
    unnamed = unnamed_differences(group)
    yield listed > 0, f"{listed} changes are rejected at the end"
    yield not unnamed, f"every difference is named {unnamed or ''}"
    for site in group:
        site("ALTER TABLE item DROP CONSTRAINT span, DROP CONSTRAINT item_handle_key,"
             " DROP CONSTRAINT item_place_key")
    for site in group:
        until("the retries", lambda site=site: attempt(
            site, "SELECT mlcache.retry(id) FROM mlcache.rejected ORDER BY id"))
    come_to_rest(group)
    unnamed = unnamed_differences(group)
    yield (not unnamed and agreed(group, "TABLE mlcache.rejected") == [],
           f"without the constraints, retry() makes all sites equal {unnamed or ''}")
    found = dict(group[0].rows("SELECT id, n FROM item WHERE id < %s", LASTING))
    yield Counter(found) == sums, f"each addition is counted once: {found}, {dict(sums)}"
    names = ", ".join(f"c{i + 1}" for i in range(most))
    filled = group[0].rows(f"SELECT DISTINCT unnest(ARRAY[{names}]) FROM item WHERE id < {LASTING}")
    yield filled == [(7,)], f"each of {most} new counters is filled once: {filled}"


def main(seconds=0):
    group = [Site("ams", SCHEMA), Site("fra", SCHEMA, skew=15),
             Site("nyc", SCHEMA, options="LOCALE_PROVIDER icu ICU_LOCALE 'en-US'")]
    connect(*zip(group, group[1:]))
    for site in group:
        site.server.configure("mlcache.flush_interval", "20ms")
    counters, sums, most = Counter(), Counter(), 2 + seconds // 20
    steps, end = 0, time.monotonic() + seconds
    while steps < 300 or time.monotonic() < end:
        play(group, counters, sums, most)
        steps += 1

    # Whatever the dice did, one clash is there at the end.
    partition(*([site] for site in group))
    for key, site in enumerate(group):
        make_picky(site, False)
        site("UPDATE item SET handle = 99 WHERE id = %s", key)
        while counters[site] < most:
            migration(site, counters)
    heal()
    results = list(verdicts(group, sums, most))
    print(f"# {steps} steps\n1..{len(results)}")
    for number, (good, what) in enumerate(results, 1):
        print("ok" if good else "not ok", number, "-", what)
    return all(good for good, _ in results)
