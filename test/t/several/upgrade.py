"""Two sites begin with the SQL objects of 1.1, and are upgraded one after the other.

With SITES_OLD_BINDIR, the programs of a PostgreSQL that has mlcache 1.1 installed, they also
begin with that library.  Each test goes on from the one before.
"""
import json
import signal

from world import (BIN, OLD, Site, agreed, apart, connect, heal, partition, refusal, same, settle,
                   until)

RULES = {"n": "sum", "tags": "union"}
ATTACH = "SELECT mlcache.attach('item', key => 'item:{{id}}', merge => '{}');"
SCHEMA = """
CREATE TABLE item (id int PRIMARY KEY, n int DEFAULT 0, tags text[], label varchar(3));
INSERT INTO item (id, label) SELECT generate_series(1, 4), 'a';
""" + ATTACH.format(json.dumps(RULES))
BOTH = ams, fra = [Site(name, SCHEMA, version="1.1", programs=OLD) for name in ("ams", "fra")]
connect(BOTH)


def restart(site):
    site.server.stop(signal.SIGINT)
    site.server.programs = BIN
    site.server.start()
    until("a session", lambda: site("SELECT true"))


def write_both(key):
    before = agreed(BOTH, f"SELECT n FROM item WHERE id = {key}")[0][0]
    with apart(BOTH):
        for site in BOTH:
            site("UPDATE item SET n = n + 1, tags = ARRAY[%s] WHERE id = %s", site.name, key)
    same(agreed(BOTH, f"SELECT n, tags FROM item WHERE id = {key}"), [(before + 2, ["ams", "fra"])])


def test_what_was_stored_before_is_applied():
    ams("ALTER TABLE item ALTER label TYPE text")
    for label in "long", "longer":
        ams("UPDATE item SET label = %s, n = n + 1 WHERE id = 2", label)
        settle(BOTH)
    partition([ams], [fra])
    for site in BOTH:
        site("UPDATE item SET n = n + 5 WHERE id = 1")
        site.sealed()
    restart(fra)
    heal()
    fra("ALTER TABLE item ALTER label TYPE text")
    fra("SELECT mlcache.retry(id) FROM mlcache.rejected ORDER BY id")
    same(agreed(BOTH, "SELECT n, label FROM item WHERE id < 3 ORDER BY id"),
         [(10, "a"), (2, "longer")])


def test_one_site_is_ahead():
    write_both(3)
    fra("ALTER EXTENSION mlcache UPDATE")
    write_both(4)
    for site in fra, ams:
        site("ALTER TABLE item ADD likes int DEFAULT 1; SELECT mlcache.detach('item');"
             + ATTACH.format(json.dumps({**RULES, "likes": "sum"}))
             + ("UPDATE item SET likes = 3" if site is fra else ""))
        settle(BOTH)
    until("the counter", lambda: ams("SELECT every(likes = 3) FROM item"))
    same(agreed(BOTH, "TABLE mlcache.rejected"), [])


def test_both_are_upgraded():
    restart(ams)
    ams("ALTER EXTENSION mlcache UPDATE")
    ams("UPDATE item SET tags = NULL")
    write_both(1)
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
