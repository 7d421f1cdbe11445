"""mlcache.site_audit() on three sites in a line.  The last has another encoding and clock."""
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import psycopg2

from application import no_audit
from mlctest import LONG
from world import (Session, Site, agreed, connect, heal, partition, refusal, same, settle,
                   until)

SCHEMA = """
CREATE TABLE item (id int PRIMARY KEY, n bigint DEFAULT 0, price numeric, high int, tags text[],
    title text);
INSERT INTO item SELECT i, i, 1.5, 5, '{a}', 'old' FROM generate_series(1, 300) i;
SELECT mlcache.attach('item', key => 'item:{id}',
    merge => '{"n": "sum", "price": "sum", "high": "greatest", "tags": "union", "insert": true}');
"""
ALL = ams, fra, nyc = (Site("ams", SCHEMA), Site("fra", SCHEMA),
                       Site("nyc", SCHEMA, skew=30, encoding="LATIN1"))
for each in ALL:
    each.server.configure("mlcache.audit_timeout", "10min")
    each.server.configure("mlcache.flush_interval", "50ms")
connect((ams, fra), (fra, nyc))
ITEMS = "SELECT item::text FROM item ORDER BY id"
agreed(ALL, ITEMS)


def audit(site, table="item", repair=False, fields="key, site, class, columns"):
    return site.rows(f"SELECT {fields} FROM mlcache.site_audit(%s, %s) ORDER BY key, site",
                     table, repair)


def mend(site, table="item"):
    """Returns how many differences there were, all of which must have been mended."""
    found = audit(site, table, True, "key, site, mended, detail")
    same([row for row in found if not row[2]], [])
    return len(found)


def secretly(site, statement, table="item"):
    """While the site finds its event trigger, it turns the table's trigger on again."""
    site("ALTER EVENT TRIGGER mlcache_site DISABLE;"
         "ALTER EVENT TRIGGER mlcache_site RENAME TO hidden;"
         f"ALTER TABLE {table} DISABLE TRIGGER mlcache_site; {statement};"
         f"ALTER TABLE {table} ENABLE ALWAYS TRIGGER mlcache_site;"
         "ALTER EVENT TRIGGER hidden RENAME TO mlcache_site;"
         "ALTER EVENT TRIGGER mlcache_site ENABLE ALWAYS")


def share(table, definition, key="id", fill="", sites=ALL, merge='{"n": "sum"}'):
    """The rows are there before the table is attached, so they are not sent."""
    template = ":".join(["t" + table.strip('"').lower()] + [f"{{{k}}}" for k in key.split()])
    for site in sites:
        site(f"CREATE TABLE {table} {definition}; {fill}")
        site("SELECT mlcache.attach(%s::regclass, key => %s, merge => %s::jsonb || %s);"
             + no_audit(table), table, template, merge, '{"insert": true}')


def drop(table):
    settle(ALL)
    for site in ALL:
        site(f"DROP TABLE {table}")


@contextmanager
def impatient(site):
    site("SET mlcache.audit_timeout = '5s'")
    yield
    site("RESET mlcache.audit_timeout")


