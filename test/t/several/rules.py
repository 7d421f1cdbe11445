"""How concurrent changes come together, on three sites in a line.  The last is 30 s ahead."""
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from world import (Session, Site, agreed, apart, connect, refusal, same, settle,
                   shorten_audits, stop_at, until)

SCHEMA = """
CREATE TABLE item (id int PRIMARY KEY, n bigint DEFAULT 100, price numeric, high int, low int,
    tags text[], facts jsonb, title text, note text);
INSERT INTO item (id, high, tags, title) SELECT generate_series(1, 30), 5, '{z,m}', 'old';
SELECT mlcache.attach('item', key => 'item:{id}', action => 'replicate', merge => '{"n": "sum",
    "price": "sum", "high": "greatest", "low": "least", "tags": "union", "facts": "union",
    "title": "last", "insert": true}');
"""
ALL = ams, fra, nyc = Site("ams", SCHEMA), Site("fra", SCHEMA), Site("nyc", SCHEMA, skew=30)
shorten_audits(*ALL)
connect((ams, fra))
fra.subscribe(nyc, "binary = false")
nyc.subscribe(fra, "binary = false")


def item(key, columns):
    agreed(ALL, "SELECT item::text FROM item ORDER BY id")
    rows = ams.rows(f"SELECT {columns} FROM item WHERE id = {key}")
    return rows[0] if rows else None


def change(site, key, assignments):
    site(f"UPDATE item SET {assignments} WHERE id = {key}")


def losers(site, key):
    return site.rows("SELECT writer, column_name, lost FROM mlcache.conflicts"
                     " WHERE key = %s ORDER BY 1, 2", f"item:{key}")


def undo(site, key):
    site("SELECT mlcache.undo(id) FROM mlcache.conflicts WHERE key = %s", f"item:{key}")


def test_a_change_reaches_every_table_and_cache():
    change(ams, 1, "n = n + 1, note = 'no rule'")
    same(item(1, "n, note"), (101, "no rule"))
    until("Redis", lambda: "no rule" in (nyc.redis.get("item:1") or ""))
    same(nyc.rows("SELECT name, local, state FROM mlcache.sites ORDER BY 1"),
         [("ams", False, "member"), ("fra", False, "member"), ("nyc", True, "member")])


def test_rules_that_cannot_conflict():
    with apart(ALL):
        change(ams, 2, """n = n + 1, high = 9, low = 2, tags = tags || '{b}', facts = '{"a":1}'""")
        change(nyc, 2, """n = n - 7, high = 7, low = 3, tags = tags || '{a}', facts = '{"b":2}'""")
        fra("""SELECT mlcache.merge('item:2', '{"n": 20, "price": 0.1}')""")
    same(item(2, "n, price::text, high, low, tags, facts"),
         (114, "0.1", 9, 2, ["a", "b", "m", "z"], {"a": 1, "b": 2}))
    same(losers(fra, 2), [])


def test_plain_sql_stands_as_written():
    change(ams, 3, "high = 1, tags = '{z,a,a}', price = 1.50, n = NULL")
    same(item(3, "high, tags, n"), (1, ["z", "a", "a"], None))
    change(fra, 3, "high = NULL, price = 2, n = 4")
    same(item(3, "high, price::text, n"), (None, "2", 4))
    for price in "NaN", "3":
        change(nyc, 3, f"price = '{price}'")
        same(item(3, "price::text"), (price,))


def test_the_later_write_wins_and_the_loser_comes_back():
    with apart(ALL):
        change(ams, 4, "title = 'first', note = 'stays'")
        change(nyc, 4, "title = 'second'")
    same(item(4, "title, note"), ("second", "stays"))
    for site in ALL:
        same(losers(site, 4), [("site ams", "title", "first")])
    undo(fra, 4)
    same(item(4, "title"), ("first",))


def test_a_slow_clock_overwrites_what_it_has_seen():
    change(nyc, 5, "title = 'ahead'")
    settle(ALL)
    change(ams, 5, "title = 'behind'")
    same(item(5, "title"), ("behind",))
    same(losers(nyc, 5), [])


def test_a_delete_wins_over_updates_that_can_be_put_back():
    with apart(ALL):
        ams("DELETE FROM item WHERE id IN (6, 7)")
        nyc("UPDATE item SET n = n + 3, note = 'late' WHERE id IN (6, 7)")
    same(item(6, "id"), None)
    same(losers(ams, 6), [("site nyc", "n", "+3"), ("site nyc", "note", "late")])
    for site, key in (ams, 6), (nyc, 7):
        undo(site, key)
        same(item(key, "n, note, title"), (103, "late", "old"))


