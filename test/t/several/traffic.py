"""Five sites in a ring with one chord, two of them 30 s apart, and five workloads on each.

counter   is added to by UPDATE, by mlcache.merge() and in Redis
set       gets elements that nobody else adds
bank      moves money between accounts, and reads the total
ledger    has 600 rows, to all of which one transaction adds now and then
register  is overwritten with values that nobody else writes; other rows come and go

A transaction also writes what it did to a table that is not shared.  So it is known what was
committed, even if the server died before it could answer.

With SITES_OLD_BINDIR, the programs of a PostgreSQL that has an older mlcache, nyc runs that.
"""
import json
import math
import random
import threading
import time

import psycopg2

from world import BIN, NAMES, OLD, Session, Site, agreed, connect, same, until

SCHEMA = """
CREATE TABLE counter (id int PRIMARY KEY, n bigint NOT NULL DEFAULT 0);
CREATE TABLE bag (id int PRIMARY KEY, members int[] NOT NULL DEFAULT '{}');
CREATE TABLE account (id int PRIMARY KEY, balance numeric(12, 2));
CREATE TABLE register (id int PRIMARY KEY, value int);
CREATE TABLE churn (id int PRIMARY KEY, n int, high int, word text);
CREATE TABLE ledger (id int PRIMARY KEY, n int);
INSERT INTO ledger SELECT generate_series(1, 600), 0;
CREATE TABLE done (what text, id int, value int, over int);
INSERT INTO account SELECT generate_series(0, 7), 100;
INSERT INTO register SELECT generate_series(0, 7), 0;
SELECT mlcache.attach(t::regclass, key => t || ':{id}', merge => m::jsonb || '{"insert": true}',
    action => 'replicate')
FROM (VALUES ('counter', '{"n": "sum"}'), ('bag', '{"members": "union"}'),
    ('account', '{"balance": "sum"}'), ('register', '{"value": "last"}'),
    ('churn', '{"n": "sum", "high": "greatest"}'), ('ledger', '{"n": "sum"}')) v (t, m);
"""
TABLES = ["counter", "bag", "account", "register", "churn", "ledger"]
DIGEST = "SELECT md5(concat(" + ", ".join(
    f"(SELECT string_agg(t::text, '' ORDER BY id) FROM {table} t)" for table in TABLES) + "))"
WRITES = [
    "INSERT INTO counter VALUES ({k}, {d}) ON CONFLICT (id) DO UPDATE SET n = counter.n + {d};"
    "INSERT INTO done VALUES ('counter', {k}, {d})",
    "SELECT mlcache.merge('counter:{k}', jsonb_build_object('n', {d}));"
    "INSERT INTO done VALUES ('counter', {k}, {d})",
    "INSERT INTO bag VALUES ({k}, ARRAY[{v}]) ON CONFLICT (id) DO UPDATE"
    " SET members = bag.members || {v}; INSERT INTO done VALUES ('set', {k}, {v})",
    "SELECT mlcache.merge('bag:{k}', jsonb_build_object('members', ARRAY[{v}]));"
    "INSERT INTO done VALUES ('set', {k}, {v})",
    "UPDATE account SET balance = balance - {d} WHERE id = {k};"
    "UPDATE account SET balance = balance + {d} WHERE id = {j}",
    "INSERT INTO done SELECT 'register', id, {v}, value FROM register WHERE id = {k} FOR UPDATE;"
    "UPDATE register SET value = {v} WHERE id = {k}",
    "DELETE FROM churn WHERE id = {k}",
    "INSERT INTO churn VALUES ({k}, {d}, {j}, {v})",
    "INSERT INTO churn VALUES ({k}, {d}, {j}, {v}) ON CONFLICT DO NOTHING",
    "UPDATE churn SET n = nullif(coalesce(n, 0) + {d}, 3), high = {j}, word = {v} WHERE id = {k}",
]
BULK = "UPDATE ledger SET n = n + 1; INSERT INTO done VALUES ('ledger', 0, 1)"


