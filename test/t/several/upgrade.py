"""One of two sites has outdated SQL objects, and is updated while the other writes.

Each test goes on from the one before.  test/release walks the same way with the old library.
"""
import json
import signal

from world import BIN, Server, Site, agreed, apart, connect, refusal, same, servers, settle, until

SCHEMA = """
CREATE SCHEMA shop;
CREATE TABLE item (id int PRIMARY KEY, n int DEFAULT 0, tags text[], label varchar(3));
CREATE TABLE former (id int PRIMARY KEY);
INSERT INTO item (id, label) SELECT generate_series(1, 4), 'a';
SELECT mlcache.attach('item', key => 'item:{id}',
    merge => '{"n": "sum", "tags": "union", "insert": true}');
SELECT mlcache.attach('former', key => 'former:{id}', merge => '{}');
"""
ams = Site("ams", SCHEMA)

# The switch and the column let this library do at fra what that of 1.8 would have done.
servers["fra"] = Server("fra", 0, BIN)
servers["fra"].configure("mlcache.fault_points", "outdated-objects=skip")
fra = Site("fra", version="1.8", named=False)
fra("ALTER TABLE mlcache.attached_table ADD deletes boolean NOT NULL DEFAULT true")
fra.script(SCHEMA + "SELECT mlcache.site('fra')")
BOTH = ams, fra
connect(BOTH)


def restart(site, faults):
    site.server("ALTER SYSTEM SET mlcache.fault_points = %s", faults)
    site.server.stop(signal.SIGINT)
    site.server.start()
    until("a session", lambda: site("SELECT true"))


def test_an_outdated_site_keeps_what_is_pending():
    settle(BOTH)
    for site in BOTH:
        site("SELECT mlcache.detach('former')")
    restart(fra, "outdated-objects=skip, flusher-turn=skip")
    ams("UPDATE item SET n = n + 1 WHERE id = 1")
    origin, number = ams.sealed()
    until("the batch", lambda: fra(
        "SELECT received >= %s FROM mlcache.sites WHERE id = %s", number, origin))
    fra("UPDATE item SET n = n + 10 WHERE id = 1")
    fra("""SELECT mlcache.merge('item:1', '{"n": 100}')""")
    fra("ALTER TABLE mlcache.attached_table DROP deletes")
    restart(fra, "")
    ams("UPDATE item SET n = n + 1000 WHERE id = 1")
    until("the subscription to be refused", lambda: fra(
        "SELECT sum(apply_error_count) > 1 FROM pg_stat_subscription_stats"))
    assert "ALTER EXTENSION mlcache UPDATE" in fra.server.log()
    same(fra.rows("SELECT n, (SELECT count(*) FROM mlcache.site_outbox),"
                  " (SELECT count(*) FROM mlcache.merge_queue) FROM item WHERE id = 1"),
         [(10, 1, 1)])
    assert b"COPY mlcache.site_outbox" in fra.dump()


def test_it_refuses_what_the_other_site_would_miss():
    for statement in ("INSERT INTO item (id) VALUES (5)", "UPDATE item SET n = 0",
                      "DELETE FROM item", "TRUNCATE item", "ALTER TABLE item RENAME n TO m",
                      "ALTER TABLE item ALTER n TYPE bigint USING n * 100", "DROP TABLE item",
                      "ALTER TABLE former ADD n int", "ALTER SCHEMA shop RENAME TO store"):
        same((statement, refusal(fra, statement)), (statement, "55000"))
    fra("CREATE TABLE other (id int); GRANT SELECT ON other TO PUBLIC; DROP TABLE other")


def test_it_catches_up_after_the_update():
    fra("ALTER EXTENSION mlcache UPDATE")
    same(agreed(BOTH, "SELECT n FROM item WHERE id = 1"), [(1111,)])
    with apart(BOTH):
        for site in BOTH:
            site("UPDATE item SET n = n + 1, tags = ARRAY[%s] WHERE id = 4", site.name)
    same(agreed(BOTH, "SELECT n, tags FROM item WHERE id = 4"), [(2, ["ams", "fra"])])
    same(agreed(BOTH, "TABLE mlcache.rejected"), [])
    same([site.state_of(other.name) for site, other in (BOTH, BOTH[::-1])], ["member"] * 2)


def test_entries_that_1_1_has_rejected():
    def reject(key, sqlstate, **patch):
        fra("INSERT INTO mlcache.merge_rejected (relation, key, writer, columns, operands,"
            " sqlstate, error, patch) VALUES ('item', %s, 'site ams', '{}', '{}', %s, '', %s)",
            f"item:{key}", sqlstate, json.dumps({"key": {"id": str(key)}, **patch}))

    reject(7, "23505", set={"label": "old", "n": "1"}, add={}, was={}, revive={})
    reject(7, "P0002", set={"label": "new"}, add={"n": "2"}, was={})
    reject(4, "22001", set={"label": "old"}, add={}, was={"label": "overwritten"})
    fra("SELECT mlcache.retry(id) FROM mlcache.rejected ORDER BY id DESC")
    same(fra.rows("SELECT n, label FROM item WHERE id >= 4 ORDER BY id"), [(2, "a"), (3, "new")])
    reject(8, "22P05", set={"label": "5 ??????"}, add={}, was={}, revive={})
    same(refusal(fra, "SELECT mlcache.retry(id) FROM mlcache.rejected"), "22P05")