def test_inserts_and_keys_used_again():
    with apart(ALL):
        ams("INSERT INTO item (id, title) VALUES (40, 'ams'); DELETE FROM item WHERE id = 8")
        ams("UPDATE item SET id = 41 WHERE id = 9")
        change(fra, 8, "n = n + 1")
        nyc("DELETE FROM item WHERE id = 8")
        nyc("INSERT INTO item (id, title) VALUES (40, 'nyc'), (8, 'again')")
    same([item(key, "title, n") for key in (40, 8, 9, 41)],
         [("nyc", 100), ("again", 100), None, ("old", 100)])
    undo(nyc, 40)
    same(item(40, "title"), ("ams",))


def test_upserts_of_a_missing_row_lose_nothing():
    with apart(ALL):
        ams("""SELECT mlcache.merge('item:50', '{"n": 1, "title": "named"}')""")
        fra("INSERT INTO item (id, n) VALUES (50, 102) ON CONFLICT (id) DO UPDATE SET n = 0")
        nyc("""SELECT mlcache.merge('item:50', '{"n": 4}')""")
        for site in ALL:
            site("INSERT INTO item (id, n) VALUES (51, 1000) ON CONFLICT DO NOTHING;"
                 "UPDATE item SET n = n + 1 WHERE id = 51")
            site.sealed()
    same((item(50, "n, title"), item(51, "n")), ((107, "named"), (1003,)))
    same(losers(fra, 50), [])


def test_values_that_cannot_be_combined():
    with apart(ALL):
        change(ams, 10, "n = NULL, facts = '[1]'")
        change(nyc, 10, "n = n + 1, facts = '7'")
    same(item(10, "n, facts"), (None, 7))
    same(losers(ams, 10), [("site ams", "facts", "[1]"), ("site nyc", "n", "+1")])


def test_a_batch_waits_for_what_its_origin_had_seen():
    with stop_at(ams, "site-turn"):
        for _ in range(3):
            change(nyc, 11, "n = n + 1")
            nyc.sealed()
        nyc("INSERT INTO item (id) VALUES (60)")
        until("the row", lambda: fra("UPDATE item SET n = 7 WHERE id = 60 RETURNING true"))
        origin, number = fra.sealed()
        until("the batch", lambda: ams(
            "SELECT received >= %s FROM mlcache.sites WHERE id = %s", number, origin))
    same(item(60, "n"), (7,))


def test_an_open_transaction_is_concurrent():
    with closing(Session(ams.dsn)) as slow:
        slow("BEGIN; UPDATE item SET title = 'open' WHERE id = 12")
        change(nyc, 12, "title = 'remote'")
        until("the flusher to wait", lambda: ams(
            "SELECT count(*) FROM pg_locks WHERE NOT granted"))
        change(ams, 13, "note = 'goes out'")
        until("sealing to go on", lambda: fra("SELECT note FROM item WHERE id = 13"))
        slow("COMMIT")
    same(item(12, "title"), ("remote",))
    same(losers(ams, 12), [("site ams", "title", "open")])


def test_busy_rows_do_not_starve_a_batch():
    def hold(key):
        with closing(Session(ams.dsn)) as session:
            while busy:
                session("UPDATE item SET n = n + 1 WHERE id = %s; SELECT pg_sleep(0.15)", key)

    busy = True
    with ThreadPoolExecutor(16) as pool:
        holders = [pool.submit(hold, 20 + i % 8) for i in range(16)]
        try:
            until("the writers", lambda: fra("SELECT min(n) > 100 FROM item WHERE id / 4 = 6"))
            fra("UPDATE item SET note = 'through' WHERE id BETWEEN 20 AND 27")
            until("the batch", lambda: ams("SELECT note FROM item WHERE id = 20"))
        finally:
            busy = False
    same([holder.exception() for holder in holders], [None] * 16)


def test_a_row_that_appears_while_it_is_applied():
    with stop_at(ams, "site-before-write") as reached:
        nyc("INSERT INTO item (id, title) VALUES (70, 'nyc')")
        reached()
        ams("INSERT INTO item (id, title) VALUES (70, 'ams')")
    assert item(70, "id")
    same((len(losers(ams, 70)), ams("SELECT count(*) FROM mlcache.rejected")), (1, 0))


def test_an_import_does_not_undo_the_batch_that_is_being_applied():
    for site in ALL:
        site("CREATE TABLE log (id int PRIMARY KEY);"
             "SELECT mlcache.attach('log', key => 'log:{id}', merge => '{}')")
    settle(ALL)
    with stop_at(ams, "site-before-lock") as reached:
        change(fra, 28, "n = n + 1")
        reached()
        ams("INSERT INTO log SELECT generate_series(1, 5100);"
            "UPDATE item SET n = n + 1 WHERE id = 28")
    same(item(28, "n"), (102,))
    # One transaction has sealed the import and applied the other site's change.
    same(ams.rows("SELECT count(s) FROM mlcache.site_batch b LEFT JOIN mlcache.site_stamp s"
                  " ON s.xmin = b.xmin AND relation = 'item'::regclass"
                  " WHERE rows > 5100 GROUP BY b.number"), [(1,)])