def five_sites(schema=SCHEMA):
    group = [Site(name, schema, skew={"fra": 15, "sfo": -15}.get(name, 0),
                  programs=OLD if name == "nyc" else BIN) for name in NAMES]
    connect(*zip(group, group[1:] + group[:1]), (group[0], group[2]))
    agreed(group, "SELECT")
    return group


class Writer(threading.Thread):
    def __init__(self, site):
        super().__init__(daemon=True)
        self.site, self.session = site, Session(site.dsn)
        self.namespace = site.namespace()
        self.may_use_redis = threading.Lock()
        self.going, self.writes, self.in_redis, self.problems = True, 0, 0, []
        self.calm_from = math.inf  # After so many writes it leaves the CPU to others.
        self.start()

    def step(self, dice, value):
        self.session(dice.choice(WRITES).format(
            k=dice.randrange(8), j=dice.randrange(8), d=dice.randint(-3, 9), v=value))
        self.writes += 1
        if self.writes % 100 == 10:
            self.session(BULK)
        same(self.session("SELECT sum(balance) FROM account"), 800)
        same(self.session("SELECT max(n) - min(n) FROM ledger"), 0)
        with self.may_use_redis:
            self.in_redis += "ok" == self.site.redis.execute_command(
                "FCALL", "mlc_merge", 1, "counter:99", self.namespace, "n", 1)

    def run(self):
        dice, value = random.Random(self.site.name), NAMES.index(self.site.name)
        while self.going:
            value += len(NAMES)
            try:
                self.step(dice, value)
            except psycopg2.Error as error:
                expected = self.session.connection is None or self.session.connection.closed
                if not expected and error.pgcode not in ("23505", "40P01"):
                    self.problems.append(error)
            except Exception as error:
                self.problems.append(error)
            time.sleep(0.02 if self.writes < self.calm_from else 0.25)


def stop(writers):
    for writer in writers:
        writer.going = False
    for writer in writers:
        writer.join()
        until("the flush", lambda: writer.site.rows("SELECT mlcache.flush('counter')"))


def done(group, what):
    return [row for site in group
            for row in site.rows("SELECT id, value, over FROM done WHERE what = %s", what)]


def is_cached(site):
    return all(json.loads(site.redis.get(f"register:{key}") or "{}").get("value", value) == value
               for key, value in site.rows("TABLE register"))


def verdicts(group, writers):
    """Yields whether each promise was kept, and its words."""
    agreed(group, DIGEST)
    first = group[0]
    problems = [problem for writer in writers for problem in writer.problems]
    yield not problems, f"bank: every read at every site saw the same total {problems[:3] or ''}"

    sums = dict(first.rows("TABLE counter"))
    added = done(group, "counter") + [(99, 1, 0)] * sum(writer.in_redis for writer in writers)
    for key, amount, _ in added:
        sums[key] -= amount
    yield 99 in sums and not any(sums.values()), f"counter: {len(added)} changes, each counted once"

    bulks = len(done(group, "ledger"))
    yield (first.rows("SELECT DISTINCT n FROM ledger") == [(bulks,)],
           f"ledger: {bulks} large transactions, each counted once")

    members = sorted(row[:2] for row in done(group, "set"))
    yield (members == first.rows("SELECT id, unnest(members) FROM bag ORDER BY 1, 2"),
           f"set: all {len(members)} elements are there")

    writes = done(group, "register")
    lost = ({value for _, value, _ in writes} - {over for _, _, over in writes}
            - {value for _, value in first.rows("TABLE register")})
    query = "SELECT lost::int FROM mlcache.conflicts WHERE relation = 'register'::regclass"
    yield (lost and all(lost <= {value for value, in site.rows(query)} for site in group),
           f"register: all {len(lost)} losing writes are in mlcache.conflicts at every site")

    first("SELECT mlcache.undo(min(id)) FROM mlcache.conflicts"
          " WHERE relation = 'register'::regclass AND lost = %s", str(min(lost)))
    yield ((min(lost),) in agreed(group, "SELECT value FROM register ORDER BY id"),
           "undo: a loser is back at every site")
    yield agreed(group, "TABLE mlcache.rejected") == [], "nothing was rejected"
    yield until("the caches", lambda: all(map(is_cached, group))), "no Redis has an old register"