@contextmanager
def held(site, point):
    """Holds whoever comes to a fault point; gives a function that waits until one has."""
    with closing(Session(site.dsn)) as holder:
        holder("SELECT pg_advisory_lock(classid, objid) FROM mlcache.fault_lock(%s)", point)
        site.server.configure("mlcache.fault_points", f"{point}=wait")
        yield lambda: until(point, lambda: site(
            "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
    site.server.configure("mlcache.fault_points", "")


def auditors(site):
    return site("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache site auditor'")


def test_differences_are_named_and_mended():
    same(audit(ams), [])
    secretly(fra, "UPDATE item SET title = 'odd' WHERE id = 1; DELETE FROM item WHERE id = 2")
    secretly(nyc, "UPDATE item SET n = n + 1, tags = NULL WHERE id = 3;"
             "INSERT INTO item (id) VALUES (999); UPDATE item SET n = 9 - n WHERE id IN (4, 5);"
             "UPDATE item SET high = n, n = high WHERE id = 6")
    same(audit(ams), [
        ("item:1", "fra", "differs", ["title"]), ("item:2", "fra", "missing", None),
        ("item:3", "nyc", "differs", ["n", "tags"]), ("item:4", "nyc", "differs", ["n"]),
        ("item:5", "nyc", "differs", ["n"]), ("item:6", "nyc", "differs", ["n", "high"]),
        ("item:999", "nyc", "extra", None)])
    same(ams.rows("SELECT site, differing, problem FROM mlcache.site_audits ORDER BY 1"),
         [("fra", 2, None), ("nyc", 5, None)])
    same(len(audit(nyc)), 12)
    for site in ams, nyc:
        until("the alert", lambda: site.finding("sites differ"))
    right = ams.rows(ITEMS)
    repair = ams.advice("sites differ", "^[^)]*") + ", repair => true)"
    same(ams.rows(f"SELECT mended FROM ({repair}) found"), [(True,)] * 7)
    same(agreed(ALL, ITEMS), right)
    same(fra.rows("SELECT key, lost FROM mlcache.conflicts"), [("item:1", "odd")])
    for site in ams, nyc:
        until("the alert to end", lambda: not site.finding("sites differ"))


class Writer(threading.Thread):
    """Adds to rows 1 to 5, and does everything else to rows 11 to 14."""
    WRITES = [
        "UPDATE item SET n = n + {d}, price = price + 0.25, title = {v}, high = {v} WHERE id = {k}"
        " RETURNING id",
        "UPDATE item SET n = n + {d}, title = {v} WHERE id = 5 RETURNING id",
        "SELECT mlcache.merge('item:{k}', jsonb_build_object('n', {d}))",
        "DELETE FROM item WHERE id = 1{k}",
        "INSERT INTO item (id, n, title) VALUES (1{k}, {d}, {v}) ON CONFLICT DO NOTHING",
        "INSERT INTO item (id, n) VALUES (1{k}, {d}) ON CONFLICT (id) DO UPDATE SET n = item.n + 1",
        "UPDATE item SET n = nullif(coalesce(n, 0) + {d}, 3), tags = tags || '{v}'::text"
        " WHERE id = 1{k}",
    ]

    def __init__(self, site):
        super().__init__(daemon=True)
        self.site, self.going, self.added, self.problem = site, True, 0, None
        self.start()

    def run(self):
        dice = random.Random(self.site.name)
        with closing(Session(self.site.dsn)) as session:
            while self.going and not self.problem:
                amount = dice.randint(1, 3)
                try:
                    write = dice.choice(self.WRITES).format(
                        k=dice.randint(1, 4), d=amount, v=dice.randrange(10**6))
                    self.added += amount * len(session.rows(write))
                    time.sleep(0.004 if LONG else 0.015)
                except psycopg2.Error as error:
                    self.problem = error


@contextmanager
def traffic():
    """Checks afterwards that all sites are equal, and that each amount counts once."""
    total = "SELECT sum(n) FROM item WHERE id <= 5"
    before = ams(total)
    writers = [Writer(site) for site in ALL]
    try:
        until("writes", lambda: all(writer.added > 10 for writer in writers))
        yield
    finally:
        for writer in writers:
            writer.going = False
            writer.join()
    same([writer.problem for writer in writers], [None] * 3)
    agreed(ALL, ITEMS)
    same(ams(total), before + sum(writer.added for writer in writers))


def test_no_alarm_while_all_sites_write():
    end = time.monotonic() + int(os.environ.get("SITES_AUDIT_SECONDS", 0))
    with traffic(), ThreadPoolExecutor() as pool:
        while True:
            same(list(pool.map(audit, ALL)), [[]] * 3)
            if time.monotonic() >= end:
                break


def test_sums_that_never_rest_are_found_and_mended():
    secretly(fra, "UPDATE item SET n = n + 1 WHERE id = 1")
    secretly(nyc, "UPDATE item SET price = price - 0.01 WHERE id = 2")
    secretly(nyc, "DELETE FROM item WHERE id = 5")
    with traffic():
        same(audit(ams), [("item:1", "fra", "differs", ["n"]),
                          ("item:2", "nyc", "differs", ["price"]),
                          ("item:5", "nyc", "missing", None)])
        same(mend(ams), 3)
    same(agreed(ALL, "TABLE mlcache.rejected"), [])


def test_writes_on_their_way_are_no_difference():
    """They are made after the question, and reach neither the asker nor its answer."""
    writes = ("UPDATE item SET n = n + 7 WHERE id IN (21, 22); DELETE FROM item WHERE id = 23;"
              "UPDATE item SET title = 'new' WHERE id IN (24, 27);"
              "INSERT INTO item (id) VALUES (400); UPDATE item SET price = 2 WHERE id = 25")
    ams("UPDATE item SET price = NULL WHERE id = 25")
    settle(ALL)
    secretly(nyc, "UPDATE item SET n = n - 7 WHERE id = 22; UPDATE item SET n = 0 WHERE id = 24")
    secretly(fra, "UPDATE item SET title = 'odd' WHERE id = 27")

    # For a while all of these rows differ, so that they are asked for.
    secretly(nyc, "UPDATE item SET high = 6 WHERE id IN (21, 23, 25);"
             "INSERT INTO item (id) VALUES (400)")
    with ThreadPoolExecutor() as pool, closing(Session(ams.dsn)) as caller:
        with held(nyc, "site-audit-rows") as reached:
            found = pool.submit(audit, caller)
            reached()
            secretly(nyc, "UPDATE item SET high = 5 WHERE id IN (21, 23, 25);"
                     "DELETE FROM item WHERE id = 400")
            fra.deafen(nyc)
            nyc(writes)
            nyc.sealed()
        heal()
        same(found.result(), [("item:22", "nyc", "differs", ["n"]),
                              ("item:24", "nyc", "differs", ["n"])])
    same(mend(ams), 2)


def test_an_amount_that_is_not_sealed_is_no_difference():
    secretly(nyc, "UPDATE item SET high = 6 WHERE id = 28")
    with ThreadPoolExecutor() as pool, closing(Session(ams.dsn)) as caller, \
            closing(Session(nyc.dsn)) as sealer:
        with held(nyc, "site-audit-rows") as reached:
            found = pool.submit(audit, caller)
            reached()
            sealer("BEGIN; SELECT mlcache.site_lock()")
            nyc("UPDATE item SET n = n + 7 WHERE id = 28")
        until("the answer to wait", lambda: nyc(
            "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'mlcache site auditor'"
            " AND wait_event = 'object'"))
        sealer("COMMIT")
        same(found.result(), [("item:28", "nyc", "differs", ["high"])])
    same(mend(ams), 1)


def test_batches_are_kept_for_a_question_and_no_longer():
    def tended():
        for _ in range(2):
            nyc("INSERT INTO mlcache.site_audits VALUES ('item', 'none', now(), 0)")
            until("the upkeep", lambda: not nyc(
                "SELECT count(*) FROM mlcache.site_audits WHERE site = 'none'"))

    for site in ALL:
        site.server.configure("mlcache.site_grace", "0")
    secretly(nyc, "UPDATE item SET n = -1 WHERE id = 26")
    with ThreadPoolExecutor() as pool, closing(Session(ams.dsn)) as caller:
        with held(nyc, "site-audit-rows") as reached:
            found = pool.submit(mend, caller)
            reached()
            nyc("UPDATE item SET n = n + 1 WHERE id = 26")
            _, last = nyc.sealed()
            until("confirmation", lambda: nyc("SELECT min(confirmed) FROM mlcache.sites") >= last)
            tended()
        same(found.result(), 1)
    for site in ALL:
        site("UPDATE mlcache.site_question SET arrived_at = arrived_at - 2 * patience")
    for site in ALL:
        until("the messages to go", lambda: not site(
            "SELECT count(*) FROM mlcache.site_batch WHERE part < 0"))
    for site in ALL:
        site.server.configure("mlcache.site_grace", "10min")


def test_an_amount_that_has_lost_is_not_taken_back():
    """nyc adds without having seen that ams has replaced the row; ams asks without the amount."""
    secretly(fra, "UPDATE item SET title = 'odd' WHERE id = 31")
    with ThreadPoolExecutor() as pool, closing(Session(ams.dsn)) as caller:
        with held(ams, "site-audit-ask") as reached:
            found = pool.submit(audit, caller)
            reached()
            partition([ams, fra], [nyc])
            ams("DELETE FROM item WHERE id = 31; INSERT INTO item (id, n) VALUES (31, 50)")
            nyc("UPDATE item SET n = n + 7 WHERE id = 31")
            nyc.sealed()
            settle([ams, fra])
            asked = fra("SELECT max(number) FROM mlcache.site_question")
        until("the question", lambda: fra(
            "SELECT max(number) > %s FROM mlcache.site_question", asked))
        heal()
        same(found.result(), [])
    same(agreed(ALL, "SELECT n FROM item WHERE id = 31"), [(50,)])


def test_sites_that_store_rows_differently_are_equal():
    columns = ["n money", "at timestamptz", "span interval", "x float8", "raw bytea", "doc jsonb"]
    fill = ('INSERT INTO "Order" (id, day, n, at, span, x, raw, doc) SELECT word || i,'
            " '2020-03-01', i, '2020-03-01 12:00+00', '1 day 2 s', i / 3.0, '\\x00ff',"
            " '{{\"é\": [1, true], \"ab\": 2}}'"
            " FROM generate_series(1, 50) i, unnest('{{a,B,é,\"_ :\"}}'::text[]) word ORDER BY {}")
    key = "day date, PRIMARY KEY (id, day)"
    for setting in "TimeZone = 'Asia/Tokyo'", "DateStyle = 'German'", "extra_float_digits = -3", \
            "IntervalStyle = 'iso_8601'", "bytea_output = 'escape'":
        nyc(f"ALTER DATABASE {nyc.database} SET {setting}")
    share('"Order"', f"(id text COLLATE \"C\", {', '.join(columns)}, {key})", "id day",
          fill.format("i"), [ams])
    share('"Order"', f"({', '.join(reversed(columns))}, id text COLLATE \"und-x-icu\", {key})",
          "id day", fill.format("i DESC"), [fra])
    share('"Order"', f"(id varchar(9), {', '.join(columns)}, {key}) PARTITION BY HASH (id);"
          "CREATE TABLE o0 PARTITION OF \"Order\" FOR VALUES WITH (MODULUS 2, REMAINDER 0);"
          f"CREATE TABLE o1 (gone int, {', '.join(reversed(columns))}, id varchar(9), {key});"
          "ALTER TABLE o1 DROP gone;"
          "ALTER TABLE \"Order\" ATTACH PARTITION o1 FOR VALUES WITH (MODULUS 2, REMAINDER 1)",
          "id day", fill.format("word"), [nyc])
    fra('ALTER TABLE "Order" RENAME x TO y')
    same(audit(nyc, '"Order"'), [])
    same(refusal(nyc, "SELECT mlcache.site_audit('o1')"), "42809")
    secretly(fra, "UPDATE \"Order\" SET at = at + '1 us', raw = '\\x00fe',"
             " doc = '{\"é\": [true, 1], \"ab\": 2}' WHERE id = 'é7'", '"Order"')
    same(audit(nyc, '"Order"'),
         [("torder:é7:2020-03-01", "fra", "differs", ["at", "raw", "doc"])])
    advice = until("the alert", lambda: nyc(
        "SELECT advice FROM mlcache.health() WHERE finding = 'sites differ' AND subject ~ 'Order'"))
    same(nyc(advice.partition(";")[0]), "torder:é7:2020-03-01")
    drop('"Order"')
    until("the alert to end", lambda: not nyc.finding("sites differ"))


def test_a_table_that_is_not_alike_is_not_compared():
    share("odd", "(id int PRIMARY KEY, n int, word text)", sites=[ams])
    share("odd", "(id int PRIMARY KEY, n int)", sites=[fra])
    found = audit(ams, "odd", fields="site, class, detail")
    same([row[:2] for row in found], [("fra", "not compared"), ("nyc", "not compared")])
    assert '"word" is missing' in found[0][2] and "not attached" in found[1][2], found
    share("odd", "(id int PRIMARY KEY, n int, word text)", sites=[nyc])
    nyc("ALTER TABLE odd DROP word")
    fra("ALTER TABLE odd ADD word text")
    same(audit(ams, "odd"), [(None, "nyc", "not compared", None)])
    drop("odd")


def traffic_of(action):
    """The bytes of questions and answers on the link from fra, which passes on all of them."""
    settle(ALL)
    fra("SELECT pg_create_logical_replication_slot('meter', 'pgoutput')")
    result = action()
    size = fra("SELECT sum(length(data) + 30) FROM pg_logical_slot_get_binary_changes('meter',"
               " NULL, NULL, 'proto_version', '1', 'binary', 'on', 'publication_names', 'mlcache')")
    fra("SELECT pg_drop_replication_slot('meter')")
    return result, size


def test_what_travels_follows_the_differences():
    rows = int(os.environ.get("SITES_AUDIT_ROWS", 10000))
    share("big", "(id int PRIMARY KEY, n int, word text)",
          fill=f"INSERT INTO big SELECT i, i, md5(i::text) FROM generate_series(1, {rows}) i")
    sizes = {}
    for count in 0, 1, 100, 2500:
        secretly(nyc, f"UPDATE big SET word = 'odd' WHERE id <= {count}", "big")
        began = time.monotonic()
        found, sizes[count] = traffic_of(lambda: audit(ams, "big", fields="key, site"))
        print(f"# {count} of {rows} rows: {sizes[count]} bytes, {time.monotonic() - began:.1f} s")
        same(set(found), {(f"tbig:{i + 1}", "nyc") for i in range(count)})
    # The table has 40 bytes a row, and a hash for each row would take 8 from each site.
    assert sizes[0] < 25000 and sizes[1] < 40000 and sizes[100] < 200000, sizes
    same(mend(fra, "big"), 2500)
    same(agreed(ALL, "SELECT count(*) FROM big WHERE word = 'odd'"), [(0,)])
    drop("big")


def test_a_site_that_is_away_is_not_compared():
    secretly(fra, "UPDATE item SET n = -1 WHERE id = 41")
    secretly(nyc, "UPDATE item SET n = -1 WHERE id = 42")
    same(len(audit(ams)), 2)
    partition([ams, fra], [nyc])
    nyc("UPDATE item SET n = n + 100 WHERE id = 41")
    origin, last = ams.sealed()
    with impatient(ams):
        found = audit(ams, repair=True, fields="key, site, class, mended, detail ~ 'unreachable'")
    missed = ams("SELECT jsonb_build_object('for', origin, 'number', min(number))::text"
                 " FROM mlcache.site_question WHERE origin = %s AND number > %s GROUP BY origin",
                 origin, last)
    same(found, [("item:41", "fra", "differs", True, None),
                 (None, "nyc", "not compared", False, True)])
    same(ams.rows("SELECT site, differing, problem IS NULL FROM mlcache.site_audits"
                  " WHERE relation = 'item'::regclass ORDER BY 1"),
         [("fra", 0, True), ("nyc", 1, False)])

    same(refusal(ams, "SET statement_timeout = '1s'; SELECT mlcache.site_audit('item')"), "57014")
    same(ams("SELECT count(*) FROM mlcache.site_audits WHERE problem IS NOT NULL"), 1)
    until("the worker to end", lambda: not auditors(ams))
    _, last = ams.sealed()
    with held(nyc, "site-turn") as reached:
        reached()
        heal()
        until("the batches", lambda: nyc(
            "SELECT received >= %s FROM mlcache.sites WHERE id = %s", last, origin))
    same(agreed(ALL, "SELECT n FROM item WHERE id = 41"), [(141,)])
    same(mend(ams), 1)

    # It has come back too late for the first question, and has spared itself the scan.
    same(nyc.rows("SELECT left(origin, 3) FROM mlcache.site_batch WHERE notes = %s", missed),
         [("fra",)])


def test_no_row_is_removed_while_a_site_is_silent():
    secretly(nyc, "UPDATE item SET n = -1 WHERE id = 43; INSERT INTO item (id) VALUES (999)")
    with held(fra, "site-audit-rows"), impatient(ams):
        same(audit(ams, repair=True, fields="key, site, mended, detail ~ 'not answer'"), [
            ("item:43", "nyc", True, None), ("item:999", "nyc", False, True),
            (None, "fra", False, True)])
    same(mend(ams), 1)
    agreed(ALL, ITEMS)


def test_locks_hold_up_nobody():
    secretly(fra, "UPDATE item SET n = -1 WHERE id = 51")
    with closing(Session(nyc.dsn)) as locker, impatient(ams):
        locker("BEGIN; LOCK item")
        same(audit(ams, fields="key, site, detail ~ 'lock'"),
             [("item:51", "fra", None), (None, "nyc", True)])
    with ThreadPoolExecutor() as pool, closing(Session(ams.dsn)) as caller:
        with held(fra, "site-audit-rows") as reached:
            found = pool.submit(mend, caller)
            reached()
            for site in ALL:
                site("UPDATE item SET n = n + 1 WHERE id = 51")
            settle(ALL)
        same(found.result(), 1)
    same(agreed(ALL, "SELECT n FROM item WHERE id = 51"), [(54,)])


def test_a_row_that_is_refused_costs_only_itself():
    nyc("ALTER TABLE item ADD CONSTRAINT small CHECK (n < 5000) NOT VALID")
    ams("UPDATE item SET n = 6000 WHERE id = 61")
    settle(ALL)
    secretly(nyc, "UPDATE item SET n = -1 WHERE id = 62")
    same(audit(ams, repair=True, fields="key, mended, detail ~ 'rejected'"),
         [("item:61", False, True), ("item:62", True, None)])
    nyc("ALTER TABLE item DROP CONSTRAINT small")
    mend(ams)
    nyc("SELECT mlcache.retry(id) FROM mlcache.rejected")
    same(agreed(ALL, "SELECT n FROM item WHERE id = 61"), [(6000,)])


def test_a_damaged_index_here_removes_no_row_elsewhere():
    share("torn", "(id int PRIMARY KEY, n int)")
    ready = "UPDATE pg_index SET indisready = %s WHERE indrelid = 'torn'::regclass"
    ams(ready, False)
    secretly(ams, "INSERT INTO torn VALUES (1, 1)", "torn")
    ams(ready, True)
    secretly(fra, "INSERT INTO torn VALUES (1, 1)", "torn")
    same(audit(ams, "torn", True, "site, mended, detail ~ 'index'"), [("nyc", False, True)])
    settle(ALL)
    same(fra.rows("TABLE torn"), [(1, 1)])
    drop("torn")


def test_rights():
    for site in ALL:
        site("CREATE ROLE keeper; CREATE ROLE stranger; CREATE ROLE admin IN ROLE mlcache_admin")
    share("secret", "(id int PRIMARY KEY, n int)",
          fill="INSERT INTO secret VALUES (1, 1), (2, 2); ALTER TABLE secret OWNER TO keeper")
    secretly(fra, "UPDATE secret SET n = 5 WHERE id = 1", "secret")

    def keys(role, repair=False):
        with closing(Session(ams.dsn)) as session:
            session(f"SET ROLE {role}")
            try:
                return audit(session, "secret", repair, "key, mended")
            except psycopg2.Error as error:
                return error.pgcode

    same([keys("stranger"), keys("keeper", True)], ["42501"] * 2)
    same([keys("keeper"), keys("admin")], [[("tsecret:1", False)], [(None, False)]])
    ams("REVOKE SELECT ON secret FROM keeper; GRANT SELECT ON secret TO admin")
    same(keys("keeper"), [(None, False)])
    ams("GRANT SELECT ON secret TO keeper")
    ams("UPDATE pg_class SET relrowsecurity = true WHERE oid = 'secret'::regclass")
    same(keys("admin"), [(None, False)])
    ams("UPDATE pg_class SET relrowsecurity = false WHERE oid = 'secret'::regclass")
    same(keys("admin", True), [("tsecret:1", True)])
    drop("secret")


def test_refusals():
    ams("CREATE TABLE plain (id int)")
    for query, code in [
            ("SELECT mlcache.site_audit('plain')", "55000"),
            ("SELECT mlcache.site_audit(NULL)", "22004"),
            ("SELECT mlcache.site_audit(1)", "42P01"),
            ("INSERT INTO plain VALUES (1); SELECT mlcache.site_audit('item')", "25001"),
            ("SET TRANSACTION READ ONLY; SELECT mlcache.site_audit('item', true)", "25006")]:
        same(refusal(ams, query), code)
    with closing(Session(ams.dsn)) as locker:
        locker("BEGIN; LOCK item")
        same(refusal(ams, "SET mlcache.audit_timeout = 200; SELECT mlcache.site_audit('item')"),
             "55P03")


def test_in_the_background():
    secretly(nyc, "DELETE FROM item WHERE id = 71")
    fra.server.configure("mlcache.site_audit_interval", "1s")
    assert "item at nyc" in until("the alert", lambda: fra.finding("sites differ"))
    assert 'row "item:71" is not the same at site "nyc" (missing)' in fra.server.log()
    ams("DELETE FROM item WHERE id = 71")
    until("the alert to end", lambda: not fra.finding("sites differ"))
    fra.server.configure("mlcache.site_audit_interval", "0")


def test_a_key_that_this_encoding_lacks_is_left_alone():
    share("word", "(id text PRIMARY KEY, n int)")
    for site in ams, fra:
        secretly(site, "INSERT INTO word VALUES ('€', 1)", "word")
    same(audit(nyc, "word", True, "site, class, mended, detail ~ 'encoding'"),
         [("ams", "extra", False, True), ("fra", "extra", False, True)])
    same(audit(ams, "word"), [("tword:€", "nyc", "missing", None)])
    drop("word")