def test_writes_between_the_parts_of_a_batch():
    with stop_at(ams, "site-before-last-part") as reached:
        fra("UPDATE item SET n = n + 1, title = 'early' WHERE id = 19;"
            "DELETE FROM log WHERE id BETWEEN 101 AND 700")
        reached()
        ams("SELECT FROM item WHERE id = 19 FOR UPDATE NOWAIT")
        assert ams("SELECT count(*) FROM log WHERE id BETWEEN 101 AND 700 AND xmax = 0") < 50
        change(ams, 19, "n = n + 10, title = 'late'")
    same(item(19, "n, title"), (111, "late"))
    same([losers(site, 19) for site in ALL], [[("site fra", "title", "early")]] * 3)


def test_a_missing_row_that_appears_between_the_parts():
    with stop_at(ams, "site-before-last-part") as reached:
        with closing(Session(fra.dsn)) as holder:
            holder("BEGIN; SELECT mlcache.site_lock()")
            ams("DELETE FROM log WHERE id = 5100")
            ams.sealed()
            fra("DELETE FROM log WHERE id > 4400")
            holder("COMMIT")
        reached()
        ams("INSERT INTO log VALUES (5100) ON CONFLICT DO NOTHING")
    agreed(ALL, "SELECT id FROM log WHERE id > 4400")


def test_a_large_batch_outlasts_the_writes_that_come_while_it_seals():
    def first_attempt_commits():
        settle(ALL)
        with stop_at(ams, "site-before-last-part", "site-sealed") as reached:
            fra("UPDATE item SET note = repeat(md5(now()::text), 33000) WHERE id BETWEEN 20 AND 22")
            reached()
            change(ams, 23, "n = n + 1")
            reached(past="site-before-last-part")
            attempt = ams("SELECT backend_xid FROM pg_stat_activity WHERE pid = %s", ams.flusher())
            ams("INSERT INTO log SELECT generate_series(-2600, -1); DELETE FROM log WHERE id < 0")
        settle(ALL)
        return ams("SELECT pg_xact_status(%s)", attempt) == "committed"

    until("a batch that is written only once", first_attempt_commits)
    fra("UPDATE item SET note = NULL WHERE id BETWEEN 20 AND 22")
    settle(ALL)


def test_a_flusher_that_dies_counts_once():
    for site, point in (ams, "site-sealed"), (fra, "site-applied"):
        with stop_at(site, point) as reached:
            change(ams, 14, "n = n + 1")
            reached()
            site("SELECT pg_terminate_backend(%s, 60000)", site.flusher())
        settle(ALL)
    same(item(14, "n"), (102,))


def test_a_refused_row_costs_only_itself():
    fra("ALTER TABLE item ADD CONSTRAINT small CHECK (n < 5000)")
    ams("UPDATE item SET n = n + 9000 * (id - 15), note = 'both' WHERE id IN (15, 16)")
    settle(ALL)
    same(fra.rows("SELECT id FROM item WHERE note = 'both'"), [(15,)])
    same(fra.rows("SELECT key, writer, sqlstate FROM mlcache.rejected"),
         [("item:16", "site ams", "23514")])
    until("the alert", lambda: "sites differ" in fra.server.log())
    change(nyc, 16, "n = n + 1, note = 'since'")
    settle(ALL)
    fra("ALTER TABLE item DROP CONSTRAINT small")
    fra("SELECT mlcache.retry(id) FROM mlcache.rejected")
    same(item(16, "n, note"), (9101, "since"))


def test_rights():
    ams("CREATE ROLE clerk LOGIN; GRANT USAGE ON SCHEMA mlcache TO clerk")
    with closing(Session(ams.dsn + " user=clerk")) as clerk:
        for query in ("SELECT mlcache.site('x')", "SELECT mlcache.site_leave()",
                      "TABLE mlcache.site_batch", "SELECT mlcache.site_send('item')"):
            same(refusal(clerk, query), "42501")
        assert refusal(clerk, "SELECT mlcache.undo(%s)", ams(
            "SELECT id FROM mlcache.conflicts WHERE key = 'item:12'"))
        ams("GRANT SELECT, UPDATE ON item TO clerk")
        change(clerk, 17, "n = 1")
    same(item(17, "n"), (1,))


def test_stamps_stay_until_all_sites_have_them():
    def kept(site):
        return site("SELECT count(*) FROM mlcache.site_stamp")

    with apart(ALL):
        ams("DELETE FROM item WHERE id = 18")
        change(nyc, 18, "n = 0")
        ams.sealed()
        before = kept(ams)
        for site in ALL:
            site.server.configure("mlcache.site_grace", "0")
        until("older stamps to go", lambda: kept(ams) < before)
    same(losers(ams, 18), [("site nyc", "n", "-100")])
    for site in ALL:
        until("all to be forgotten", lambda: kept(site) == 0 and site(
            "SELECT NOT EXISTS (SELECT FROM mlcache.site_batch WHERE rows > 0)"))
